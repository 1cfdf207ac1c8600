"""The transport for Raft messages between datastore members. Each member keeps a stream open to every peer.

Outgoing messages wait in a queue per peer. If the peer has no stream or its queue overflows, the messages are dropped
and Raft probes that peer again. A broken stream signals immediately that the peer may be down.

Both sides reject members of another cluster, and peers that `admission` refuses. A new member adopts the cluster ID of
the first peer that sends it messages. After a cluster reset, the remaining member recognizes the former members by
their old cluster ID or bus key, and its rejection makes them stop.
"""

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator, Callable, Collection, Iterable
from typing import Any, Protocol

from kubus.actors.state import errors
from kubus.actors.state.group.admission import PeerAdmission
from kubus.actors.state.group.group import RETIRED_ROLE
from kubus.actors.state.group.peer_messages import RaftBatch, RaftFeedRequest
from kubus.actors.state.messages import LOST_DATA, MEMBER_NOT_FOUND, SUPERSEDED, StatusReply, StatusRequest
from kubus.actors.state.raft.entries import size_bytes
from kubus.actors.state.raft.records import AddressedMessage, AppendEntries, Message
from kubus.actors.state.wal.disk_space import DiskSpaceWaiter
from kubus.bus.address import role_of
from kubus.bus.client import Client
from kubus.bus.errors import BusError, Refused, RemoteError
from kubus.bus.record import Record
from kubus.bus.server import Context, Server

MAX_OUTBOX_BYTES = 32 << 20  # entry data queued per peer; larger than Raft's own window
MAX_OUTBOX_MESSAGES = 4_096  # messages queued per peer
BATCH_BYTES = 4 << 20  # per bus frame; takes the receiver tens of milliseconds to store
WINDOW_BYTES = 16 << 20  # flow-control window of an incoming feed
CONNECT_TIMEOUT_S = 2.0  # timeout for opening a feed
STATUS_TIMEOUT_S = 0.5  # shorter than the time for which the peer waits for its feed
RECONNECT_DELAY_S = 0.05  # between reconnects; well below the election timeout
RECONNECT_DELAY_AFTER_REJECTION_S = 1.0  # after a rejection, which a retry is unlikely to change


class PeerEventHandler(Protocol):
    """The consumer of incoming Raft messages and connection events."""

    def receive(self, sender: str, messages: list[Message]) -> None: ...
    def on_peer_unreachable(self, peer: str) -> None: ...
    def on_peer_disconnected(self, peer: str) -> None: ...
    def on_data_loss_reported(self, peer: str, reason: str, commit: int = 0) -> None:
        """Record that a peer with this commit index rejects this member's disk. An empty `reason` clears that."""

    def on_reset_reported(self, peer: str) -> None:
        """Handle a peer's report that the cluster was reset without this member."""


class _PeerRefusedError(Exception):
    """This member refuses the peer, as opposed to being refused by it."""

    def __init__(self, error: RemoteError):
        super().__init__(error.message)
        self.error = error


class PeerMessageQueue:
    """The queue of outgoing messages for one peer."""

    def __init__(self) -> None:
        self._messages: list[Message] = []
        self._bytes = 0
        self._filled = asyncio.Event()

    def put(self, message: Message) -> bool:
        """Queue a message. On overflow, drop all queued messages and return False."""
        self._bytes += _message_size_bytes(message)
        if self._bytes > MAX_OUTBOX_BYTES or len(self._messages) >= MAX_OUTBOX_MESSAGES:
            self._messages.clear()
            self._bytes = 0
            return False
        self._messages.append(message)
        self._filled.set()
        return True

    def wake(self) -> None:
        """Make `take` return, also if there are no messages."""
        self._filled.set()

    async def take(self) -> list[Message]:
        """Wait for messages and return as many as fit in one batch."""
        await self._filled.wait()
        if self._bytes <= BATCH_BYTES:
            taken, self._messages, self._bytes = self._messages, [], 0
            self._filled.clear()
            return taken
        count = size_bytes = 0
        for message in self._messages:
            size_bytes += _message_size_bytes(message)
            if count and size_bytes > BATCH_BYTES:
                break
            count += 1
        taken = self._messages[:count]
        del self._messages[:count]
        self._bytes = sum(map(_message_size_bytes, self._messages))
        if not self._messages:
            self._filled.clear()
        return taken


