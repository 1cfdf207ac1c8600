"""Tests of several control-plane components together, each in its own in-process cluster."""

import pytest

from kubus.api import features
from kubus.simulation.cluster import InProcessCluster
from tests.judges.conformance.pods import Space
from tests.support.in_process import StartCluster, spaces_of


@pytest.fixture
def space(in_process_cluster: InProcessCluster) -> Space:
    """Access to the namespace `default`."""
    return spaces_of(in_process_cluster)[0]


@pytest.fixture
def whole(space: Space) -> Space:
    """Access to cluster-scoped objects."""
    return Space(space.api, "")


@pytest.fixture
def newest(start_cluster: StartCluster) -> tuple[Space, Space]:
    """Access to the namespace `default` and the cluster scope, with the newest Kubernetes version and the node w1."""
    return spaces_of(start_cluster(nodes=1, kubernetes_version=features.VERSIONS[-1]))
