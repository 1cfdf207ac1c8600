"""Streaming requests to a simulated node fail with an error that explains why."""

from collections.abc import Iterator

import pytest

from tests.conformance.access import Api
from tests.conformance.pods import container, pod, space_of
from tests.e2e.kubectl import Kubectl
from tests.support.cluster import Cluster

pytestmark = [pytest.mark.processes, pytest.mark.timeout(120)]

WHY = "this node is simulated: no process runs in its containers"


@pytest.fixture(scope="module")
def imagined(shared_cluster: Cluster) -> Iterator[Kubectl]:
    with space_of(Api(shared_cluster), "simulated-streams") as space:
        space.ready(space.start(pod(container(None), name="imagined", restartPolicy="Always")))
        yield Kubectl(shared_cluster, space.name)


@pytest.mark.parametrize("words", [["exec", "imagined", "--", "true"], ["attach", "imagined"]], ids=["exec", "attach"])
def test_commands_are_refused_with_the_reason(imagined, words):
    assert WHY in imagined.run(*words, status=1).stderr


def test_proxy_requests_are_refused_with_the_reason(imagined):
    done = imagined.run("get", "--raw", f"/api/v1/namespaces/{imagined.namespace}/pods/imagined:80/proxy/", status=1)
    assert WHY in done.stderr
