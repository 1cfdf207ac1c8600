"""A local PersistentVolume on a loop device, from its first use to the purge of the cluster."""

import fcntl
import json
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.actors.kubelet.real_pods import await_ready, container, remove, run_in, run_pod
from tests.support.pages import examples
from tests.support.polling import eventually

pytestmark = [
    pytest.mark.real,
    pytest.mark.timeout(300),
    pytest.mark.skipif(not Path("/dev/loop-control").exists(), reason="this machine has no loop devices"),
]

MOUNTS = [{"name": "data", "mountPath": "/data"}, {"name": "data", "mountPath": "/below", "subPath": "a"}]


def run(*words):
    return subprocess.run(words, capture_output=True, text=True, check=True).stdout.strip()


def write(device, content):
    with device.open("r+b") as file:
        fcntl.flock(file, fcntl.LOCK_EX)  # the kubelet must not see half of the content
        file.write(content)


@pytest.fixture
def device(tmp_path):
    (tmp_path / "image").write_bytes(bytes(16 << 20))
    path = run("losetup", "--find", "--show", tmp_path / "image")
    yield Path(path)
    run("losetup", "--detach", path)


def create_volume(node, path):
    (volume,) = map(yaml.safe_load, examples("storage.md", "Block devices"))
    volume["spec"]["local"]["path"] = str(path)
    spec = {name: volume["spec"][name] for name in ("accessModes", "storageClassName")}
    spec["resources"] = {"requests": {"storage": "16Mi"}}
    node.apply(json.dumps(volume))
    node.apply(
        json.dumps({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "disk"}, "spec": spec})
    )


def start(node, name, **source):
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "disk", **source}}]
    user = {"runAsUser": 1000, "fsGroup": 2000}
    run_pod(node, name, container(volumeMounts=MOUNTS), volumes=volumes, securityContext=user)


def test_device_is_formatted_once_and_keeps_its_files(own_real_cluster, device, tmp_path):
    node = own_real_cluster
    (tmp_path / "link").symlink_to(device)
    create_volume(node, tmp_path / "link")
    start(node, "early", readOnly=True)
    failures = lambda: [each["message"] for each in node.get("events")["items"] if each["reason"] == "FailedMount"]  # noqa: E731
    eventually(lambda: any("the volume is read-only" in text for text in failures()), "a reader is refused", 30)
    remove(node, "early")
    assert device.read_bytes() == bytes(16 << 20)

    start(node, "writer")
    await_ready(node, "writer")
    assert run_in(node, "writer", "echo kept > /below/file; stat -c %g /data/a/file") == "2000\n"
    assert " ext4 rw,noatime" in run_in(node, "writer", "grep ' /data ' /proc/mounts")
    node.kubus("kill", "kubelet@w1", "--signal", "KILL")
    start(node, "reader", readOnly=True)
    await_ready(node, "reader")
    assert "Read-only" in run_in(node, "reader", "touch /data/x 2>&1 || true")
    remove(node, "writer")
    assert run_in(node, "reader", "cat /data/a/file") == "kept\n"
    remove(node, "reader")
    eventually(lambda: not list(node.data_dir.glob("nodes/w1/pods/*/volumes/*local-volume")), "it is unmounted", 30)

    start(node, "first", readOnly=True)
    await_ready(node, "first")
    start(node, "second")
    eventually(lambda: any("mounted read-only" in text for text in failures()), "a writer is refused", 30)
    remove(node, "second")
    remove(node, "first")
    eventually(lambda: not list(node.data_dir.glob("nodes/w1/pods/*/volumes/*local-volume")), "it is unmounted", 30)

    saved = device.read_bytes()
    write(device, bytes(len(saved)))
    start(node, "last")
    eventually(lambda: any("accept-data-loss" in text for text in failures()), "a blank device is refused", 30)
    assert device.read_bytes() == bytes(len(saved))
    assert [each["count"] for each in node.get("events")["items"] if each["reason"] == "VolumeFormatted"] == [1]
    write(device, saved)
    await_ready(node, "last")
    run_in(node, "last", "echo more >> /below/file")
    node.kubus("down", "--purge", "--yes")
    assert not node.data_dir.exists()
    assert run("debugfs", "-R", "cat /a/file", device) == "kept\nmore"
