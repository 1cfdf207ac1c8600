"""Limits the number of API requests for 200 simulated nodes and 1,000 Pods.

Request counts do not depend on the machine. `tests/bench/bench_simulated.py` measures the time for a larger cluster.
"""

import asyncio
import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.bench.bench_api import Target
from tests.bench.bench_simulated import create_deployments, requests, running
from tests.cluster import Cluster
from tests.conftest import brought_up
from tests.polling import eventually

NODES, PODS = 200, 1000
PATIENCE_S = 90.0
CONFIG = (Path(__file__).parents[2] / "configs" / "simulated.yaml").read_text()


@pytest.fixture(scope="module")
def crowd() -> Iterator[Cluster]:
    config = CONFIG.replace("count: 3", f"count: {NODES}").replace("port: 6443", "port: 0")
    assert f"count: {NODES}" in config
    yield from brought_up(real=False, config=config)


def target_of(cluster: Cluster) -> Target:
    return Target(cluster.data_dir / "kubeconfig")


def request_counts(cluster: Cluster) -> Counter[str]:
    return asyncio.run(requests(target_of(cluster)))


def pods_of(cluster: Cluster) -> list[dict[str, Any]]:
    _, answer = asyncio.run(target_of(cluster).once("GET", "/api/v1/namespaces/default/pods?resourceVersion=0"))
    return json.loads(answer)["items"]


def test_a_node_is_registered_with_a_handful_of_requests(crowd: Cluster) -> None:
    eventually(lambda: request_counts(crowd)["POST leases"] >= NODES + 2, "each node has its Lease")
    done = request_counts(crowd)
    assert NODES == done["POST nodes"] == done["POST leases"] - 2  # those of the two leaders
    assert done["PATCH nodes"] <= 4 * NODES  # its subnet and its taints, now and then twice
    assert done["PATCH nodes/status"] <= 2 * NODES


def test_pod_takes_one_create_one_binding_and_one_status_update(crowd: Cluster) -> None:
    before = request_counts(crowd)

    async def play() -> None:
        target = target_of(crowd)
        following = asyncio.ensure_future(running(target, PODS))
        await create_deployments(target, PODS)
        async with asyncio.timeout(PATIENCE_S):
            await following

    asyncio.run(play())
    eventually(lambda: (request_counts(crowd) - before)["PATCH pods/status"] >= PODS, "what was answered is counted")
    done = request_counts(crowd) - before
    assert PODS <= done["POST pods"] <= 1.1 * PODS
    assert PODS <= done["POST pods/binding"] <= 1.1 * PODS
    assert PODS <= done["PATCH pods/status"] <= 2.1 * PODS  # a slow start causes a second status update
    assert done["GET pods"] <= 0.1 * PODS
    assert done["PUT replicasets/status"] <= 0.5 * PODS


def test_restarted_kubelet_adopts_its_pods_without_status_updates(crowd: Cluster) -> None:
    uids = {pod["metadata"]["uid"] for pod in pods_of(crowd)}
    assert len(uids) == PODS
    before, pid = request_counts(crowd), crowd.actor("kubelet@w1")["pid"]
    crowd.kubus("kill", "kubelet@w1", "--signal", "KILL")

    def is_back() -> bool:
        state = json.loads(crowd.kubus("call", "kubelet@w1", "control.inspect", status=None).stdout or "{}")
        return crowd.actor("kubelet@w1")["pid"] != pid and state.get("state", {}).get("pods") == PODS

    eventually(is_back, "the next kubelet knows all pods", limit_s=PATIENCE_S)
    found = pods_of(crowd)
    assert {pod["metadata"]["uid"] for pod in found} == uids
    assert {(pod["status"]["phase"], pod["status"]["containerStatuses"][0]["restartCount"]) for pod in found} == {
        ("Running", 0)
    }
    assert (request_counts(crowd) - before)["PATCH pods/status"] <= 0.1 * PODS
