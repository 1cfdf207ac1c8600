"""Reads the state of a stopped member from its directory, without changing any file.

A follower learns that an entry is committed only after the leader has acknowledged it to the client, and it records the
commit index later still. Its log can therefore hold acknowledged writes beyond the recorded commit index, so every
entry of the log is applied. The other entries of that tail are writes whose clients never got a response, and either
outcome is valid for them.
"""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from kubus.actors.state.group import group
from kubus.actors.state.group.group import Group
from kubus.actors.state.group.incarnations import Incarnations
from kubus.actors.state.snapshots import image, snapshot
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.actors.state.wal import damage_marker, data_dir
from kubus.actors.state.wal.damage import RESTORE_ADVICE, UnusableDataError
from kubus.actors.state.wal.disk import DataDirInUseError, DirectoryDisk, Disk
from kubus.actors.state.wal.log import Log
from kubus.actors.state.wal.recovery import LogGapError, SnapshotConflictError


class UnreadableStateError(Exception):
    """The directory is missing, empty, damaged or in use. The message is for the user."""


@dataclass(frozen=True, slots=True)
class StoppedMember:
    """The state that was read from a stopped member's data directory."""

    name: str
    group: Group
    members: dict[str, bool]  # by name, whether the member votes
    machine: StateMachine
    term: int  # of the last entry
    unconfirmed_entries: int  # applied, although this member had not recorded them as committed
    is_repaired: bool  # the log may lack writes that this member acknowledged
    contacts: frozenset[str]  # the members that it has met; a repaired log may not name them all

    def chunks(self) -> Iterator[bytes]:
        """Yield the chunks of an image, as `state.save` does for a running member."""
        return image.capture(self.machine, self.term, self.members, self.group.cluster_id).chunks()


def read_stopped_member(directory: Path) -> StoppedMember:
    """Read `DATA/actors/state@NODE`. Raises UnreadableStateError."""
    try:
        with contextlib.closing(DirectoryDisk(directory, read_only=True)) as disk:
            return read_member_from_disk(disk, directory.name)
    except (UnusableDataError, DataDirInUseError) as error:
        raise UnreadableStateError(str(error)) from error
    except OSError as error:
        raise UnreadableStateError(f"cannot read {error.filename or directory}: {error.strerror}") from error


def read_member_from_disk(disk: Disk, name: str) -> StoppedMember:
    """Read the member `name` from a disk that the caller has locked.

    Raises UnusableDataError or UnreadableStateError.
    """
    data_dir.read_format(disk)
    own_group = group.read(disk) or Group.single_member(name)
    snapshot_index = max(snapshot.indexes(disk), default=0)
    log = Log.open_read_only(disk)
    replay = data_dir.begin_replay(disk, snapshot_index, own_group, name)
    try:
        replay.replay_batches(log.batches())
        unconfirmed_entries = replay.apply_tail()
    except LogGapError as error:
        raise UnusableDataError(disk.describe(log.reading), str(error), RESTORE_ADVICE) from error
    except SnapshotConflictError:  # the snapshot came from a leader, and replaces the log
        replay, unconfirmed_entries = data_dir.begin_replay(disk, snapshot_index, own_group, name), 0
    if not replay.machine.applied:
        raise UnreadableStateError(f"{disk.describe('')} holds no data: {name} has never stored a write")
    term = replay.entries().last_term
    return StoppedMember(
        name,
        own_group,
        replay.newest_members,
        replay.machine,
        term,
        unconfirmed_entries,
        is_repaired=damage_marker.is_set(disk),
        contacts=Incarnations(disk).names,
    )
