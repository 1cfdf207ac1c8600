"""Tests for dynamically and statically provisioned PVCs on real containerd."""

import json
import os
import stat
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import pytest

from kubus.api.objects.attachments import attachment_name
from tests.actors.kubelet.real_pods import await_ready, container, pod, remove, run_in, run_pod
from tests.actors.kubelet.volumes.csi.csi_driver import NAME
from tests.support.cluster import Cluster, undeclared_paths
from tests.support.polling import eventually

ROOT = Path(__file__).parents[4]

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def node(own_real_cluster: Cluster) -> Cluster:
    return own_real_cluster


def make(node: Cluster, kind: str, name: str, spec: dict[str, Any]) -> None:
    node.apply(json.dumps({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec}))


def claim(node: Cluster, name: str, **spec: Any) -> None:
    amount = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Mi"}}}
    make(node, "PersistentVolumeClaim", name, amount | spec)


def phase(node: Cluster, kind: str, name: str) -> str:
    return str(node.get(kind, name)["status"]["phase"])


def uses(name: str, **source: Any) -> dict[str, Any]:
    return {"name": "data", "persistentVolumeClaim": {"claimName": name, **source}}


MOUNT = [{"name": "data", "mountPath": "/data"}]


def mount_options(node: Cluster, name: str, path: str) -> set[str]:
    return set(run_in(node, name, f"grep ' {path} ' /proc/mounts").split()[3].split(","))


def test_pvc_is_provisioned_and_its_data_outlives_pods(node: Cluster) -> None:
    claim(node, "work")
    eventually(lambda: phase(node, "pvc", "work") == "Bound", "provisioned and bound", 20)
    bound = node.get("pvc", "work")
    assert bound["spec"]["storageClassName"] == "standard"
    assert bound["status"]["capacity"] == {"storage": "10Mi"}
    directory = node.data_dir / "volumes" / bound["spec"]["volumeName"]
    user = {"runAsUser": 1000, "runAsGroup": 1000, "fsGroup": 2000}
    below = [*MOUNT, {"name": "data", "mountPath": "/below", "subPath": "a/b"}]
    items = [{"path": "annotations", "fieldRef": {"fieldPath": "metadata.annotations"}}]
    volumes = [uses("work"), {"name": "about", "downwardAPI": {"items": items}}]
    mounts = [*below, {"name": "about", "mountPath": "/about"}]
    run_pod(node, "writes", container(volumeMounts=mounts), volumes=volumes, securityContext=user)
    await_ready(node, "writes")
    run_in(node, "writes", "echo kept > /data/file; echo deep > /below/file")
    assert (directory / "file").read_text() == "kept\n"
    assert (directory / "a" / "b" / "file").read_text() == "deep\n"
    assert directory.stat().st_gid == 2000
    assert directory.stat().st_mode & stat.S_ISGID
    run_in(node, "writes", "chmod 600 /data/file")
    node.kubectl("annotate", "pod", "writes", "updated=yes")
    eventually(lambda: "updated" in run_in(node, "writes", "cat /about/annotations"), "the update is processed", 20)
    assert stat.S_IMODE((directory / "file").stat().st_mode) == 0o600, "fsGroup is not applied again"
    node.kubectl("delete", "pvc", "work", "--wait=false")
    assert "deletionTimestamp" in node.get("pvc", "work")["metadata"], "in use: kept until the pod is gone"
    remove(node, "writes")
    eventually(lambda: not node.get("pvc")["items"], "the claim is gone", 20)
    eventually(lambda: not node.get("pv")["items"], "and its volume", 20)
    assert not directory.exists()


def test_mount_options_of_a_class_apply_in_the_container(node: Cluster) -> None:
    mounts, volumes = [], []
    for name, provisioner in (("directory", "kubus.dev/hostpath"), ("disk", "kubus.dev/disk")):
        if name == "disk" and not Path("/dev/loop-control").exists():
            continue
        settings = {"provisioner": provisioner, "mountOptions": ["noexec,nodev", "noatime"]}
        header = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name}}
        node.apply(json.dumps(header | settings))
        claim(node, name, storageClassName=name)
        volumes.append(uses(name) | {"name": name})
        mounts.append({"name": name, "mountPath": f"/{name}"})
        mounts.append({"name": name, "mountPath": f"/{name}-part", "subPath": "a", "readOnly": True})
    run_pod(node, "restricted", container(volumeMounts=mounts), volumes=volumes)
    await_ready(node, "restricted")
    for mount in mounts:
        wanted = {"noexec", "nodev", "noatime", "ro" if mount.get("readOnly") else "rw"}
        assert wanted <= mount_options(node, "restricted", mount["mountPath"]), mount
    remove(node, "restricted")
    node.kubectl("delete", "pvc", *(volume["name"] for volume in volumes))
    eventually(lambda: not node.get("pv")["items"], "the volumes are deleted", 20)


