"""Rejected requests retain no memory, whether they are anonymous or large.

The garbage collector is disabled, because cyclic garbage can stay in memory for minutes.
"""

import asyncio
import gc
import time
import tracemalloc
from collections.abc import Awaitable, Callable

import orjson
import pytest

from kubus.actors.apiserver.request.call import Identity
from tests.actors.apiserver.api_harness import ADMIN, Api, serving
from tests.actors.apiserver.http.peer import CMS, Peer
from tests.simulated.large.bounds import STAYS_BYTES

pytestmark = pytest.mark.sweep


ROUNDS, WARM = 20, 3
LET_GO_S = 10.0
LARGE = orjson.dumps({"data": dict.fromkeys(map(str, range(5_000)), "v" * 200), "metadata": {"name": "No"}})


async def send(api: Api, identity: Identity | None) -> None:
    peer = Peer(api)
    peer.connection.identity = identity
    peer.send(f"POST {CMS} HTTP/1.1\nHost: x\nContent-Length: {len(LARGE)}\n\n", LARGE)
    await peer.receive(b"\r\n\r\n")
    peer.connection.connection_lost(None)
    await asyncio.sleep(0.01)


async def stays(before: int) -> int:
    """Return the growth in memory use, after worker threads have released their references."""
    until = time.monotonic() + LET_GO_S
    while (more := tracemalloc.get_traced_memory()[0] - before) >= STAYS_BYTES and time.monotonic() < until:
        await asyncio.sleep(0.01)
    return more


async def stranger(api: Api) -> None:
    await send(api, None)


async def admin_with_a_wrong_name(api: Api) -> None:
    await send(api, ADMIN)


@pytest.mark.parametrize("send_requests", [stranger, admin_with_a_wrong_name])
def test_refused_requests_leave_nothing(send_requests: Callable[[Api], Awaitable[None]]):
    async def main() -> int:
        async with serving() as api:
            for _ in range(WARM):
                await send_requests(api)
            gc.collect()
            gc.disable()
            tracemalloc.start()
            try:
                before, _ = tracemalloc.get_traced_memory()
                for _ in range(ROUNDS):
                    await send_requests(api)
                return await stays(before)
            finally:
                tracemalloc.stop()
                gc.enable()

    assert asyncio.run(main()) < STAYS_BYTES
