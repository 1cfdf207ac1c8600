"""Tests for static Pods, graceful shutdown, restart rules and user namespaces on real containerd."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.actors.kubelet.real_pods import (
    IMAGE,
    await_ready,
    container,
    events,
    is_ready,
    pod,
    remove,
    run_in,
    run_pod,
    script,
    status,
)
from tests.conftest import brought_up
from tests.judges.conformance.pods import SLEEP
from tests.support.cluster import REAL_CONFIG, Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def manifests(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("manifests")


@pytest.fixture(scope="module")
def node(manifests: Path) -> Iterator[Cluster]:
    need_real()
    options = f"lease_renew_s: 2, pod_manifests: {manifests}, shutdown_grace_period_s: 4"
    yield from brought_up(real=True, config=REAL_CONFIG.replace("lease_renew_s: 2", options))


def test_static_pod_runs_while_its_manifest_exists(node: Cluster, manifests: Path) -> None:
    spec = {"terminationGracePeriodSeconds": 1, "containers": [{"name": "c", "image": IMAGE, "command": SLEEP}]}
    manifest = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "own"}, "spec": spec}
    file = manifests / "own.yaml"
    file.write_text(json.dumps(manifest))
    eventually(lambda: is_ready(node, "own-w1"), "the mirror shows it ready", 30)
    first, mirror = status(node, "own-w1")["containerID"], pod(node, "own-w1")["metadata"]["uid"]
    node.kubectl("delete", "pod", "own-w1", "--wait=false")
    eventually(lambda: pod(node, "own-w1")["metadata"]["uid"] != mirror, "mirrored anew", 30)
    await_ready(node, "own-w1")
    assert status(node, "own-w1")["containerID"] == first
    file.unlink()
    eventually(lambda: not node.get("pods")["items"], "gone with its file", 30)


def test_container_restart_rules_override_the_pod_policy(node: Cluster) -> None:
    rules = [{"action": "Restart", "exitCodes": {"operator": "In", "values": [42]}}]
    counts = script("n=$(cat /d/n 2>/dev/null || echo 0); echo $((n+1)) > /d/n; [ $n -lt 1 ] && exit 42; exit 7")
    mount = [{"name": "d", "mountPath": "/d"}]
    ruled = container("c", counts, restartPolicy="Never", restartPolicyRules=rules, volumeMounts=mount)
    run_pod(node, "ruled", ruled, volumes=[{"name": "d", "emptyDir": {}}], restartPolicy="Never")
    eventually(lambda: pod(node, "ruled")["status"]["phase"] == "Failed", "42 is tried again, 7 is not", 60)
    assert status(node, "ruled")["restartCount"] == 1
    assert status(node, "ruled")["state"]["terminated"]["exitCode"] == 7
    remove(node, "ruled")


def test_pod_gets_a_user_namespace_if_the_runtime_supports_it(node: Cluster) -> None:
    """containerd 2 supports user namespaces and 1.x does not. The Node status reports which."""
    handlers = node.get("node", "w1")["status"].get("runtimeHandlers", ())
    run_pod(node, "mapped", hostUsers=False)
    if any(handler["features"].get("userNamespaces") for handler in handlers):
        await_ready(node, "mapped")
        first, on_the_node, length = map(int, run_in(node, "mapped", "cat /proc/self/uid_map").split())
        assert (first, length) == (0, 1 << 16) and on_the_node >= 1 << 16
        remove(node, "mapped")
    else:
        eventually(lambda: "FailedCreatePodSandBox" in events(node, "mapped"), "an Event reports the failure", 20)
        node.kubectl("delete", "pod", "mapped", "--wait=false")


def test_strict_supplemental_groups_apply_if_the_runtime_supports_them(node: Cluster) -> None:
    groups = {"runAsUser": 1, "runAsGroup": 1234, "supplementalGroups": [4321], "supplementalGroupsPolicy": "Strict"}
    run_pod(node, "strict", securityContext=groups)
    if node.get("node", "w1")["status"].get("features", {}).get("supplementalGroupsPolicy"):
        await_ready(node, "strict")
        assert sorted(run_in(node, "strict", "id -G").split()) == ["1234", "4321"]
    else:
        reason = "SupplementalGroupsPolicyNotSupported"
        eventually(lambda: pod(node, "strict")["status"].get("reason") == reason, "it is refused", 20)
    node.kubectl("delete", "pod", "strict", "--wait=false")


def test_node_shutdown_terminates_pods_and_reports_it(node: Cluster) -> None:
    run_pod(node, "runs")
    await_ready(node, "runs")
    node.kubus("down", limit_s=60)
    node.up()
    found = pod(node, "runs")["status"]
    assert (found["phase"], found["reason"]) == ("Failed", "Terminated")
