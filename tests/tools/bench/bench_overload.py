"""Goodput at 1, 2 and 10 times the sustainable load.

The sustainable load is the throughput of a few clients that each wait for their response. The benchmark then sends
requests at a multiple of that rate, whether or not earlier ones have finished. A request that finds no idle connection
is dropped. Goodput counts the successful responses. Run it on a quiet machine.
"""

import asyncio
import time

import uvloop

from tests.support.overload import Clients, Connection, connected, exchange
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_large import simulated_cluster
from tests.tools.bench.figures import Figures, sized

NODES, LOAD_S = sized((100, 6.0), smoke=(3, 0.5))
SATURATING_CLIENTS = 32
CONNECTIONS = 900  # below the usual limit of 1,024 open files
LOAD_FACTORS = (1, 2, 10)
TICK_S = 0.01
LEASE_PATH = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager"


async def offer_load(clients: Clients, per_second: float, seconds: float) -> tuple[float, int]:
    """Send requests at a fixed rate. Return the goodput per second and the number of dropped requests."""
    idle, offered, dropped = list(clients.connections), 0, 0

    async def create(connection: Connection) -> None:
        await clients.create(connection)
        idle.append(connection)

    before, began = clients.statuses[201], time.perf_counter()
    async with asyncio.TaskGroup() as group:
        while (elapsed_s := time.perf_counter() - began) < seconds:
            due = int(elapsed_s * per_second) - offered
            sent = min(due, len(idle))
            for _ in range(sent):
                group.create_task(create(idle.pop()))
            offered, dropped = offered + due, dropped + due - sent
            await asyncio.sleep(TICK_S)
        return (clients.statuses[201] - before) / elapsed_s, dropped


async def slowest_lease_read_s(target: Target, connection: Connection, load: asyncio.Future[object]) -> float:
    slowest_s = 0.0
    while not load.done():
        began = time.perf_counter()
        assert await exchange(connection, target.request("GET", LEASE_PATH)) == 200
        slowest_s = max(slowest_s, time.perf_counter() - began)
        await asyncio.wait((load,), timeout=0.1)
    return slowest_s


async def measure(target: Target, seconds: float) -> dict[str, float]:
    async with connected(target, CONNECTIONS + 1) as (for_leases, *connections):
        clients, began = Clients(target, connections), time.perf_counter()
        await clients.run(SATURATING_CLIENTS, lambda: time.perf_counter() - began > seconds)
        sustainable = clients.statuses[201] / (time.perf_counter() - began)
        results = {"sustainable": sustainable}
        for factor in LOAD_FACTORS:
            load = asyncio.ensure_future(offer_load(clients, factor * sustainable, seconds))
            slowest_s = await slowest_lease_read_s(target, for_leases, load)
            goodput, dropped = load.result()
            results[f"x{factor}.goodput"], results[f"x{factor}.dropped"] = goodput, dropped
            results[f"x{factor}.lease_ms"] = slowest_s * 1000
        print(f"statuses: {dict(clients.statuses)}")
        return results


def figures() -> Figures:
    with simulated_cluster(NODES) as observed:
        yield from uvloop.run(measure(observed.target, LOAD_S)).items()
        yield from observed.health()
