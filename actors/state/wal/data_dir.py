"""A member's data directory, which contains these files:

format               the format version
group                the cluster ID, the initial members and this directory's incarnation ID
births               the incarnation IDs of the other members, as recorded in the log or else as first seen
damaged              present while the member recovers from a repaired or outdated log
INDEX.snapshot       the state up to a log index; two exist while the older one is being removed
SEQUENCE.log         log segments; those that the snapshot covers are removed
lock                 held by the process that has the directory open
"""

import threading
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import msgspec

from kubus.actors.state.group import group, incarnations
from kubus.actors.state.group.group import Group
from kubus.actors.state.group.incarnations import PeerIncarnationIds
from kubus.actors.state.raft.entries import RaftLog
from kubus.actors.state.raft.records import Entry, HardState
from kubus.actors.state.snapshots import image, revisions, snapshot
from kubus.actors.state.snapshots.image import RestoredState, StateSnapshot
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.actors.state.wal import damage_marker, log
from kubus.actors.state.wal.damage import (
    RESTORE_ADVICE,
    NewerFormatError,
    UnusableDataError,
    translate_disk_full_error,
)
from kubus.actors.state.wal.disk_space import DiskSpaceWaiter
from kubus.actors.state.wal.frames import FORMAT_VERSION
from kubus.actors.state.wal.high_water_mark import HighWaterMark
from kubus.actors.state.wal.log import WriteAheadLog
from kubus.actors.state.wal.recovery import EMPTY_HARD_STATE, LogGapError, LogReplay, SnapshotConflictError
from kubus.runtime.system.disk import Disk, replace_file

FORMAT_FILE_NAME = "format"
_FORMAT_TEMP_FILE_NAME = "format.tmp"
_FORMAT_FILE_PREFIX = "kubus-state"

ThrottleCallback = Callable[[], None]


@dataclass(frozen=True, slots=True)
class RecoveredState:
    """The state machine and Raft state that were recovered from a data directory."""

    machine: StateMachine
    hard: HardState
    entries: RaftLog
    members: dict[str, bool]  # in force where `entries` begins
    disks: dict[str, str]  # their incarnation IDs
    snapshot_index: int  # 0: there was none
    replayed: int  # entries that were applied after the snapshot
    cut: log.TruncatedWrite | None  # an interrupted write that was cut off


