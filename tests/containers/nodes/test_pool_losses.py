"""The ways in which a pool of three real nodes can lose one. The tests share one cluster and run in order."""

import os
import signal
from collections.abc import Iterator

import pytest

from tests.conftest import brought_up
from tests.containers.e2e import node_pools
from tests.containers.e2e.node_pools import WAIT_S, members, ready_pods, until_settled, writers_of
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory) -> Iterator[Cluster]:
    need_real()
    for made in brought_up(real=True, config=node_pools.with_short_timeouts(grace_s=8)):
        node_pools.build_image(made, tmp_path_factory.mktemp("image"))
        made.apply(f"{node_pools.WEB}---{node_pools.writer('Deployment', 'data')}")
        eventually(lambda made=made: writers_of(made, "data"), "the first Pod has written", WAIT_S)
        yield made


def writing_node(cluster: Cluster) -> str:
    until_settled(cluster, 3)
    return eventually(lambda: ready_pods(cluster, "data"), "the writer runs", WAIT_S).popitem()[0]


def assert_recovered(cluster: Cluster, without: str = "") -> None:
    nodes = until_settled(cluster, 3, without)
    eventually(lambda: ready_pods(cluster, "web").keys() == nodes, "each node runs the built image", WAIT_S)
    _, writer = eventually(lambda: ready_pods(cluster, "data"), "the writer runs", WAIT_S).popitem()
    uid = cluster.get("pod", writer)["metadata"]["uid"]
    eventually(lambda: writers_of(cluster, "data")[-1] == uid, "the writer has its volume")
    assert {path.name for path in (cluster.data_dir / "nodes").glob("*/")} == nodes


def test_all_processes_of_a_node_hang(cluster: Cluster):
    lost = writing_node(cluster)
    for actor in cluster.status()["actors"]:
        if actor["node"] == lost:
            os.kill(actor["pid"], signal.SIGSTOP)
    assert_recovered(cluster, without=lost)
    turns = writers_of(cluster, "data")
    assert len(turns) == len(set(turns)) == 2, "the two Pods never ran at the same time"


def test_the_supervisor_is_killed_during_a_replacement(cluster: Cluster):
    lost, supervisor = writing_node(cluster), cluster.status()["supervisor"]["pid"]
    before = writers_of(cluster, "data")
    node_pools.disconnect(cluster, lost)
    eventually(lambda: len(members(cluster)) == 4, "the replacement has begun", WAIT_S)
    os.kill(supervisor, signal.SIGKILL)
    eventually(lambda: cluster.kubus("status", status=None).returncode, "the supervisor is gone")
    cluster.up()
    assert_recovered(cluster, without=lost)
    assert writers_of(cluster, "data")[:-1] == before


def test_a_deleted_node_is_drained_as_its_disruption_budget_allows(cluster: Cluster):
    node = writing_node(cluster)
    cluster.kubectl("create", "poddisruptionbudget", "data", "--selector=app=data", "--min-available=1")
    cluster.kubectl("delete", "node", node, "--wait=false")
    eventually(lambda: node not in ready_pods(cluster, "web"), "other Pods are evicted", WAIT_S)
    eventually(lambda: sum(members(cluster).values()) == 3, "the new node is Ready", WAIT_S)
    assert node in ready_pods(cluster, "data")
    cluster.kubectl("delete", "poddisruptionbudget", "data")
    assert_recovered(cluster, without=node)


def test_node_remove_returns_when_the_node_is_gone(cluster: Cluster):
    node = writing_node(cluster)
    done = cluster.kubus("node", "remove", node, limit_s=WAIT_S)
    assert node not in members(cluster) and done.stderr == "", "other nodes can use the volume"
    assert_recovered(cluster, without=node)


def test_a_snapshot_restores_the_pool_with_its_images_and_volumes(cluster: Cluster, tmp_path):
    nodes, before = until_settled(cluster, 3), writers_of(cluster, "data")
    snapshot = str(tmp_path / "pool.snapshot")
    cluster.kubus("snapshot", "save", snapshot, "--volumes", "--images", limit_s=WAIT_S)
    cluster.purge()
    cluster.kubus("snapshot", "restore", snapshot, "--config", str(cluster.config), limit_s=WAIT_S)
    cluster.up()
    assert_recovered(cluster)
    assert members(cluster).keys() == nodes
    assert writers_of(cluster, "data")[: len(before)] == before
    pod = min(ready_pods(cluster, "web").values())
    eventually(lambda: node_pools.fetch(cluster, pod, "http://web") == "built here", "the Service responds", WAIT_S)
