"""The multi-version key store, which implements the etcd v3 data model in memory.

Each write gets the next revision. Superseded versions are retained, so a range or watch can use any revision that has
not been compacted. The cost of a put is logarithmic in the number of keys and independent of the history's size.

The store never reads a clock or blocks. Only `txn` and `machine` write to it, in log order, with any number of `put`
and `delete` calls followed by `commit`. These methods do not validate, because `txn` checks a whole transaction first.

A large store packs its values, including those of the history. That affects only its memory, so each member does it at
its own time.
"""

from itertools import islice

from sortedcontainers import SortedList

from kubus.actors.state import errors
from kubus.actors.state.messages import KeyValue, Range, RangeResult
from kubus.actors.state.mvcc.history import RevisionHistory
from kubus.actors.state.mvcc.lease import LeaseTable
from kubus.actors.state.mvcc.versions import StoredVersion, packed, unpacked
from kubus.runtime import packing
from kubus.runtime.time_slice import Steps

FIRST_REVISION = 1  # of an empty store, as in etcd; 0 means "now" in requests and "does not exist" in compares
RANGE_END_ALL_KEYS = b"\0"  # as a range_end: everything from the key on

KeyBounds = tuple[bytes, bytes | None]  # [from, to); to None: no end

_SORT_KEYS = {
    "version": lambda kv: kv.version,
    "create": lambda kv: kv.create_revision,
    "mod": lambda kv: kv.mod_revision,
    "value": lambda kv: kv.value,
}
SORT_TARGETS = frozenset(_SORT_KEYS) | {"key"}


def key_bounds(key: bytes, range_end: bytes) -> KeyBounds:
    """Convert etcd's `key` and non-empty `range_end` to the half-open interval of keys that they select."""
    return key, None if range_end == RANGE_END_ALL_KEYS else range_end


def is_within_bounds(key: bytes, bounds: KeyBounds) -> bool:
    start, end = bounds
    return start <= key and (end is None or key < end)


class InconsistentSnapshotError(Exception):
    """The keys, changes and leases of a snapshot contradict each other."""


