"""Serialization of the datastore's state machine as a sequence of chunks, for snapshots and new members.

Key versions are immutable, so capturing the state only copies references. It can then be filtered and encoded in a
thread while the store changes. The history since the compaction revision is included, so watches and paginated lists
can use old revisions after a restart. The chunks are, in order: a header, the versions that were current at the
compaction revision, the later changes, and the cached responses. Restoring replays the changes.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import islice

import msgspec

from kubus.actors.state.messages import KeyValue
from kubus.actors.state.mvcc.store import InconsistentSnapshotError, Store, was_current_at_compaction
from kubus.actors.state.mvcc.versions import StoredVersion, unpacked
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.actors.state.state_machine.response_cache import CachedResponse
from kubus.bus.record import Record

CHUNK_BYTES = 256 * 1024  # approximate; small enough that encoding a chunk does not noticeably block the event loop
RESPONSES_PER_CHUNK = 2_048  # cached responses per chunk
VERSIONS_PER_FILTER_STEP = 4_096  # versions filtered per step, about 0.5 ms of work


class InvalidImageError(Exception):
    """The data is not a valid serialized snapshot of the datastore."""


class SnapshotHeader(Record, frozen=True, array_like=True, gc=False, tag="head"):
    """The first chunk of a serialized datastore snapshot."""

    applied: int  # index of the last log entry that the image covers
    term: int
    revision: int
    compact_revision: int
    leases: list[tuple[int, int]]  # (lease, granted ttl in s)
    base_count: int
    change_count: int
    members: dict[str, bool] = {}  # of the group, at `applied`; empty in snapshots of format 1
    cluster_id: str = ""
    answer_count: int = 0
    disks: dict[str, str] = {}  # the members' incarnation IDs; empty in snapshots of releases up to 1.0.0


class OldestKeyVersionsChunk(Record, frozen=True, array_like=True, gc=False, tag="base"):
    kvs: list[KeyValue]


class KeyChangesChunk(Record, frozen=True, array_like=True, gc=False, tag="changes"):
    kvs: list[KeyValue]


class CachedResponsesChunk(Record, frozen=True, array_like=True, gc=False, tag="answers"):
    answers: list[CachedResponse]
    forgotten_revision: int


Chunk = SnapshotHeader | OldestKeyVersionsChunk | KeyChangesChunk | CachedResponsesChunk

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[Chunk] = msgspec.msgpack.Decoder(Chunk)


@dataclass(frozen=True, slots=True)
class StateSnapshot:
    """The content of the state machine at one log index."""

    head: SnapshotHeader  # `base_count` is filled in during encoding
    oldest: list[StoredVersion]  # versions of all keys; the base is among them
    changes: list[StoredVersion]
    answers: CachedResponsesChunk

    def chunks(self, rest: Callable[[], None] = lambda: None) -> Iterator[bytes]:
        """Yield the snapshot as encoded chunks. The callback `rest` runs after each step and may sleep to throttle."""
        base: list[StoredVersion] = []
        for at in range(0, len(self.oldest), VERSIONS_PER_FILTER_STEP):
            some = self.oldest[at : at + VERSIONS_PER_FILTER_STEP]
            base += [kv for kv in some if was_current_at_compaction(kv, self.head.compact_revision)]
            rest()
        for chunk in self._encode_chunks(base):
            yield chunk
            rest()

    def _encode_chunks(self, base: list[StoredVersion]) -> Iterator[bytes]:
        yield _encoder.encode(msgspec.structs.replace(self.head, base_count=len(base)))
        for kvs in _split_by_size(map(unpacked, base)):
            yield _encoder.encode(OldestKeyVersionsChunk(kvs))
        for kvs in _split_by_size(map(unpacked, self.changes)):
            yield _encoder.encode(KeyChangesChunk(kvs))
        responses = self.answers.answers
        for at in range(0, max(1, len(responses)), RESPONSES_PER_CHUNK):
            yield _encoder.encode(
                CachedResponsesChunk(responses[at : at + RESPONSES_PER_CHUNK], self.answers.forgotten_revision)
            )


def capture_state(
    machine: StateMachine,
    term: int,
    members: dict[str, bool] | None = None,
    cluster_id: str = "",
    disks: dict[str, str] | None = None,
) -> StateSnapshot:
    """Return an in-memory snapshot of the state machine. `term` is the term of its last applied entry."""
    store = machine.store
    oldest = store.latest_and_oldest_versions()
    changes = store.history.stored_changes_since(store.compact_revision)
    head = SnapshotHeader(
        machine.applied,
        term,
        store.revision,
        store.compact_revision,
        sorted(store.leases.items()),
        0,
        len(changes),
        members or {},
        cluster_id,
        len(machine.answers) + 1,  # plus the eviction marker; 0 in format 1, which has no cached responses
        disks or {},
    )
    return StateSnapshot(
        head, oldest, changes, CachedResponsesChunk(machine.answers.all_responses(), machine.answers.forgotten_revision)
    )


@dataclass(frozen=True, slots=True)
class RestoredState:
    """The state machine and Raft metadata that were restored from a snapshot."""

    machine: StateMachine
    term: int  # of the last applied entry
    members: dict[str, bool]
    cluster_id: str = ""
    disks: dict[str, str] = field(default_factory=dict)


def restore_state(chunks: Iterable[bytes]) -> RestoredState:
    """Rebuild the state machine from a snapshot's chunks. Raises InvalidImageError if any is missing or invalid."""
    stream = map(_decode_chunk, chunks)
    head = next(stream, None)
    if not isinstance(head, SnapshotHeader):
        raise InvalidImageError("the snapshot is corrupt: the first chunk is not a header")
    machine = StateMachine(Store(), head.applied)
    if len(dict(head.leases)) != len(head.leases):
        raise InvalidImageError("the snapshot lists a lease twice")
    for lease, ttl_s in head.leases:
        machine.store.leases.grant(lease, ttl_s)
    base: list[KeyValue] = []
    changes: list[KeyValue] = []
    answer_count = 0
    for chunk in stream:
        match chunk:
            case SnapshotHeader():
                raise InvalidImageError("the snapshot has a second header")
            case CachedResponsesChunk():
                machine.answers.load(chunk.answers, chunk.forgotten_revision)
                answer_count = len(machine.answers) + 1
            case OldestKeyVersionsChunk():
                base += chunk.kvs
            case KeyChangesChunk():
                changes += chunk.kvs
    if (len(base), len(changes)) != (head.base_count, head.change_count):
        raise InvalidImageError(
            f"the snapshot should contain {head.base_count} keys and {head.change_count} changes, not {len(base)} "
            f"and {len(changes)}"
        )
    if answer_count != head.answer_count:
        raise InvalidImageError("the snapshot's cached responses are missing")
    try:
        machine.store.restore(head.revision, head.compact_revision, base, changes)
    except InconsistentSnapshotError as error:
        raise InvalidImageError(f"the snapshot is inconsistent: {error}") from error
    return RestoredState(machine, head.term, head.members, head.cluster_id, head.disks)


def decode_header(chunk: bytes) -> SnapshotHeader:
    """Decode the first chunk of a snapshot. Raises InvalidImageError if it is not a header."""
    head = _decode_chunk(chunk)
    if not isinstance(head, SnapshotHeader):
        raise InvalidImageError("the snapshot is corrupt: the first chunk is not a header")
    return head


def _decode_chunk(chunk: bytes) -> Chunk:
    try:
        return _decoder.decode(chunk)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise InvalidImageError(f"the snapshot is corrupt: a chunk cannot be decoded: {error}") from error


def _split_by_size(kvs: Iterable[KeyValue]) -> Iterator[list[KeyValue]]:
    """Split key-value pairs into lists of about CHUNK_BYTES each."""
    rest = iter(kvs)
    while first := list(islice(rest, 1)):
        size_bytes = len(first[0].value)
        while size_bytes < CHUNK_BYTES and (more := list(islice(rest, 16))):
            size_bytes += sum(len(kv.value) + len(kv.key) for kv in more)
            first += more
        yield first
