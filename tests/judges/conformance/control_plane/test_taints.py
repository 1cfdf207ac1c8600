"""sig-node: eviction by NoExecute taints."""

import pytest

from kubus.simulation.cluster import InProcessCluster
from tests.judges.conformance.pods import Space, container, is_ready, pod

pytestmark = pytest.mark.sweep

TAINT = {"key": "kubus.test/evict", "value": "now", "effect": "NoExecute"}


def start_tolerating(space: Space, name: str, seconds: int | None) -> None:
    toleration = TAINT | ({} if seconds is None else {"tolerationSeconds": seconds})
    space.ready(space.start(pod(container(None), name=name, nodeName="w1", tolerations=[toleration])))


def readiness(space: Space) -> dict[str, bool]:
    return {item["metadata"]["name"]: is_ready(item) for item in space.list("pods")}


def test_pod_eviction_toleration_limits(space: Space, whole: Space, in_process_cluster: InProcessCluster):
    """Pod Eviction, Toleration limits"""
    for name, seconds in {"short": 10, "long": 20, "forever": None}.items():
        start_tolerating(space, name, seconds)
    whole.patch("nodes", "w1", {"spec": {"taints": [TAINT]}})
    for remaining in (["short", "long", "forever"], ["long", "forever"], ["forever"]):
        in_process_cluster.advance(9)
        assert readiness(space) == dict.fromkeys(remaining, True)


def test_taint_pod_eviction_on_taint_removal(space: Space, whole: Space, in_process_cluster: InProcessCluster):
    """Taint, Pod Eviction on taint removal"""
    start_tolerating(space, "spared", 10)
    whole.patch("nodes", "w1", {"spec": {"taints": [TAINT]}})
    in_process_cluster.advance(5)
    whole.patch("nodes", "w1", {"spec": {"taints": []}})
    in_process_cluster.advance(20)
    assert readiness(space) == {"spared": True}
