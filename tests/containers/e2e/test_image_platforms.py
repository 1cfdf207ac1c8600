"""Images and volumes with a data directory on overlayfs, and through an upgrade of containerd."""

import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.containerd import snapshotter
from kubus.containerd.paths import containerd_paths
from tests.actors.kubelet.containerd.images import private_registry
from tests.actors.kubelet.containerd.images.private_registry import program  # noqa: F401 - a fixture
from tests.support import programs
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(600)]

REGISTRY = "127.0.0.1:5000"
POD_TIMEOUT_S = 90
CLAIM = """{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}"""


@contextlib.contextmanager
def overlay_at(target: Path, layers: Path) -> Iterator[None]:
    names = ("lowerdir", "upperdir", "workdir")
    for name in names:
        (layers / name).mkdir()
    options = ",".join(f"{name}={layers / name}" for name in names)
    subprocess.run(["mount", "-t", "overlay", "overlay", "-o", options, target], check=True)
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", target], check=True)


@pytest.fixture
def cluster(request, tmp_path: Path) -> Iterator[Cluster]:
    need_real()
    cluster = Cluster(real=True)
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.forget)
        if getattr(request, "param", "") == "overlayfs":
            stack.enter_context(overlay_at(cluster.data_dir, tmp_path))
            stack.enter_context(pytest.MonkeyPatch.context()).setattr(cluster, "data_dir", cluster.data_dir / "data")
        stack.callback(cluster.purge)
        yield cluster


def run_pod(cluster: Cluster, name: str) -> list[str]:
    """Run a built and a pulled image. Return the names of the Pods that have written to the volume so far."""
    command = ["sh", "-c", f"test -f /built && echo {name} >>/data/pods && cat /data/pods"]
    mounts = [{"name": "data", "mountPath": "/data"}]
    spec = {
        "restartPolicy": "Never",
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
        "containers": [
            {
                "name": "built",
                "image": "my-app:1",
                "imagePullPolicy": "Never",
                "command": command,
                "volumeMounts": mounts,
            },
            {"name": "pulled", "image": f"{REGISTRY}/pulled:1"},
        ],
    }
    cluster.apply(json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}))
    eventually(lambda: cluster.get("pod", name)["status"]["phase"] == "Succeeded", f"{name} has run", POD_TIMEOUT_S)
    assert cluster.kubectl("logs", name, "-c", "pulled") == "pulled\n"
    return cluster.kubectl("logs", name, "-c", "built").split()


def start_with_images(cluster: Cluster, registry_program: str, directory: Path) -> None:
    """Start the cluster and run the first Pod. The registry is gone afterwards."""
    cluster.up()
    (directory / "app").mkdir()
    (directory / "app/Dockerfile").write_text("FROM kubus.local/toolbox:latest\nRUN touch /built\n")
    cluster.kubus("image", "build", str(directory / "app"), "my-app:1")
    cluster.apply(CLAIM)
    private_registry.push_images(registry_program, directory, ["pulled"])
    with private_registry.serve_images(cluster.network, registry_program, directory, REGISTRY):
        assert run_pod(cluster, "first") == ["first"]


def save_and_restore(cluster: Cluster, snapshot: Path) -> None:
    cluster.kubus("snapshot", "save", str(snapshot), "--volumes", "--images")
    cluster.purge()
    cluster.kubus("snapshot", "restore", str(snapshot))
    cluster.up()


def runtime_version(cluster: Cluster) -> str:
    return cluster.get("node", "w1")["status"]["nodeInfo"]["containerRuntimeVersion"]


@pytest.mark.parametrize("cluster", ["overlayfs"], indirect=True)
def test_build_pull_and_restore_on_overlayfs(cluster: Cluster, program: str, tmp_path: Path):  # noqa: F811
    start_with_images(cluster, program, tmp_path)
    assert snapshotter.recorded_snapshotter(containerd_paths(cluster.data_dir, "w1").socket) == snapshotter.NATIVE
    save_and_restore(cluster, tmp_path / "snapshot")
    assert run_pod(cluster, "restored") == ["first", "restored"]


@pytest.mark.skipif(programs.current_directory() is None, reason=f"needs containerd 2 in ${programs.VARIABLE}")
def test_images_and_volumes_survive_an_upgrade_to_containerd_2(cluster: Cluster, program: str, tmp_path: Path):  # noqa: F811
    with programs.system_programs():
        start_with_images(cluster, program, tmp_path)
        if not runtime_version(cluster).startswith("containerd://1."):
            pytest.skip("the machine's own containerd is not version 1")
        cluster.kubectl("run", "server", "--image", "my-app:1", "--", "sleep", "999")
        cluster.kubectl("wait", "--for", "condition=Ready", "pod/server")
        cluster.kubectl("exec", "server", "--", "touch", "/same-container")
        images = cluster.kubus("image", "list").stdout
        cluster.kubus("down")
    stopped = cluster.kubus("snapshot", "save", str(tmp_path / "stopped"), "--images").stdout
    assert "Included images:" in stopped and "my-app:1" in stopped and "pulled:1" in stopped
    cluster.up()
    eventually(lambda: runtime_version(cluster).startswith("containerd://2."), "the node reports containerd 2")
    assert cluster.kubus("image", "list").stdout == images
    assert run_pod(cluster, "upgraded") == ["first", "upgraded"]
    cluster.kubectl("exec", "server", "--", "test", "-f", "/same-container")
    cluster.kubectl("delete", "pod", "server", "--grace-period=1")
    save_and_restore(cluster, tmp_path / "snapshot")
    assert run_pod(cluster, "restored") == ["first", "upgraded", "restored"]
