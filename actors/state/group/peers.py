"""The transport for Raft messages between datastore members. Each member keeps a stream open to every peer.

Outgoing messages wait in a queue per peer. If the peer has no stream or its queue overflows, the messages are dropped
and Raft probes that peer again. A broken stream signals immediately that the peer may be down.

Both sides reject members of another cluster and members that lost their data. A new member adopts the cluster ID of the
first peer that sends it messages. After a cluster reset, the remaining member recognizes the former members by their
old cluster ID or bus key, and its rejection makes them stop.
"""

import asyncio
import functools
from collections.abc import AsyncIterator, Callable, Collection, Iterable
from typing import Any, Protocol

from kubus.actors.state import errors
from kubus.actors.state.group.group import RETIRED_ROLE
from kubus.actors.state.group.incarnations import PeerIncarnationIds
from kubus.actors.state.group.peer_messages import RaftBatch, RaftFeedRequest
from kubus.actors.state.messages import LOST_DATA, SUPERSEDED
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
RECONNECT_DELAY_S = 0.05  # between reconnects; well below the election timeout
RECONNECT_DELAY_AFTER_REJECTION_S = 1.0  # after a rejection, which a retry is unlikely to change


class PeerEventHandler(Protocol):
    """The consumer of incoming Raft messages and connection events."""

    def receive(self, sender: str, messages: list[Message]) -> None: ...
    def on_peer_unreachable(self, peer: str) -> None: ...
    def on_peer_disconnected(self, peer: str) -> None: ...
    def on_data_loss_reported(self, peer: str, reason: str) -> None:
        """Record that a peer rejects this member for having lost its data. An empty `reason` clears the record."""

    def on_reset_reported(self, peer: str) -> None:
        """Handle a peer's report that the cluster was reset without this member."""


class _PeerLostDataError(Exception):
    """The ID of a peer's data directory has changed, which means that the peer has lost its data."""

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
        birth: str,
        replaced_ids: Collection[str] = (),
        incarnations: PeerIncarnationIds,
        space_waiter: DiskSpaceWaiter,
        spawn: Callable[[Any, str], "asyncio.Task[None]"],
        join: Callable[[str], None],
        log: Any,
    ):
        self.name = name
        self.cluster_id = cluster_id
        self._birth = birth
        self._replaced_ids = replaced_ids
        self._incarnations = incarnations
        self._space_waiter = space_waiter
        self._writing_incarnations = asyncio.Lock()
        self.client = client
        self.endpoint_of = endpoint_of
        self._receiver: PeerEventHandler | None = None
        self._spawn = spawn
        self._join = join
        self._log = log
        self._outboxes: dict[str, PeerMessageQueue] = {}
        self._readers: dict[str, asyncio.Task[None]] = {}
        self._unreachable: set[str] = set()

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

    def forget_removed_members(self, names: Iterable[str]) -> None:
        """Delete the data directory IDs of removed members, so that they can rejoin with an empty disk."""
        members = frozenset(names)
        if self._incarnations.has_members_other_than(members):
            self._spawn(self._update_incarnations(self._incarnations.forget_all_except, members), "forget a member")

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
        await self._record_incarnation(context.sender, request.birth)
        outbox = self._outboxes[context.sender] = PeerMessageQueue()
        try:
            yield RaftBatch(self.cluster_id, [], self._birth)
            while self._outboxes.get(context.sender) is outbox:
                messages = await outbox.take()  # the cluster ID may be set during this wait
                yield RaftBatch(self.cluster_id, messages)
        finally:
            if self._outboxes.get(context.sender) is outbox:
                del self._outboxes[context.sender]

    async def _receive_with_reconnect(self, peer: str) -> None:
        has_logged = False
        while True:
            pause_s = RECONNECT_DELAY_S
            try:
                await self._receive_from_peer(peer)
            except _PeerLostDataError as rejected:
                if not has_logged:
                    self._log.error("rejected a peer that has lost its data", peer=peer, reason=rejected.error.message)
                has_logged, pause_s = True, RECONNECT_DELAY_AFTER_REJECTION_S
            except (RemoteError, Refused) as error:
                assert self._receiver is not None
                if _is_reset_error(error):
                    self._receiver.on_reset_reported(peer)
                    return
                if not has_logged:
                    self._log.error("a Raft peer rejected this member's connection", peer=peer, reason=error.message)
                has_logged, pause_s = True, RECONNECT_DELAY_AFTER_REJECTION_S
                if isinstance(error, RemoteError) and error.kind == LOST_DATA:
                    self._receiver.on_data_loss_reported(peer, error.message)
            except BusError as error:
                self._log.debug("no feed", peer=peer, reason=error.message)
            assert self._receiver is not None
            self._receiver.on_peer_disconnected(peer)
            await asyncio.sleep(pause_s)

    async def _receive_from_peer(self, peer: str) -> None:
        assert self._receiver is not None
        request = RaftFeedRequest(self.cluster_id, self._birth)
        endpoint = self.endpoint_of(peer)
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
                    await self._verify_peer_incarnation(peer, batch.birth)
                if batch.messages:
                    self._receiver.receive(peer, batch.messages)

    async def _verify_peer_incarnation(self, peer: str, birth: str) -> None:
        """Check that a newly connected peer has not lost its data, and record that the peer accepts this member."""
        assert self._receiver is not None
        self._receiver.on_data_loss_reported(peer, "")
        try:
            await self._record_incarnation(peer, birth)
        except RemoteError as error:
            raise _PeerLostDataError(error) from error

    async def _record_incarnation(self, name: str, birth: str) -> None:
        """Record a peer's data directory ID. Raises LOST_DATA if it changed."""
        if not self._incarnations.is_known(name, birth):
            await self._update_incarnations(self._incarnations.record, name, birth)

    async def _update_incarnations(self, change: Callable[..., None], *arguments: Any) -> None:
        async with self._writing_incarnations:
            await self._space_waiter.retry_while_full(
                "record the members' incarnation IDs", lambda: asyncio.to_thread(change, *arguments)
            )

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
