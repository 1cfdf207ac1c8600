"""Fixtures for conformance tests that need no containers.

`api` refers to a shared simulated cluster here, and so do `space` and the fixtures that depend on it.
"""

from collections.abc import Iterator

import pytest

from tests.cluster import Cluster
from tests.conformance.access import Api
from tests.conformance.pods import Space
from tests.e2e.webhook_server import WebhookServer, serving


@pytest.fixture(scope="session")
def api(shared_cluster: Cluster) -> Api:
    return Api(shared_cluster)


@pytest.fixture(scope="session")
def whole(api: Api) -> Space:
    """Access to cluster-scoped objects."""
    return Space(api, "")


@pytest.fixture(scope="session")
def webhooks(tmp_path_factory: pytest.TempPathFactory) -> Iterator[WebhookServer]:
    with serving(tmp_path_factory.mktemp("webhooks")) as server:
        yield server
