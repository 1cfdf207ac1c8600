"""A pytest plugin with fixtures for tests of the control plane in an `InProcessCluster`.

Each test gets new clusters, so its result depends only on the seed, which KUBUS_TEST_SEED selects. The report of a
failed test has the seed, the last changes of objects and the end of the actors' log.
"""

import contextlib
import itertools
import os
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import msgspec
import pytest
import yaml

from kubus.api.config import ClusterConfig
from kubus.cluster.up.kubernetes_version import with_version
from kubus.runtime.messages import InspectRequest
from kubus.simulation.cluster import PERIODIC_PREFIXES, InProcessCluster
from kubus.simulation.setup import default_config
from kubus.simulation.world.process import EPOCH_S
from tests.judges.conformance import definitions, pods
from tests.support import stock
from tests.support.in_process_api import InProcessApi

SEED = int(os.environ.get("KUBUS_TEST_SEED", "0"))
REPORTED_LINES = 60  # of the changes, and of the log
CLUSTERS = pytest.StashKey[list[InProcessCluster]]()

StartCluster = Callable[..., InProcessCluster]


@pytest.fixture
def start_cluster(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[StartCluster]:
    """Starts and settles a cluster, given as the text of a config or by the arguments of `InProcessCluster`."""
    for module in (definitions, pods):  # generated names must not depend on the tests that ran before
        monkeypatch.setattr(module, "_numbers", itertools.count(1))
    clusters = request.node.stash[CLUSTERS] = []
    with contextlib.ExitStack() as stack:

        def start(config: str = "", stopped: Sequence[str] = (), **options: Any) -> InProcessCluster:
            parsed = with_version(msgspec.convert(yaml.safe_load(config), ClusterConfig)) if config else None
            if stock.IS_SELECTED:
                sizes = options.get("nodes", 3), options.get("control_plane_nodes", 1)
                parsed = stock.for_one_process(parsed or default_config(*sizes))
            clusters.append(InProcessCluster(seed=SEED, config=parsed, **options))
            for actor in stopped:
                clusters[-1].stop_actor(actor)
            return stack.enter_context(clusters[-1])

        yield start
        if stock.IS_SELECTED:
            assert [line for cluster in clusters for line in stock.denials_in_process(cluster)] == []
    clusters.clear()  # pytest keeps the test's item until the session ends


@pytest.fixture
def in_process_cluster(start_cluster: StartCluster) -> InProcessCluster:
    """A cluster with the control-plane node m1 and the workers w1, w2 and w3."""
    return start_cluster()


def spaces_of(cluster: InProcessCluster) -> tuple[pods.Space, pods.Space]:
    """Return clients for the namespace `default`, and for the cluster scope."""
    api = InProcessApi(cluster)
    return pods.Space(api, "default"), pods.Space(api, "")


def inspect_actor(cluster: InProcessCluster, actor: str) -> dict[str, Any]:
    return cluster.run(cluster.bus.request(cluster.directory.control(actor), InspectRequest(), timeout_s=1)).state


def describe(cluster: InProcessCluster) -> str:
    changes = [
        f"{change.time_s - EPOCH_S:9.3f} {'written' if change.new else 'deleted'} {change.key}"
        for change in cluster.feed.changes
        if not change.key.startswith(PERIODIC_PREFIXES)
    ]
    log = map(str, list(cluster.world.log)[-REPORTED_LINES:])
    summary = f"KUBUS_TEST_SEED={cluster.world.seed}, after {cluster.now_s:.3f} s"
    return "\n".join([summary, "Last changes:", *changes[-REPORTED_LINES:], "Log:", *log])


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item):
    report = yield
    if report.failed:
        report.sections += [("the in-process cluster", describe(cluster)) for cluster in item.stash.get(CLUSTERS, [])]
    return report
