"""The storage client for an external etcd cluster.

Reads are linearizable and are retried on other members until they time out. A write is retried only if it was certainly
not applied, because there was no connection or etcd reported so. Any other failure raises `DeadlineExceeded`, which
means that the outcome is unknown.

etcd reports its compact revision only when a watch starts before it, so the client opens such a watch when needed.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from grpc.aio import AioRpcError

from kubus.actors.apiserver.storage.client import READ_TIMEOUT_S, WRITE_TIMEOUT_S
from kubus.actors.apiserver.storage.etcd import translate
from kubus.actors.apiserver.storage.etcd.peers import MemberConnection, MemberConnections
from kubus.actors.apiserver.storage.etcd.translate import (
    permanent_error,
    read_error,
    unknown_outcome_error,
    was_write_not_applied,
)
from kubus.actors.apiserver.storage.etcd.watch import EtcdWatch
from kubus.actors.state.messages import (
    COMPACTED,
    Range,
    RangeReply,
    RevisionReply,
    Txn,
    TxnReply,
    WatchBatch,
    WatchRequest,
)
from kubus.api.etcd.proto import rpc_pb2
from kubus.backoff import ExponentialBackoff
from kubus.bus import RemoteError, Unavailable

ATTEMPT_TIMEOUT_S = 2.0  # read timeout per member
INITIAL_BACKOFF_S = 0.02  # initial backoff; doubles
MAX_BACKOFF_S = 0.5
REVISION_PROBE_KEY = b"\0"  # a key that never exists


class EtcdStateClient:
    def __init__(self, peers: MemberConnections) -> None:
        self._peers = peers
        self._compact_revision = 0  # the latest known
        self._revision = 0  # the latest revision seen in any response

    async def range(self, range_: Range) -> RangeReply:
        try:
            response = await self._send_read("Range", translate.range_to_etcd(range_))
        except RemoteError as error:
            if error.kind == COMPACTED:
                raise await self._compacted_error(range_.revision, error) from error
            raise
        return RangeReply(response.header.revision, translate.range_from_etcd(response))

    async def txn(self, txn: Txn) -> TxnReply:
        response = await self._send_write("Txn", translate.txn_to_etcd(txn))
        return TxnReply(response.header.revision, translate.txn_from_etcd(response))

    async def revision(self) -> RevisionReply:
        response = await self._send_read("Range", rpc_pb2.RangeRequest(key=REVISION_PROBE_KEY, count_only=True))
        return RevisionReply(response.header.revision, self._compact_revision)

    async def compact(self, revision: int) -> RevisionReply:
        """Compact the history up to a revision. Raises RemoteError (COMPACTED) if it is already compacted."""
        response = await self._send_write("Compact", rpc_pb2.CompactionRequest(revision=revision))
        self._compact_revision = max(self._compact_revision, revision)
        return RevisionReply(response.header.revision, self._compact_revision)

    async def lease_grant(self, ttl_s: int) -> int:
        """Grant a lease and return its ID. Retrying is safe, because a lease whose response was lost just expires."""
        return (await self._send_read("LeaseGrant", rpc_pb2.LeaseGrantRequest(TTL=ttl_s))).ID

    async def ping_leader(self) -> None:
        """Check that the leader responds, using a linearizable read."""
        await self.revision()

    @asynccontextmanager
    async def watch(self, request: WatchRequest) -> AsyncIterator[AsyncIterator[WatchBatch]]:
        peer = await self._peers.get_connected_member()
        watch = EtcdWatch(peer, request, lambda: self._revision)
        try:
            await watch.open()
            yield watch.batches()
        except (Unavailable, RemoteError) as error:
            if isinstance(error, RemoteError) and error.kind == COMPACTED:
                self._compact_revision = max(self._compact_revision, (error.detail or {}).get("compact_revision", 0))
            raise
        finally:
            watch.close()
            if watch.is_lost:
                self._peers.mark_failed(peer)

    async def close(self) -> None:
        await self._peers.close()

    async def _compacted_error(self, wanted: int, refusal: RemoteError) -> RemoteError:
        """Return the error for a revision that etcd has compacted. A watch is opened to learn the compact revision."""
        request = WatchRequest(REVISION_PROBE_KEY, start_revision=wanted)
        try:
            async with asyncio.timeout(READ_TIMEOUT_S), self.watch(request) as batches:
                async for _ in batches:
                    pass
        except RemoteError as error:
            return error if error.kind == COMPACTED else refusal
        except TimeoutError:
            raise Unavailable("etcd did not report its compact revision in time") from refusal
        return refusal

    async def _send_read(self, method: str, request: Any) -> Any:
        """Send a request, retrying after any connection error or timeout."""
        return await self._request_with_retries(
            method, request, READ_TIMEOUT_S, ATTEMPT_TIMEOUT_S, lambda error: True, read_error
        )

    async def _send_write(self, method: str, request: Any) -> Any:
        """Send a write request to etcd, retrying only if etcd certainly did not apply it."""
        return await self._request_with_retries(
            method, request, WRITE_TIMEOUT_S, WRITE_TIMEOUT_S, was_write_not_applied, unknown_outcome_error
        )

    async def _request_with_retries(
        self,
        method: str,
        request: Any,
        timeout_s: float,
        attempt_s: float,
        may_repeat: Callable[[AioRpcError], bool],
        to_error: Callable[[AioRpcError], Exception],
    ) -> Any:
        loop = asyncio.get_running_loop()
        end_s = loop.time() + timeout_s
        backoff = ExponentialBackoff(INITIAL_BACKOFF_S, MAX_BACKOFF_S)
        while True:
            try:
                peer: MemberConnection = await self._peers.get_connected_member()
            except Unavailable:
                if loop.time() + backoff.delay_s >= end_s:
                    raise
            else:
                left_s = max(INITIAL_BACKOFF_S, end_s - loop.time())
                try:
                    response = await peer.call(method)(request, timeout=min(attempt_s, left_s))
                except AioRpcError as error:
                    if (refusal := permanent_error(error)) is not None:
                        raise refusal from error
                    self._peers.mark_failed(peer)
                    if not may_repeat(error) or loop.time() + backoff.delay_s >= end_s:
                        raise to_error(error) from error
                else:
                    self._revision = max(self._revision, response.header.revision)
                    return response
            await asyncio.sleep(backoff.step())
