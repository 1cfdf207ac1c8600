"""A short comparison of the kubelet with that of Kubernetes. long_node.py compares more Pods."""

import pytest

from tests.judges.differential.node import campaign, kubelets, pods

pytestmark = pytest.mark.real

SEEDS = (7, 10, 14, 15)  # with two life cycles; no container keeps restarting, which takes long to settle


@pytest.mark.timeout(900)  # a Pod that differs is watched for a minute, and then repeated
def test_pods_agree():
    cases = pods.generated(SEEDS) | {"unsorted-lists": pods.written()["unsorted-lists"]}
    with kubelets.started() as nodes:
        assert campaign.compare(campaign.sides_of(nodes), cases) == []
