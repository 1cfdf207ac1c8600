"""A hash of all keys up to a revision, equal on members with the same data and compaction revision.

The hash covers all readable versions: those that were current at the compaction revision, in key order, then each later
change. It does not depend on how much compacted history has been freed.
"""

from dataclasses import dataclass
from itertools import chain
from operator import attrgetter

import msgspec
from crc32c import crc32c

from kubus.actors.state.mvcc.store import Store
from kubus.actors.state.mvcc.versions import StoredVersion, unpacked


@dataclass(frozen=True, slots=True)
class KeyVersionsToHash:
    """The key versions that etcd's HashKV covers. They are immutable, so they can be hashed while writes go on."""

    revision: int
    compact_revision: int
    base: list[StoredVersion]
    changes: list[StoredVersion]

    def hash(self) -> int:
        """Return the CRC32C of the versions. This is slow for a large store, so call it in a thread."""
        checksum = 0
        for kv in map(unpacked, chain(sorted(self.base, key=attrgetter("key")), self.changes)):
            checksum = crc32c(msgspec.msgpack.encode(kv), checksum)
        return checksum


def collect_versions_to_hash(store: Store, revision: int = 0) -> KeyVersionsToHash:
    """Return the key versions to hash, up to `revision` (0 means all). Raises FUTURE_REVISION or COMPACTED."""
    store.check_readable(revision)
    compact_revision = store.compact_revision
    changes = store.history.stored_changes_since(compact_revision + 1)
    if 0 < revision < store.revision:
        changes = [kv for kv in changes if kv.mod_revision <= revision]
    return KeyVersionsToHash(revision or store.revision, compact_revision, store.versions_at_compaction(), changes)