class Storage:
    """The files in one datastore member's data directory.

    The log methods, `save_snapshot` and `remove` may run in different threads, but only one snapshot may be saved at a
    time.
    """

    def __init__(self, disk: Disk, segment_bytes: int, name: str = "alone", founding: Group | None = None):
        """Open a data directory, or initialize it with the group `founding`.

        Raises UnusableDataError if it is unusable.
        """
        is_new = _check_and_update_format(disk)
        for temporary in (
            log.TEMP_FILE_NAME,
            snapshot.TEMP_FILE_NAME,
            snapshot.INCOMING_FILE_NAME,
            group.TEMP_FILE_NAME,
            incarnations.TEMP_FILE_NAME,
        ):
            if temporary in disk.names():
                disk.remove(temporary)
        self.disk = disk
        self.name = name
        self.space_waiter = DiskSpaceWaiter()
        self.group = self._read_or_create_group(founding if is_new else None)
        self.incarnations = PeerIncarnationIds(disk)
        self._removing = threading.Lock()
        self._mark: HighWaterMark | None = None
        self.log = WriteAheadLog.open(disk, segment_bytes)
        self.snapshot_index = max(snapshot.list_snapshot_indexes(disk), default=0)
        self.snapshot_bytes = (
            disk.size_bytes(snapshot.file_name_for_index(self.snapshot_index)) if self.snapshot_index else 0
        )
        snapshot.remove_older_snapshots(disk, self.snapshot_index)

    def keep_high_water_mark(self, path: Path) -> None:
        """Write the damage marker if the log is shorter than it has been, and note its length from now on."""
        self._mark = HighWaterMark(path, self.group.birth)
        if self._mark.exceeds(self.log.frame_count):
            with translate_disk_full_error(self.disk.describe(damage_marker.FILE_NAME)):
                damage_marker.write_damage_marker(self.disk)
        self._mark.update(self.log.frame_count)

    @property
    def high_water_mark_error(self) -> str:
        return self._mark.error if self._mark else ""

    def recover(self) -> RecoveredState:
        """Load the snapshot and apply every later entry that is known to be committed."""
        replay = self._begin_log_replay()
        try:
            replay.replay_batches(self.log.batches())
        except LogGapError as error:
            raise UnusableDataError(self.disk.describe(self.log.reading), str(error), RESTORE_ADVICE) from error
        except SnapshotConflictError:
            self.log.restart_after(self.snapshot_index)
            hard = replay.hard
            replay = self._begin_log_replay()
            replay.hard = hard
        self.log.skip_to_index(self.snapshot_index)
        hard = replay.hard
        entries = replay.entries()
        if hard == EMPTY_HARD_STATE:  # a new log, or one of format 1, whose only member never voted
            hard = HardState(entries.last_term, "", entries.commit)
        members = replay.members_before_first_entry()
        return RecoveredState(
            replay.machine,
            hard,
            entries,
            members.votes,
            members.disks,
            self.snapshot_index,
            replay.replayed,
            self.log.cut,
        )

    def bump_revision_after_data_loss(self, recovered: RecoveredState, now_s: float) -> RecoveredState:
        """Skip ahead to a new revision after a single-member datastore lost writes, so that no revision is reused."""
        machine = recovered.machine
        machine.store.skip_to_revision(revisions.first_unused_revision(machine.store.revision, now_s))
        machine.skip(machine.applied + 1)  # a new index, so that the snapshot supersedes the whole log
        term = max(1, recovered.hard.term, recovered.entries.last_term)
        taken = image.capture_state(machine, term, {self.name: True}, self.group.cluster_id)
        self.log.append([], HardState(term, self.name, recovered.hard.commit))
        self.remove(self.activate_snapshot(taken, self.save_snapshot(taken)))
        return self.recover()

    def append(self, entries: list[Entry], hard: HardState | None = None) -> None:
        self.log.append(entries, hard)
        if self._mark is not None:
            self._mark.update_if_due(self.log.frame_count)

    def install_received_snapshot(self, index: int, size_bytes: int) -> None:
        """Replace the local snapshot and log with the snapshot received from the leader.

        Raises NoSpaceError, after which the call can be repeated.
        """
        with translate_disk_full_error():
            if snapshot.file_name_for_index(index) not in self.disk.names():
                self.disk.rename(snapshot.INCOMING_FILE_NAME, snapshot.file_name_for_index(index))
            self.disk.sync_directory()
        self.snapshot_index, self.snapshot_bytes = index, size_bytes
        with self._removing:
            self.log.restart_after(index)
            snapshot.remove_older_snapshots(self.disk, index)

    def save_snapshot(self, taken: StateSnapshot, throttle: ThrottleCallback = lambda: None) -> int:
        """Write a snapshot and return its size.

        Raises NoSpaceError. `throttle` is called after each step, for throttling.
        """
        return snapshot.write_snapshot(self.disk, taken.head.applied, taken.chunks(throttle))

    def activate_snapshot(self, taken: StateSnapshot, size_bytes: int) -> list[str]:
        """Make a saved snapshot the current one, and return the obsolete files to pass to `remove`."""
        if taken.head.applied < self.snapshot_index:
            return []  # a newer snapshot from the leader has already replaced the log
        self.snapshot_index, self.snapshot_bytes = taken.head.applied, size_bytes
        older = [index for index in snapshot.list_snapshot_indexes(self.disk) if index < self.snapshot_index]
        return [*map(snapshot.file_name_for_index, older), *self.log.release_segments(self.snapshot_index)]

    def remove(self, names: list[str], throttle: ThrottleCallback = lambda: None) -> None:
        """Delete obsolete log segments and snapshots in order. This is slow, and may run while the log is written."""
        for name in names:
            with self._removing:
                if name in self.disk.names():  # not if `install_received_snapshot` has removed it meanwhile
                    self.disk.remove(name)
            throttle()
        if names:
            self.disk.sync_directory()

    def record_cluster_id(self, cluster_id: str) -> None:
        """Persist the ID of the cluster that this member has joined."""
        self._save_group(Group(cluster_id, {}, self.group.birth, begun=True))

    def mark_bootstrapped(self) -> None:
        """Record that the bootstrap is complete, so that this member may vote."""
        self._save_group(msgspec.structs.replace(self.group, begun=True))

    def mark_obsolete_after_reset(self, reported_by: str) -> None:
        """Record on disk that the cluster was reset without this member, so that its data is never served again."""
        self._save_group(msgspec.structs.replace(self.group, superseded_by=reported_by))

    def _save_group(self, changed: Group) -> None:
        with translate_disk_full_error(self.disk.describe(group.FILE_NAME)):
            group.write_group_file(self.disk, changed)
        self.group = changed

    def close(self) -> None:
        if self._mark is not None:
            self._mark.update(self.log.frame_count)
        self.log.close()
        self.disk.close()

    def _read_or_create_group(self, founding: Group | None) -> Group:
        """Read the Raft group identity, or create it if it is missing. Data of format 1 always has a single member."""
        known = group.read_group_file(self.disk)
        if known is not None and known.birth:
            return known
        begun = (known or founding or Group.single_member(self.name)).with_new_incarnation_id()
        with translate_disk_full_error(self.disk.describe(group.FILE_NAME)):
            group.write_group_file(self.disk, begun)
        return begun

    def _begin_log_replay(self) -> LogReplay:
        return begin_log_replay(self.disk, self.snapshot_index, self.group, self.name)


