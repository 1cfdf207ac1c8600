"""Fixtures for conformance tests that need sockets: those with kubectl, webhooks or an extension API server.

`api` refers to a shared simulated cluster here, and so do `space` and the fixtures that depend on it.
"""

from collections.abc import Iterator

import pytest

from tests.containers.e2e.webhook_server import WebhookServer, serving
from tests.judges.conformance.access import Api
from tests.judges.conformance.pods import Space, space_of
from tests.support.cluster import Cluster


@pytest.fixture(scope="session")
def api(shared_cluster: Cluster) -> Api:
    return Api(shared_cluster)


@pytest.fixture(scope="module")
def space(api: Api, request: pytest.FixtureRequest) -> Iterator[Space]:
    with space_of(api, request.path.stem.removeprefix("test_").replace("_", "-")) as namespace:
        yield namespace


@pytest.fixture(scope="session")
def whole(api: Api) -> Space:
    """Access to cluster-scoped objects."""
    return Space(api, "")


@pytest.fixture(scope="session")
def webhooks(tmp_path_factory: pytest.TempPathFactory) -> Iterator[WebhookServer]:
    with serving(tmp_path_factory.mktemp("webhooks")) as server:
        yield server
