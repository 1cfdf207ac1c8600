"""The client libraries' exec, logs and port-forward, at a pod on real containerd."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.judges.conformance.access import Api
from tests.judges.conformance.pods import container, pod, space_of, stoppable
from tests.support.cluster import Cluster

pytestmark = [pytest.mark.real, pytest.mark.timeout(240)]

SCRIPT = str(Path(__file__).with_name("streams_of_clients.py"))
SERVE = "mkdir -p /www; echo hello from the pod > /www/index.html; httpd -p 8080 -h /www; echo ready; exec sleep 9999"


@pytest.fixture(scope="module")
def talk(real_cluster: Cluster) -> Iterator[Cluster]:
    with space_of(Api(real_cluster), "client-streams") as space:
        space.ready(space.start(pod(container(stoppable(SERVE)), name="talk")), 60)
        space.read_until("talk", lambda text: text == "ready\n", "the Pod serves")
        yield real_cluster


@pytest.mark.parametrize("client", ["kubernetes", "kubernetes-asyncio", "lightkube", "kr8s"])
def test_client_library_runs_exec_logs_and_port_forward(talk: Cluster, client: str):
    assert talk.run(sys.executable, SCRIPT, client).stdout.endswith("done\n")
