"""The real client and server on a seeded, simulated network in virtual time."""

import asyncio

import pytest

from kubus.bus import Client, DeadlineExceeded, StreamLost, Unavailable
from kubus.simulation.world.network import SimulatedNetwork
from tests.bus.sum_server import Add, Follow, Sum
from tests.simulated.faults.virtual_time import DeadlockError, run


def test_virtual_time_run_is_fast_and_deterministic():
    async def scenario():
        network = SimulatedNetwork(7)
        service = Sum(network)
        client = Client("x@b", network.transport("b"))
        seen = []
        async with client.stream("inproc://sum", Follow()) as items:
            async for item in items:
                seen.append(asyncio.get_running_loop().time())
                if item.number == 3600:
                    break
        client.close()
        service.server.close()
        return seen

    first, second = run(scenario()), run(scenario())
    assert first == second
    assert first[-1] > 3600


@pytest.mark.parametrize("seed", range(20))
def test_retried_write_is_applied_once_despite_faults(seed):
    async def scenario():
        network = SimulatedNetwork(seed)
        service = Sum(network)
        clients = [Client(f"x@{n}", network.transport(f"h{n}")) for n in range(3)]

        async def trouble():
            while True:
                await asyncio.sleep(network.random.uniform(0, 0.2))
                network.partition("a", f"h{network.random.randrange(3)}")
                await asyncio.sleep(network.random.uniform(0, 0.1))
                network.heal()

        async def write(client):
            for number in range(30):
                message_id = f"{client.sender}-{number}"
                while True:
                    try:
                        await client.request("inproc://sum", Add(1), timeout_s=1, retry=True, message_id=message_id)
                        break
                    except Unavailable, DeadlineExceeded:
                        continue

        breaking = asyncio.ensure_future(trouble())
        await asyncio.gather(*(write(client) for client in clients))
        breaking.cancel()
        for client in clients:
            client.close()
        service.server.close()
        return service.total

    assert run(scenario()) == 90


def test_stalled_peer_receives_queued_messages_in_connection_order():
    """Or a run would not follow from its seed."""

    async def scenario():
        network = SimulatedNetwork(7)
        Sum(network)
        clients = [Client(f"x{n}@h{n}", network.transport(f"h{n}")) for n in range(20)]
        for client in clients:
            await client.request("inproc://sum", Add(0))
        network.stall("a")
        requests = [asyncio.ensure_future(client.request("inproc://sum", Add(1))) for client in clients]
        await asyncio.sleep(1)
        network.heal()
        return [answer.number for answer in await asyncio.gather(*requests)]

    assert run(scenario()) == list(range(1, 21))


def test_stalled_peer_is_detected_by_missing_heartbeats():
    async def scenario():
        network = SimulatedNetwork(1)
        service = Sum(network)
        client = Client("x@b", network.transport("b"))
        with pytest.raises(StreamLost, match="no data or heartbeat for 15 s"):
            async with client.stream("inproc://sum", Follow()) as items:
                await items.__anext__()
                network.stall("b")
                async for _ in items:
                    pass
        with pytest.raises(DeadlineExceeded):
            await client.request("inproc://sum", Add(1), timeout_s=3)
        client.close()
        service.server.close()

    run(scenario())


def test_blocked_run_raises_deadlock():
    async def scenario():
        await asyncio.Event().wait()

    with pytest.raises(DeadlockError):
        run(scenario())
