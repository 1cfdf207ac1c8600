"""Batches the transactions of one event loop iteration into one message, because a message costs more than a
transaction.

A batch is sent at the end of its iteration, without waiting for earlier responses. If the message is lost or reaches a
non-leader, each transaction is retried individually under the same ID, so that it is not applied twice.

The scheduler and the controller manager renew their Leases at the same moment. In an idle cluster, the first of these
writes lingers until the next write, so that both share one disk sync.

The datastore handles transactions in order of arrival. To keep its queue short, only a limited number of them are in
flight, and the others wait here. Writes of the Leases that carry heartbeats are exempt from this limit.
"""

import asyncio
import functools
import math
from collections import deque
from collections.abc import Awaitable, Callable
from weakref import WeakSet

from kubus.actors.apiserver.flowcontrol.disconnects import ClientPresence, current_client
from kubus.actors.state.messages import NOT_LEADER, Put, Txn, TxnReply, TxnsReply, batch_item_message_id
from kubus.bus import BusError, DeadlineExceeded, Overloaded, ProtocolViolation, RemoteError, Unavailable
from kubus.bus.errors import from_wire
from kubus.runtime import environment
from kubus.runtime.background import spawn

MAX_TXNS = 256  # per message; the state actor handles this many in a few milliseconds
MAX_BYTES = 2 << 20  # total value size per message, so that one batch does not delay others for long
# Two full batches, so that the datastore receives one while it syncs the other.
MAX_TXNS_IN_FLIGHT = 2 * MAX_TXNS
MAX_BYTES_IN_FLIGHT = 8 * MAX_BYTES

HEARTBEAT_KEY_PREFIXES = (
    b"/registry/coordination.k8s.io/leases/kube-node-lease/",
    b"/registry/coordination.k8s.io/leases/kube-system/",
)
LEADER_KEYS = (
    b"/registry/coordination.k8s.io/leases/kube-system/kube-controller-manager",
    b"/registry/coordination.k8s.io/leases/kube-system/kube-scheduler",
)
MAX_LINGER_S = 0.01  # the two renewals arrive within a few milliseconds
MIN_IDLE_S = 0.1  # before a write that lingers, so that the acquisition of a Lease that was just released does not

NO_REPLY = (ProtocolViolation.code, "the datastore returned neither a reply nor an error", None, "")

SendBatch = Callable[[list[Txn], str], Awaitable[TxnsReply]]
OnReply = Callable[[TxnsReply | None, BusError | None], None]
SendBatchNow = Callable[[list[Txn], str, OnReply], bool]  # False: nothing was sent
SendSingleTxn = Callable[[Txn, str, bool, int], Awaitable[TxnReply]]  # (txn, ID, may have been applied, known revision)

_unsent: WeakSet[asyncio.Future[TxnReply]] = WeakSet()  # of the transactions that wait for the limit


def cancel_if_unsent(reply: asyncio.Future[TxnReply]) -> bool:
    """Abort a transaction that still waits for the limit. Return False if it may be committed."""
    return reply in _unsent and reply.cancel()


