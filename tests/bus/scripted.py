"""Peers whose messages a test writes and reads itself, and an event loop with virtual time on which to run it.

A test sees a message as the tuple (kind, ID, *further header fields, body). An empty body is left out, and the body of
an ERROR is reduced to its code.
"""

import asyncio
import functools
import gc
import selectors
from collections import defaultdict, deque

import msgpack

from kubus.bus import BusError, Client, EndpointTaken, frames
from kubus.bus.record import encode
from tests.simulated.faults.virtual_time import TIMER_TOLERANCE_S, DeadlockError

REQUEST, REPLY, ERROR, ITEM, END, CREDIT, CANCEL, ALIVE, HINT, BOOKMARK = range(1, 11)  # as in docs/reference/wire.md
ITEM_COST_BYTES = 64
START_S = 1024.0  # not zero, so that a time cannot pass for a duration
DISCONNECT, SILENCE = "disconnect", "silence"  # the responses of a scripted server, besides records and errors


class _Selector(selectors.DefaultSelector):
    """Jumps to the next timer if no descriptor is ready. `inproc://` sockets need no thread, so they are never late."""

    now = START_S

    def select(self, timeout=None):
        if ready := super().select(0):
            return ready
        if timeout is None:
            raise DeadlockError("all tasks are blocked and no timer is pending")
        self.now += timeout
        return []


class VirtualLoop(asyncio.SelectorEventLoop):
    def __init__(self):
        super().__init__(_Selector())
        self._clock_resolution = TIMER_TOLERANCE_S

    def time(self):
        return self._selector.now


def _on_loop(loop_factory, limit_s, test):
    """Make a test of a coroutine function. An exception that escapes from a callback fails it."""

    @functools.wraps(test)
    def run(**arguments):
        escaped = []
        with asyncio.Runner(loop_factory=loop_factory) as runner:
            runner.get_loop().set_exception_handler(lambda _, context: escaped.append(context))
            runner.run(asyncio.wait_for(test(**arguments), limit_s))
            assert escaped == []

    return run


in_virtual_time = functools.partial(_on_loop, VirtualLoop, 10_000)
in_real_time = functools.partial(_on_loop, None, None)


def now():
    """Return the seconds since the test began."""
    return asyncio.get_running_loop().time() - START_S


async def settle():
    """Wait until nothing can run."""
    await asyncio.sleep(1e-7)


async def started(awaitable):
    """Run something as a task until it ends or blocks."""
    task = asyncio.ensure_future(awaitable)
    await settle()
    return task


async def is_at_rest():
    """Return whether no timer is left but the test's own limit. Each would keep its request or stream in memory."""
    await settle()
    return sum(not timer.cancelled() for timer in asyncio.get_running_loop()._scheduled) == 1


def footprint(root):
    """Count the references that an object of the bus holds, through containers and other objects of the bus."""
    count, seen, pending = 0, set(), [root]
    while pending:
        held = pending.pop()
        if id(held) not in seen and (
            isinstance(held, dict | list | set | deque) or "kubus.bus" in type(held).__module__
        ):
            seen.add(id(held))
            referents = gc.get_referents(held)
            count += len(referents)
            pending += referents
    return count


def message(kind, message_id, *fields, body=None):
    """Return the frames of a message. Its body is a record or an error."""
    encoded = b"" if body is None else frames.pack_error(body) if isinstance(body, BusError) else encode(body)
    return [msgpack.packb([1, kind, message_id, *fields]), encoded]


class _Peer:
    def __init__(self):
        self.send_error = None  # raised when the code under test sends to this peer
        self.errors = []  # that the peer has received
        self.received = []

    def say(self, *header, body=None):
        self.deliver(message(*header, body=body))

    async def take(self):
        """Return the messages that have arrived since the last call."""
        await settle()
        received, self.received = self.received, []
        return received

    def receive(self, header, body):
        if self.send_error:
            raise self.send_error
        version, *fields = msgpack.unpackb(header)
        assert version == 1 and all(type(field) in (int, str) for field in fields)
        if fields[0] == ERROR:
            self.errors.append(frames.unpack_error(body))
            fields.append(self.errors[-1].code)
        elif body:
            fields.append(msgpack.unpackb(body))
        self.received.append(tuple(fields))
        return fields


class ScriptedServer(_Peer):
    """The server at one endpoint, and the client's port to it. It gives its `responses` in order."""

    def __init__(self):
        super().__init__()
        self.responses = []
        self.request_times = []
        self.unread = []  # messages that have arrived, but that the client's event loop has not read
        self.is_listening, self.closed, self.handshake_error = True, False, ""
        self.open_ports = 0

    def accept(self, on_frames, on_up, on_down):
        self.deliver, self.come_up, self.disconnect = on_frames, on_up, on_down
        self.closed = False
        self.open_ports += 1
        if self.is_listening:
            asyncio.get_running_loop().call_soon(on_up)
        return self

    def send(self, sent):
        kind, message_id, *_ = self.receive(*sent)
        if kind == REQUEST:
            self.request_times.append(now())
            asyncio.get_running_loop().call_soon(self._respond, message_id, (self.responses or [SILENCE]).pop(0))

    def deliver_received_messages(self):
        while self.unread:
            self.deliver(self.unread.pop(0))

    def close(self):
        self.closed = True
        self.open_ports -= 1

    def _respond(self, message_id, response):
        if response == DISCONNECT:
            self.disconnect()
        elif response != SILENCE:
            self.say(ERROR if isinstance(response, BusError) else REPLY, message_id, body=response)


class ScriptedServers(defaultdict):
    """A client's transport, with a scripted server at every endpoint."""

    def __init__(self):
        super().__init__(ScriptedServer)

    def connect(self, endpoint, on_frames, on_up, on_down):
        return self[endpoint].accept(on_frames, on_up, on_down)


def client_and_servers(*endpoints):
    """Return a client whose message IDs are m1, m2 and so on, and the server at each endpoint."""
    servers, numbers = ScriptedServers(), iter(range(1, 1000))
    return Client("adder@b", servers, lambda: f"m{next(numbers)}"), *(servers[each] for each in endpoints)


class ScriptedClient(_Peer):
    def __init__(self, deliver, sender):
        super().__init__()
        self.deliver, self._sender = deliver, sender

    def request(self, message_id, request, *, cause="", time_left_ms=60_000, window_bytes=1 << 20):
        self.say(REQUEST, message_id, request.method, self._sender, cause, time_left_ms, window_bytes, body=request)


class _ListeningPort:
    def __init__(self, on_frames):
        self.on_frames, self.clients, self.closed = on_frames, {}, False

    def send(self, sent):
        assert not self.closed
        self.clients[sent[0]].receive(*sent[1:])

    def close(self):
        self.closed = True


class ScriptedClients:
    """A server's transport. It binds an endpoint that ends in `*` as one that ends in `1`."""

    def __init__(self):
        self.ports = {}

    def listen(self, endpoint, on_frames):
        bound = endpoint.replace("*", "1")
        if bound in self.ports:
            raise EndpointTaken(bound)
        self.ports[bound] = _ListeningPort(on_frames)
        return self.ports[bound], bound

    def client(self, sender="adder@b", *, at="work", key_of=None):
        """Connect a client. `key_of` is the name as which an encrypted connection has authenticated it."""
        port, names = self.ports[at], [key_of] if key_of else []
        identity = b"peer %d" % len(port.clients)
        port.clients[identity] = ScriptedClient(lambda sent: port.on_frames([identity, *sent], *names), sender)
        return port.clients[identity]
