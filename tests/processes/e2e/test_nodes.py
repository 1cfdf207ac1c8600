"""Nodes are added to and removed from a running cluster, by command and by node pools."""

import json
import os
import re
import signal
import time
from collections.abc import Iterator

import pytest

from kubus.api.meta import get_condition, parse_time
from kubus.api.objects.node_pools import POOL_LABEL
from tests.judges.conformance.pods import condition_of
from tests.support.cluster import Cluster
from tests.support.pages import examples, words_of
from tests.support.polling import eventually

pytestmark = pytest.mark.processes

REPLACE_AFTER_S = 4.0  # a busy machine sees two nodes that fall silent together some seconds apart
CONFIG = f"""
name: nodes
apiserver: {{port: 0}}
nodes:
  m1: {{roles: [state, apiserver, scheduler, controller-manager]}}
  w1: {{roles: [kubelet], runtime: simulated, kubelet: {{lease_renew_s: 0.5}}}}
pools:
  web:
    count: 2
    replace_after_s: {REPLACE_AFTER_S}
    node: {{roles: [kubelet], runtime: simulated, kubelet: {{lease_renew_s: 0.5}}}}
controllers: {{node_monitor_period_s: 1, node_monitor_grace_period_s: 4, pod_eviction_toleration_s: 1}}
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    made = Cluster(real=False, config=CONFIG)
    try:
        made.up()
        ready(made, 3)
        yield made
    finally:
        made.purge()
        made.forget()


def nodes(cluster: Cluster) -> dict[str, str]:
    """Return the Ready nodes with their pools."""
    found = [node for node in cluster.get("nodes")["items"] if condition_of(node, "Ready") == "True"]
    return {node["metadata"]["name"]: node["metadata"]["labels"].get(POOL_LABEL, "") for node in found}


def listed(cluster: Cluster) -> dict[str, str]:
    """Return the Ready nodes with their pools, according to `kubus node list`."""
    rows = json.loads(cluster.kubus("node", "list", "-o", "json").stdout)
    return {row["name"]: row["pool"] for row in rows if row["status"] == "Ready"}


def ready(cluster: Cluster, count: int) -> dict[str, str]:
    """Wait for this many Ready nodes and return them. Under load, a node may be NotReady briefly."""
    return eventually(lambda: len(found := nodes(cluster)) == count and found, f"{count} nodes are Ready")


def pool(cluster: Cluster) -> set[str]:
    return {name for name, pool in nodes(cluster).items() if pool == "web"}


def masters(cluster: Cluster) -> dict[str, int]:
    return {row["name"]: row["pid"] for row in cluster.status()["actors"] if row["node"] == "m1"}


def places(cluster: Cluster) -> set[str]:
    """Return the nodes on which the Pods run."""
    found = cluster.get("pods")["items"]
    return {pod["spec"]["nodeName"] for pod in found if "deletionTimestamp" not in pod["metadata"]}


def silent_s(cluster: Cluster, node: str) -> float:
    """Return how long a node has been marked as unresponsive."""
    ready = get_condition(cluster.get("node", node)["status"]["conditions"], "Ready")
    assert ready is not None
    return time.time() - parse_time(ready["lastTransitionTime"]) if ready["status"] == "Unknown" else 0.0


def test_node_is_added_and_removed_without_a_control_plane_restart(cluster: Cluster):
    """The commands come from the guide."""
    (typed,) = examples("nodes.md", "Add or remove a node")
    add, show, drain, remove = map(words_of, typed.splitlines())
    before, there = masters(cluster), ready(cluster, 3)
    cluster.kubus(*add)
    assert ready(cluster, 4) == listed(cluster) == there | {"w2": ""}
    cluster.kubectl("cordon", *there)
    cluster.kubectl("create", "deployment", "web", "--image=x", "--replicas=2")
    cluster.kubectl("rollout", "status", "deployment/web", "--timeout=20s")
    assert places(cluster) == {"w2"}
    cluster.kubectl("logs", "deployment/web")  # the API server finds a kubelet that is younger
    cluster.kubectl("uncordon", *there)
    cluster.kubus(*drain)
    assert cluster.get("pods", "--field-selector=spec.nodeName=w2")["items"] == []
    assert "w2  " in cluster.kubus(*show).stdout
    cluster.kubectl("run", "lone", "--image=x", '--overrides={"spec": {"nodeName": "w2"}}')
    refused = cluster.kubus(*remove, status=1).stderr
    assert "default/lone has no controller and would not be recreated" in refused
    cluster.kubus(*remove, "--force")
    assert ready(cluster, 3) == there
    eventually(lambda: places(cluster) <= set(there), "they moved")
    assert masters(cluster) == before
    left = [path for path in cluster.data_dir.glob("*/*") if re.search(r"(^|@)w2\b", path.name)]
    assert left == []
    assert "control-plane node" in cluster.kubus("node", "remove", "m1", status=1).stderr


def test_a_lost_node_of_a_pool_is_replaced(cluster: Cluster):
    lost, kept = sorted(name for name, pool in ready(cluster, 3).items() if pool)
    cluster.kubectl("scale", "deployment/web", "--replicas=6")
    cluster.kubectl("rollout", "status", "deployment/web", "--timeout=20s")
    assert lost in places(cluster)
    cluster.kubus("kill", f"kubelet@{lost}", "--signal", "STOP")
    eventually(lambda: lost not in places(cluster), "its pods are elsewhere")
    eventually(lambda: len(pool(cluster) - {lost}) == 2, "another node has taken its place")
    eventually(lambda: kept in pool(cluster), "the other one has stayed")
    eventually(lambda: lost not in cluster.kubectl("get", "nodes"), "it is gone")
    eventually(lambda: "NodeLost" in cluster.kubectl("get", "events", "-A"), "an Event is recorded")
    eventually(lambda: f"kubelet@{lost}" not in str(cluster.status()), "nothing of it runs any more")


def test_no_node_is_replaced_when_half_become_unresponsive(cluster: Cluster):
    cluster.kubus("node", "add", "w3")  # the fourth
    before = ready(cluster, 4)
    silent = [name for name in before if before[name]]
    supervisor = cluster.status()["supervisor"]["pid"]
    stopped = [supervisor, *(cluster.actor(f"kubelet@{name}")["pid"] for name in silent)]
    for pid in stopped:
        os.kill(pid, signal.SIGSTOP)
    try:
        eventually(lambda: all(silent_s(cluster, name) for name in silent), "they are silent")
        os.kill(supervisor, signal.SIGCONT)  # so late, for it restarts who does not answer it for some 20 s
        late = 2 * REPLACE_AFTER_S
        eventually(lambda: all(silent_s(cluster, name) > late for name in silent), "they are late")
    finally:
        for pid in stopped:
            os.kill(pid, signal.SIGCONT)
    eventually(lambda: nodes(cluster) == before, "they are the same ones")


def test_added_nodes_survive_a_restart_with_the_original_config(cluster: Cluster):
    before = ready(cluster, 4)
    assert {"w1", "w3"} < set(before)
    cluster.kubus("down")
    cluster.up()
    assert ready(cluster, 4) == before
