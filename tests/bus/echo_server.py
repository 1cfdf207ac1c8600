"""Sample bus methods, a server for them, and helpers that run and await test coroutines."""

import asyncio
import contextlib
from typing import ClassVar

from kubus.bus import (
    ANYONE,
    Client,
    Context,
    Record,
    RemoteError,
    Request,
    Server,
    ipc_endpoint,
)

LIMIT_S = 20.0  # for what takes a moment, on a machine that has much else to do


class Text(Record, frozen=True, array_like=True, gc=False):
    text: str


class Echo(Request, frozen=True, array_like=True, gc=False):
    method: ClassVar[str] = "test.echo"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = Text

    text: str


class Add(Request, frozen=True, array_like=True, gc=False):
    method: ClassVar[str] = "test.add"
    roles: ClassVar[frozenset[str]] = frozenset({"adder"})
    reply: ClassVar[type[Record]] = Text
    once: ClassVar[bool] = True

    amount: int


class Count(Request, frozen=True, array_like=True, gc=False):
    method: ClassVar[str] = "test.count"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = Text
    stream: ClassVar[bool] = True

    upto: int
    bytes_each: int = 1


class Chat(Request, frozen=True, array_like=True, gc=False):
    method: ClassVar[str] = "test.chat"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = Text
    stream: ClassVar[bool] = True
    input: ClassVar = Text


class Counter:
    """A service with a function, a coroutine and a stream."""

    def __init__(self) -> None:
        self.total = 0
        self.pulled = 0
        self.closed = False
        self.gate = asyncio.Event()

    def echo(self, request: Echo, context: Context) -> Text:
        if request.text == "refuse":
            raise RemoteError("no", {"why": 1}, kind="test_refused")
        return Text(f"{context.sender}:{request.text}")

    async def add(self, request: Add, context: Context) -> Text:
        await self.gate.wait()
        self.total += request.amount
        return Text(str(self.total))

    async def count(self, request: Count, context: Context):
        try:
            for number in range(request.upto):
                self.pulled += 1
                yield Text(str(number).rjust(request.bytes_each))
        finally:
            self.closed = True


@contextlib.asynccontextmanager
async def served(tmp_path, name="test@a", sender="adder@b"):
    service = Counter()
    server = Server(name, ipc_endpoint(tmp_path, name, "work"))
    server.register(Echo, service.echo)
    server.register(Add, service.add)
    server.register(Count, service.count)
    server.start()
    client = Client(sender)
    try:
        yield service, server, client
    finally:
        client.close()
        server.close()


def run(coroutine):
    return asyncio.run(coroutine)
