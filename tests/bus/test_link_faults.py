"""Injected partitions and delays, with the real client and server in virtual time."""

import asyncio
import contextlib
import random
from pathlib import Path

import pytest

from kubus.bus import BusError, Client, DeadlineExceeded, StreamLost, Unavailable, ipc_endpoint
from kubus.bus.link_faults import FaultyTransport, LinkFault
from kubus.bus.transport import HEARTBEAT_TIMEOUT_MS
from kubus.simulation.world.network import SimulatedNetwork
from tests.bus.sum_server import Add, Follow, Sum
from tests.simulated.faults.virtual_time import run

CLIENT, SERVER = "reader@b", "sum@a"


class Pair(Sum):
    def __init__(self, endpoint: str = ipc_endpoint(Path("/run"), SERVER, "work")) -> None:
        network = SimulatedNetwork(1)
        super().__init__(network)
        self.server.beside(endpoint, network.transport("a")).start()
        self.endpoint = endpoint
        self.transport = FaultyTransport(network.transport("b"), CLIENT, "supervisor", random.Random(1))
        self.client = Client(CLIENT, self.transport)

    def inject(self, *faults: LinkFault) -> None:
        self.transport.set_faults({str(number): fault for number, fault in enumerate(faults)})

    async def add_one(self, timeout_s: float = 1.0) -> int:
        return (await self.client.request(self.endpoint, Add(1), timeout_s=timeout_s)).number


def now_s() -> float:
    return asyncio.get_running_loop().time()


@pytest.mark.parametrize(
    ("fault", "is_delivered", "is_answered"),
    [
        (LinkFault((CLIENT,)), False, False),
        (LinkFault((CLIENT,), None, "to"), False, False),
        (LinkFault((CLIENT,), None, "from"), True, False),
        (LinkFault((SERVER,), (CLIENT,), "to"), True, False),
        (LinkFault((SERVER,), (CLIENT,), "from"), False, False),
        (LinkFault((SERVER, CLIENT), (SERVER, CLIENT)), False, False),
        (LinkFault((SERVER, CLIENT)), True, True),
        (LinkFault((SERVER,), ("other@c",)), True, True),
    ],
)
def test_a_partition_drops_exactly_its_direction_and_never_delivers_late(fault, is_delivered, is_answered):
    async def scenario():
        pair = Pair()
        await pair.add_one()
        pair.inject(fault)
        assert pair.transport.count_connections() == {"0": not is_answered}
        with contextlib.nullcontext() if is_answered else pytest.raises(DeadlineExceeded):
            await pair.add_one()
        pair.inject()
        assert await pair.add_one() == 2 + is_delivered

    run(scenario())


@pytest.mark.parametrize("name", [SERVER, "sum@a.2", "sum@" + 60 * "a"])
@pytest.mark.parametrize("is_remote", [False, True])
def test_no_connection_is_opened_across_a_partition(name, is_remote):
    async def scenario():
        pair = Pair(f"tcp://127.0.0.1:1/{name}" if is_remote else ipc_endpoint(Path("/run"), name, "work"))
        pair.inject(LinkFault((name,)))
        with pytest.raises(Unavailable, match="injected partition"):
            await pair.add_one()
        pair.inject()
        assert await pair.add_one() == 1

    run(scenario())


def test_an_isolated_actor_reaches_its_supervisor():
    async def scenario():
        pair = Pair(ipc_endpoint(Path("/run"), "supervisor", "control"))
        pair.inject(LinkFault((CLIENT,)))
        assert await pair.add_one() == 1

    run(scenario())


def test_a_stream_flows_against_a_one_way_partition_and_breaks_in_a_full_one():
    async def scenario():
        pair = Pair()
        async with pair.client.stream(pair.endpoint, Follow()) as items:
            pair.inject(LinkFault((CLIENT,), None, "to"))
            assert [(await anext(items)).number for _ in range(30)] == list(range(30))
            pair.inject(LinkFault((CLIENT,)))
            began_s = now_s()
            with pytest.raises(StreamLost):
                await anext(items)
            assert now_s() - began_s == pytest.approx(HEARTBEAT_TIMEOUT_MS / 1000)

    run(scenario())


@pytest.mark.parametrize("direction", ["to", "from"])
def test_a_share_of_the_requests_or_of_the_replies_is_lost(direction):
    async def scenario():
        pair, answered = Pair(), 0
        pair.inject(LinkFault((CLIENT,), None, direction, loss_percent=25))
        for _ in range(200):
            with contextlib.suppress(Unavailable):
                answered += bool(await pair.add_one())
        pair.inject()
        assert 130 < answered < 170
        assert await pair.add_one() - 1 == (answered if direction == "to" else 200)

    run(scenario())


def test_delays_add_up_keep_the_order_and_end_at_once():
    async def scenario():
        pair = Pair()
        pair.inject(LinkFault((CLIENT,), delay_s=1), LinkFault((CLIENT,), None, "to", 3))
        began_s = now_s()
        assert await asyncio.gather(*(pair.add_one(10) for _ in range(3))) == [1, 2, 3]
        assert now_s() - began_s == pytest.approx(5, abs=0.05)
        asyncio.get_running_loop().call_later(0.5, pair.inject)
        assert await pair.add_one() == 4

    run(scenario())


@pytest.mark.parametrize("seed", range(10))
def test_a_stream_has_no_gap_whichever_faults_come_and_go(seed):
    draw, streams = random.Random(seed), []
    faults = [LinkFault((CLIENT,), None, way, delay_s) for way in ("to", "from", "both") for delay_s in (None, 0.4, 3)]
    faults += [LinkFault((CLIENT,), None, way, loss_percent=10) for way in ("to", "from")]

    async def read(pair):
        while True:
            with contextlib.suppress(BusError):
                async with pair.client.stream(pair.endpoint, Follow()) as items:
                    streams.append(numbers := [])
                    async for item in items:
                        numbers.append(item.number)

    async def scenario():
        reading = asyncio.create_task(read(pair := Pair()))
        for _ in range(100):
            pair.inject(*draw.sample(faults, draw.randrange(3)))
            await asyncio.sleep(draw.uniform(0, 6))
        pair.inject()
        assert await pair.add_one() == 1 and reading.cancel()

    run(scenario())
    assert sum(len(numbers) > 1 for numbers in streams) > 5
    assert all(numbers == list(range(len(numbers))) for numbers in streams)
