"""NFS volumes and RuntimeClasses, with stand-ins for the machine's programs.

tests/containers/machines/long_systemd.py uses a real NFS server, and tests/containers/nodes/test_gvisor.py a real
runtime.
"""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.containerd.paths import SHIM_PROGRAM
from tests.conftest import brought_up
from tests.containers.nodes.node_agents import container_id, in_pod, start
from tests.containers.nodes.workloads import Object, create, pod_spec, run_pod
from tests.support.cluster import Cluster
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real
from tests.support.shares import MOUNT_HANGING_SHARE

pytestmark = [pytest.mark.real, pytest.mark.timeout(240)]

IDLE = "trap exit TERM; sleep 100000 & wait"
MOUNT_NFS = f"""
echo "$1 $5" >>"$0.calls"
case $1 in
  hanging:*) shift; {MOUNT_HANGING_SHARE} ;;
  silent:*) exec sleep 100000 ;;
  refusing:*) echo Connection refused >&2; exit 32 ;;
  lying:*) ;;
  *) mount --bind "$(dirname "$0")/export" "$2" ;;
esac
"""
OTHER_SHIM = f'pwd >>"$0.calls"; exec {SHIM_PROGRAM} "$@"'
NVIDIA_RUNTIME = 'echo "$@" >>"$0.calls"; exec runc "$@"'


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("programs")
    (directory / "export").mkdir()
    scripts = {
        "mount.nfs": MOUNT_NFS,
        "nvidia-container-runtime": NVIDIA_RUNTIME,
        "containerd-shim-broken-v2": "exit 1",
        "containerd-shim-other-v2": OTHER_SHIM,
    }
    for name, script in scripts.items():
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)
    return directory


@pytest.fixture(scope="module")
def cluster(programs: Path) -> Iterator[Cluster]:
    need_real()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(programs), prepend=os.pathsep)
        patch.delenv("KUBUS_TEST_RUNTIME", raising=False)
        yield from brought_up(real=True)


def with_volume(source: Object, **mount: str) -> Object:
    mounts = [{"name": "share", "mountPath": "/share", **mount}]
    return pod_spec(IDLE, {"volumeMounts": mounts}, volumes=[{"name": "share", **source}])


def with_share(server: str, **source: object) -> Object:
    return with_volume({"nfs": {"server": server, "path": "/", **source}})


def wait_for_failure(cluster: Cluster, pod: str, text: str) -> None:
    selector = f"--field-selector=involvedObject.name={pod}"
    eventually(lambda: text in cluster.kubectl("get", "events", selector), f"an Event of {pod} says {text!r}", 90)
    assert cluster.get("pod", pod)["status"]["phase"] == "Pending"


def test_pods_share_an_nfs_volume_while_other_servers_fail(cluster: Cluster, programs: Path):
    failures = {"refusing": "Connection refused", "lying": "is not mounted", "hanging": "is unavailable"}
    for server in (*failures, "silent"):
        run_pod(cluster, server, with_share(server))
    cluster.apply(*examples("storage.md", "NFS"))
    writer = with_volume({"persistentVolumeClaim": {"claimName": "media"}}, subPath="site")
    start(cluster, {"writer": writer, "reader": with_share("2001:db8::1", readOnly=True)})
    in_pod(cluster, "writer", "echo hello >/share/note")
    assert in_pod(cluster, "reader", "rm /share/site/note || cat /share/site/note") == "hello"
    calls = set((programs / "mount.nfs.calls").read_text().splitlines())
    assert {"nas.example:/export/media retry=0,nfsvers=4.1,fg", "[2001:db8::1]:/ retry=0,fg"} <= calls
    for pod, text in failures.items():
        wait_for_failure(cluster, pod, text)
    is_blamed = "kernel has no NFS client" in cluster.kubectl("events", "--for=pod/refusing")
    modules = Path("/lib/modules", os.uname().release).glob("kernel/fs/nfs/nfs.ko*")
    assert is_blamed != ("\tnfs\n" in Path("/proc/filesystems").read_text() or any(modules))
    assert "kubernetes.io/nfs" in cluster.kubectl("get", "--raw", "/api/v1/nodes/w1/proxy/metrics")
    cluster.kubectl("delete", "pods,persistentvolumeclaims,persistentvolumes", "--all")
    assert (programs / "export/site/note").read_text() == "hello\n"


def test_only_a_runtime_class_selects_an_installed_runtime_and_none_falls_back(cluster: Cluster, programs: Path):
    for handler in ("nvidia", "other", "broken", "missing"):
        create(cluster, "node.k8s.io/v1", "RuntimeClass", handler, handler=handler)
    start(cluster, {"plain": pod_spec(IDLE), "nvidia": pod_spec(IDLE, runtimeClassName="nvidia")})
    calls = (programs / "nvidia-container-runtime.calls").read_text()
    assert [pod for pod in ("plain", "nvidia") if container_id(cluster, pod).partition("://")[2] in calls] == ["nvidia"]
    start(cluster, {"other": pod_spec(IDLE, runtimeClassName="other")})
    assert "/k8s.io/" in (programs / "containerd-shim-other-v2.calls").read_text(), "it ran in a bundle"
    for handler, text in (("broken", "failed to start shim"), ("missing", 'no runtime for "missing" is configured')):
        run_pod(cluster, handler, pod_spec(IDLE, runtimeClassName=handler))
        wait_for_failure(cluster, handler, text)
    cluster.kubectl("delete", "pods", "--all")
