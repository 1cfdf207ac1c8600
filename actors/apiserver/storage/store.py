"""Creates, updates and deletes objects, each with one compare-and-swap transaction.

An update first uses the cached object, which is almost always current. If it is stale, the failed transaction returns
the latest version and the update is retried. An error is returned to the caller only if it is based on the latest
version.

The same transaction can allocate keys, such as a Service's IP address, and charge quotas. An address therefore has
exactly one owner. Conflicts raise `AlreadyAllocatedError` or `QuotaChangedError`.

A write whose response was lost may be resent under its message ID. If a restarted state actor has forgotten that ID,
the comparison fails on our own write. A create detects this from the stored value, because UIDs are unique. An update
is recomputed instead, because an identical value may come from another client: two increments from 1 to 2 must not both
succeed.

The write of a leader also compares that leader's term (see `fence`).

A write to an object that affects other requests (roles, webhooks, quotas, namespaces) returns only once it is in the
watch cache, or after CACHE_SYNC_TIMEOUT_S. For example, a deleted webhook is not called for the client's next request.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from kubus.actors.apiserver.request.call import ApiCall
from kubus.actors.apiserver.request.offload import offload_if_large
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.actors.apiserver.storage.client import StateClient
from kubus.actors.apiserver.storage.encryption.client import EncryptingStateClient
from kubus.actors.apiserver.storage.extra_writes import (
    MAX_ALLOCATIONS_PER_TXN,
    Allocation,
    AlreadyAllocatedError,
    QuotaChangedError,
    QuotaCharge,
    allocate_before_write,
    release_in_batches,
)
from kubus.actors.apiserver.storage.fence import Fence
from kubus.actors.apiserver.storage.object_leases import ObjectLeases
from kubus.actors.apiserver.storage.stored import encode_stored
from kubus.actors.apiserver.storage.traced_writes import send_traced
from kubus.actors.state.messages import (
    LEASE_NOT_FOUND,
    Compare,
    DeleteRange,
    KeyValue,
    Operation,
    Put,
    Range,
    RangeResult,
    Txn,
    TxnReply,
    TxnResult,
)
from kubus.api import errors
from kubus.bus import RemoteError
from kubus.runtime import tracing

if TYPE_CHECKING:
    from kubus.actors.apiserver.history.recorder import HistoryRecorder

MAX_ATTEMPTS = 64  # conflicts per update; more mean that the object is updated continuously
CACHE_SYNC_TIMEOUT_S = 1.0  # maximum wait for the watch cache, which may be briefly disconnected

# Namespaced resources that affect other requests, and frequently written cluster-scoped ones that do not.
_REQUEST_AFFECTING_RESOURCES = frozenset(
    {"limitranges", "poddisruptionbudgets", "resourcequotas", "rolebindings", "roles", "serviceaccounts"}
)
_FREQUENTLY_WRITTEN_RESOURCES = frozenset(
    {"certificatesigningrequests", "csinodes", "nodes", "persistentvolumes", "volumeattachments"}
)


@dataclass(slots=True)
class Write:
    """The result of an update function. If `obj` is None, the object is deleted.

    `allocations` are created and `releases` are deleted in the same transaction. `last` is the final state of a deleted
    object, which is returned to the client but never stored. `size_bytes` is the request size, which determines whether
    encoding runs in a thread. With `may_remove`, the store tries to delete `obj` right after storing it, which saves a
    disk sync. The caller must delete the object if it still exists.
    """

    obj: dict[str, Any] | None
    allocations: Iterable[Allocation] = ()
    releases: Iterable[bytes] = ()
    charges: Sequence[QuotaCharge] = ()
    last: dict[str, Any] | None = None
    size_bytes: int = 0
    may_remove: bool = False


@dataclass(slots=True)
class StartedWrite:
    """A compare-and-swap transaction that has been started."""

    key: bytes
    replaced: Entry | None
    value: bytes
    reply: asyncio.Future[TxnReply]
    is_removal: bool = False  # if so, `value` is the last state of the object, and is not stored


UpdateFunction = Callable[[dict[str, Any], Entry], Awaitable[Write]]


class Store:
    def __init__(self, state: StateClient, cache: WatchCache, lifetimes: ObjectLeases) -> None:
        self._state = state
        self._cache = cache
        self._lifetimes = lifetimes
        self._fence = Fence(state, self._is_encrypted)
        self._tracer = tracing.of_process()
        self.history: HistoryRecorder | None = None
        self.notifies_watchers_first = False  # if set, every write returns only after it has reached the watch cache

    def create(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        obj: dict[str, Any],
        allocations: Iterable[Allocation] = (),
        charges: Sequence[QuotaCharge] = (),
        size_bytes: int = 0,
        call: ApiCall | None = None,
    ) -> Awaitable[Entry]:
        """Store a new object. `size_bytes` is the size of the request, and `call` is recorded in the history.

        Raises ApiError (AlreadyExists), AlreadyAllocatedError, QuotaChangedError or BusError.
        """
        allocations = list(allocations)
        if len(allocations) > MAX_ALLOCATIONS_PER_TXN:
            within, before = allocations[:MAX_ALLOCATIONS_PER_TXN], allocations[MAX_ALLOCATIONS_PER_TXN:]
            put = partial(self._put_new_object, resource, namespace, name, obj, within, charges, size_bytes, call)
            return self._write_after_allocating(before, put)
        return self._put_new_object(resource, namespace, name, obj, allocations, charges, size_bytes, call)

    async def _write_after_allocating(
        self, allocations: list[Allocation], write: Callable[[], Awaitable[Entry]]
    ) -> Entry:
        async with allocate_before_write(self._state, allocations):
            return await write()

    async def _put_new_object(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        obj: dict[str, Any],
        allocations: list[Allocation],
        charges: Sequence[QuotaCharge],
        size_bytes: int,
        call: ApiCall | None,
    ) -> Entry:
        key = resource.key(namespace, name)
        value = await offload_if_large(size_bytes, encode_stored, obj)
        limited = self._lifetimes.has_ttl(resource.storage_prefix)
        put = Put(key, value, await self._get_lease_id(resource) if limited else 0)
        txn = Txn([Compare(key, "mod", "=", 0)], [put], [Range(key)])
        if allocations or charges:
            txn.compare.extend(_allocation_and_quota_compares(allocations, charges))
            txn.success.extend(_allocation_and_quota_puts(allocations, charges))
            txn.failure.extend(_reads_to_diagnose_conflict(allocations, charges))
        reply = await (self._run_txn(resource, txn, put.lease, call) if limited else self.commit(resource, txn, call))
        if reply.result.succeeded:
            entry = Entry.from_stored(key, value, reply.revision)
            if self.history is not None:
                self.history.record(resource, entry, None, call)
            if self.notifies_watchers_first or _affects_request_handling(resource):
                await self._wait_for_cache(reply.revision)
            self._cache.remember_written_object(entry)
            return entry
        existing = _current_value_from_failed_txn(reply.result)
        if existing is None:
            raise _conflict_error(reply.result, allocations, charges)
        if existing.value == value:
            entry = _entry_from_kv(existing)
            if self.history is not None:
                self.history.record(resource, entry, None, call)
            return entry
        raise errors.already_exists(resource.group_resource, name)

    async def read(self, key: bytes) -> Entry | None:
        """Return the latest version of an object from the datastore, bypassing the cache."""
        reply = await self._state.range(Range(key))
        return _entry_from_kv(reply.result.kvs[0]) if reply.result.kvs else None

    async def update(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        change: UpdateFunction,
        *,
        dry_run: bool = False,
        call: ApiCall | None = None,
    ) -> tuple[Entry, bool]:
        """Apply `change` to the latest version of an object, and return the result and whether it still exists.

        `change(obj, entry)` may be called several times and may modify `obj`. Its errors are raised to the caller. A
        deleted object is returned as the write's `last`, or else as it was. An update that changes nothing is not
        written.
        """
        key = resource.key(namespace, name)
        entry = self._cache.latest_known(resource.storage_prefix, key)
        newest = entry is None
        if entry is None:
            entry = await self.read(key)
        for _ in range(MAX_ATTEMPTS):
            if entry is None:
                raise errors.not_found(resource.group_resource, name)
            try:
                write = await change(await offload_if_large(len(entry.body), entry.decode), entry)
            except errors.ApiError:
                if newest:
                    raise
                fresh, newest = await self.read(key), True
                if fresh is not None and fresh.revision == entry.revision:
                    raise
                entry = fresh
                continue
            value, result = await _encode_write(entry, write)
            if dry_run or (value is not None and result.body == entry.body and not await self._uses_outdated_key(key)):
                fresh = entry if newest else await self.read(key)
                if fresh is not None and fresh.revision == entry.revision:
                    if call is not None and call.has_updated is None:
                        call.has_updated = False
                    return result, value is not None
                entry, newest = fresh, True
                continue
            allocations, releases = list(write.allocations), list(write.releases)
            if len(allocations) + len(releases) > MAX_ALLOCATIONS_PER_TXN:
                done, entry = await self._update_with_many_allocations(
                    resource, entry, result, value, write, allocations, releases, call
                )
            elif write.may_remove and value is not None and not self._is_encrypted(key):
                done, entry, is_removed = await self._swap_and_remove(resource, entry, result, value, write, call)
                value = None if is_removed else value
            else:
                done, entry = await self._compare_and_swap(resource, entry, result, value, write, call)
            if done is not None:
                if call is not None:
                    call.has_updated = True
                return done, value is not None
            newest = True
        raise errors.conflict(resource.group_resource, name, "the object is being changed too often; try again")

    def start_write(
        self,
        resource: Resource,
        key: bytes,
        replaced: Entry | None,
        obj: dict[str, Any],
        call: ApiCall | None,
        *,
        is_removal: bool = False,
    ) -> StartedWrite | None:
        """Start to store or remove a small object that does not expire and affects no other request.

        This needs no task. Return None if the write would first have to read the Lease of its leader.
        """
        value = encode_stored(obj)
        unchanged = Compare(key, "mod", "=", replaced.revision if replaced else 0)
        txn = Txn([unchanged], [DeleteRange(key) if is_removal else Put(key, value)], [] if replaced else [Range(key)])
        fenced = txn if call is None or call.term is None else self._fence.with_known_guard(txn, call.term)
        if fenced is None:
            return None
        return StartedWrite(key, replaced, value, asyncio.ensure_future(self._send(resource, call, fenced)), is_removal)

    def finish_write(self, resource: Resource, write: StartedWrite, call: ApiCall) -> Entry | None:
        """Return the stored or removed object, or None if another write came first. Raises the reply's error."""
        reply = write.reply.result()
        if reply.result.succeeded and write.is_removal:
            assert write.replaced is not None, "only a stored object can be removed"
            entry = Entry.from_stored(write.key, write.value, write.replaced.revision)
            if self.history is not None:
                self.history.record(resource, entry, write.replaced, call, reply.revision)
            return entry
        if reply.result.succeeded:
            entry = Entry.from_stored(write.key, write.value, reply.revision)
        else:
            stored = None if write.replaced else _current_value_from_failed_txn(reply.result)
            if stored is None or stored.value != write.value:
                return None
            entry = _entry_from_kv(stored)
        if self.history is not None:
            self.history.record(resource, entry, write.replaced, call)
        self._cache.remember_written_object(entry)
        return entry

    async def _swap_and_remove(
        self, resource: Resource, replaced: Entry, new: Entry, value: bytes, wanted: Write, call: ApiCall | None
    ) -> tuple[Entry | None, Entry | None, bool]:
        """Like `_compare_and_swap`, but send a deletion in the same batch, and also return whether that succeeded.

        The deletion requires the new value, so it is safe in any order. It can succeed after a failed swap only if
        another request has stored the same value.
        """
        txn = Txn([Compare(new.key, "value", "=", value)], [DeleteRange(new.key)], [])
        removal = asyncio.ensure_future(self._run_txn(resource, txn, 0, call))  # starts after the swap is queued
        try:
            done, newest = await self._compare_and_swap(resource, replaced, new, value, wanted, call)
            reply = await removal
        finally:
            if not removal.cancel() and not removal.cancelled():
                removal.exception()  # if both have failed, the caller gets the error of the swap
        if not reply.result.succeeded:
            return done, newest, False
        last = done or newest or new
        if self.history is not None:
            self.history.record(resource, last, last, call, reply.revision)
        if self.notifies_watchers_first or _affects_request_handling(resource):
            await self._wait_for_cache(reply.revision)
        return last, None, True

    def _is_encrypted(self, key: bytes) -> bool:
        """The value of such a key must not be compared, because the datastore would log the plaintext."""
        return isinstance(self._state, EncryptingStateClient) and self._state.may_encrypt(key)

    async def _uses_outdated_key(self, key: bytes) -> bool:
        """An update without a change still re-encrypts an object. Storage version migration relies on this."""
        return isinstance(self._state, EncryptingStateClient) and await self._state.uses_outdated_key(key)

    async def _wait_for_cache(self, revision: int) -> None:
        """Wait briefly for the watch cache to reach the revision of a successful write. A timeout is ignored."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(CACHE_SYNC_TIMEOUT_S):
                await self._cache.wait_for(revision)

    async def _get_lease_id(self, resource: Resource) -> int:
        """Return the lease that expires objects of this resource, or 0 if they do not expire."""
        prefix = resource.storage_prefix
        return await self._lifetimes.lease(prefix) if self._lifetimes.has_ttl(prefix) else 0

    def commit(self, resource: Resource, txn: Txn, call: ApiCall | None) -> Awaitable[TxnReply]:
        """Send a transaction of a request. Raises ApiError if the sender's term as a leader has ended, or BusError."""
        if call is None or call.term is None:
            return self._send(resource, call, txn)
        return self._fence.commit(txn, call.term, partial(self._send, resource, call))

    def _send(self, resource: Resource, call: ApiCall | None, txn: Txn) -> Awaitable[TxnReply]:
        return send_traced(self._state, txn, resource, call) if self._tracer.is_on else self._state.txn(txn)

    async def _run_txn(self, resource: Resource, txn: Txn, lease: int, call: ApiCall | None) -> TxnReply:
        try:
            return await self.commit(resource, txn, call)
        except RemoteError as error:
            if not lease or error.kind != LEASE_NOT_FOUND:
                raise
            self._lifetimes.invalidate_lease(resource.storage_prefix)
            raise errors.unavailable(
                f"the storage lease for {resource.plural} no longer exists; try again", retry_after_s=1
            ) from error

    async def _update_with_many_allocations(
        self,
        resource: Resource,
        replaced: Entry,
        old: Entry,
        value: bytes | None,
        wanted: Write,
        allocations: list[Allocation],
        releases: list[bytes],
        call: ApiCall | None,
    ) -> tuple[Entry | None, Entry | None]:
        """Replace or delete an object whose IP address and port allocations need several transactions.

        The result is the same as that of `_compare_and_swap`.
        """
        within, before = allocations[:MAX_ALLOCATIONS_PER_TXN], allocations[MAX_ALLOCATIONS_PER_TXN:]
        room = MAX_ALLOCATIONS_PER_TXN - len(within)
        fewer, after = replace(wanted, allocations=within, releases=releases[:room]), releases[room:]
        async with allocate_before_write(self._state, before):
            done, newest = await self._compare_and_swap(resource, replaced, old, value, fewer, call)
        await release_in_batches(self._state, [allocation.key for allocation in before] if done is None else after)
        return done, newest

    async def _compare_and_swap(
        self, resource: Resource, replaced: Entry, old: Entry, value: bytes | None, wanted: Write, call: ApiCall | None
    ) -> tuple[Entry | None, Entry | None]:
        """Replace or delete a stored object if it is unchanged. Return (result, None), or (None, latest version) after
        a conflict.

        `replaced` is the stored version. `old` has the same key and revision, and is the result of a deletion. Raises
        AlreadyAllocatedError, QuotaChangedError or BusError.
        """
        key, allocations, charges = old.key, list(wanted.allocations), wanted.charges
        lease = await self._get_lease_id(resource) if value is not None else 0
        write: list[Operation] = [DeleteRange(key) if value is None else Put(key, value, lease)]
        write += _allocation_and_quota_puts(allocations, charges)
        write += [DeleteRange(release) for release in wanted.releases]
        txn = Txn(
            [Compare(key, "mod", "=", old.revision), *_allocation_and_quota_compares(allocations, charges)],
            write,
            [Range(key), *_reads_to_diagnose_conflict(allocations, charges)],
        )
        reply = await self._run_txn(resource, txn, lease, call)
        if reply.result.succeeded:
            entry = old if value is None else Entry.from_stored(key, value, reply.revision)
            if self.history is not None:
                self.history.record(resource, entry, replaced, call, reply.revision if value is None else 0)
            if self.notifies_watchers_first or _affects_request_handling(resource):
                await self._wait_for_cache(reply.revision)
            if value is not None:
                self._cache.remember_written_object(entry)
            return entry, None
        existing = _current_value_from_failed_txn(reply.result)
        if existing is None:
            return None, None
        if existing.mod_revision == old.revision:
            raise _conflict_error(reply.result, allocations, charges)
        return None, _entry_from_kv(existing)


