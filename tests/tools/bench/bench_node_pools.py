"""The time to replace a lost simulated node: python -m tests.tools.bench.bench_node_pools [--rounds N]

The config detects an unresponsive node after 4 s. Each round pauses the kubelet of one of three nodes. Finally, two of
four nodes are paused, and the replaced nodes are counted.
"""

import argparse
import asyncio
import sys
import time
from collections.abc import Callable

from kubus.api.client import ApiClient
from kubus.api.meta import get_condition
from kubus.bus import Client, Directory
from kubus.runtime.supervisor.rundir import find_run_dir
from tests.support.cluster import Cluster
from tests.support.polling import until

CONFIG = """
name: pools
apiserver: {port: 0}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
pools:
  workers:
    count: %d
    replace_after_s: 4
    node: {roles: [kubelet], runtime: simulated, kubelet: {lease_renew_s: 1}}
controllers: {node_monitor_period_s: 1, node_monitor_grace_period_s: 4, pod_eviction_toleration_s: 1}
"""
PODS = 30
POLL_S = 0.05
PATIENCE_S = 60.0
TURN_S = 10.0  # between nodes whose pods are evicted: one that is lost earlier waits for its turn
CUT_OFF_S = 15.0  # three times as long as it takes to replace a node; then the supervisor would start them again
POD = {"containers": [{"name": "c", "image": "x"}], "terminationGracePeriodSeconds": 0}


class Seen:
    """The Nodes and Pods in the API."""

    def __init__(self, api: ApiClient) -> None:
        self.api = api

    async def ready(self) -> set[str]:
        found = (await self.api.list("nodes"))["items"]
        conditions = {node["metadata"]["name"]: node.get("status", {}).get("conditions") for node in found}
        return {
            name for name, each in conditions.items() if (get_condition(each, "Ready") or {}).get("status") == "True"
        }

    async def running(self) -> list[str]:
        """Return the nodes of all pods that run and are not being ended."""
        found = (await self.api.list("pods"))["items"]
        return [
            pod["spec"]["nodeName"]
            for pod in found
            if pod["status"].get("phase") == "Running" and "deletionTimestamp" not in pod["metadata"]
        ]

    async def until(self, condition: Callable[[set[str], list[str]], bool]) -> float:
        """Wait until a condition on the Nodes and Pods holds, and return the time."""

        async def holds() -> bool:
            return condition(await self.ready(), await self.running())

        await until(holds, limit_s=PATIENCE_S, interval_s=POLL_S)
        return time.monotonic()


def stop(cluster: Cluster, nodes: list[str]) -> None:
    for node in nodes:
        cluster.kubus("kill", f"kubelet@{node}", "--signal", "STOP")


async def replaced(cluster: Cluster, seen: Seen) -> tuple[float, float]:
    """Stop one node; return after how many seconds its pods ran elsewhere, and a new node was Ready."""
    there, places = await seen.ready(), await seen.running()
    lost = max(there, key=places.count)
    stop(cluster, [lost])
    begun = time.monotonic()
    pods, node = await asyncio.gather(
        seen.until(lambda ready, places: len(places) >= PODS and lost not in places),
        seen.until(lambda ready, places: bool(ready - there)),
    )
    await seen.until(lambda ready, places: len(ready) == len(there) and lost not in ready)
    return pods - begun, node - begun


async def measure(count: int, work: Callable[[Cluster, Seen], object]) -> None:
    cluster = Cluster(real=False, config=CONFIG % count)
    client = Client("cli@bench")
    try:
        cluster.up()
        seen = Seen(ApiClient(client, [Directory(find_run_dir(cluster.data_dir), []).work("apiserver@m1")]))
        await seen.until(lambda ready, places: len(ready) == count)
        await work(cluster, seen)  # type: ignore[misc]
    finally:
        client.close()
        cluster.purge()
        cluster.forget()


async def main(rounds: int) -> None:
    async def one_of_three(cluster: Cluster, seen: Seen) -> None:
        selector, labels = {"matchLabels": {"app": "web"}}, {"app": "web"}
        template = {"metadata": {"labels": labels}, "spec": POD}
        spec = {"replicas": PODS, "selector": selector, "template": template}
        await seen.api.create("deployments.apps", {"metadata": {"name": "web", "namespace": "default"}, "spec": spec})
        await seen.until(lambda ready, places: len(places) == PODS)
        for number in range(rounds):
            await asyncio.sleep(TURN_S if number else 0)
            pods_s, node_s = await replaced(cluster, seen)
            print(f"1 of 3 nodes lost, round {number + 1}: its pods run elsewhere after {pods_s:.1f} s, "
                  f"a new node is Ready after {node_s:.1f} s", flush=True)  # fmt: skip

    async def two_of_four(cluster: Cluster, seen: Seen) -> None:
        there = await seen.ready()
        stop(cluster, sorted(there)[:2])
        await seen.until(lambda ready, places: len(ready) == 2)
        await asyncio.sleep(CUT_OFF_S)
        names = {node["metadata"]["name"] for node in (await seen.api.list("nodes"))["items"]}
        print(
            f"2 of 4 nodes cut off for {CUT_OFF_S:g} s: {len(there - names) + len(names - there)} replaced", flush=True
        )

    await measure(3, one_of_three)
    await measure(4, two_of_four)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    sys.exit(asyncio.run(main(parser.parse_args().rounds)))
