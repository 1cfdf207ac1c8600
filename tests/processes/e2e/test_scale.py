"""Limits the number of API requests for 200 simulated nodes and 1,000 Pods.

Request counts do not depend on the machine. `tests/tools/bench/bench_simulated.py` measures the time for a larger
cluster.
"""

from collections import Counter
from pathlib import Path

import pytest

from tests.judges.conformance.pods import Space
from tests.support.in_process import StartCluster, inspect_actor, spaces_of
from tests.tools.bench.bench_simulated import deployments, parse_request_counts

pytestmark = pytest.mark.long


NODES, PODS = 200, 1000
CONFIG = (Path(__file__).parents[3] / "configs" / "simulated.yaml").read_text()


def test_requests_per_node_and_per_pod(start_cluster: StartCluster) -> None:
    """The steps share one cluster, because each needs the result of the previous one."""
    space, _ = spaces_of(start_cluster(CONFIG.replace("count: 3", f"count: {NODES}")))
    check_registration(space)
    check_pod_creation(space)
    check_kubelet_restart(space)


def request_counts(space: Space) -> Counter[str]:
    return parse_request_counts(space.api.request("GET", "/metrics"))


def check_registration(space: Space) -> None:
    done = request_counts(space)
    assert NODES == done["POST nodes"] == done["POST leases"] - 2  # those of the two leaders
    assert done["PATCH nodes"] <= 4 * NODES  # its subnet and its taints, now and then twice
    assert done["PATCH nodes/status"] <= 2 * NODES


def check_pod_creation(space: Space) -> None:
    """A Pod takes one create, one binding and one status update."""
    before = request_counts(space)
    for deployment in deployments(PODS):
        space.create("apps/v1/deployments", deployment)
    space.settle()
    assert [pod["status"]["phase"] for pod in space.list("pods")] == ["Running"] * PODS
    done = request_counts(space) - before
    assert PODS <= done["POST pods"] <= 1.1 * PODS
    assert PODS <= done["POST pods/binding"] <= 1.1 * PODS
    assert PODS <= done["PATCH pods/status"] <= 2.1 * PODS  # a slow start causes a second status update
    assert done["GET pods"] <= 0.1 * PODS
    assert done["PUT replicasets/status"] <= 0.5 * PODS


def check_kubelet_restart(space: Space) -> None:
    """A restarted kubelet adopts its Pods without status updates."""
    uids = {pod["metadata"]["uid"] for pod in space.list("pods")}
    assert len(uids) == PODS
    cluster = space.api.cluster
    before, kubelet = request_counts(space), cluster.actors["kubelet@w1"]
    cluster.kill("kubelet@w1")
    cluster.settle()
    assert cluster.actors["kubelet@w1"] is not kubelet
    assert inspect_actor(cluster, "kubelet@w1")["pods"] == PODS
    found = space.list("pods")
    assert {pod["metadata"]["uid"] for pod in found} == uids
    assert {(pod["status"]["phase"], pod["status"]["containerStatuses"][0]["restartCount"]) for pod in found} == {
        ("Running", 0)
    }
    assert (request_counts(space) - before)["PATCH pods/status"] <= 0.1 * PODS
