"""Kubelets that evict real containers: for disk space, for memory, for limits on local storage, and at a shutdown."""

import subprocess
from collections.abc import Iterator

import pytest

from kubus.api.meta import get_condition
from tests.containers.e2e.node_pools import WAIT_S, is_ready
from tests.containers.nodes.workloads import (
    IDLE,
    clear,
    nodes_of,
    pod_spec,
    run_pod,
    run_workload,
    until_failed,
    until_ready,
)
from tests.support.advice import commands_in
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(400)]

CONFIG = """
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  disk:
    roles: [kubelet, proxy]
    own_network: true
    kubelet:
      eviction_hard: {nodefs.available: 50%}
      eviction_pressure_transition_period_s: 2
      shutdown_grace_period_s: 20
  memory:                               # always below its threshold
    roles: [kubelet, proxy]
    own_network: true
    kubelet: {eviction_soft: {memory.available: 1Pi}, eviction_soft_grace_period_s: {memory.available: 5}}
"""
SCRATCH = {"volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}]}


@pytest.fixture(scope="module")
def workers() -> Iterator[Cluster]:
    """The nodes have a small file system of their own, so that a Pod can fill it."""
    need_real()
    made = Cluster(real=True, config=CONFIG)
    disk = made.data_dir / "nodes"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=200m", "tmpfs", disk], check=True)
    try:
        made.up()
        yield made
    finally:
        made.purge()
        subprocess.run(["umount", disk], check=True)
        made.forget()


@pytest.fixture
def cluster(workers: Cluster) -> Iterator[Cluster]:
    yield workers
    clear(workers)


def filling(megabytes: int, path: str = "/scratch/file") -> str:
    return f"dd if=/dev/zero of={path} bs=1M count={megabytes}; {IDLE}"


def condition(cluster: Cluster, node: str, kind: str) -> str:
    return get_condition(cluster.get("node", node)["status"]["conditions"], kind)["status"]


def test_pods_that_exceed_their_local_storage_are_evicted(cluster: Cluster):
    bounded = [{"name": "scratch", "emptyDir": {"sizeLimit": "1Mi"}}]
    run_pod(cluster, "volume", pod_spec(filling(3), SCRATCH, nodeName="disk", volumes=bounded))
    limit = {"resources": {"limits": {"ephemeral-storage": "1Mi"}}}
    run_pod(cluster, "layer", pod_spec(filling(3, "/file"), limit, nodeName="disk"))
    assert 'EmptyDir volume "scratch" exceeds the limit' in until_failed(cluster, "volume")["message"]
    assert "ephemeral" in until_failed(cluster, "layer")["message"]


def test_a_built_image_outlives_disk_pressure_until_the_user_removes_it(cluster: Cluster, tmp_path):
    (tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY Dockerfile /\n")
    cluster.kubus("image", "build", str(tmp_path), "built:1")
    filler = cluster.data_dir / "nodes" / "filler"
    subprocess.run(["fallocate", "-l", "110M", filler], check=True)
    try:
        selector = "--field-selector=reason=ImagesKept,involvedObject.name=disk"
        (event,) = eventually(lambda: cluster.get("events", "-A", selector)["items"], "the Event", WAIT_S)
        selector = selector.replace("ImagesKept", "DiskSpaceLow")
        (usage,) = eventually(lambda: cluster.get("events", "-A", selector)["items"], "the report", WAIT_S)
    finally:
        filler.unlink()
    assert "docker.io/library/built:1" in event["message"]
    assert commands_in(usage["message"]) == [f"kubus image prune --keep 0 --data-dir {cluster.data_dir}"]
    assert cluster.kubus("image", "list").stdout.count("built:1") == 2
    (advice,) = commands_in(event["message"])
    cluster.kubus(*advice.split()[1:])
    assert "built:1" not in cluster.kubus("image", "list").stdout
    eventually(lambda: condition(cluster, "disk", "DiskPressure") == "False", "the pressure ends", WAIT_S)
    eventually(lambda: not cluster.get("node", "disk")["spec"].get("taints"), "the taint is removed", WAIT_S)


def test_the_pod_that_fills_the_disk_is_evicted_and_the_node_recovers(cluster: Cluster):
    run_pod(cluster, "calm", pod_spec(nodeName="disk"))
    until_ready(cluster, "calm")
    volumes = [{"name": "scratch", "emptyDir": {}}]
    run_pod(cluster, "greedy", pod_spec(filling(110), SCRATCH, nodeName="disk", volumes=volumes))
    assert until_failed(cluster, "greedy")["message"].startswith("The node was low on resource: ephemeral-storage.")
    eventually(lambda: condition(cluster, "disk", "DiskPressure") == "False", "the pressure has passed", WAIT_S)
    assert is_ready(cluster.get("pod", "calm"))


def test_memory_pressure_taints_the_node_and_evicts_its_pods(cluster: Cluster):
    eventually(lambda: condition(cluster, "memory", "MemoryPressure") == "True", "the node reports it", WAIT_S)
    eventually(lambda: "memory-pressure" in str(cluster.get("node", "memory")["spec"]), "the node is tainted")
    run_pod(cluster, "burstable", pod_spec(IDLE, {"resources": {"requests": {"memory": "1Mi"}}}, nodeName="memory"))
    assert until_failed(cluster, "burstable")["message"].startswith("The node was low on resource: memory.")


def test_down_terminates_pods_gracefully_and_up_replaces_them(cluster: Cluster, tmp_path):
    script = "trap 'sleep 1; echo ended >>/out/log; exit' TERM; echo started >>/out/log; sleep 100000 & wait"
    mounts = {"volumeMounts": [{"name": "out", "mountPath": "/out"}]}
    volumes = [{"name": "out", "hostPath": {"path": str(tmp_path)}}]
    on_disk = {"kubernetes.io/hostname": "disk"}
    run_workload(cluster, "Deployment", "app", pod_spec(script, mounts, volumes=volumes, nodeSelector=on_disk))
    eventually(lambda: (tmp_path / "log").exists(), "the Pod runs", WAIT_S)
    cluster.kubus("down")
    assert (tmp_path / "log").read_text().split() == ["started", "ended"]
    cluster.up()
    eventually(lambda: nodes_of(cluster, "app") == ["disk"], "another Pod runs", WAIT_S)
    eventually(lambda: (tmp_path / "log").read_text().split() == ["started", "ended", "started"], "it has started")
