"""The store's history since the last compaction: old versions, tombstones and the sequence of changes.

Compaction has two steps. `compact` cheaply moves the compaction revision, which determines what can be read. `prune`
then frees the memory in small steps, because millions of changes would block the actor for seconds. Members may
therefore prune at different times. The compaction revision itself stays readable by ranges and watches.
"""

import heapq
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from operator import attrgetter, itemgetter

from sortedcontainers import SortedList

from kubus.actors.state.messages import KeyValue
from kubus.actors.state.mvcc.versions import StoredVersion, unpacked

PRUNE_BATCH_SIZE = 1_000  # changes freed per step, about 1 ms of work, or 4 ms if they are packed

_mod_revision = attrgetter("mod_revision")
_first_item = itemgetter(0)


class RevisionHistory:
    """Superseded versions by key, and all changes by revision, since the compaction revision."""

    def __init__(self) -> None:
        self.compact_revision = 0
        self.superseded_bytes = 0  # size of superseded keys and values, which compaction can free
        self._changes: list[StoredVersion] = []  # in order; several may have one revision; tombstones have version 0
        self._past: dict[bytes, list[StoredVersion]] = {}  # versions before the latest, oldest first; then a tombstone
        self._gone: SortedList = SortedList()  # keys in _past that are currently deleted
        self._pruned = 0  # revision up to which _past has been freed

    # Called by the store

    def record_change(self, kv: KeyValue) -> None:
        """Record a new version of a key."""
        self._changes.append(kv)

    def record_replaced_version(self, old: StoredVersion, value_bytes: int) -> None:
        """Record a version that is no longer the latest of its key."""
        self.superseded_bytes += len(old.key) + value_bytes
        versions = self._past.get(old.key)
        if versions is None:
            self._past[old.key] = [old]
        else:
            versions.append(old)

    def record_deletion(self, tombstone: KeyValue) -> None:
        self.superseded_bytes += len(tombstone.key)
        self._changes.append(tombstone)
        self._past[tombstone.key].append(tombstone)
        self._gone.add(tombstone.key)

    def record_creation(self, key: bytes) -> None:
        """Record the creation of a key, which may have been deleted before."""
        if key in self._past:
            self._gone.remove(key)

    def replace_version(self, old: StoredVersion, equal: StoredVersion) -> None:
        """Hold another form of a version, if it is still in the history."""
        for versions in (self._changes, self._past.get(old.key, [])):
            for position in range(bisect_left(versions, old.mod_revision, key=_mod_revision), len(versions)):
                if versions[position] is old:
                    versions[position] = equal
                    break
                if versions[position].mod_revision > old.mod_revision:
                    break

    # Reading

    @property
    def last_revision(self) -> int:
        """The revision of the newest change, even if it is not committed yet, or 0 if there are no changes."""
        return self._changes[-1].mod_revision if self._changes else 0

    def version_at(self, key: bytes, revision: int) -> KeyValue | None:
        """Return the version that a key had at a past revision, or None if the key did not exist then."""
        versions = self._past.get(key)
        if versions is None:
            return None
        position = bisect_right(versions, revision, key=_mod_revision)
        if position == 0:
            return None
        kv = versions[position - 1]
        return unpacked(kv) if kv.version else None

    def merge_deleted_keys(self, keys: Iterable[bytes], bounds: tuple[bytes, bytes | None], descending: bool):
        """Merge sorted existing keys with the keys in the same range that were deleted but are still in the history."""
        gone = self._gone.irange(*bounds, inclusive=(True, False), reverse=descending)
        return heapq.merge(keys, gone, reverse=descending)

    def versions_since(self, key: bytes, revision: int) -> list[KeyValue]:
        """Return superseded versions and tombstones of one key from a revision on."""
        versions = self._past.get(key, [])
        return list(map(unpacked, versions[bisect_left(versions, revision, key=_mod_revision) :]))

    def changes_since(self, revision: int) -> list[KeyValue]:
        """Return all changes at or after a revision, which must not have been compacted."""
        return list(map(unpacked, self.stored_changes_since(revision)))

    def stored_changes_since(self, revision: int) -> list[StoredVersion]:
        """Like `changes_since`, but without unpacking, which takes too long for a whole history."""
        changes = self._changes
        if not changes or changes[-1].mod_revision < revision:
            return []
        if len(changes) == 1 or changes[-2].mod_revision < revision:
            return [changes[-1]]  # the usual case, when one put is committed
        return changes[bisect_left(changes, revision, key=_mod_revision) :]

    def changes_between(self, revision: int, limit: int) -> list[KeyValue]:
        """Return about `limit` changes from `revision` on. The changes of the last revision are always complete."""
        changes = self._changes
        first = bisect_left(changes, revision, key=_mod_revision)
        last = first + limit
        while last < len(changes) and changes[last].mod_revision == changes[last - 1].mod_revision:
            last += 1
        return list(map(unpacked, changes[first:last]))

    def count_since(self, revision: int) -> int:
        return len(self._changes) - bisect_left(self._changes, revision, key=_mod_revision)

    def __len__(self) -> int:
        return len(self._changes)

    # Compaction

    def compact(self, revision: int) -> None:
        """Advance the compaction revision, which makes older versions unreadable. `prune` frees their memory."""
        if self._pruned == self.compact_revision:
            self._pruned -= 1  # tombstones of the compaction revision itself were kept; now they can go
        self.compact_revision = revision

    def prune(self, limit: int) -> bool:
        """Free the memory of about `limit` compacted changes, and return whether more remain."""
        changes = self._changes
        first = bisect_right(changes, self._pruned, key=_mod_revision)
        end = bisect_right(changes, self.compact_revision, key=_mod_revision)
        last = min(end, first + limit)
        while last < end and changes[last].mod_revision == changes[last - 1].mod_revision:
            last += 1
        for kv in changes[first:last]:
            self._prune_key(kv)
        self._pruned = changes[last - 1].mod_revision if first < last < end else self.compact_revision
        del changes[: bisect_left(changes, self._pruned, key=_mod_revision)]
        return self._pruned < self.compact_revision

    def _prune_key(self, change: StoredVersion) -> None:
        """Free the version that a compacted change superseded, and the change itself if it is a tombstone.

        A tombstone at the compaction revision is kept, because a watch can still start at that revision.
        """
        versions = self._past.get(change.key)
        if versions is None:
            return
        if change.version or change.mod_revision == self.compact_revision:
            keep = bisect_left(versions, change.mod_revision, key=_mod_revision)
        else:
            keep = bisect_right(versions, change.mod_revision, key=_mod_revision)
        self.superseded_bytes -= sum(len(kv.key) + len(unpacked(kv).value) for kv in versions[:keep])
        if keep < len(versions):
            del versions[:keep]
            return
        if versions[-1].version == 0:
            self._gone.discard(change.key)  # absent if the key was recreated
        del self._past[change.key]

    # Snapshots

    def oldest_versions(self) -> Iterator[StoredVersion]:
        """Yield the oldest retained version or tombstone of each key. Compacted history must already be pruned."""
        assert self._pruned == self.compact_revision, "not pruned yet"
        return map(_first_item, self._past.values())

    def load(self, compact_revision: int, changes: list[KeyValue]) -> None:
        """Initialize an empty history with a snapshot's compaction revision and the changes at that revision."""
        assert not self._changes, "a snapshot can be loaded only into an empty history"
        self.compact_revision = self._pruned = compact_revision
        self._changes = list(changes)
        for kv in changes:
            if kv.version == 0:
                self.superseded_bytes += len(kv.key)
                self._past[kv.key] = [kv]
                self._gone.add(kv.key)
