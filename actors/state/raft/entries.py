"""The in-memory Raft log, which tracks the persisted (`stable`), committed and applied indexes.

Entries up to `offset` have been compacted, and `offset_term` is the term of the last one. Invariants: `applied <=
commit <= last_index` and `stable <= last_index`. `commit` never decreases, and no entry up to it is replaced.

A received snapshot counts as `stable` while it is written. That is safe because its entries are committed already, so
an early acknowledgement of them commits nothing.
"""

from operator import attrgetter

from kubus.actors.state.raft.records import Entry

ENTRY_OVERHEAD_BYTES = 512  # fixed cost per applied entry, which also bounds batches of many small entries


MAX_ENTRIES_PER_SLICE = 4_096  # maximum entries examined per call
_entry_data = attrgetter("data")


def size_bytes(entries: list[Entry]) -> int:
    """Return the size of the entries' data."""
    return sum(map(len, map(_entry_data, entries)))


def _limit_by_size(entries: list[Entry], limit_bytes: int, entry_bytes: int) -> list[Entry]:
    """Return the first log entries that fit in `limit_bytes`, at least one. `entry_bytes` is the overhead of each."""
    if len(entries) <= 1 or size_bytes(entries) + entry_bytes * len(entries) <= limit_bytes:
        return entries
    total_bytes = 0
    for count, entry in enumerate(entries):
        total_bytes += len(entry.data) + entry_bytes
        if count and total_bytes > limit_bytes:
            return entries[:count]
    return entries


class CompactedError(LookupError):
    """The requested entries were compacted, so a snapshot must be sent instead."""


class RaftLog:
    def __init__(self, offset: int = 0, offset_term: int = 0, entries: list[Entry] | None = None):
        self.offset = offset
        self.offset_term = offset_term
        self._entries: list[Entry] = list(entries or ())
        self.stable = self.last_index
        self.commit = offset
        self.applying = offset  # the last entry that was handed out to be applied
        self.applied = offset

    @property
    def last_index(self) -> int:
        return self.offset + len(self._entries)

    @property
    def last_term(self) -> int:
        return self._entries[-1].term if self._entries else self.offset_term

    def term(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None if that entry is compacted or does not exist yet."""
        place = index - self.offset
        if 0 < place <= len(self._entries):
            return self._entries[place - 1].term
        return None if place else self.offset_term

    def entries_after(self, index: int, limit_bytes: int) -> list[Entry]:
        """Return the entries after `index`, up to `limit_bytes` of data but at least one if any exist."""
        if index < self.offset:
            raise CompactedError(index)
        first = index - self.offset
        return _limit_by_size(self._entries[first : first + MAX_ENTRIES_PER_SLICE], limit_bytes, 0)

    def entries_between(self, after: int, to: int) -> list[Entry]:
        """Return the log entries whose index is greater than `after` and at most `to`."""
        if after < self.offset:
            raise CompactedError(after)
        return self._entries[after - self.offset : to - self.offset]

    def push(self, entry: Entry) -> None:
        assert entry.index == self.offset + len(self._entries) + 1, (
            f"index {entry.index} does not follow the last log entry"
        )
        self._entries.append(entry)

    def append(self, entries: list[Entry]) -> None:
        """Append entries, replacing any existing entries from their first index on."""
        first = entries[0].index
        assert first > self.commit, f"entry {first} would replace a committed one"
        assert first <= self.last_index + 1, f"a gap between {self.last_index} and {first}"
        del self._entries[first - self.offset - 1 :]
        self._entries += entries
        self.stable = min(self.stable, first - 1)  # from `first` on, the disk still holds the replaced entries

    def first_conflict(self, entries: list[Entry]) -> Entry | None:
        """Return the first of `entries` that is not in the log, or None."""
        for entry in entries:
            if self.term(entry.index) != entry.term:
                return entry
        return None

    def unstable_entries(self, limit_bytes: int) -> list[Entry]:
        """Return the entries that are not yet persisted, up to `limit_bytes` of data."""
        return self.entries_after(self.stable, limit_bytes) if self.stable < self.last_index else []

    def mark_persisted(self, index: int, term: int) -> None:
        """Mark entries up to `index` as persisted, unless that entry has since been replaced."""
        if self.term(index) == term and index > self.stable:
            self.stable = index

    def commit_to(self, index: int) -> None:
        assert index <= self.last_index, f"commit {index} is past the last entry {self.last_index}"
        self.commit = max(self.commit, index)

    def take_committed(self, limit_bytes: int) -> list[Entry]:
        """Return the next entries to apply, which are both committed and persisted locally."""
        upto = min(self.commit, self.stable)
        if upto <= self.applying:
            return []
        found = _limit_by_size(
            self.entries_between(self.applying, min(upto, self.applying + MAX_ENTRIES_PER_SLICE)),
            limit_bytes,
            ENTRY_OVERHEAD_BYTES,
        )
        self.applying = found[-1].index
        return found

    def is_up_to_date(self, last_index: int, last_term: int) -> bool:
        """Return whether a log with this last index and term is at least as up to date as this one (paper, 5.4.1)."""
        return (last_term, last_index) >= (self.last_term, self.last_index)

    def find_conflict_by_term(self, term: int, index: int) -> int:
        """Return the highest index up to `index` whose entry has a term of at most `term` (Raft paper, section 5.3)."""
        index = min(index, self.last_index)
        while index > self.offset and (self.term(index) or 0) > term:
            index -= 1
        return index

    def compact(self, index: int) -> None:
        """Discard the entries up to `index`, which must be applied."""
        assert index <= self.applied, f"entry {index} is not applied yet"
        if index <= self.offset:
            return
        term = self.term(index)
        assert term is not None
        del self._entries[: index - self.offset]
        self.offset, self.offset_term = index, term

    def truncate_after(self, index: int) -> None:
        """Discard the entries after `index`. None of them may be committed."""
        assert index >= self.commit, f"entry {self.commit} is committed"
        del self._entries[index - self.offset :]

    def restore(self, index: int, term: int) -> None:
        """Reset the log to start after a snapshot."""
        self._entries.clear()
        self.offset, self.offset_term = index, term
        self.stable = self.commit = self.applying = self.applied = index
