"""Re-encrypts stored objects with the current key, after a key rotation or after enabling or disabling encryption.

The caller drives the process page by page, so the server keeps no state. An interrupted run can be restarted, because
current objects are skipped. An object that another client writes meanwhile is encrypted by that write.
"""

import asyncio

from kubus.actors.apiserver.storage.client import StateClient
from kubus.actors.apiserver.storage.encryption.ciphers import ENCRYPTED_PREFIX, TransformError
from kubus.actors.apiserver.storage.encryption.client import decrypt_value
from kubus.actors.apiserver.storage.encryption.selection import REGISTRY_PREFIX, CipherSelector
from kubus.actors.state.messages import REQUEST_TOO_LARGE, Compare, KeyValue, Put, Range, RangeReply, Txn
from kubus.api.messages import KeyUsageReply, RewriteReply
from kubus.bus import RemoteError

PAGE_SIZE = 200  # objects per page, written concurrently; takes a few hundred ms
MAX_PREFIX_BYTES = 256  # a damaged value may lack the colons that end its prefix


async def reencrypt_page(state: StateClient, selection: CipherSelector, start: bytes) -> RewriteReply:
    """Re-encrypt one page of stored objects, starting at the datastore key `start`. Raises BusError.

    `state` must be the datastore client without the encryption wrapper.
    """
    spans = selection.encrypted_storage_key_ranges()
    for first, end in spans:
        if start >= end:
            continue
        reply = await _read_page(state, max(start, first), end)
        done = await asyncio.gather(*(_reencrypt_value(state, selection, kv) for kv in reply.result.kvs))
        following = b"" if end == spans[-1][1] else end
        if reply.result.more:
            following = reply.result.kvs[-1].key + b"\0"
        return RewriteReply(following, done.count(True), done.count(None))
    return RewriteReply(b"", 0, 0)


async def read_key_usage(state: StateClient, start: bytes) -> KeyUsageReply:
    """Return the encryption keys that one page of stored objects uses, starting at `start`. Raises BusError."""
    found = (await _read_page(state, max(start, REGISTRY_PREFIX), REGISTRY_PREFIX[:-1] + b"0")).result
    prefixes = {b":".join(kv.value.split(b":", 5)[:5]) for kv in found.kvs if kv.value.startswith(ENCRYPTED_PREFIX)}
    following = found.kvs[-1].key + b"\0" if found.more else b""
    return KeyUsageReply(following, sorted(prefix[:MAX_PREFIX_BYTES].decode(errors="replace") for prefix in prefixes))


async def _read_page(state: StateClient, start: bytes, end: bytes) -> RangeReply:
    """Read one page of stored objects. The page is made smaller if the objects are too large for one response."""
    limit = PAGE_SIZE
    while True:
        try:
            return await state.range(Range(start, end, limit=limit))
        except RemoteError as error:
            if error.kind != REQUEST_TOO_LARGE or limit == 1:
                raise
            limit //= 2


async def _reencrypt_value(state: StateClient, selection: CipherSelector, kv: KeyValue) -> bool | None:
    """Re-encrypt a stored value with the current key. Return whether it was rewritten, or None if it is unreadable."""
    chain = selection.for_key(kv.key)
    try:
        if chain is None or chain.is_current(kv.value):
            return False
        value = chain.seal(kv.key, await decrypt_value(chain, kv.key, kv.value))
    except TransformError:
        return None
    reply = await state.txn(Txn([Compare(kv.key, "mod", "=", kv.mod_revision)], [Put(kv.key, value, kv.lease)]))
    return reply.result.succeeded
