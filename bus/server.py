"""The bus server, which dispatches requests to handlers, enforces deadlines and serves streams.

Replies may be sent in any order, but the items of a stream stay in order. When a request exceeds its deadline, its
handler is cancelled and the caller gets DeadlineExceeded. Any handler exception other than BusError is a bug. The
caller then gets an `internal` error, and `on_failure` decides whether the process exits.
"""

import asyncio
import functools
import inspect
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from kubus.bus import frames
from kubus.bus.address import role_of
from kubus.bus.errors import BusError, DeadlineExceeded, Overloaded, ProtocolViolation, Refused
from kubus.bus.frames import MessageKind
from kubus.bus.record import ANYONE, Record, Request, decode, encode
from kubus.bus.streams.stream_in import InStream, Records
from kubus.bus.streams.stream_out import OutStream
from kubus.bus.transport import UNTRUSTED_SENDER, ZMQ, CannotSend, OnFrames, Port, Transport
from kubus.bus.zeromq.socket import Frames


class MultiEndpointPort:
    """A server socket that listens on several endpoints, such as a Unix socket and an encrypted TCP socket.

    Each endpoint has its own `Port` because only network traffic needs encryption. A peer's identity is prefixed with
    the index of its `Port`, so that replies are sent through the same one.
    """

    def __init__(self, transport: Transport, endpoints: Sequence[str], on_frames: OnFrames):
        self._ports: list[Port] = []
        self.endpoints: list[str] = []
        try:
            for number, endpoint in enumerate(endpoints):
                port, bound = transport.listen(endpoint, _prefix_peer_with_port_index(bytes([number]), on_frames))
                self._ports.append(port)
                self.endpoints.append(bound)
        except BaseException:
            self.close()
            raise

    @property
    def closed(self) -> bool:
        return all(port.closed for port in self._ports)

    @property
    def handshake_error(self) -> str:
        return ""

    def send(self, frames: Frames) -> None:
        peer = frames[0]
        self._ports[peer[0]].send((peer[1:], *frames[1:]))

    def deliver_received_messages(self) -> None:
        for port in self._ports:
            port.deliver_received_messages()

    def close(self) -> None:
        for port in self._ports:
            port.close()


def _prefix_peer_with_port_index(number: bytes, on_frames: OnFrames) -> Callable[..., None]:
    def on_port_frames(message: list[bytes], sender: str = "") -> None:
        message[0] = number + message[0]
        on_frames(message, sender)

    return on_port_frames


MAX_TRAFFIC_COUNTERS = 4096  # (peer, method) counters, about 0.5 MB; further peers are counted under OTHER_PEERS
OTHER_PEERS = "others"


class TrafficCounters:
    """Counters of the messages that a server exchanged with each client, by method. `kubus ui` displays them."""

    def __init__(self) -> None:
        self._counts: dict[tuple[str, str], int] = {}

    def add(self, peer: str, method: str, messages: int = 1) -> None:
        pair = peer, method
        if pair not in self._counts and len(self._counts) >= MAX_TRAFFIC_COUNTERS:
            pair = OTHER_PEERS, method
        self._counts[pair] = self._counts.get(pair, 0) + messages

    def by_peer(self) -> dict[str, dict[str, int]]:
        """Return the message counts by peer and method since the server started."""
        found: dict[str, dict[str, int]] = {}
        for (peer, method), count in self._counts.items():
            found.setdefault(peer, {})[method] = count
        return found


ReplyFrames = tuple[bytes, bytes]
Send = Callable[[ReplyFrames], object]

MAX_CACHED_REPLIES = 8192  # several seconds of writes at full load, which is longer than any caller retries
MAX_CACHED_REPLY_BYTES = 16 * 1024 * 1024  # total size of cached replies


