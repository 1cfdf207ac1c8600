"""Replay of the write-ahead log, which rebuilds a member's state machine and its uncommitted entries.

The log is read once, in write order. An entry is applied as soon as a later hard state marks it as committed, so few
entries are buffered. In a single-member group, every stored entry is committed.
"""

from collections import deque
from collections.abc import Iterable

import msgspec

from kubus.actors.state.mvcc import txn
from kubus.actors.state.raft.entries import RaftLog
from kubus.actors.state.raft.members import Members
from kubus.actors.state.raft.records import Entry, HardState
from kubus.actors.state.snapshots.image import RestoredState
from kubus.actors.state.state_machine.commands import TxnCommand, decode_command
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.actors.state.wal.log import LogBatch
from kubus.bus.errors import RemoteError

RETAINED_LOG_BYTES = 8 << 20  # applied entries retained in memory for followers that lag slightly
EMPTY_HARD_STATE = HardState(0, "", 0)


class LogGapError(Exception):
    """Entries are missing, out of order or invalid."""


class SnapshotConflictError(Exception):
    """The log contradicts the snapshot. The snapshot came from a leader and takes precedence."""


class LogReplay:
    """A replay of the write-ahead log at startup, which applies the committed entries to the state machine."""

    def __init__(self, restored: RestoredState, name: str):
        self.machine = restored.machine
        self.hard = EMPTY_HARD_STATE
        self.replayed = 0
        self._name = name
        self._start = restored.machine.applied
        self._start_term = restored.term
        self._seen_start_term: int | None = None
        self._kept: deque[Entry] = deque()
        self._kept_bytes = 0
        self._before_kept = restored.machine.applied, restored.term
        self._members = [(restored.machine.applied, Members(restored.members, restored.disks))]
        self._tail: list[Entry] = []  # after `machine.applied`, not known to be committed

    @property
    def newest_members(self) -> dict[str, bool]:
        changes = (entry.votes for entry in reversed(self._tail) if entry.votes is not None)
        return next(changes, self._members[-1][1].votes)

    def replay_batches(self, batches: Iterable[LogBatch]) -> None:
        """Replay all batches. Raises LogGapError or SnapshotConflictError."""
        for batch in batches:
            if batch.entries:
                self._append_entries(batch.entries)
            if batch.hard is not None:
                self.hard = batch.hard
                self._apply_up_to(batch.hard.commit)
        if self._seen_start_term not in (None, self._start_term):
            raise SnapshotConflictError
        if Members(self.newest_members).voters == {self._name} == set(self.newest_members):
            self.apply_unconfirmed_entries()

    def apply_unconfirmed_entries(self) -> int:
        """Apply the last entries of the log, which are not known to be committed, and return how many there were."""
        count = len(self._tail)
        self._apply_up_to(self.machine.applied + count)
        return count

    def entries(self) -> RaftLog:
        """Return the in-memory log, with the most recent applied entries and all unapplied ones."""
        offset, term = self._before_kept
        entries = RaftLog(offset, term, [*self._kept, *self._tail])
        entries.commit = entries.applying = entries.applied = self.machine.applied
        return entries

    def members_before_first_entry(self) -> Members:
        """Return the Raft membership that was in effect just before the first entry of the in-memory log."""
        offset = self._before_kept[0]
        return next(members for index, members in reversed(self._members) if index <= offset)

    def _append_entries(self, entries: list[Entry]) -> None:
        first, last = entries[0].index, entries[-1].index
        if any(entry.index != index for index, entry in enumerate(entries, first)):
            raise LogGapError(f"the entries that follow entry {first} are not consecutive")
        if first <= self._start:
            self._seen_start_term = entries[self._start - first].term if last >= self._start else None
        due = self.machine.applied + len(self._tail) + 1
        if first > due:
            raise LogGapError(f"the preceding entries {due} to {first - 1} are missing")
        kept = max(0, first - 1 - self.machine.applied)
        del self._tail[kept:]
        self._tail += entries[max(0, self.machine.applied + 1 - first) :]

    def _apply_up_to(self, index: int) -> None:
        count = min(index - self.machine.applied, len(self._tail))
        if count <= 0:
            return
        for entry in self._tail[:count]:
            if entry.data:
                _apply_entry(self.machine, entry)
            else:
                self.machine.skip(entry.index)
            if entry.votes is not None:
                self._members.append((entry.index, self._members[-1][1].changed_to(entry.votes, entry.disks)))
            self._retain_applied_entry(entry)
        self.replayed += count
        del self._tail[:count]

    def _retain_applied_entry(self, entry: Entry) -> None:
        self._kept.append(entry)
        self._kept_bytes += len(entry.data)
        while self._kept_bytes > RETAINED_LOG_BYTES:
            gone = self._kept.popleft()
            self._kept_bytes -= len(gone.data)
            self._before_kept = gone.index, gone.term


def _apply_entry(machine: StateMachine, entry: Entry) -> None:
    """Apply a log entry to the state machine. Raises LogGapError if the entry does not hold a valid command."""
    try:
        command = decode_command(entry.data)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise LogGapError(f"entry {entry.index} cannot be decoded: {error}") from error
    try:
        machine.apply(entry.index, command)
    except KeyError, TypeError:
        try:
            if isinstance(command, TxnCommand):
                txn.validate_txn(command.txn)
        except RemoteError as error:
            raise LogGapError(f"entry {entry.index} is not a valid transaction: {error.message}") from error
        raise
