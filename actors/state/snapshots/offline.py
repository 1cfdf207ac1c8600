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
from kubus.actors.state.group.incarnations import PeerIncarnationIds
from kubus.actors.state.snapshots import image, snapshot
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.actors.state.wal import damage_marker, data_dir
from kubus.actors.state.wal.damage import RESTORE_ADVICE, UnusableDataError
from kubus.actors.state.wal.log import WriteAheadLog
from kubus.actors.state.wal.recovery import LogGapError, SnapshotConflictError
from kubus.runtime.system.disk import DataDirInUseError, DirectoryDisk, Disk


class UnreadableStateError(Exception):
    """A stopped member's data directory is missing, empty, damaged or in use. The message is for the user."""


@dataclass(frozen=True, slots=True)
class StoppedMemberState:
    """The state that was read from a stopped member's data directory."""

    name: str
    group: Group
    members: dict[str, bool]  # by name, whether the member votes
    machine: StateMachine
    term: int  # of the last entry
    unconfirmed_entries: int  # applied, although this member had not recorded them as committed
    is_repaired: bool  # the log may lack writes that this member acknowledged
    contacts: frozenset[str]  # the members that have connected to this one; a repaired log may not name them all

    def chunks(self) -> Iterator[bytes]:
        """Yield the stopped member's state as serialized snapshot chunks, in the same format as an online backup."""
        return image.capture_state(self.machine, self.term, self.members, self.group.cluster_id).chunks()


def read_stopped_member(directory: Path) -> StoppedMemberState:
    """Read the datastore from the data directory of a member that is not running. Raises UnreadableStateError."""
    try:
        with contextlib.closing(DirectoryDisk(directory, read_only=True)) as disk:
            return read_member_from_disk(disk, directory.name)
    except (UnusableDataError, DataDirInUseError) as error:
        raise UnreadableStateError(str(error)) from error
    except OSError as error:
        raise UnreadableStateError(f"cannot read {error.filename or directory}: {error.strerror}") from error


def read_member_from_disk(disk: Disk, name: str) -> StoppedMemberState:
    """Read the member `name` from a disk that the caller has locked.

    Raises UnusableDataError or UnreadableStateError.
    """
    data_dir.read_format_version(disk)
    own_group = group.read_group_file(disk) or Group.single_member(name)
    snapshot_index = max(snapshot.list_snapshot_indexes(disk), default=0)
    log = WriteAheadLog.open_read_only(disk)
    replay = data_dir.begin_log_replay(disk, snapshot_index, own_group, name)
    try:
        replay.replay_batches(log.batches())
        unconfirmed_entries = replay.apply_unconfirmed_entries()
    except LogGapError as error:
        raise UnusableDataError(disk.describe(log.reading), str(error), RESTORE_ADVICE) from error
    except SnapshotConflictError:  # the snapshot came from a leader, and replaces the log
        replay, unconfirmed_entries = data_dir.begin_log_replay(disk, snapshot_index, own_group, name), 0
    if not replay.machine.applied:
        raise UnreadableStateError(f"{disk.describe('')} holds no data: {name} has never stored a write")
    term = replay.entries().last_term
    return StoppedMemberState(
        name,
        own_group,
        replay.newest_members,
        replay.machine,
        term,
        unconfirmed_entries,
        is_repaired=damage_marker.has_log_damage_marker(disk),
        contacts=PeerIncarnationIds(disk).names,
    )