def test_statically_provisioned_volumes_wait_for_their_claim(node: Cluster) -> None:
    directory = node.data_dir / "by-hand"
    directory.mkdir()
    (directory / "there").write_text("before")
    os.chmod(directory, 0o755)
    where = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["w1"]}]}
    shared = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteMany", "ReadWriteOnce"],
              "storageClassName": "manual", "local": {"path": str(directory)}, "mountOptions": ["nosuid"],
              "nodeAffinity": {"required": {"nodeSelectorTerms": [where]}}}  # fmt: skip
    run_pod(node, "waits", container(volumeMounts=MOUNT), volumes=[uses("late", readOnly=True)], nodeName="w1")
    event_messages = lambda: [e["message"] for e in node.get("events")["items"] if e["reason"] == "FailedMount"]  # noqa: E731
    eventually(
        lambda: any('"late" not found' in text for text in event_messages()), "users learn why the pod waits", 20
    )
    claim(node, "late", storageClassName="manual", accessModes=["ReadWriteMany"])
    eventually(lambda: any("PVC is not bound" in text for text in event_messages()), "and now that it is not bound", 20)
    metadata = {"name": "by-hand", "annotations": {"pv.beta.kubernetes.io/gid": "4321"}}
    node.apply(json.dumps({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": shared}))
    await_ready(node, "waits")
    assert "4321" in run_in(node, "waits", "id -G").split()
    assert {"ro", "nosuid"} <= mount_options(node, "waits", "/data")
    assert run_in(node, "waits", "cat /data/there") == "before"
    assert "Read-only" in run_in(node, "waits", "touch /data/x 2>&1 || true")
    remove(node, "waits")
    node.kubectl("delete", "pvc", "late")
    eventually(lambda: phase(node, "pv", "by-hand") == "Released", "the reclaim policy retains the volume", 20)
    assert (directory / "there").exists()
    node.kubectl("delete", "pv", "by-hand")


def test_a_host_path_volume_in_tmp_is_deleted_with_its_claim(node: Cluster) -> None:
    directory = Path(tempfile.mkdtemp(prefix="kubus-volume-", dir="/tmp"))
    (directory / "file").touch()
    volume = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "manual",
              "persistentVolumeReclaimPolicy": "Delete", "hostPath": {"path": str(directory)}}  # fmt: skip
    make(node, "PersistentVolume", "in-tmp", volume)
    claim(node, "in-tmp", storageClassName="manual")
    eventually(lambda: phase(node, "pvc", "in-tmp") == "Bound", "bound", 20)
    node.kubectl("delete", "pvc", "in-tmp")
    eventually(lambda: not node.get("pv")["items"], "the volume is deleted", 20)
    assert not directory.exists()


@pytest.mark.skipif(not Path("/dev/loop-control").exists(), reason="this machine has no loop devices")
def test_read_write_once_pod_block_volume_is_exclusive(node: Cluster, tmp_path: Path) -> None:
    """A second Pod on the same node waits while the first uses the volume."""
    (tmp_path / "disk").write_bytes(b"\0" * 1024 * 1024)
    device = subprocess.run(
        ["losetup", "--find", "--show", str(tmp_path / "disk")], capture_output=True, text=True, check=True
    ).stdout.strip()
    try:
        volume = {"capacity": {"storage": "1Mi"}, "accessModes": ["ReadWriteOncePod"], "volumeMode": "Block",
                  "storageClassName": "manual", "hostPath": {"path": device}}  # fmt: skip
        make(node, "PersistentVolume", "disk", volume)
        amount = {"requests": {"storage": "1Mi"}}
        claim(
            node,
            "disk",
            storageClassName="manual",
            accessModes=["ReadWriteOncePod"],
            volumeMode="Block",
            resources=amount,
        )
        inside = [{"name": "data", "devicePath": "/dev/data"}]
        run_pod(node, "first", container(volumeDevices=inside), volumes=[uses("disk")], nodeName="w1")
        await_ready(node, "first")
        run_in(node, "first", "echo written | dd of=/dev/data conv=notrunc,fsync")
        assert Path(device).read_bytes()[:8] == b"written\n"
        run_pod(node, "second", container(volumeDevices=inside), volumes=[uses("disk")], nodeName="w1")
        event_messages = lambda: [e["message"] for e in node.get("events")["items"] if e["reason"] == "FailedMount"]  # noqa: E731
        eventually(
            lambda: any("already in use by another pod" in text for text in event_messages()), "the second waits", 20
        )
        remove(node, "first")
        await_ready(node, "second")
        remove(node, "second")
        node.kubectl("delete", "pvc,pv", "disk")
    finally:
        subprocess.run(["losetup", "--detach", device], check=True)


def test_ephemeral_volume_is_created_and_deleted_with_its_pod(node: Cluster) -> None:
    template = {"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}}
    scratch = {"name": "data", "ephemeral": {"volumeClaimTemplate": template}}
    run_pod(node, "scratch", container(volumeMounts=MOUNT), volumes=[scratch])
    await_ready(node, "scratch")
    run_in(node, "scratch", "echo x > /data/x")
    assert phase(node, "pvc", "scratch-data") == "Bound"
    assert pod(node, "scratch")["status"]["phase"] == "Running"
    remove(node, "scratch")
    eventually(lambda: not node.get("pvc")["items"], "its claim is collected", 30)


def test_recursive_read_only_applies_to_submounts(node: Cluster, tmp_path: Path) -> None:
    inner = tmp_path / "inner"
    inner.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "inner", str(inner)], check=True, timeout=10)
    try:
        modes = {"plain": None, "whole": "Enabled", "possible": "IfPossible"}
        mounts = {
            name: {"name": "v", "mountPath": "/v", "readOnly": True} | ({"recursiveReadOnly": mode} if mode else {})
            for name, mode in modes.items()
        }
        containers = [container(name=name, volumeMounts=[mount]) for name, mount in mounts.items()]
        run_pod(node, "recursive", *containers, volumes=[{"name": "v", "hostPath": {"path": str(tmp_path)}}])
        await_ready(node, "recursive")
        wrote = {name: "yes" in run_in(node, "recursive", "touch /v/inner/x && echo yes; true", name) for name in modes}
        assert wrote == {"plain": True, "whole": False, "possible": False}
        statuses = pod(node, "recursive")["status"]["containerStatuses"]
        assert {item["name"]: item["volumeMounts"][0]["recursiveReadOnly"] for item in statuses} == {
            "plain": "Disabled", "whole": "Enabled", "possible": "Enabled",
        }  # fmt: skip
        remove(node, "recursive")
    finally:
        subprocess.run(["umount", str(inner)], check=True, timeout=10)


def test_csi_volume_is_attached_mounted_and_cleaned_up(node: Cluster, tmp_path: Path) -> None:
    """Cleanup also works after a kubelet restart. The test acts as the driver's attacher."""
    folder = node.data_dir / "nodes" / "w1"
    command = [sys.executable, "-m", "tests.actors.kubelet.volumes.csi.csi_driver", str(folder), str(tmp_path)]
    driver = subprocess.Popen(command, cwd=ROOT)
    try:
        source = {"driver": NAME, "volumeHandle": "vol-1", "fsType": "ext4"}
        make(node, "PersistentVolume", "driven", {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
                                                  "storageClassName": "manual", "csi": source})  # fmt: skip
        claim(node, "driven", storageClassName="manual", volumeName="driven")
        below = [*MOUNT, {"name": "data", "mountPath": "/below", "subPath": "a"}]
        registry = {"name": "r", "hostPath": {"path": "/var/lib/kubelet/plugins_registry", "type": "Directory"}}
        run_pod(node, "driven", container(volumeMounts=[*below, {"name": "r", "mountPath": "/r"}]),
                volumes=[uses("driven"), registry], securityContext={"fsGroup": 2000})  # fmt: skip
        name = attachment_name(source, "w1")
        eventually(lambda: node.get("volumeattachments")["items"], "it is to be attached", 20)
        attached = json.dumps({"status": {"attached": True}})
        node.kubectl("patch", "volumeattachment", name, "--subresource=status", "--type=merge", "-p", attached)
        await_ready(node, "driven")
        assert run_in(node, "driven", "echo kept > /below/file; ls /r") == f"{NAME}-reg.sock\n"
        assert (tmp_path / "vol-1/a/file").read_text() == "kept\n"
        assert (tmp_path / "vol-1/a").stat().st_gid == 2000
        assert node.get("csinode", "w1")["spec"]["drivers"][0]["nodeID"] == "node-7"
        assert undeclared_paths(node.data_dir, "nodes") == []
        node.kubus("kill", "kubelet@w1", "--signal", "KILL")
        remove(node, "driven")
        calls = (tmp_path / "calls").read_text().split()
        assert calls.index("NodeUnpublishVolume") < calls.index("NodeUnstageVolume")
        eventually(lambda: not node.get("volumeattachments")["items"], "it is detached", 20)
        assert (tmp_path / "vol-1/a/file").exists()
        node.kubectl("delete", "pvc,pv", "driven")
    finally:
        driver.terminate()
        driver.wait(10)