def begin_log_replay(disk: Disk, snapshot_index: int, own_group: Group, name: str) -> LogReplay:
    """Load a snapshot (none for index 0) and return the log replay that follows it. Raises UnusableDataError."""
    if not snapshot_index:
        return LogReplay(RestoredState(StateMachine(), 0, own_group.founders), name)
    try:
        restored = image.restore_state(snapshot.read_snapshot(disk, snapshot.file_name_for_index(snapshot_index)))
    except image.InvalidImageError as error:
        file = disk.describe(snapshot.file_name_for_index(snapshot_index))
        raise UnusableDataError(file, f"the snapshot cannot be read: {error}", RESTORE_ADVICE) from error
    members = restored.members or own_group.founders
    return LogReplay(RestoredState(restored.machine, restored.term, members, disks=restored.disks), name)


def read_format_version(disk: Disk) -> int | None:
    """Return the format of a directory, or None for an empty one.

    Raises UnusableDataError for one that cannot be read.
    """
    file = disk.describe(FORMAT_FILE_NAME)
    if FORMAT_FILE_NAME not in disk.names():
        if has_data(disk):
            raise UnusableDataError(
                file, "the directory contains data, but this format file is missing", RESTORE_ADVICE
            )
        return None
    words = disk.read(FORMAT_FILE_NAME).decode("ascii", "replace").split()
    if len(words) != 2 or words[0] != _FORMAT_FILE_PREFIX or not words[1].isdigit():
        raise UnusableDataError(
            file, f"the file should contain '{_FORMAT_FILE_PREFIX} {FORMAT_VERSION}', not {words}", RESTORE_ADVICE
        )
    if int(words[1]) > FORMAT_VERSION:
        raise NewerFormatError(file, f"the data has format {words[1]}; this release supports up to {FORMAT_VERSION}")
    return int(words[1])


def _check_and_update_format(disk: Disk) -> bool:
    """Check and update the data directory's format version, and return whether the directory has no data.

    Raises UnusableDataError if a newer release wrote the data.
    """
    if read_format_version(disk) != FORMAT_VERSION:
        write_format_file(disk)
    return not has_data(disk)


def has_data(disk: Disk) -> bool:
    """Return whether a directory holds a log or a snapshot."""
    return any(name.endswith((log.SUFFIX, snapshot.SUFFIX)) for name in disk.names())


def write_format_file(disk: Disk) -> None:
    with translate_disk_full_error(disk.describe(FORMAT_FILE_NAME)):
        replace_file(
            disk, FORMAT_FILE_NAME, _FORMAT_TEMP_FILE_NAME, f"{_FORMAT_FILE_PREFIX} {FORMAT_VERSION}\n".encode()
        )
