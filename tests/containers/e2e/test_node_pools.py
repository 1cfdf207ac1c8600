"""The node pool of docs/guides/nodes.md with real nodes. The tests share one cluster and run in order.

Growth, shrinking, hooks and other ways to lose a node are in tests/containers/nodes.
"""

from collections.abc import Iterator

import pytest

from tests.conftest import brought_up
from tests.containers.e2e import node_pools
from tests.containers.e2e.node_pools import WAIT_S, fetch, members, ready_pods, until_settled, writers_of
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(400)]

GRACE_S = 6  # a busy machine must not lose a second node
CLAIMS = ("deployment", "statefulset")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    need_real()
    yield from brought_up(real=True, config=node_pools.EXAMPLE)


def assert_web_runs_on(cluster: Cluster, nodes: set[str]) -> None:
    """Assert that each node runs the built image, and that its Pod reaches the Service by name."""
    eventually(lambda: ready_pods(cluster, "web").keys() == nodes, "each node has a web Pod", WAIT_S)
    for pod in ready_pods(cluster, "web").values():
        eventually(lambda pod=pod: fetch(cluster, pod, "http://web") == "built here", f"{pod} reaches web", WAIT_S)


def test_the_example_runs_pods_with_services_and_dns(cluster: Cluster, tmp_path):
    assert list(members(cluster).values()) == [True] * 3, "`kubus up` has waited for the nodes"
    assert {node["metadata"]["labels"]["disk"] for node in cluster.get("nodes")["items"]} == {"ssd"}
    node_pools.build_image(cluster, tmp_path)
    cluster.apply(node_pools.WEB)
    assert_web_runs_on(cluster, set(members(cluster)))
    address = cluster.get("service", "web")["spec"]["clusterIP"]
    curl = ("curl", "-sm", "10", f"http://{address}")
    eventually(lambda: cluster.run(*curl).stdout == "built here\n", "the machine reaches web")
    pod = min(ready_pods(cluster, "web").values())
    cluster.kubectl("exec", pod, "--", "sh", "-c", "nc -w 10 kubernetes.default 443 </dev/null")


def test_nodes_and_pods_survive_down_and_up_with_other_settings(cluster: Cluster):
    nodes, pods = members(cluster), ready_pods(cluster, "web")
    cluster.kubus("down")
    cluster.config.write_text(node_pools.with_short_timeouts(GRACE_S))
    assert "3 nodes" in cluster.up()
    assert members(cluster) == nodes
    eventually(lambda: ready_pods(cluster, "web") == pods, "the same Pods are Ready", WAIT_S)


def test_a_lost_node_is_replaced_and_its_pods_find_their_volumes(cluster: Cluster):
    before = until_settled(cluster, 3)
    lost = min(before)
    manifest = f"{node_pools.writer('Deployment', CLAIMS[0])}---{node_pools.writer('StatefulSet', CLAIMS[1])}"
    node_pools.start_on(cluster, lost, manifest, *CLAIMS)
    first = {claim: eventually(lambda claim=claim: writers_of(cluster, claim), "it has written") for claim in CLAIMS}

    node_pools.disconnect(cluster, lost)

    after = until_settled(cluster, 3, without=lost)
    assert before - after == {lost}
    assert_web_runs_on(cluster, after)
    for claim in CLAIMS:
        pod = eventually(lambda claim=claim: ready_pods(cluster, claim), f"{claim} runs elsewhere", WAIT_S).popitem()[1]
        uid = cluster.get("pod", pod)["metadata"]["uid"]
        eventually(lambda claim=claim, uid=uid: uid in writers_of(cluster, claim), "the new Pod has written")
        assert writers_of(cluster, claim) == [*first[claim], uid], "the two Pods never ran at the same time"
    assert [path for depth in ("*", "*/*") for path in cluster.data_dir.glob(f"{depth}/*{lost}*")] == []
