"""A small service for tests on the simulated network."""

import asyncio
from typing import ClassVar

from kubus.bus import ANYONE, Record, Request, Server


class Number(Record, frozen=True, array_like=True, gc=False):
    number: int


class Add(Request, frozen=True, array_like=True, gc=False):
    method: ClassVar[str] = "sum.add"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = Number
    once: ClassVar[bool] = True
    amount: int


class Follow(Request, frozen=True, array_like=True, gc=False):
    method: ClassVar[str] = "sum.follow"
    roles: ClassVar[frozenset[str]] = ANYONE
    reply: ClassVar[type[Record]] = Number
    stream: ClassVar[bool] = True


class Sum:
    def __init__(self, network):
        self.total = 0
        self.server = Server("sum@a", "inproc://sum", transport=network.transport("a"))
        self.server.register(Add, self.add)
        self.server.register(Follow, self.follow)
        self.server.start()

    def add(self, request, context):
        self.total += request.amount
        return Number(self.total)

    async def follow(self, request, context):
        number = 0
        while True:
            yield Number(number)
            number += 1
            await asyncio.sleep(1)
