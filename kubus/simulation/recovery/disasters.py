"""Replaces the data of the datastore's members. Restores and resets use the functions behind their commands."""

import contextlib
import hashlib
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from random import Random
from typing import NamedTuple

from kubus.actors.state.actor import StateActor
from kubus.actors.state.snapshots import archive, image, restoration
from kubus.actors.state.snapshots.offline import read_member_from_disk
from kubus.actors.state.wal.high_water_mark import mark_path
from kubus.bus import BusError
from kubus.bus.address import node_of
from kubus.cluster.control_plane import members
from kubus.runtime import environment
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.invariants import Violation
from kubus.simulation.liveness.progress import INVARIANT, PROGRESS_LIMIT_S
from kubus.simulation.world.disk import SimulatedDisk

# With their relative frequency. A rollback returns whole machines to an earlier time, as a snapshot of a disk does.
DISASTER_KINDS = {"restore": 5, "reset": 4, "older-copy": 2, "rollback": 1, "new-cluster": 1}
# No datastore can notice these, so its revision goes backward, and only Kubus' own clients are required to start over.
UNNOTICED_KINDS = ("rollback", "new-cluster")


class Backup(NamedTuple):
    """What was saved at one moment."""

    time_s: float
    snapshot: list[bytes]
    disks: dict[str, SimulatedDisk]


class Disasters:
    """`on_data_replaced` is called while no member runs, if acknowledged writes are expected to be lost."""

    def __init__(self, cluster: InProcessCluster, on_data_replaced: Callable[[], None]) -> None:
        self.members = list(cluster.directory.of_role("state"))
        self._cluster, self._on_data_replaced = cluster, on_data_replaced
        self._backups: list[Backup] = []
        self._left_out: dict[str, SimulatedDisk] = {}  # the disks of the members that the last reset has replaced

    def back_up(self) -> None:
        actor = self._cluster.actors[self.leader()]
        assert isinstance(actor, StateActor) and actor.service is not None
        committer = actor.service.committer
        snapshot = list(committer.core.capture_snapshot(committer.storage.group.cluster_id).chunks())
        disks = {name: self._copy_of(self._cluster.disk(name)) for name in self.members}
        self._backups.append(Backup(self._cluster.now_s, snapshot, disks))

    def leader(self) -> str:
        return next(iter(self._cluster.leaders("state")), self.members[0])

    def restore(self, random: Random) -> str:
        """Restore any backup, so that one is sometimes restored twice, or after a newer one."""
        backup, is_one_command = random.choice(self._backups), len(self.members) == 1 or random.random() < 0.5
        manifest = archive.manifest_from_first_chunk(backup.snapshot[0], "", "", "")
        digest = hashlib.sha256(str(backup.time_s).encode()).hexdigest()
        saved = archive.Archive(Path(), manifest, [], image.restore_state(backup.snapshot), digest)
        if is_one_command:
            restoration.skip_used_revisions(saved, environment.wall())
        group = restoration.group_for_restored_cluster(saved, self.members)
        disks = {name: self._empty_disk() for name in self.members}
        for disk in disks.values():
            restoration.write_member(disk, saved.restored_state.machine, saved.restored_state.term, group)
        self._replace_disks(disks)
        return f"from {backup.time_s:.3f} s"

    def reset(self, survivor: str, random: Random) -> str:
        """The survivor may also be a member that the last reset has left out, and that knows nothing of it."""
        disks = {name: self._cluster.disk(name) for name in self.members}
        is_outdated = survivor in self._left_out and random.random() < 0.5
        state = read_member_from_disk(self._left_out[survivor] if is_outdated else disks[survivor], survivor)
        self._left_out = {name: disk for name, disk in disks.items() if name != survivor}
        disk, cluster_id = self._empty_disk(), environment.random_hex(8)
        restoration.write_reset_member(disk, state, cluster_id, environment.wall())
        self._replace_disks({survivor: disk})
        for name in self._left_out:
            self._cluster.replace_disk(name, None, joins=True)
        return f"to {survivor}" + (" as it was before the last reset" if is_outdated else "")

    async def grow(self) -> None:
        """Add the members that a reset has left out."""
        endpoints = {name: self._cluster.directory.work(name) for name in self.members}
        with contextlib.closing(self._cluster.client_process.create_client("cli")) as client:
            for name in self._left_out:
                try:
                    await members.add_member(client, endpoints, name, within_s=PROGRESS_LIMIT_S)
                except (members.NoLeaderError, BusError) as error:
                    raise Violation(INVARIANT, f"{name} cannot be added after the reset: {error}") from error

    def roll_back(self, random: Random) -> str:
        backup = random.choice(self._backups)
        self._replace_disks({name: self._copy_of(disk) for name, disk in backup.disks.items()})
        for name in self.members:
            mark_path(self._cluster.data_dir, name).unlink(missing_ok=True)
        return f"to {backup.time_s:.3f} s"

    def create_new_cluster(self) -> str:
        self._replace_disks({name: self._empty_disk() for name in self.members})
        return "at the same address"

    def replace_only_member_with_copy(self) -> str:
        backup = self._backups[-1]
        self._replace_disks({name: self._copy_of(disk) for name, disk in backup.disks.items()})
        return f"of {self.members[0]} from {backup.time_s:.3f} s"

    def replace_follower_with_copy(self, lagging: str, random: Random) -> str:
        """Leave only the copy and a member that has missed writes. Together, they must not elect a leader."""
        cluster, backup, leader = self._cluster, self._backups[-1], self.leader()
        copied = random.choice([name for name in self.members if name not in (lagging, leader)])
        absent = [name for name in self.members if name not in (lagging, copied)]
        self.power_off([*absent, copied])
        cluster.replace_disk(copied, self._copy_of(backup.disks[copied]), joins=False)
        for name in (copied, lagging):
            cluster.machines[node_of(name)].power_on()
        return f"of {copied} from {backup.time_s:.3f} s"

    def power_off(self, names: Collection[str]) -> None:
        for name in names:
            self._cluster.machines[node_of(name)].power_off()

    def _replace_disks(self, disks: Mapping[str, SimulatedDisk]) -> None:
        for name, disk in disks.items():
            self._cluster.replace_disk(name, disk, joins=False)
        self._on_data_replaced()

    def _empty_disk(self) -> SimulatedDisk:
        return SimulatedDisk(self._cluster.client_process.random.getrandbits(64))

    def _copy_of(self, disk: SimulatedDisk) -> SimulatedDisk:
        copy = self._empty_disk()
        for name in disk.names():
            file = copy.create(name)
            file.write_at(0, disk.read(name))
            file.sync()
        copy.sync_directory()
        return copy