def _affects_request_handling(resource: Resource) -> bool:
    """Return whether objects of this resource affect how the API server handles other requests."""
    return (
        resource.plural in _REQUEST_AFFECTING_RESOURCES
        if resource.namespaced
        else resource.plural not in _FREQUENTLY_WRITTEN_RESOURCES
    )


async def _encode_write(old: Entry, wanted: Write) -> tuple[bytes | None, Entry]:
    """Encode the result of an update. Return the bytes to store (None for a deletion) and the object's cache entry."""
    shown = wanted.last if wanted.obj is None else wanted.obj
    if shown is None:
        return None, old
    value = await offload_if_large(max(len(old.body), wanted.size_bytes), encode_stored, shown)
    return None if wanted.obj is None else value, Entry.from_stored(old.key, value, old.revision)


def _allocation_and_quota_puts(allocations: list[Allocation], charges: Sequence[QuotaCharge]) -> list[Operation]:
    return [
        *(Put(allocation.key, allocation.value) for allocation in allocations),
        *(Put(charge.key, charge.value) for charge in charges),
    ]


def _allocation_and_quota_compares(allocations: list[Allocation], charges: Sequence[QuotaCharge]) -> list[Compare]:
    free = [Compare(allocation.key, "mod", "=", 0) for allocation in allocations]
    return free + [Compare(charge.key, "mod", "=", charge.revision) for charge in charges]