class Store:
    """The in-memory MVCC key-value store, with the revision history and the leases of its keys."""

    def __init__(self) -> None:
        self.revision = FIRST_REVISION
        self.leases = LeaseTable()
        self.history = RevisionHistory()
        self.live_bytes = 0  # size of the current keys and values
        self._live: dict[bytes, StoredVersion] = {}
        self._keys: SortedList = SortedList()  # of _live
        self._packed_revision = 0  # versions up to it have been packed, unless they are unlike the others

    def __len__(self) -> int:
        return len(self._live)

    @property
    def compact_revision(self) -> int:
        return self.history.compact_revision

    # Reading

    def get(self, key: bytes) -> KeyValue | None:
        """Return the latest version of a key, or None."""
        kv = self._live.get(key)
        return None if kv is None else unpacked(kv)

    def keys_in(self, key: bytes, range_end: bytes) -> list[bytes]:
        """Return the keys that exist now in a range, in order."""
        if not range_end:
            return [key] if key in self._live else []
        return list(self._keys_in_bounds(key_bounds(key, range_end)))

    def current_key_values(self) -> list[KeyValue]:
        """Return the latest version of every key, in key order."""
        return [unpacked(self._live[key]) for key in self._keys]

    def range(self, wanted: Range) -> RangeResult:
        """Read a key range. Raises COMPACTED or FUTURE_REVISION if the revision is not readable."""
        self.check_readable(wanted.revision)
        if 0 < wanted.revision < max(self.revision, self.history.last_revision):
            found, count = self._range_at_past_revision(wanted)
        else:
            found, count = self._range_at_current_revision(wanted)
        if wanted.count_only:
            return RangeResult([], count)
        if wanted.sort_target != "key":
            found.sort(key=_SORT_KEYS[wanted.sort_target], reverse=wanted.descending)
            if wanted.limit:
                found = found[: wanted.limit]
        if wanted.keys_only:
            found = [_without_value(kv) for kv in found]
        return RangeResult(found, count, more=len(found) < count)

    def check_readable(self, revision: int) -> None:
        if revision > self.revision:
            raise errors.future_revision_error(revision, self.revision)
        if 0 < revision < self.compact_revision:
            raise errors.compacted_error(revision, self.compact_revision)

    def _keys_in_bounds(self, bounds: KeyBounds, descending: bool = False):
        return self._keys.irange(*bounds, inclusive=(True, False), reverse=descending)

    def _range_at_current_revision(self, wanted: Range) -> tuple[list[KeyValue], int]:
        if not wanted.range_end:
            kv = self.get(wanted.key)
            return ([kv], 1) if kv is not None else ([], 0)
        bounds = key_bounds(wanted.key, wanted.range_end)
        count = self._count_keys(bounds)
        if wanted.count_only or count == 0:
            return [], count
        live = self._live
        if wanted.sort_target != "key":
            return [unpacked(live[key]) for key in self._keys_in_bounds(bounds)], count
        keys = self._keys_in_bounds(bounds, wanted.descending)
        return [unpacked(live[key]) for key in (islice(keys, wanted.limit) if wanted.limit else keys)], count

    def _count_keys(self, bounds: KeyBounds) -> int:
        start, end = bounds
        upper = len(self._keys) if end is None else self._keys.bisect_left(end)
        return max(0, upper - self._keys.bisect_left(start))

    def _range_at_past_revision(self, wanted: Range) -> tuple[list[KeyValue], int]:
        """Return the keys of a range at a past revision, and their total count.

        A read with a limit stops early, and derives the count from the changes made after that revision.
        """
        if not wanted.range_end:
            kv = self._version_at_revision(wanted.key, wanted.revision)
            return ([kv], 1) if kv is not None else ([], 0)
        bounds = key_bounds(wanted.key, wanted.range_end)
        stop_early = wanted.count_only or (wanted.limit and wanted.sort_target == "key")
        if not stop_early:
            found = self._scan_at_past_revision(wanted, bounds, 0)
            return found, len(found)
        if self.history.count_since(wanted.revision + 1) > len(self._keys):
            found = self._scan_at_past_revision(wanted, bounds, 0)
            return found[: wanted.limit], len(found)
        count = self._count_at_past_revision(bounds, wanted.revision)
        return ([] if wanted.count_only else self._scan_at_past_revision(wanted, bounds, wanted.limit)), count

    def _scan_at_past_revision(self, wanted: Range, bounds: KeyBounds, limit: int) -> list[KeyValue]:
        descending = wanted.descending and wanted.sort_target == "key"
        keys = self.history.merge_deleted_keys(self._keys_in_bounds(bounds, descending), bounds, descending)
        found = (kv for key in keys if (kv := self._version_at_revision(key, wanted.revision)) is not None)
        return list(islice(found, limit) if limit else found)

    def _count_at_past_revision(self, bounds: KeyBounds, revision: int) -> int:
        count, later = self._count_keys(bounds), self.history.stored_changes_since(revision + 1)
        for key in {kv.key for kv in later if is_within_bounds(kv.key, bounds)}:
            count += (self._version_at_revision(key, revision) is not None) - (key in self._live)
        return count

    def _version_at_revision(self, key: bytes, revision: int) -> KeyValue | None:
        """Return a key's version at a revision that is not compacted, or None."""
        kv = self._live.get(key)
        if kv is not None and kv.mod_revision <= revision:
            return unpacked(kv)
        return self.history.version_at(key, revision)

    def previous_version(self, kv: KeyValue) -> KeyValue | None:
        """Return the version of a key before a change, or None if the key was new or that version is compacted."""
        return (
            self._version_at_revision(kv.key, kv.mod_revision - 1) if kv.mod_revision > self.compact_revision else None
        )

    # Writing: puts and deletes, then commit

    def put(self, key: bytes, value: bytes, lease: int = 0) -> KeyValue | None:
        """Write a key at the next revision and return its previous version. A non-zero `lease` must exist."""
        old = self._write_version(key, value, lease)
        old_lease = old.lease if old is not None else 0
        if old_lease != lease:
            if old_lease:
                self.leases.detach(old_lease, key)
            if lease:
                self.leases.attach(lease, key)
        return old

    def delete(self, key: bytes) -> KeyValue:
        """Delete an existing key at the next revision and return its last version."""
        old = self._remove_live_key(key)
        if old.lease:
            self.leases.detach(old.lease, key)
        return old

    def _write_version(self, key: bytes, value: bytes, lease: int) -> KeyValue | None:
        revision = self.revision + 1
        old = self.get(key)
        if old is None:
            kv = KeyValue(key, value, revision, revision, 1, lease)
            self._keys.add(key)
            self.history.record_creation(key)
            self.live_bytes += len(key) + len(value)
        else:
            kv = KeyValue(old.key, value, old.create_revision, revision, old.version + 1, lease)
            self.history.record_replaced_version(self._live[key], len(old.value))
            self.live_bytes += len(value) - len(old.value)
        self._live[kv.key] = kv
        self.history.record_change(kv)
        return old

    def _remove_live_key(self, key: bytes) -> KeyValue:
        stored = self._live.pop(key)
        old = unpacked(stored)
        self._keys.remove(key)
        self.live_bytes -= len(key) + len(old.value)
        self.history.record_replaced_version(stored, len(old.value))
        self.history.record_deletion(KeyValue(old.key, b"", 0, self.revision + 1, 0))
        return old

    def commit(self) -> list[KeyValue]:
        """Finish the current write transaction and return its changes. The revision advances only if there are any."""
        changes = self.history.changes_since(self.revision + 1)
        if changes:
            self.revision += 1
        return changes

    def compact(self, revision: int) -> None:
        """Compact the history, so that key versions superseded at or before `revision` can no longer be read."""
        if revision > self.revision:
            raise errors.future_revision_error(revision, self.revision)
        if revision <= self.compact_revision:
            raise errors.compacted_error(revision, self.compact_revision)
        self.history.compact(revision)

    def skip_to_revision(self, revision: int) -> None:
        """Continue at a later revision, and compact the history so that watchers relist."""
        assert revision > self.revision, f"revision {revision} does not follow {self.revision}"
        self.revision = revision
        self.history.compact(revision)

    @property
    def is_packing_due(self) -> bool:
        first = self._packed_revision + 1
        return self.live_bytes >= packing.MIN_COLLECTION_BYTES and (
            first < self.compact_revision or self.history.count_since(first) >= packing.DOCUMENTS_PER_BATCH
        )

    def pack_values(self) -> Steps[None]:
        """If packing is due, pack the versions since the last time. The store may change whenever this yields."""
        if not self.is_packing_due:
            return
        first = self._packed_revision + 1
        versions = self.history.stored_changes_since(max(first, self.compact_revision))
        if first < self.compact_revision:  # the history no longer names all changed keys
            versions += self._live.values()
        self._packed_revision = self.revision
        yield from packing.pack_in_steps(versions, lambda kv: kv.mod_revision >= first, self._pack_version)

    def _pack_version(self, kv: StoredVersion, packer: packing.Packer) -> None:
        if isinstance(kv, KeyValue) and (smaller := packed(kv, packer)):
            if self._live.get(kv.key) is kv:
                self._live[kv.key] = smaller
            self.history.replace_version(kv, smaller)

    # Snapshots

    def versions_at_compaction(self) -> list[StoredVersion]:
        """Free compacted history, then return the key versions that were current at the compaction revision."""
        compact_revision = self.compact_revision
        return [kv for kv in self.latest_and_oldest_versions() if was_current_at_compaction(kv, compact_revision)]

    def latest_and_oldest_versions(self) -> list[StoredVersion]:
        """Free compacted history, then return the latest and the oldest retained version of each key.

        The result includes all versions that were current at the compaction revision. The caller can filter it in a
        thread.
        """
        self.history.prune(len(self.history))
        return [*self._live.values(), *self.history.oldest_versions()]

    def restore(self, revision: int, compact_revision: int, base: list[KeyValue], changes: list[KeyValue]) -> None:
        """Load a snapshot's key versions and later changes into an empty store that already has its leases.

        Keys are attached to leases last, because an intermediate version may name a revoked lease. Raises
        InconsistentSnapshotError, after which the store must not be used.
        """
        for kv in base:
            if not was_current_at_compaction(kv, compact_revision):
                raise InconsistentSnapshotError(f"the snapshot's first version of {kv.key!r} is deleted or too new")
            self._live[kv.key] = kv
            self.live_bytes += len(kv.key) + len(kv.value)
        self._keys.update(self._live)
        at_compaction = [kv for kv in changes if kv.mod_revision == compact_revision]
        for key, last in {kv.key: kv for kv in at_compaction}.items():
            if self._live.get(key) != (last if last.version else None):
                raise InconsistentSnapshotError(f"the snapshot's first version of {key!r} contradicts its change")
        self.history.load(compact_revision, at_compaction)
        for kv in changes:
            if kv.mod_revision > compact_revision:
                self._replay_change(kv)
        self.revision = revision
        for key, latest in self._live.items():
            if lease := latest.lease:
                if lease not in self.leases:
                    raise InconsistentSnapshotError(f"{key!r} is attached to lease {lease}, which does not exist")
                self.leases.attach(lease, key)

    def replace_content(self, other: Store) -> None:
        """Replace this store's content with that of `other`, which must not be used afterwards."""
        self.revision, self.live_bytes = other.revision, other.live_bytes
        self.leases, self.history = other.leases, other.history
        self._live, self._keys, self._packed_revision = other._live, other._keys, other._packed_revision

    def _replay_change(self, change: KeyValue) -> None:
        """Reapply one change from a snapshot's history and verify the result."""
        self.revision = change.mod_revision - 1
        if change.version == 0:
            if change.key not in self._live:
                raise InconsistentSnapshotError(f"the snapshot deletes {change.key!r}, which does not exist")
            self._remove_live_key(change.key)
            return
        self._write_version(change.key, change.value, change.lease)
        if self._live[change.key] != change:
            raise InconsistentSnapshotError(f"a version of {change.key!r} does not follow the version before it")


def was_current_at_compaction(kv: StoredVersion, compact_revision: int) -> bool:
    """Return whether a key version is not a tombstone and was written at or before the compaction revision."""
    return kv.version > 0 and kv.mod_revision <= compact_revision


def _without_value(kv: KeyValue) -> KeyValue:
    return KeyValue(kv.key, b"", kv.create_revision, kv.mod_revision, kv.version, kv.lease)
