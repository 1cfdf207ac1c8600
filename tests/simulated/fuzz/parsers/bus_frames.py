"""Messages that a peer sends to a server on the bus. Headers and bodies alternate, joined by SEPARATOR."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any, ClassVar

from kubus.bus import frames
from kubus.bus.errors import Refused
from kubus.bus.frames import MessageKind
from kubus.bus.record import ANYONE, Empty, Request, encode
from kubus.bus.server import Server
from tests.simulated.fuzz.stored_state import SEPARATOR


class Call(Request, frozen=True, array_like=True):
    method: ClassVar = "fuzz.call"
    roles: ClassVar = frozenset({"admin"})
    reply: ClassVar = Empty
    once: ClassVar = True

    name: str
    values: dict[str, Any]


class Echo(Request, frozen=True, array_like=True):
    method: ClassVar = "fuzz.echo"
    roles: ClassVar = ANYONE
    reply: ClassVar = Empty
    stream: ClassVar = True
    input: ClassVar = Empty


class DirectTransport:
    """A transport and port that gives the target the server's callback, and collects what the server sends."""

    closed = False

    def __init__(self) -> None:
        self.sent: list[Any] = []

    def listen(self, endpoint, on_frames):
        self.deliver = on_frames
        return self, endpoint

    def send(self, message) -> None:
        self.sent.append(message)

    def close(self) -> None:
        self.closed = True


def seeds() -> list[bytes]:
    call = [
        frames.pack(MessageKind.REQUEST, "a-1", Call.method, "admin@m1", "", 1000, 0),
        encode(Call("x", {"a": [1]})),
    ]
    stream = [frames.pack(MessageKind.REQUEST, "a-2", Echo.method, "admin@m1", "", 1000, 4096), encode(Echo())]
    for fields in (
        (MessageKind.ITEM, "a-2"),
        (MessageKind.CREDIT, "a-2", 100),
        (MessageKind.END, "a-2"),
        (MessageKind.CANCEL, "a-2"),
    ):
        stream += [frames.pack(*fields), encode(Empty())]
    error = [frames.pack(MessageKind.ERROR, "a-3"), frames.pack_error(Refused("no", {"retry_after_ms": 5}))]
    return [SEPARATOR.join(parts) for parts in (call * 2, stream, call + error)]


def run(data: bytes) -> bool:
    return asyncio.run(_serve(data.split(SEPARATOR)))


async def _serve(parts: list[bytes]) -> bool:
    transport, failures = DirectTransport(), []
    asyncio.get_running_loop().set_exception_handler(lambda loop, context: failures.append(context))
    server = Server("fuzz@m1", "direct", on_failure=failures.append, transport=transport)
    server.register(Call, _call)
    server.register(Echo, _echo)
    server.start()
    for header, body in zip(parts[::2], parts[1::2], strict=False):
        transport.deliver([b"peer", header, body])
        frames.unpack_error(body)  # what a client does with the body of an ERROR
        await asyncio.sleep(0)
    server.close()
    assert failures == []
    return bool(transport.sent)


async def _call(request: Call, context: Any) -> Empty:
    return Empty()


async def _echo(request: Echo, context: Any, inputs: Any) -> AsyncIterator[Empty]:
    async for item in inputs:
        yield item
