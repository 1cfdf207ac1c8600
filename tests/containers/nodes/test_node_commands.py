"""`kubus node` on the default cluster, with containers: as docs/guides/nodes.md shows it, and killed at many points."""

import json
import subprocess
import time
from collections.abc import Iterator

import pytest

from tests.conftest import brought_up
from tests.containers.e2e import node_pools
from tests.containers.e2e.node_pools import WAIT_S, fetch, ready_pods, writers_of
from tests.support import installed
from tests.support.cluster import Cluster, undeclared_paths
from tests.support.pages import ROOT, examples, words_of
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(900)]

KILL_POINTS = (0.3, 0.5, 0.7, 0.9)  # as fractions of the time that an undisturbed command takes


@pytest.fixture(scope="module")
def cluster(tmp_path_factory) -> Iterator[Cluster]:
    need_real()
    config = (ROOT / "configs" / "single.yaml").read_text()
    for made in brought_up(real=True, config=config):
        node_pools.build_image(made, tmp_path_factory.mktemp("image"))
        made.apply(node_pools.WEB)
        yield made


def assert_only_w1(cluster: Cluster) -> None:
    assert [node["metadata"]["name"] for node in cluster.get("nodes")["items"]] == ["w1"]
    assert {pod["spec"].get("nodeName", "w1") for pod in cluster.get("pods")["items"]} == {"w1"}
    assert [path.name for path in (cluster.data_dir / "nodes").glob("*/")] == ["w1"]
    assert "kbc-" not in cluster.run("ip", "link").stdout


def assert_serves_on(cluster: Cluster, node: str) -> None:
    pod = eventually(lambda: ready_pods(cluster, "web")[node], f"{node} runs the built image", WAIT_S)
    eventually(lambda: fetch(cluster, pod, "http://web") == "built here", f"{node} reaches the Service", WAIT_S)


def test_the_commands_of_the_page_move_a_pod_with_its_volume(cluster: Cluster):
    (typed,) = examples("nodes.md", "Add or remove a node")
    add, show, drain, remove = map(words_of, typed.splitlines())
    cluster.kubus(*add, limit_s=WAIT_S)
    assert_serves_on(cluster, "w2")
    node_pools.start_on(cluster, "w2", node_pools.writer("StatefulSet", "data"), "data")
    rows = json.loads(cluster.kubus(*show, "-o", "json").stdout)
    assert [(row["name"], row["status"], row["pods"]) for row in rows] == [("w1", "Ready", 1), ("w2", "Ready", 2)]
    assert undeclared_paths(cluster.data_dir) == []
    cluster.kubus(*drain, limit_s=WAIT_S)
    cluster.kubus(*remove, limit_s=WAIT_S)
    assert_only_w1(cluster)
    eventually(lambda: len(writers_of(cluster, "data")) == 2, "the Pod continues its file on w1", WAIT_S)


def test_a_node_that_gets_another_address_after_a_restart_is_still_found(cluster: Cluster):
    cluster.kubus("node", "add", "w2", limit_s=WAIT_S)
    cluster.kubus("down")
    cluster.up()
    for verb, node in (("remove", "w2"), ("add", "w3"), ("add", "w2")):
        cluster.kubus("node", verb, node, limit_s=WAIT_S)
    assert_serves_on(cluster, "w2")
    for node in ("w2", "w3"):
        cluster.kubus("node", "remove", node, limit_s=WAIT_S)


def test_a_disconnected_node_is_removed_without_its_kubelet(cluster: Cluster):
    cluster.kubus("node", "add", "w2", limit_s=WAIT_S)
    assert_serves_on(cluster, "w2")
    node_pools.disconnect(cluster, "w2")
    cluster.kubus("node", "remove", "w2", limit_s=WAIT_S)
    assert_only_w1(cluster)


def duration_s(cluster: Cluster, *words: str) -> float:
    begun = time.monotonic()
    cluster.kubus(*words, limit_s=WAIT_S)
    return time.monotonic() - begun


def kill_after(cluster: Cluster, seconds: float, *words: str) -> None:
    command = cluster.inside(installed.command(*words))
    with subprocess.Popen(command, env=cluster.environment(), stdout=subprocess.DEVNULL) as process:
        try:
            process.wait(seconds)
        except subprocess.TimeoutExpired:
            process.kill()


def test_add_and_remove_can_be_killed_and_run_again(cluster: Cluster):
    add, remove = ("node", "add", "w2"), ("node", "remove", "w2")
    add_s, remove_s = duration_s(cluster, *add), duration_s(cluster, *remove)
    for point in KILL_POINTS:
        kill_after(cluster, point * add_s, *add)
        cluster.kubus(*add, limit_s=WAIT_S)
        assert_serves_on(cluster, "w2")
        kill_after(cluster, point * remove_s, *remove)
        again = cluster.kubus(*remove, status=None, limit_s=WAIT_S)
        assert again.returncode == 0 or "no node w2" in again.stderr, again.stderr
        assert_only_w1(cluster)
