"""Overload slows a cluster down but does not break it.

Every actor has a CPU limit, and HTTPS clients queue several seconds of work, while Leases have short periods. Goodput
is counted per CPU second, which does not depend on the machine's load. `tests/tools/bench/bench_overload.py` measures
it per second of wall-clock time.
"""

import asyncio
import json
from collections.abc import Iterator
from typing import Any

import psutil
import pytest

from tests.conftest import brought_up
from tests.support.cluster import Cluster
from tests.support.overload import Clients, connected, cpu_limit, cpu_s
from tests.support.polling import eventually
from tests.tools.bench.bench_api import Target
from tests.tools.bench.bench_simulated import create_deployments, running

pytestmark = [pytest.mark.processes, pytest.mark.timeout(400)]

NODES, PODS = 10, 500
CORES_PER_ACTOR = 0.25
SATURATING_CLIENTS = 16  # enough for the peak throughput
OVERLOAD_CLIENTS = 600
MIN_GOODPUT = 0.8  # relative to the peak
GOODPUT_ROUNDS = 3  # the speed of a shared CPU varies, so a comparison that fails is repeated
PATIENCE_S = 240.0
CONFIG = f"""
name: e2e-overload
apiserver: {{port: 0, processes: 1}}
nodes:
  m1:
    roles: [state, apiserver, scheduler, controller-manager]
  w1:
    roles: [kubelet]
    runtime: simulated
    count: {NODES}
    capacity: {{cpu: "32", memory: 64Gi, pods: "110"}}
    kubelet: {{lease_renew_s: 1}}
controllers:
  node_monitor_grace_period_s: 8
  lease_duration_s: 9
  renew_deadline_s: 8
  retry_period_s: 1
"""
LOST_NODE = {
    "apiVersion": "v1",
    "kind": "Node",
    "metadata": {"name": "lost"},
    "status": {"conditions": [{"type": "Ready", "status": "True"}]},
}


class OtherUser(Target):
    """A second administrator, whose requests do not queue behind those of the first."""

    def request(self, verb: str, path: str, body: object = None) -> bytes:
        headers = b"\r\nImpersonate-User: other\r\nImpersonate-Group: system:masters\r\n"
        return super().request(verb, path, body).replace(b"\r\n", headers, 1)


@pytest.fixture
def small_cluster() -> Iterator[Cluster]:
    yield from brought_up(real=False, config=CONFIG)


async def ready_conditions(target: Target) -> dict[str, tuple[str, str]]:
    """Return the status and the last transition time of each Node's Ready condition."""
    _, body = await target.once("GET", "/api/v1/nodes")
    return {
        node["metadata"]["name"]: (entry["status"], entry.get("lastTransitionTime", ""))
        for node in json.loads(body)["items"]
        for entry in node["status"].get("conditions", ())
        if entry["type"] == "Ready"
    }


async def goodput(clients: Clients, count: int, servers: list[psutil.Process]) -> float:
    """Return the successful requests per CPU second of the servers, with `count` concurrent clients."""
    before, sent, began_s = clients.statuses[201], iter(range(OVERLOAD_CLIENTS)), cpu_s(servers)
    await clients.run(count, lambda: next(sent, None) is None)
    return (clients.statuses[201] - before) / (cpu_s(servers) - began_s)


async def start_pods_and_lose_a_node(target: Target) -> None:
    assert (await target.once("POST", "/api/v1/nodes", LOST_NODE))[0] == 201
    await asyncio.gather(running(target, PODS), create_deployments(target, PODS))
    while (await ready_conditions(target))["lost"][0] != "Unknown":
        await asyncio.sleep(0.5)


async def overload(target: Target, actors: dict[str, psutil.Process]) -> tuple[list[float], dict[int, int]]:
    """Return the goodput under overload relative to the peak for each round, and the counts of response statuses."""
    servers, ratios = [actors["apiserver@m1"], actors["state@m1"]], [0.0]
    async with asyncio.timeout(PATIENCE_S), connected(target, OVERLOAD_CLIENTS) as connections:
        clients = Clients(target, connections)
        await clients.create(connections[0])  # loads the schema
        with cpu_limit(list(actors.values()), CORES_PER_ACTOR):
            while max(ratios) < MIN_GOODPUT and len(ratios) <= GOODPUT_ROUNDS:
                peak = await goodput(clients, SATURATING_CLIENTS, servers)
                ratios.append(await goodput(clients, OVERLOAD_CLIENTS, servers) / peak)
            work = asyncio.ensure_future(start_pods_and_lose_a_node(OtherUser(target.data_dir / "kubeconfig")))
            flood = asyncio.ensure_future(clients.run(OVERLOAD_CLIENTS, work.done))
            await work
        await flood
    return ratios[1:], clients.statuses


def restarts(cluster: Cluster) -> dict[str, Any]:
    return {actor["name"]: actor["restarts"] for actor in cluster.status()["actors"]}


def test_overload_breaks_no_heartbeat_and_keeps_the_goodput(small_cluster: Cluster) -> None:
    target = Target(small_cluster.data_dir / "kubeconfig")
    eventually(
        lambda: [status for status, _ in asyncio.run(ready_conditions(target)).values()] == ["True"] * NODES,
        "all Nodes are ready",
    )
    before = asyncio.run(ready_conditions(target))
    actors = {actor["name"]: psutil.Process(actor["pid"]) for actor in small_cluster.status()["actors"]}

    ratios, statuses = asyncio.run(overload(target, actors))

    after = asyncio.run(ready_conditions(target))
    assert {name: after[name] for name in before} == before, "a healthy Node was not ready"
    for leader in ("controller-manager@m1", "scheduler@m1"):
        assert "lost leadership" not in small_cluster.log_of(leader), leader
    assert eventually(lambda: restarts(small_cluster), "all actors serve") == dict.fromkeys(actors, 0)
    assert max(ratios) >= MIN_GOODPUT, (ratios, statuses)