class TxnBatcher:
    """Collects datastore transactions and sends them in batches.

    It first tries the function `send_now`, which needs no task, and then falls back to `send_together`.
    """

    def __init__(
        self, send_together: SendBatch, send_alone: SendSingleTxn, send_now: SendBatchNow = lambda *message: False
    ) -> None:
        self._new_message_id = environment.current().message_id_source()
        self._send_now = send_now
        self._send_together = send_together
        self._send_alone = send_alone
        self._txns: list[Txn] = []
        self._waiters: list[asyncio.Future[TxnReply]] = []
        self._bytes = 0
        self._known_revision = 0
        self._batch_began_s = math.inf
        self._linger: asyncio.TimerHandle | None = None
        self._replied_revision = 0  # the latest revision in a response to a batch
        self._held: deque[tuple[Txn, int, asyncio.Future[TxnReply], ClientPresence | None]] = deque()
        self._txns_in_flight = 0  # batched, sent or being retried
        self._bytes_in_flight = 0

    def add(self, txn: Txn, known_revision: int) -> asyncio.Future[TxnReply]:
        """Queue a transaction and return a future for its response or BusError.

        Cancelling the future aborts the transaction only if it is still waiting for the limit.
        """
        waiter: asyncio.Future[TxnReply] = asyncio.get_running_loop().create_future()
        client = current_client.get()
        if (self._held or self._is_at_limit) and not _puts_below(txn, HEARTBEAT_KEY_PREFIXES):
            self._held.append((txn, known_revision, waiter, client))
            _unsent.add(waiter)
            if client is not None:
                client.enter_queue()
        else:
            self._add_to_batch(txn, known_revision, waiter, client)
        return waiter

    @property
    def _is_at_limit(self) -> bool:
        return self._txns_in_flight >= MAX_TXNS_IN_FLIGHT or self._bytes_in_flight >= MAX_BYTES_IN_FLIGHT

    def _add_to_batch(
        self, txn: Txn, known_revision: int, waiter: asyncio.Future[TxnReply], client: ClientPresence | None
    ) -> None:
        if client is not None:
            client.has_written = True
        if not self._txns:
            self._known_revision = known_revision
        if not self._txns or self._linger:
            self._schedule_batch(txn)
        size_bytes = _txn_size_bytes(txn)
        self._txns.append(txn)
        self._waiters.append(waiter)
        self._bytes += size_bytes
        self._txns_in_flight += 1
        self._bytes_in_flight += size_bytes
        if len(self._txns) >= MAX_TXNS or self._bytes >= MAX_BYTES:
            self._send_pending_batch()

    def _schedule_batch(self, txn: Txn) -> None:
        loop, previous_s = asyncio.get_running_loop(), self._batch_began_s
        self._batch_began_s = loop.time()
        if not self._txns and self._batch_began_s - previous_s > MIN_IDLE_S and _puts_below(txn, LEADER_KEYS):
            self._linger = loop.call_later(MAX_LINGER_S, self._send_pending_batch)
            return
        if self._linger:
            self._linger.cancel()
            self._linger = None
        loop.call_soon(self._send_pending_batch)

    def _release(self, count: int, size_bytes: int) -> None:
        """Stop counting finished transactions as in flight, and send the waiting ones that now fit."""
        self._txns_in_flight -= count
        self._bytes_in_flight -= size_bytes
        while self._held and not self._is_at_limit:
            txn, known_revision, waiter, client = self._held.popleft()
            _unsent.discard(waiter)
            if not waiter.cancelled():
                self._add_to_batch(txn, max(known_revision, self._replied_revision), waiter, client)

    def _send_pending_batch(self) -> None:
        self._linger = None
        if not self._txns:  # already sent because the batch was full
            return
        txns, message_id = self._txns, self._new_message_id()
        on_reply = functools.partial(self._on_reply, txns, self._waiters, message_id, self._known_revision, self._bytes)
        self._txns, self._waiters, self._bytes = [], [], 0
        if not self._send_now(txns, message_id, on_reply):
            spawn(self._send_batch(txns, message_id, on_reply), "writes")

    async def _send_batch(self, txns: list[Txn], message_id: str, on_reply: OnReply) -> None:
        try:
            reply = await self._send_together(txns, message_id)
        except BusError as error:
            on_reply(None, error)
        else:
            on_reply(reply, None)

    def _on_reply(
        self,
        txns: list[Txn],
        waiters: list[asyncio.Future[TxnReply]],
        message_id: str,
        known_revision: int,
        size_bytes: int,
        reply: TxnsReply | None,
        error: BusError | None,
    ) -> None:
        if reply is None:
            error = error or from_wire(*NO_REPLY)
            for number, (txn, waiter) in enumerate(zip(txns, waiters, strict=True)):
                self._fail_or_retry(txn, batch_item_message_id(message_id, number), waiter, error, known_revision)
            self._release(len(txns), size_bytes)
            return
        for number, (outcome, waiter) in enumerate(zip(reply.outcomes, waiters, strict=True)):
            if outcome.reply is None:
                refusal = from_wire(*(outcome.error or NO_REPLY))
                self._fail_or_retry(
                    txns[number], batch_item_message_id(message_id, number), waiter, refusal, known_revision
                )
            elif not waiter.done():
                waiter.set_result(outcome.reply)
        self._replied_revision = max(self._replied_revision, reply.revision)
        self._release(len(txns), size_bytes)

    def _fail_or_retry(
        self, txn: Txn, txn_id: str, waiter: asyncio.Future[TxnReply], error: BusError, known_revision: int
    ) -> None:
        """Handle a failed transaction: pass a permanent error to its caller, or else retry it outside the batch."""
        if waiter.done():
            return
        was_refused = isinstance(error, Overloaded) or (isinstance(error, RemoteError) and error.kind == NOT_LEADER)
        if was_refused or isinstance(error, (Unavailable, DeadlineExceeded)):
            self._txns_in_flight += 1
            self._bytes_in_flight += _txn_size_bytes(txn)
            spawn(self._retry_single_txn(txn, txn_id, waiter, not was_refused, known_revision), "a write")
        else:
            waiter.set_exception(error)

    async def _retry_single_txn(
        self, txn: Txn, txn_id: str, waiter: asyncio.Future[TxnReply], may_have_happened: bool, known_revision: int
    ) -> None:
        try:
            reply = await self._send_alone(txn, txn_id, may_have_happened, known_revision)
        except BusError as error:
            if not waiter.done():
                waiter.set_exception(error)
        else:
            if not waiter.done():
                waiter.set_result(reply)
        finally:
            self._release(1, _txn_size_bytes(txn))


def _puts_below(txn: Txn, prefixes: tuple[bytes, ...]) -> bool:
    return any(type(each) is Put and each.key.startswith(prefixes) for each in txn.success)


def _txn_size_bytes(txn: Txn) -> int:
    """Return the approximate size of a transaction, counting only its values."""
    return sum([len(each.value) for each in txn.success if type(each) is Put])