class PeerTransport:
    """The incoming and outgoing message streams of one member."""

    def __init__(
        self,
        name: str,
        cluster_id: str,
        *,
        client: Client,
        endpoint_of: Callable[[str], str],
        replaced_ids: Collection[str] = (),
        admission: PeerAdmission,
        space_waiter: DiskSpaceWaiter,
        spawn: Callable[[Any, str], asyncio.Task[None]],
        join: Callable[[str], None],
        log: Any,
    ):
        self.name = name
        self.cluster_id = cluster_id
        self._replaced_ids = replaced_ids
        self._admission = admission
        self._space_waiter = space_waiter
        self.client = client
        self.endpoint_of = endpoint_of
        self._receiver: PeerEventHandler | None = None
        self._spawn = spawn
        self._join = join
        self._log = log
        self._outboxes: dict[str, PeerMessageQueue] = {}
        self._readers: dict[str, asyncio.Task[None]] = {}
        self._unreachable: set[str] = set()
        self._births: dict[str, str] = {}  # of the peers whose messages are being read
        self._review = 0  # a stream passes nothing on until its peer has been admitted under this number
        self._retry_now: dict[str, asyncio.Event] = {}  # by peer, while waiting after a rejection

    def serve(self, server: Server, receiver: PeerEventHandler) -> None:
        self._receiver = receiver
        server.register(RaftFeedRequest, self.stream_messages)

    def connect(self, names: Iterable[str]) -> None:
        """Receive Raft messages from exactly these members, closing the streams from all others."""
        wanted = {name for name in names if name != self.name}
        for name in sorted(wanted - self._readers.keys()):
            self._readers[name] = self._spawn(self._receive_with_reconnect(name), f"feed of {name}")
        for name in sorted(self._readers.keys() - wanted):
            self._readers.pop(name).cancel()

    @property
    def subscribers(self) -> set[str]:
        """The members that have a stream open to receive this member's Raft messages."""
        return set(self._outboxes)

    def review_peers(self) -> None:
        """Judge the peer of each open stream again, because the membership or the leader has changed."""
        self._review += 1
        for outbox in self._outboxes.values():
            outbox.wake()

    def on_membership_committed(self, index: int) -> None:
        """Store the IDs of the membership at a log index, and forget those of removed members."""
        if self._admission.follow_membership(index):
            self._spawn(self._admission.save(), "store the incarnation IDs")
        self.review_peers()

    def record_disks(self) -> None:
        """Let the leader propose the incarnation IDs that the membership lacks."""
        self._admission.record_disks(self._births)

    def is_voter(self, name: str) -> bool:
        return self._admission.is_voter(name)

    def is_disk_unrecorded(self, name: str) -> bool:
        return name in self._admission.unrecorded_disks(self._births)

    def send(self, envelopes: Iterable[AddressedMessage]) -> None:
        """Queue messages for sending, and report peers whose messages were dropped as unreachable."""
        unreachable = set()
        for envelope in envelopes:
            outbox = self._outboxes.get(envelope.to)
            if outbox is None or not outbox.put(envelope.message):
                unreachable.add(envelope.to)
        if unreachable:
            self._report_unreachable_soon(unreachable)

    def check_cluster_id(self, cluster_id: str) -> None:
        """Reject a peer that has another cluster's ID, or the ID from before a reset. A joining peer may have no ID."""
        if cluster_id in self._replaced_ids:
            raise errors.cluster_was_reset_error()
        if cluster_id and self.cluster_id and cluster_id != self.cluster_id:
            raise errors.wrong_cluster(cluster_id, self.cluster_id)

    async def stream_messages(self, request: RaftFeedRequest, context: Context) -> AsyncIterator[Record]:
        """Stream the outgoing Raft messages to a peer until it disconnects or opens a new stream."""
        self.check_cluster_id(request.cluster_id)
        peer = context.sender
        review = await self.admit(peer, request.birth)
        if peer in self._retry_now:
            self._retry_now[peer].set()  # it may have just added this member
        if peer in self._outboxes:
            self._outboxes[peer].wake()  # its stream must end, because it can be the one that the peer still reads
        outbox = self._outboxes[peer] = PeerMessageQueue()
        try:
            yield RaftBatch(self.cluster_id, [], self._admission.birth)
            while self._outboxes.get(peer) is outbox:
                messages = await outbox.take()  # the cluster ID may be set during this wait
                if review != self._review:
                    review = await self.admit(peer, request.birth)
                if messages:
                    yield RaftBatch(self.cluster_id, messages)
        finally:
            if self._outboxes.get(peer) is outbox:
                del self._outboxes[peer]

    async def admit(self, peer: str, birth: str) -> int:
        """Return the number of the review that the peer has passed. Raises LOST_DATA or MEMBER_NOT_FOUND."""
        while True:
            review = self._review
            await self._admission.admit(peer, birth, self._status_of)
            if review == self._review:
                return review

    async def _status_of(self, peer: str) -> StatusReply | None:
        try:
            endpoint = self.endpoint_of(peer)
            status: StatusReply = await self.client.request(endpoint, StatusRequest(), timeout_s=STATUS_TIMEOUT_S)
        except BusError as error:
            self._log.debug("no status", peer=peer, reason=error.message)
            return None
        return status

    async def _receive_with_reconnect(self, peer: str) -> None:
        assert self._receiver is not None
        logged = ""  # a lasting rejection is logged once
        while True:
            rejection: BusError | None = None
            try:
                await self._receive_from_peer(peer)
            except _PeerRefusedError as refused:
                rejection = refused.error
                if rejection.message != logged and refused.error.kind == LOST_DATA:
                    self._log.error("rejected a peer that has lost its data", peer=peer, reason=rejection.message)
            except (RemoteError, Refused) as error:
                if _is_reset_error(error):
                    self._receiver.on_reset_reported(peer)
                    return
                rejection = error
                await self._on_rejected(peer, error, is_new=error.message != logged)
            except BusError as error:
                self._log.debug("no feed", peer=peer, reason=error.message)
            self._receiver.on_peer_disconnected(peer)
            if rejection is None:
                await asyncio.sleep(RECONNECT_DELAY_S)
            else:
                logged = rejection.message
                await self._wait_after_rejection(peer)

    async def _on_rejected(self, peer: str, error: BusError, *, is_new: bool) -> None:
        assert self._receiver is not None
        kind = error.kind if isinstance(error, RemoteError) else ""
        if is_new and kind == MEMBER_NOT_FOUND:
            self._log.info("a Raft peer does not list this member; waiting to be added", peer=peer)
        elif is_new:
            self._log.error("a Raft peer rejected this member's connection", peer=peer, reason=error.message)
        if kind == LOST_DATA:
            status = await self._status_of(peer) if self._admission.is_own_disk_recorded else None
            self._receiver.on_data_loss_reported(peer, error.message, status.commit_index if status else 0)

    async def _wait_after_rejection(self, peer: str) -> None:
        retry_now = self._retry_now[peer] = asyncio.Event()
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(RECONNECT_DELAY_AFTER_REJECTION_S):
                    await retry_now.wait()
        finally:
            if self._retry_now.get(peer) is retry_now:
                del self._retry_now[peer]

    async def _receive_from_peer(self, peer: str) -> None:
        assert self._receiver is not None
        request = RaftFeedRequest(self.cluster_id, self._admission.birth)
        endpoint = self.endpoint_of(peer)
        birth, review = "", -1
        try:
            async with self.client.stream(
                endpoint, request, timeout_s=CONNECT_TIMEOUT_S, window_bytes=WINDOW_BYTES
            ) as batches:
                async for batch in batches:
                    if not self.cluster_id and batch.cluster_id and batch.messages:
                        adopt = functools.partial(self._adopt_cluster_id, batch.cluster_id)
                        await self._space_waiter.retry_while_full("record the cluster ID", adopt)
                    if not self._is_from_this_cluster(batch):
                        raise errors.wrong_cluster(batch.cluster_id, self.cluster_id)
                    if batch.birth:
                        birth = batch.birth
                        self._receiver.on_data_loss_reported(peer, "")  # the peer has accepted this member
                    if review != self._review:
                        review = await self._admit_sender(peer, birth)
                    if batch.messages:
                        self._receiver.receive(peer, batch.messages)
        finally:
            self._births.pop(peer, None)

    async def _admit_sender(self, peer: str, birth: str) -> int:
        try:
            review = await self.admit(peer, birth)
        except RemoteError as error:
            raise _PeerRefusedError(error) from error
        self._births[peer] = birth
        return review

    async def _adopt_cluster_id(self, cluster_id: str) -> None:
        """Give a joining member the first ID that it sees. It does not yield, so two peers cannot both set the ID."""
        if not self.cluster_id:
            self._join(cluster_id)
            self.cluster_id = cluster_id

    def _is_from_this_cluster(self, batch: RaftBatch) -> bool:
        """Return whether Raft messages carry this cluster's ID. An empty batch from or to a joining member passes."""
        if batch.cluster_id == self.cluster_id:
            return True
        return not batch.messages and not (batch.cluster_id and self.cluster_id)

    def _report_unreachable_soon(self, names: set[str]) -> None:
        """Report unreachable peers to Raft in the next event loop iteration, after Raft has emitted its messages."""
        if not self._unreachable:
            asyncio.get_running_loop().call_soon(self._report_unreachable_peers)
        self._unreachable |= names

    def _report_unreachable_peers(self) -> None:
        assert self._receiver is not None
        names, self._unreachable = self._unreachable, set()
        for name in sorted(names):
            self._receiver.on_peer_unreachable(name)


def _is_reset_error(error: BusError) -> bool:
    """Return whether a peer's error means that the cluster was reset without this member."""
    if isinstance(error, RemoteError):
        return error.kind == SUPERSEDED
    return isinstance(error.detail, dict) and role_of(str(error.detail.get("known_as"))) == RETIRED_ROLE


def _message_size_bytes(message: Message) -> int:
    if not isinstance(message, AppendEntries):
        return 64
    return 64 + 16 * len(message.entries) + size_bytes(message.entries)
