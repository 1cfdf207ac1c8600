"""A pool of real nodes that grows and shrinks beside a worker and a simulated pool. The tests run in order."""

from collections.abc import Iterator

import pytest

from tests.conftest import brought_up
from tests.containers.e2e import node_pools
from tests.containers.e2e.node_pools import WAIT_S, fetch, members, ready_pods, until_settled, writers_of
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

W1 = "  w1: {roles: [kubelet, proxy, dns]}\n"
CONFIG = f"""
nodes:
  m1: {{roles: [state, apiserver, scheduler, controller-manager]}}
{W1}pools:
  elastic:
    min: 0
    max: 2
    idle_after_s: 5
    node: {{roles: [kubelet]}}
"""
SIMULATED = """
  played:
    count: 2
    node: {roles: [kubelet], runtime: simulated, taints: [{key: played, effect: NoSchedule}]}
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    need_real()
    yield from brought_up(real=True, config=CONFIG)


def curl_web(cluster: Cluster) -> str:
    address = cluster.get("service", "web")["spec"]["clusterIP"]
    return cluster.run("curl", "-sm", "3", f"http://{address}").stdout.strip()


def test_pending_pods_grow_the_pool_and_idle_nodes_leave(cluster: Cluster, tmp_path):
    assert members(cluster) == {}
    node_pools.build_image(cluster, tmp_path)
    cluster.apply(node_pools.WEB)
    pods = eventually(lambda: len(found := ready_pods(cluster, "web")) == 3 and found, "three Pods run", WAIT_S)
    assert pods.keys() == {"w1", *members(cluster)}
    for source in pods.values():
        for target in pods.values():
            url = f"http://{cluster.get('pod', target)['status']['podIP']}:8080"
            eventually(lambda s=source, u=url: fetch(cluster, s, u) == "built here", f"{source} reaches {target}")
        eventually(lambda s=source: fetch(cluster, s, "http://web") == "built here", f"{source} reaches the Service")
    cluster.kubectl("scale", "deployment/web", "--replicas=0")
    until_settled(cluster, 0)
    assert [path.name for path in (cluster.data_dir / "nodes").glob("*/")] == ["w1"]


def test_images_and_volumes_outlive_the_last_node(cluster: Cluster):
    cluster.apply(node_pools.writer("Deployment", "data"))
    (first,) = eventually(lambda: writers_of(cluster, "data"), "the first Pod has written", WAIT_S)
    cluster.kubectl("scale", "deployment/data", "--replicas=0")

    stderr = cluster.kubus("node", "remove", "w1", limit_s=WAIT_S).stderr
    assert "claim default/data" in stderr and "Their data stays on this machine" in stderr
    assert cluster.get("nodes")["items"] == []

    cluster.kubectl("scale", "deployment/data", "deployment/web", "--replicas=1")
    eventually(lambda: len(writers_of(cluster, "data")) == 2, "a Pod on a new node continues the file", WAIT_S)
    assert writers_of(cluster, "data")[0] == first
    eventually(lambda: curl_web(cluster) == "built here", "the machine reaches the Service without w1's proxy", WAIT_S)
    assert list((cluster.data_dir / "nodes").glob("*.tar")) == []


def test_the_count_changes_across_down_and_up_beside_a_simulated_pool(cluster: Cluster):
    fixed = CONFIG.replace(W1, "").replace("min: 0\n    max: 2", "count: COUNT")
    for count, more, total in ((3, SIMULATED, 5), (1, SIMULATED, 3)):
        cluster.kubus("down")
        cluster.config.write_text(fixed.replace("COUNT", str(count)) + more)
        cluster.up()
        nodes = until_settled(cluster, total)
    played = min(node for node in nodes if node.startswith("played-"))
    cluster.kubus("node", "remove", played, limit_s=WAIT_S)
    until_settled(cluster, 3, without=played)
    eventually(lambda: ready_pods(cluster, "data") and curl_web(cluster) == "built here", "all Pods run", WAIT_S)


def test_the_pool_comes_back_without_a_config_file(cluster: Cluster):
    nodes = until_settled(cluster, 3)
    cluster.kubus("down")
    cluster.kubus("up", "--detach", limit_s=WAIT_S)
    assert until_settled(cluster, 3) == nodes
