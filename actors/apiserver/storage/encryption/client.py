"""A storage client wrapper that encrypts writes and decrypts reads, so that the rest of the API server sees plaintext.

A value that cannot be decrypted is replaced by an error placeholder, which affects only readers of that object. When
new keys arrive after such a failure, the watch ends so that the cache is reloaded.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Iterable
from contextlib import asynccontextmanager

import msgspec
import orjson

from kubus.actors.apiserver.serializer.protobuf import wire
from kubus.actors.apiserver.storage.cache.entry import (
    is_canonical_storage_json,
    unreadable_object_error,
    unreadable_object_placeholder,
)
from kubus.actors.apiserver.storage.client import StateClient
from kubus.actors.apiserver.storage.encryption.ciphers import ENCRYPTED_PREFIX, DekSeedRequiredError, TransformError
from kubus.actors.apiserver.storage.encryption.keyring import Keyring
from kubus.actors.apiserver.storage.encryption.selection import CipherChain
from kubus.actors.apiserver.storage.stored import encode_stored
from kubus.actors.state.messages import (
    Event,
    KeyValue,
    Operation,
    Put,
    Range,
    RangeReply,
    RangeResult,
    Result,
    RevisionReply,
    Txn,
    TxnReply,
    WatchBatch,
    WatchRequest,
)
from kubus.api.errors import ApiError
from kubus.bus import RemoteError

RELOAD_REQUIRED = "read_anew"  # error kind that ends a watch to force a reload
SECRETS_PREFIXES = (b"/registry/secrets/",)


class EncryptingStateClient:
    """A datastore client that wraps another client and adds encryption at rest."""

    def __init__(self, state: StateClient, keyring: Keyring) -> None:
        self.unencrypted = state
        self._keyring = keyring
        self._failed_at = -1  # keyring generation of the last decryption failure
        self._pending: set[asyncio.Event] = set()

    async def range(self, range_: Range) -> RangeReply:
        reply = await self.unencrypted.range(range_)
        kvs = reply.result.kvs
        if not range_.keys_only and self._may_be_encrypted(kvs):
            result = msgspec.structs.replace(reply.result, kvs=[await self._decrypt_key_value(kv) for kv in kvs])
            return RangeReply(reply.revision, result)
        return reply

    def txn(self, txn: Txn) -> Awaitable[TxnReply]:
        # so that `drain` covers the time before the first key
        starts = self._keyring.selection.starts or SECRETS_PREFIXES
        for operation in txn.success:
            if operation.key.startswith(starts):  # type: ignore[union-attr]  # transactions are never nested
                return self._run_encrypted_txn(txn)
        return self.unencrypted.txn(txn)

    def may_encrypt(self, key: bytes) -> bool:
        return key.startswith(self._keyring.selection.starts or SECRETS_PREFIXES)

    async def uses_outdated_key(self, key: bytes) -> bool:
        """Return whether a stored value would be encrypted differently if it were written now."""
        chain = self._keyring.selection.for_key(key)
        if chain is None:
            return False
        return any(not chain.is_current(kv.value) for kv in (await self.unencrypted.range(Range(key))).result.kvs)

    async def drain(self) -> None:
        """Wait for pending writes of encrypted resources, because those may still use the previous encryption key."""
        for written in list(self._pending):
            await written.wait()

    async def compact(self, revision: int) -> RevisionReply:
        return await self.unencrypted.compact(revision)

    async def revision(self) -> RevisionReply:
        return await self.unencrypted.revision()

    async def lease_grant(self, ttl_s: int) -> int:
        return await self.unencrypted.lease_grant(ttl_s)

    async def ping_leader(self) -> None:
        await self.unencrypted.ping_leader()

    @asynccontextmanager
    async def watch(self, request: WatchRequest) -> AsyncIterator[AsyncIterator[WatchBatch]]:
        async with self.unencrypted.watch(request) as batches:
            yield self._decrypt_batches(batches)

    async def _decrypt_batches(self, batches: AsyncIterator[WatchBatch]) -> AsyncIterator[WatchBatch]:
        async for batch in batches:
            if 0 <= self._failed_at < self._keyring.generation:
                self._failed_at = -1
                raise RemoteError("new keys may decrypt previously unreadable objects", kind=RELOAD_REQUIRED)
            if batch.events and self._may_be_encrypted([event.kv for event in batch.events]):
                batch = WatchBatch(batch.revision, [await self._decrypt_event(event) for event in batch.events])
            yield batch

    async def _decrypt_event(self, event: Event) -> Event:
        return event if event.deleted else Event(await self._decrypt_key_value(event.kv), event.deleted, event.prev_kv)

    def _may_be_encrypted(self, kvs: Iterable[KeyValue]) -> bool:
        """Return whether any of these values may need decryption. This runs for every read, so it must be cheap."""
        starts = self._keyring.selection.starts
        return any(kv.key.startswith(starts) or kv.value.startswith(ENCRYPTED_PREFIX) for kv in kvs)

    async def _run_encrypted_txn(self, txn: Txn) -> TxnReply:
        """Run a transaction on encrypted resources. Nothing is written if encryption fails."""
        self._keyring.refresh()
        wanted = Txn(txn.compare, self._encrypt_puts(txn.success), self._encrypt_puts(txn.failure), txn.trace)
        written = asyncio.Event()
        self._pending.add(written)
        try:
            reply = await self.unencrypted.txn(wanted)
        finally:
            self._pending.discard(written)
            written.set()
        responses = [await self._decrypt_result(response) for response in reply.result.responses]
        return TxnReply(reply.revision, msgspec.structs.replace(reply.result, responses=responses))

    def _encrypt_puts(self, operations: Iterable[Operation]) -> list[Operation]:
        return [self._encrypt_put(each) if isinstance(each, Put) else each for each in operations]

    def _encrypt_put(self, put: Put) -> Put:
        chain = self._keyring.selection.for_key(put.key)
        if chain is None:
            return put
        try:
            return msgspec.structs.replace(put, value=chain.seal(put.key, put.value))
        except TransformError as error:
            raise unreadable_object_error(put.key, str(error)) from error

    async def _decrypt_result(self, result: Result) -> Result:
        if not isinstance(result, RangeResult):
            return result
        return msgspec.structs.replace(result, kvs=[await self._decrypt_key_value(kv) for kv in result.kvs])

    async def _decrypt_key_value(self, kv: KeyValue) -> KeyValue:
        selection = self._keyring.selection
        chain = selection.for_key(kv.key) or selection.plain
        if not kv.value:
            return kv
        try:
            value = to_canonical_storage_json(await decrypt_value(chain, kv.key, kv.value))
        except TransformError as error:
            self._failed_at = self._keyring.generation
            value = unreadable_object_placeholder(str(error))
        return kv if value is kv.value else msgspec.structs.replace(kv, value=value)


async def decrypt_value(chain: CipherChain, key: bytes, data: bytes) -> bytes:
    """Decrypt a stored value, first calling the KMS plugin for its key seed if needed. Raises TransformError."""
    while True:
        try:
            return chain.open(key, data)
        except DekSeedRequiredError as wanted:
            await wanted.source.fetch(wanted.stored)


def to_canonical_storage_json(value: bytes) -> bytes:
    """Convert a value that Kubernetes stored (as Protobuf or JSON in another order) to the stored format of Kubus.

    Raises TransformError if the value is not an API object.
    """
    if is_canonical_storage_json(value):
        return value
    try:
        return encode_stored(wire.decode(value) if value.startswith(wire.MAGIC) else orjson.loads(value))
    except (wire.MalformedProtobufError, ApiError, ValueError, KeyError, TypeError) as error:
        raise TransformError(f"the stored value is not an API object: {error}") from error
