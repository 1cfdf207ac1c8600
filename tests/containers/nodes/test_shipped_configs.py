"""The README's clusters with several real nodes: `kubus up --nodes 3` and configs/ha.yaml."""

from collections.abc import Iterator

import pytest

from tests.containers.e2e import node_pools
from tests.containers.e2e.node_pools import WAIT_S, fetch, members, ready_pods, until_settled
from tests.support import traces
from tests.support.cluster import STARTUP_TIMEOUT_S, Cluster
from tests.support.pages import ROOT
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

POOL = "pools: {extra: {count: 1, node: {roles: [kubelet]}}}\n"


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """A data directory and a network namespace in which nothing runs yet."""
    need_real()
    made = Cluster(real=True)
    yield made
    made.purge()
    left = traces.of_cluster(made.data_dir, made.namespace)
    made.forget()
    assert left == []


def assert_web_runs_on_three_nodes(cluster: Cluster) -> None:
    pods = eventually(lambda: len(found := ready_pods(cluster, "web")) == 3 and found, "three Pods run", WAIT_S)
    for pod in pods.values():
        eventually(lambda pod=pod: fetch(cluster, pod, "http://web") == "built here", f"{pod} reaches web", WAIT_S)


def test_the_default_cluster_grows_to_three_nodes_that_have_its_images(cluster: Cluster, tmp_path):
    cluster.kubus("up", "--detach", limit_s=STARTUP_TIMEOUT_S)
    node_pools.build_image(cluster, tmp_path)
    cluster.apply(node_pools.WEB)
    cluster.kubus("down")
    assert "3 nodes" in cluster.kubus("up", "--nodes", "3", "--detach", limit_s=STARTUP_TIMEOUT_S).stdout
    assert_web_runs_on_three_nodes(cluster)


def test_the_ha_config_keeps_its_pods_and_a_pool_through_restarts_of_the_control_plane(cluster: Cluster, tmp_path):
    cluster.config.write_text((ROOT / "configs" / "ha.yaml").read_text() + POOL)
    cluster.up()
    node_pools.build_image(cluster, tmp_path)
    cluster.apply(node_pools.WEB)
    assert_web_runs_on_three_nodes(cluster)
    pods, (first,) = ready_pods(cluster, "web"), members(cluster)

    cluster.kubus("restart", "--masters", limit_s=2 * WAIT_S)
    assert_web_runs_on_three_nodes(cluster)
    assert ready_pods(cluster, "web") == pods

    (leader,) = (row for row in cluster.status()["actors"] if row["role"] == "controller-manager" and row["leader"])
    cluster.kubectl("delete", "node", first, "--wait=false")
    cluster.kubus("kill", leader["name"], "--signal", "KILL")
    until_settled(cluster, 1, without=first)
    assert_web_runs_on_three_nodes(cluster)
