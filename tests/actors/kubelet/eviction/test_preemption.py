"""Tests for the choice of Pods to preempt for a critical Pod."""

from typing import Any

import pytest

from kubus.actors.kubelet.eviction.preemption import select_victims
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.admission import NodeInfo
from tests.actors.kubelet.sample_pods import container, pod

CRITICAL = 2_000_000_000


def pod_requesting(name: str, cpu: str, quality: str = "Burstable", **spec: Any) -> dict[str, Any]:
    resources: dict[str, Any] = {"requests": {"cpu": cpu, "memory": "1Mi"}} if cpu else {}
    if quality == "Guaranteed":
        resources["limits"] = resources["requests"]
    made = pod(container(resources=resources), **spec)
    made["metadata"] |= {"name": name, "uid": name}
    return made


def chosen(wanted: dict[str, Any], *others: dict[str, Any], cpu: str = "10", count: str = "10") -> list[str]:
    node_info = NodeInfo(allocatable={"cpu": cpu, "memory": "1Gi", "pods": count}, others=others)
    return sorted(pods.name(item) for item in select_victims(wanted, node_info))


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        ([pod_requesting("a", "6"), pod_requesting("b", "3")], ["b"]),  # the smallest sufficient Pod
        ([pod_requesting("a", "6"), pod_requesting("b", "2"), pod_requesting("c", "1")], ["c"]),
        ([pod_requesting("a", "1"), pod_requesting("b", "1"), pod_requesting("c", "8", priority=CRITICAL)], ["a", "b"]),
        (
            [pod_requesting("a", "3", "Guaranteed"), pod_requesting("b", "7")],
            ["b"],
        ),  # Guaranteed Pods are spared if possible
        ([pod_requesting("a", "9", "Guaranteed"), pod_requesting("b", "1")], ["a"]),
        ([pod_requesting("a", "9", priority=CRITICAL), pod_requesting("b", "1")], []),  # not even that would be enough
        ([pod_requesting("a", "1")], []),  # it fits
    ],
)
def test_victims_are_chosen_to_free_the_missing_cpu(others: list[dict[str, Any]], expected: list[str]) -> None:
    assert chosen(pod_requesting("new", "2", priority=CRITICAL), *others) == expected


def test_non_critical_pod_preempts_nothing() -> None:
    assert chosen(pod_requesting("new", "2"), pod_requesting("a", "9")) == []


def test_any_pod_can_be_preempted_to_free_a_pod_slot() -> None:
    others = [pod_requesting("a", "1", "Guaranteed"), pod_requesting("b", "")]
    assert chosen(pod_requesting("new", "1", priority=CRITICAL), *others, count="2") == ["b"]


def test_no_preemption_if_the_pod_would_still_be_rejected() -> None:
    wanted = pod_requesting(
        "new", "2", priority=CRITICAL, securityContext={"sysctls": [{"name": "kernel.x", "value": "1"}]}
    )
    assert chosen(wanted, pod_requesting("a", "9")) == []
