"""Tests for in-place resize on real containerd, with and without container and kubelet restarts."""

import json
from pathlib import Path
from typing import Any

import pytest

from kubus.containerd.paths import containerd_paths
from tests.actors.kubelet.real_pods import await_ready, container, pod, remove, run_pod, script, status
from tests.judges.conformance.pods import stoppable
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.traces import CGROUPS

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]


def amounts(cpu: str, memory: str) -> dict[str, Any]:
    return {"requests": {"cpu": cpu, "memory": memory}, "limits": {"cpu": cpu, "memory": memory}}


def resize(node: Cluster, name: str, cpu: str, memory: str) -> None:
    patch = {"spec": {"containers": [{"name": "c", "resources": amounts(cpu, memory)}]}}
    node.kubectl("patch", "pod", name, "--subresource", "resize", "--patch", json.dumps(patch))


def cgroup_of(node: Cluster, name: str, controller: str) -> Path:
    """Return the cgroup of the Pod's container, without scanning the cgroups of other clusters."""
    identity = status(node, name)["containerID"].partition("://")[2]
    return next((CGROUPS / controller / containerd_paths(node.data_dir, "w1").cgroup.lstrip("/")).rglob(identity))


def bounds(node: Cluster, name: str) -> dict[str, int]:
    """Return the container's and the Pod's cgroup limits, in MiB of memory and millicores."""
    memory = cgroup_of(node, name, "memory")
    found = {"memory": memory, "pod": memory.parent}
    quota = cgroup_of(node, name, "cpu") / "cpu.cfs_quota_us"
    return {key: int((path / "memory.limit_in_bytes").read_text()) >> 20 for key, path in found.items()} | {
        "cpu": int(quota.read_text()) // 100
    }


def has(node: Cluster, name: str, cpu: str) -> bool:
    return bool(status(node, name).get("resources", {}).get("limits", {}).get("cpu") == cpu)


@pytest.fixture(scope="module")
def node(own_real_cluster: Cluster) -> Cluster:
    if not Path("/sys/fs/cgroup/memory").exists():
        pytest.skip("reads cgroup v1 files")
    return own_real_cluster


def test_running_container_is_resized_in_place(node: Cluster) -> None:
    run_pod(node, "grows", container(resources=amounts("100m", "32Mi")))
    await_ready(node, "grows")
    identity = status(node, "grows")["containerID"]
    assert status(node, "grows")["allocatedResources"] == {"cpu": "100m", "memory": "32Mi"}
    assert bounds(node, "grows") == {"memory": 32, "pod": 32, "cpu": 100}
    resize(node, "grows", "200m", "64Mi")
    eventually(lambda: has(node, "grows", "200m"), "the status follows", 20)
    assert bounds(node, "grows") == {"memory": 64, "pod": 64, "cpu": 200}
    node.kubus("kill", "kubelet@w1")
    resize(node, "grows", "150m", "48Mi")
    eventually(lambda: has(node, "grows", "150m"), "also for a new kubelet", 40)
    assert bounds(node, "grows") == {"memory": 48, "pod": 48, "cpu": 150}
    assert (status(node, "grows")["containerID"], status(node, "grows")["restartCount"]) == (identity, 0)
    remove(node, "grows")


def test_resize_restarts_the_container_if_its_policy_requires_it(node: Cluster) -> None:
    policy = [{"resourceName": "memory", "restartPolicy": "RestartContainer"}]
    run_pod(node, "restarts", container(resources=amounts("100m", "32Mi"), resizePolicy=policy))
    await_ready(node, "restarts")
    resize(node, "restarts", "100m", "64Mi")
    eventually(lambda: status(node, "restarts")["restartCount"] == 1, "restarted", 30)
    await_ready(node, "restarts")
    assert bounds(node, "restarts")["memory"] == 64
    remove(node, "restarts")


def test_pod_level_limits_are_resized(node: Cluster) -> None:
    """Containers without limits inherit the Pod's, which can grow and shrink without a restart."""
    whole = {"requests": {"cpu": "100m", "memory": "16Mi"}, "limits": {"cpu": "200m", "memory": "32Mi"}}
    run_pod(node, "whole", container(), resources=whole)
    await_ready(node, "whole")
    assert bounds(node, "whole") == {"memory": 32, "pod": 32, "cpu": 200}
    identity = status(node, "whole")["containerID"]
    assert pod(node, "whole")["status"]["resources"]["limits"] == whole["limits"]
    for cpu, memory in (("400m", "64Mi"), ("300m", "48Mi")):
        patch = {"spec": {"resources": {"limits": {"cpu": cpu, "memory": memory}}}}
        node.kubectl("patch", "pod", "whole", "--subresource", "resize", "--patch", json.dumps(patch))
        limits = {"cpu": cpu, "memory": memory}
        eventually(
            lambda limits=limits: pod(node, "whole")["status"]["resources"]["limits"] == limits,
            "the status is updated",
            20,
        )
        wanted = {"memory": int(memory[:2]), "pod": int(memory[:2]), "cpu": int(cpu[:3])}
        assert bounds(node, "whole") == wanted
    assert pod(node, "whole")["status"]["allocatedResources"] == whole["requests"]
    assert (status(node, "whole")["containerID"], status(node, "whole")["restartCount"]) == (identity, 0)
    remove(node, "whole")


def test_memory_limit_is_not_lowered_below_usage(node: Cluster) -> None:
    fill = script(stoppable("dd if=/dev/zero of=/m/x bs=1M count=40; sleep 1000000"))
    mounts = [{"name": "m", "mountPath": "/m"}]
    held = container("c", fill, resources=amounts("100m", "64Mi"), volumeMounts=mounts)
    run_pod(node, "held", held, volumes=[{"name": "m", "emptyDir": {"medium": "Memory"}}])
    await_ready(node, "held")
    usage = cgroup_of(node, "held", "memory") / "memory.usage_in_bytes"
    eventually(lambda: int(usage.read_text()) > 40 << 20, "it holds 40 MiB", 20)
    resize(node, "held", "100m", "20Mi")

    def refused() -> str:
        conditions = {item["type"]: item for item in pod(node, "held")["status"]["conditions"]}
        found = conditions.get("PodResizeInProgress", {})
        return found.get("message", "") if found.get("reason") == "Error" else ""

    assert "below current usage" in eventually(refused, "the condition has the reason", 20)
    assert (bounds(node, "held")["memory"], status(node, "held")["restartCount"]) == (64, 0)
    remove(node, "held")
