"""Fixtures for conformance tests that need no containers. Each test has its own in-process cluster."""

import pytest

from kubus.simulation.cluster import InProcessCluster
from tests.judges.conformance.access import Api
from tests.judges.conformance.pods import Space, create_space
from tests.support.in_process_api import InProcessApi


@pytest.fixture
def api(in_process_cluster: InProcessCluster) -> Api:
    return InProcessApi(in_process_cluster)


@pytest.fixture
def space(api: Api) -> Space:
    return create_space(api, "conformance")


@pytest.fixture
def whole(api: Api) -> Space:
    """Access to cluster-scoped objects."""
    return Space(api, "")