class ReplyCache:
    """A cache of replies by message ID, so that a retried write gets the original reply and is not applied twice.

    It also tracks the peers that wait for a reply still in progress. The cache is bounded by count and size, evicts the
    oldest replies first and is lost on restart. A retry that misses the cache runs again, so callers must also guard
    their writes with preconditions.
    """

    def __init__(self) -> None:
        self._replies: OrderedDict[str, ReplyFrames] = OrderedDict()
        self._bytes = 0
        self._waiting: dict[str, dict[bytes, Send]] = {}

    def cached_reply(self, message_id: str) -> ReplyFrames | None:
        return self._replies.get(message_id)

    def wait_if_in_progress(self, message_id: str, peer: bytes, send: Send) -> bool:
        """If a request with the same ID is in progress, register the peer for its reply and return True."""
        waiting = self._waiting.get(message_id)
        if waiting is None:
            return False
        waiting[peer] = send
        return True

    def begin(self, message_id: str) -> None:
        self._waiting[message_id] = {}

    def finish(self, message_id: str, answer: ReplyFrames, *, keep: bool = True) -> None:
        """Send a reply to the waiting peers and cache it. Pass `keep=False` for transient errors."""
        for send in self._waiting.pop(message_id, {}).values():
            send(answer)
        if not keep:
            return
        self._replies[message_id] = answer
        self._bytes += len(answer[1])
        while len(self._replies) > MAX_CACHED_REPLIES or self._bytes > MAX_CACHED_REPLY_BYTES:
            _, evicted = self._replies.popitem(last=False)
            self._bytes -= len(evicted[1])


MAX_IN_FLIGHT = 8192  # concurrent requests; more are rejected with Overloaded
MAX_STREAMS_PER_PEER = 4096  # streams per connection; more are rejected with Overloaded
INPUT_WINDOW_BYTES = 512 * 1024  # unread input per stream; keeps even tiny items below ZeroMQ's queue limit
MAX_TIME_LEFT_MS = 3_600_000  # deadlines are capped at one hour
RETRY_AFTER_MS = 100  # retry delay suggested in Overloaded errors

Handler = Callable[..., Any]


class Context:
    """The metadata of the request that a handler is serving, such as its sender, message ID and deadline."""

    __slots__ = ("_clock", "cause", "deadline", "message_id", "sender")

    def __init__(self, sender: str, message_id: str, cause: str, deadline: float, clock: Callable[[], float]):
        self.sender = sender
        self.message_id = message_id
        self.cause = cause
        self.deadline = deadline
        self._clock = clock

    @property
    def role(self) -> str:
        return role_of(self.sender)

    @property
    def time_left_s(self) -> float:
        return max(0.0, self.deadline - self._clock())


