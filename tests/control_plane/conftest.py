"""Tests of several control-plane components together, each in its own in-process cluster."""

import pytest

from kubus.simulation.cluster import InProcessCluster
from tests.conformance.pods import Space
from tests.in_process import spaces_of


@pytest.fixture
def space(in_process_cluster: InProcessCluster) -> Space:
    """Access to the namespace `default`."""
    return spaces_of(in_process_cluster)[0]


@pytest.fixture
def whole(space: Space) -> Space:
    """Access to cluster-scoped objects."""
    return Space(space.api, "")
