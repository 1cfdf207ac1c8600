"""Tests for the /configz endpoint."""

import pytest

from kubus.actors.kubelet.node.debug_endpoints import kubelet_configuration
from kubus.api.config import ClusterConfig, KubeletConfig, NodeConfig, PriorityGrace
from kubus.api.meta import go_duration


@pytest.mark.parametrize(
    ("seconds", "text"), [(0, "0s"), (10, "10s"), (1.5, "1.5s"), (300, "5m0s"), (90, "1m30s"), (7200, "2h0m0s")]
)
def test_durations_are_formatted_as_in_go(seconds: float, text: str) -> None:
    assert go_duration(seconds) == text


def test_configz_shows_the_kubelet_configuration() -> None:
    own = KubeletConfig(
        eviction_soft={"memory.available": "1Gi"},
        eviction_soft_grace_period_s={"memory.available": 90},
        shutdown_grace_period_by_pod_priority=[PriorityGrace(7, 20)],
    )
    made = kubelet_configuration(ClusterConfig(nodes={}), NodeConfig(roles=["kubelet"], kubelet=own))
    assert made["evictionHard"]["memory.available"] == "100Mi"
    assert made["evictionSoftGracePeriod"] == {"memory.available": "1m30s"}
    assert made["shutdownGracePeriodByPodPriority"] == [{"priority": 7, "shutdownGracePeriodSeconds": 20}]