class Server:
    """A server that dispatches bus requests from one or more endpoints to registered handlers.

    `violations` counts the messages that were malformed or had a forged sender name.
    """

    def __init__(
        self,
        name: str,
        endpoint: str,
        *,
        also: Sequence[str] = (),
        on_failure: Callable[[BaseException], None] | None = None,
        transport: Transport = ZMQ,
    ):
        self.name = name
        self.endpoint = endpoint
        self.also = list(also)
        self.violations = 0
        self._on_failure = on_failure
        self._only_roles: tuple[str, ...] = ()
        self._servers_beside: list[Server] = []
        self._methods: dict[str, tuple[type[Request], Handler]] = {}
        self._reply_cache = ReplyCache()
        self._traffic = TrafficCounters()
        self._in_flight: dict[tuple[bytes, str], asyncio.Future[Any]] = {}
        self._streams: dict[bytes, dict[str, OutStream]] = {}
        self._inputs: dict[tuple[bytes, str], InStream] = {}  # input of bidirectional streams
        self._loop = asyncio.get_running_loop()
        self._transport = transport
        self._port: Port | None = None

    def register(self, request: type[Request], handler: Handler) -> None:
        """Register the handler of a method: a function, a coroutine function or, for a stream, an async generator.

        The handler receives the request and the Context. For a bidirectional stream it also receives the input Records.
        """
        if request.stream != inspect.isasyncgenfunction(handler):
            raise TypeError(f"{request.method}: stream methods, and only those, need an async generator handler")
        self._methods[request.method] = (request, handler)

    @property
    def methods(self) -> dict[str, type[Request]]:
        return {name: request for name, (request, _) in self._methods.items()}

    def start(self) -> None:
        """Start serving. Raises EndpointTaken, or BadAddress or BadKeys if an endpoint cannot be secured."""
        if not self.also:
            self._port, self.endpoint = self._transport.listen(self.endpoint, self._on_frames)
            return
        self._port = ports = MultiEndpointPort(self._transport, (self.endpoint, *self.also), self._on_frames)
        self.endpoint, *self.also = ports.endpoints

    def beside(self, endpoint: str, transport: Transport, *, only_role: str | tuple[str, ...] = "") -> Server:
        """Return a server for the same methods on another endpoint. The caller must start and close it.

        With `only_role`, it rejects senders of other roles. This is for an endpoint that only those roles may use.
        """
        other = Server(self.name, endpoint, on_failure=self._on_failure, transport=transport)
        other._methods, other._traffic = self._methods, self._traffic
        other._only_roles = tuple(filter(None, [only_role])) if isinstance(only_role, str) else only_role
        self._servers_beside.append(other)
        return other

    def close(self) -> None:
        """Stop serving, and cancel all open streams and in-flight requests."""
        for streams in list(self._streams.values()):
            for stream in list(streams.values()):
                stream.cancel()
        for task in list(self._in_flight.values()):
            task.cancel()
        if self._port is not None:
            self._port.close()

    def hang_up(self, sender: str) -> None:
        """Cancel the streams of a sender whose key was revoked, also on the servers beside this one."""
        for other in self._servers_beside:
            other.hang_up(sender)
        for of_peer in list(self._streams.values()):
            for stream in [stream for stream in of_peer.values() if stream.subject[0] == sender]:
                stream.cancel()

    @property
    def load(self) -> dict[str, int]:
        """The numbers of in-flight requests, open streams and protocol violations."""
        streams = sum(len(of_peer) for of_peer in self._streams.values())
        return {"in_flight": len(self._in_flight), "streams": streams, "violations": self.violations}

    @property
    def traffic(self) -> dict[str, dict[str, int]]:
        """The number of accepted requests and sent stream items, by sender and method."""
        for of_peer in self._streams.values():
            for stream in of_peer.values():
                self._count_stream_items(stream)
        return self._traffic.by_peer()

    @property
    def request_count(self) -> int:
        """The number of accepted unary requests."""
        counts = (each for by_method in self._traffic.by_peer().values() for each in by_method.items())
        return sum(count for method, count in counts if not self._methods[method][0].stream)

    def sent_items(self) -> dict[str, int]:
        """Return how many items each open stream has sent, by message ID."""
        return {key: stream.sent_items for of_peer in self._streams.values() for key, stream in of_peer.items()}

    def _count_stream_items(self, stream: OutStream) -> None:
        if items := stream.take_sent_count():
            self._traffic.add(*stream.subject, items)

    def _on_frames(self, message: list[bytes], name: str = "") -> None:
        """Handle an incoming message. `name` is the authenticated sender on an encrypted socket."""
        try:
            if len(message) != 3:
                raise ProtocolViolation(f"expected 2 frames in a message, got {len(message) - 1}")
            peer, header, body = message
            fields = frames.unpack(header)
            self._dispatch_message(peer, fields, body, name)
        except ProtocolViolation:
            self.violations += 1

    def _dispatch_message(self, peer: bytes, fields: tuple[Any, ...], body: bytes, name: str) -> None:
        kind, message_id = fields[0], fields[1]
        if kind == MessageKind.REQUEST:
            self._on_request(peer, message_id, fields[2:], body, name)
        elif kind in (MessageKind.CREDIT, MessageKind.CANCEL):
            stream = self._streams.get(peer, {}).get(message_id)
            if stream is not None and kind == MessageKind.CREDIT:
                stream.grant(frames.parse_non_negative_int(fields[2:3]))
            elif stream is not None:
                stream.cancel()
            elif kind == MessageKind.CANCEL and (task := self._in_flight.get((peer, message_id))) is not None:
                task.cancel()
        elif kind in (MessageKind.ITEM, MessageKind.END):
            self._on_input(peer, message_id, body if kind == MessageKind.ITEM else None)
        else:
            raise ProtocolViolation(f"a server cannot receive messages of kind {kind!r}")

    def _on_input(self, peer: bytes, message_id: str, body: bytes | None) -> None:
        """Pass a record that a client sent to its bidirectional stream. If the stream is closed, drop the record."""
        inputs = self._inputs.get((peer, message_id))
        if inputs is None:
            return
        if body is None:
            inputs.end(None)
            return
        if inputs.is_full:
            del self._inputs[peer, message_id]
            self._streams[peer][message_id].cancel()
            raise ProtocolViolation(f"stream {message_id}: the client exceeded its flow-control credit")
        inputs.put(body)

    def _on_request(self, peer: bytes, message_id: str, fields: tuple[Any, ...], body: bytes, name: str) -> None:
        try:
            method, sender, cause, time_left_ms, window_bytes = fields
        except ValueError as error:
            raise ProtocolViolation("a request header must have 8 fields") from error
        if not (isinstance(method, str) and isinstance(sender, str) and isinstance(cause, str)):
            raise ProtocolViolation("the request header's method, sender and cause must be strings")
        is_forged = name == UNTRUSTED_SENDER or (name and sender != name)
        if is_forged or (self._only_roles and role_of(sender) not in self._only_roles):
            self.violations += 1
            reason = f"{name or self._only_roles[0]} may not send requests as {sender}"
            if name == UNTRUSTED_SENDER:
                reason = f"the key of {sender} was revoked, as when its node is removed or replaced"
            self._send_error(peer, message_id, Refused(reason, {"known_as": name}))
            return
        time_left_s = min(frames.parse_non_negative_int((time_left_ms,)), MAX_TIME_LEFT_MS) / 1000
        context = Context(sender, message_id, cause, self._loop.time() + time_left_s, self._loop.time)
        try:
            request_type, handler = self._admit_request(method, context)
            request = decode(body, request_type)
            if request_type.stream:
                self._open_stream(peer, request, handler, context, frames.parse_non_negative_int((window_bytes,)))
            elif (peer, message_id) in self._in_flight:
                return  # a retry; the pending reply answers it too
            elif not (request_type.once and self._handle_duplicate_request(peer, message_id)):
                self._call_handler(peer, request_type, handler, request, context)
        except BusError as error:
            self._send_error(peer, message_id, error)

    def _admit_request(self, method: str, context: Context) -> tuple[type[Request], Handler]:
        try:
            request_type, handler = self._methods[method]
        except KeyError:
            raise Refused(f"{self.name} has no method {method}") from None
        if request_type.roles is not ANYONE and context.role not in request_type.roles:
            raise Refused(f"{context.sender} may not call {method}")
        if len(self._in_flight) >= MAX_IN_FLIGHT:
            raise Overloaded(f"{self.name} is at its limit of concurrent requests", {"retry_after_ms": RETRY_AFTER_MS})
        self._traffic.add(context.sender, method)
        return request_type, handler

    def _handle_duplicate_request(self, peer: bytes, message_id: str) -> bool:
        response = self._reply_cache.cached_reply(message_id)
        if response is not None:
            self._send(peer, response)
            return True
        return self._reply_cache.wait_if_in_progress(message_id, peer, functools.partial(self._send, peer))

    def _call_handler(
        self, peer: bytes, kind: type[Request], handler: Handler, request: Request, context: Context
    ) -> None:
        if kind.once:
            self._reply_cache.begin(context.message_id)
        try:
            response = handler(request, context)
        except BusError as error:
            self._reply_with_error(peer, kind, context.message_id, error)
            return
        except Exception as error:
            self._on_unexpected_exception(peer, kind, context.message_id, error)
            raise
        if isinstance(response, Record):
            self._send_reply(peer, kind, context.message_id, response)
        else:
            self._await_handler(peer, kind, context, response)

    def _await_handler(self, peer: bytes, kind: type[Request], context: Context, answer: Awaitable[Record]) -> None:
        task = asyncio.ensure_future(answer)
        key = (peer, context.message_id)
        self._in_flight[key] = task
        timer = self._loop.call_at(context.deadline, task.cancel)
        task.add_done_callback(functools.partial(self._on_handler_done, key, kind, context, timer))

    def _on_handler_done(
        self,
        key: tuple[bytes, str],
        kind: type[Request],
        context: Context,
        timer: asyncio.TimerHandle,
        task: asyncio.Future[Record],
    ) -> None:
        timer.cancel()
        self._in_flight.pop(key, None)
        peer, message_id = key
        if task.cancelled():
            self._reply_with_error(peer, kind, message_id, DeadlineExceeded(f"{kind.method} took too long"))
            return
        error = task.exception()
        if error is None:
            self._send_reply(peer, kind, message_id, task.result())
        elif isinstance(error, BusError):
            self._reply_with_error(peer, kind, message_id, error)
        else:
            self._on_unexpected_exception(peer, kind, message_id, error)

    def _send_reply(self, peer: bytes, kind: type[Request], message_id: str, record: Record) -> None:
        response = (frames.pack(MessageKind.REPLY, message_id), encode(record))
        if kind.once:
            self._reply_cache.finish(message_id, response)
        self._send(peer, response)

    def _reply_with_error(self, peer: bytes, kind: type[Request], message_id: str, error: BusError) -> None:
        response = (frames.pack(MessageKind.ERROR, message_id), frames.pack_error(error))
        if kind.once:
            self._reply_cache.finish(message_id, response, keep=not isinstance(error, (DeadlineExceeded, Overloaded)))
        self._send(peer, response)

    def _on_unexpected_exception(self, peer: bytes, kind: type[Request], message_id: str, error: BaseException) -> None:
        self._reply_with_error(peer, kind, message_id, BusError(f"{self.name} failed in {kind.method}"))
        if self._on_failure is not None:
            self._on_failure(error)

    def _send_error(self, peer: bytes, message_id: str, error: BusError) -> None:
        self._send(peer, (frames.pack(MessageKind.ERROR, message_id), frames.pack_error(error)))

    def _send(self, peer: bytes, message: tuple[bytes, bytes]) -> bool:
        """Send a message to a client. Return False, and drop it, if the client is gone or its queue is full."""
        if self._port is None or self._port.closed:
            return False
        try:
            self._port.send((peer, *message))
        except CannotSend:
            return False
        return True

    def _open_stream(
        self, peer: bytes, request: Request, handler: Handler, context: Context, window_bytes: int
    ) -> None:
        of_peer = self._streams.setdefault(peer, {})
        if context.message_id in of_peer:
            raise ProtocolViolation(f"stream {context.message_id} is open already")
        if len(of_peer) >= MAX_STREAMS_PER_PEER:
            raise Overloaded(
                f"{context.sender} has reached the limit of {MAX_STREAMS_PER_PEER} streams",
                {"retry_after_ms": RETRY_AFTER_MS},
            )
        message_id = context.message_id
        if request.input is None:
            items = handler(request, context)
        else:
            credit_sender = _StreamCreditSender(self, peer, context.sender)
            inputs = InStream(credit_sender, message_id, INPUT_WINDOW_BYTES, watched=False)
            self._inputs[peer, message_id] = inputs
            credit_sender.grant(message_id, INPUT_WINDOW_BYTES)
            items = handler(request, context, Records(inputs, request.input))
        subject = context.sender, request.method
        stream = OutStream(items, message_id, functools.partial(self._send, peer), window_bytes, subject)
        of_peer[message_id] = stream
        stream.start(functools.partial(self._on_stream_end, peer, message_id))

    def _on_stream_end(self, peer: bytes, message_id: str, failure: BaseException | None) -> None:
        of_peer = self._streams.get(peer, {})
        if (stream := of_peer.pop(message_id, None)) is not None:
            self._count_stream_items(stream)
        inputs = self._inputs.pop((peer, message_id), None)
        if inputs is not None:
            inputs.mark_lost("the stream has ended")
        if not of_peer:
            self._streams.pop(peer, None)
        if failure is not None and self._on_failure is not None:
            self._on_failure(failure)


class _StreamCreditSender:
    """An adapter through which the server grants flow-control credit to the client of a bidirectional stream."""

    def __init__(self, server: Server, peer: bytes, sender: str):
        self._server = server
        self._peer = peer
        self.endpoint = sender

    def grant(self, message_id: str, more_bytes: int) -> None:
        self._server._send(self._peer, (frames.pack(MessageKind.CREDIT, message_id, more_bytes), b""))

    def cancel(self, message_id: str) -> None:
        """Do nothing, because the client is already notified when the server's side of the stream closes."""
