"""Creates a cluster in containers from a snapshot. Each container restores its own, as any machine does.

The record is marked until all have finished. A repeated restore begins by removing what the last one has created.
"""

import os
import tempfile
from pathlib import Path

import msgspec

from kubus.api.machine import config_files
from kubus.cluster.provider import layout, lifecycle, record, resources
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.lifecycle import LockedCluster, Reporter
from kubus.cluster.provider.record import Machine, Record
from kubus.cluster.provider.session import Session, forwarding_signals
from kubus.cluster.provider.snapshots import Unpacked
from kubus.cluster.up.records import last_config_path
from kubus.runtime.supervisor.datadir import has_provider


def check_is_unused(data_dir: Path) -> None:
    """Raise ProviderError if the data directory has a cluster, other than that of an unfinished restore."""
    if not record.load(data_dir).is_being_restored if has_provider(data_dir) else last_config_path(data_dir):
        raise ProviderError(
            f"{data_dir} already contains a cluster; delete it with `kubus down --purge`, or use another --data-dir"
        )


def restore(snapshot: Unpacked, data_dir: Path, report: Reporter, *, has_images: bool) -> None:
    """Leave a stopped cluster in `data_dir`. Raises ProviderError, LockError, DataDirError and OSError."""
    saved = snapshot.record
    config = saved.requested
    if saved.data_dir != str(data_dir):
        config = config_files.relocate(config, Path(saved.data_dir), data_dir)
    check_is_unused(data_dir)
    lifecycle.create(data_dir, config, None, report, is_being_restored=True)
    with lifecycle.locked(data_dir, report) as cluster:
        check_is_unused(data_dir)  # again, now that no other command can finish a restore
        cluster.remove_objects(is_purge=False)
        cluster.record.requested, cluster.record.history = config, saved.history  # the last attempt may have others
        _plan_like(cluster, saved)
        existing = cluster.prepare_containers()
        for machine in cluster.record.machines:
            with Session(cluster.start_container(machine, existing)) as session:
                _restore_machine(session, cluster.record, machine, snapshot, has_images=has_images)
        cluster.stop(resources.STOP_TIMEOUT_S)
        cluster.record.is_being_restored = False
        cluster.mark_joined(cluster.record.machines)


def _plan_like(cluster: LockedCluster, saved: Record) -> None:
    """Give the cluster the saved machines, with free ports of the host, and their old addresses if possible."""
    cluster.plan(preferred_subnet=saved.subnet)
    recorded = cluster.record
    planned = {(machine.name, machine.number): machine for machine in recorded.machines}
    has_joins = any(machine.has_rejoined or machine.name not in saved.initial_nodes for machine in saved.machines)
    has_changed = has_joins or planned.keys() != {(machine.name, machine.number) for machine in saved.machines}
    if recorded.subnet != saved.subnet and has_changed:
        raise ProviderError(
            f"another Docker network has the subnet {saved.subnet}, which this cluster needs, because nodes were added "
            "to it or removed from it; remove that network, and repeat the restore"
        )
    recorded.machines = [
        planned[machine.name, machine.number]
        if (machine.name, machine.number) in planned and not machine.has_rejoined
        else msgspec.structs.replace(machine, has_joined=False, has_files_in_volume=True, is_outdated=False)
        for machine in saved.machines
    ]
    recorded.last_number = saved.last_number
    cluster.save()


def _restore_machine(
    session: Session, recorded: Record, machine: Machine, snapshot: Unpacked, *, has_images: bool
) -> None:
    words = ["snapshot", "restore", session.share(str(snapshot.files[machine.name]))]
    if machine.has_role("state"):
        words.append(f"--state-from={session.share(str(snapshot.files[recorded.machines[0].name]))}")
    if not has_images:
        words.append("--no-images")
    with tempfile.NamedTemporaryFile(prefix="kubus-", suffix=".json", buffering=0) as config:
        if recorded.subnet != snapshot.record.subnet:
            config.write(msgspec.json.encode(layout.config_for_containers(recorded)))
            words += [f"--config={session.share(config.name)}", *(f"--only={node}" for node in machine.nodes)]
        with open(os.devnull, "wb") as summary, forwarding_signals([session]):  # the caller prints one for all machines
            session.start(words, {}, output=summary)
            if status := session.finish():
                raise ProviderError(f"{machine.name} was not restored", status)
