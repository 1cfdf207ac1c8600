"""Rollouts, scale-downs and drains on two simulated nodes: what they remove, and that they are always undone."""

import subprocess
import sys

import pytest

import kubus
from kubus.chaos.faults.processes import NoEffectError
from kubus.chaos.web import disruptions
from tests.processes.python.workloads import workload
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]

NODES = {
    "m1": {"roles": ["state", "apiserver", "scheduler", "controller-manager"]},
    **{name: {"roles": ["kubelet"]} for name in ("w1", "w2")},
}
HOLDER = """
import sys, kubus
cluster, pods = kubus.connect(sys.argv[1]), {"pods": "app=shop", "namespace": sys.argv[2], "endpoint_lag_s": 100}
with cluster.scale_down(**pods), cluster.drain(**pods):
    print("held", flush=True)
    sys.stdin.read()
"""


@pytest.fixture(scope="module")
def cluster():
    with kubus.temporary_cluster({"nodes": NODES}, nodes="simulated") as started:
        yield started


@pytest.fixture
def namespace(cluster):
    return cluster.create("namespaces", {"metadata": {"generateName": "test-"}})["metadata"]["name"]


def deploy(cluster, namespace: str, kind: str = "Deployment", name: str = "shop", replicas: int = 2, **spec) -> None:
    obj = workload(kind, name)
    obj["metadata"]["namespace"] = namespace
    obj["spec"] |= spec | ({} if kind == "DaemonSet" else {"replicas": replicas})
    obj["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 0
    cluster.apply(obj)
    eventually(lambda: len(uids(cluster, namespace, name)) == replicas, "the Pods run")


def uids(cluster, namespace: str, name: str = "shop") -> set[str]:
    pods = cluster.objects("pods", namespace=namespace, label_selector=f"app={name}")
    return {pod["metadata"]["uid"] for pod in pods if pod["status"]["phase"] == "Running"}


def cordoned(cluster) -> list[str]:
    return [node["metadata"]["name"] for node in cluster.objects("nodes") if node["spec"].get("unschedulable")]


@pytest.mark.parametrize(
    ("kind", "method", "replicas", "kept"),
    [
        *((kind, "rollout", 2, {0}) for kind in ("Deployment", "StatefulSet", "DaemonSet")),
        *((kind, "scale_down", 2, {1}) for kind in ("Deployment", "StatefulSet")),
        ("Deployment", "scale_down", 1, {0, 1}),
    ],
)
def test_pods_are_removed_and_the_workload_is_whole_again(cluster, namespace, kind, method, replicas, kept):
    deploy(cluster, namespace, kind, replicas=replicas)
    before = uids(cluster, namespace)
    with getattr(cluster, method)("app=shop", namespace=namespace, endpoint_lag_s=0.1) as proof:
        assert proof.pods
    assert len(after := uids(cluster, namespace)) == replicas and len(before & after) in kept


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
def test_a_drain_moves_only_the_selected_pods(cluster, namespace, kind):
    deploy(cluster, namespace, kind)
    deploy(cluster, namespace, name="other", replicas=4)
    others = uids(cluster, namespace, "other")
    with cluster.drain("app=shop", namespace=namespace, endpoint_lag_s=0):
        (node,) = cordoned(cluster)
    pods = cluster.objects("pods", namespace=namespace, label_selector="app=shop")
    assert len(pods) == 2 and node not in [pod["spec"]["nodeName"] for pod in pods]
    assert (cordoned(cluster), uids(cluster, namespace, "other")) == ([], others)


def test_a_scale_down_removes_a_pod_despite_an_autoscaler(cluster, namespace):
    deploy(cluster, namespace)
    cluster.kubectl("-n", namespace, "autoscale", "deployment/shop", "--min=2", "--max=2")
    before = uids(cluster, namespace)
    with cluster.scale_down("app=shop", namespace=namespace, endpoint_lag_s=0.1) as proof:
        assert "autoscaler" in proof.evidence
    assert len(before & uids(cluster, namespace)) == 1


def test_what_prevents_a_fault_is_named(cluster, namespace, monkeypatch):
    monkeypatch.setattr(disruptions, "BLOCKED_TIMEOUT_S", 0.5)
    deploy(cluster, namespace, "StatefulSet", updateStrategy={"type": "OnDelete"})
    pods = {"pods": "app=shop", "namespace": namespace}
    cluster.kubectl("-n", namespace, "create", "pdb", "strict", "--selector=app=shop", "--min-available=2")
    with pytest.raises(NoEffectError, match="PodDisruptionBudget strict allows no eviction"), cluster.drain(**pods):
        pass
    assert cordoned(cluster) == []
    with pytest.raises(ValueError, match="OnDelete"):
        cluster.chaos(faults="rollout", **pods)
    with pytest.raises(ValueError, match="is simulated"):
        cluster.chaos(faults="drain", traffic=kubus.Traffic("http://shop/"), **pods)


def test_a_killed_test_leaves_no_lag_cordon_or_missing_replica(cluster, namespace):
    def stale_endpoints() -> set[str]:
        slices = cluster.objects("endpointslices", namespace=namespace)
        listed = {each["targetRef"]["uid"] for found in slices for each in found.get("endpoints") or ()}
        return listed - uids(cluster, namespace)

    deploy(cluster, namespace, replicas=3)
    cluster.kubectl("-n", namespace, "expose", "deployment/shop", "--port=80")
    command = [sys.executable, "-c", HOLDER, cluster.data_dir, namespace]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        try:
            assert holder.stdout.readline() == b"held\n"
            eventually(lambda: len(stale_endpoints()) >= 2 and cordoned(cluster), "deleted Pods are endpoints")
        finally:
            holder.kill()
    eventually(lambda: len(uids(cluster, namespace)) == 3 and not cordoned(cluster), "the changes are undone")
    eventually(lambda: not stale_endpoints(), "the lag has ended")