def _reads_to_diagnose_conflict(allocations: list[Allocation], charges: Sequence[QuotaCharge]) -> list[Operation]:
    """Return the datastore reads that show which IP address, port or ResourceQuota made a transaction fail."""
    return [*(Range(allocation.key) for allocation in allocations), *(Range(charge.key) for charge in charges)]


def _current_value_from_failed_txn(result: TxnResult) -> KeyValue | None:
    """Return the object's latest version from the response to a failed transaction, or None if it does not exist."""
    response = result.responses[0]
    assert isinstance(response, RangeResult), "a failed transaction must return only range results"
    return response.kvs[0] if response.kvs else None


def _conflict_error(
    result: TxnResult, allocations: list[Allocation], charges: Sequence[QuotaCharge]
) -> AlreadyAllocatedError | QuotaChangedError:
    """Return the error for a write that failed because an IP address or port was taken or a quota changed."""
    found: list[KeyValue | None] = []
    for response in result.responses[1:]:
        assert isinstance(response, RangeResult), "a failed transaction must return only range results"
        found.append(response.kvs[0] if response.kvs else None)
    taken = [allocation.key for allocation, kv in zip(allocations, found, strict=False) if kv is not None]
    if taken or not charges:
        return AlreadyAllocatedError(taken)
    newest = found[len(allocations) :]
    return QuotaChangedError([_entry_from_kv(kv) for kv in newest if kv is not None], gone=None in newest)


def _entry_from_kv(kv: KeyValue) -> Entry:
    return Entry.from_stored(kv.key, kv.value, kv.mod_revision)
