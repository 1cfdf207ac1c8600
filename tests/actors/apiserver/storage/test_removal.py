"""The two writes that delete a Pod share a batch, and the second removes only what the first has stored."""

import asyncio
from unittest.mock import Mock

from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.actors.apiserver.storage.encryption.client import EncryptingStateClient
from kubus.actors.apiserver.storage.object_leases import ObjectLeases
from kubus.actors.apiserver.storage.store import Store, Write
from kubus.actors.apiserver.storage.stored import encode_stored
from kubus.actors.apiserver.storage.txn_batcher import TxnBatcher
from kubus.actors.state.messages import Put, Txn, TxnOutcome, TxnsReply
from kubus.runtime.clock import SystemClock
from tests.actors.apiserver.states import MemoryState

PODS = REGISTRY.lookup("", "v1", "pods")
KEY = PODS.key("default", "p")
MARK = {"deletionTimestamp": "2026-01-01T00:00:00Z"}


def pod(**metadata):
    return {"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "p", **metadata}}


async def mark(obj, entry):
    obj["metadata"] |= MARK
    return Write(obj, may_remove="finalizers" not in obj["metadata"])


async def delete(*, concurrent_write=None, is_encrypted=False):
    """Return whether the Pod remains, and what the transactions of each batch have compared."""
    state, batches = MemoryState(), []

    async def send(txns, message_id):
        batches.append([txn.compare[0].target for txn in txns])
        return TxnsReply([TxnOutcome(await state.txn(txn)) for txn in txns], 0)

    batcher = TxnBatcher(send, Mock())
    client = Mock(EncryptingStateClient, txn=lambda txn: batcher.add(txn, 0), may_encrypt=lambda key: is_encrypted)
    cache = WatchCache(REGISTRY)
    store = Store(client, cache, ObjectLeases(state, SystemClock(), {}))
    await store.create(PODS, "default", "p", pod())
    if concurrent_write:
        await state.txn(Txn([], [Put(KEY, encode_stored(concurrent_write))], []))
    _, stays = await store.update(PODS, "default", "p", mark)
    assert stays == (state.machine.store.get(KEY) is not None)
    return stays, batches[1:]


def test_mark_and_removal_share_a_batch():
    assert asyncio.run(delete()) == (False, [["mod", "value"]])


def test_a_concurrently_added_finalizer_keeps_the_pod():
    assert asyncio.run(delete(concurrent_write=pod(finalizers=["a/b"]))) == (True, [["mod", "value"], ["mod"]])


def test_a_concurrent_equal_mark_is_removed():
    assert asyncio.run(delete(concurrent_write=pod(**MARK))) == (False, [["mod", "value"]])


def test_the_plaintext_of_an_encrypted_pod_is_not_sent():
    assert asyncio.run(delete(is_encrypted=True)) == (True, [["mod"]])
