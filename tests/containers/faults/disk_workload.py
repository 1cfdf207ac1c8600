"""Pods with virtual disks, and the kernel's view of their images."""

import subprocess
from pathlib import Path
from typing import Any

import kubus
from kubus.api.machine.volume_store import DISK_IMAGE
from tests.actors.kubelet.real_pods import container, script
from tests.support.cluster import Cluster
from tests.support.polling import eventually

ECHO_SERVER = "trap exit TERM; nc -ll -p 7000 -e cat & wait"
WRITE_BOTH = "echo synced | dd of=/below/synced conv=fsync && echo unsynced | tee /data/unsynced /memory/file"
READ_BOTH = "cat /below/synced /data/unsynced /memory/file; true"
MOUNTS = [
    {"name": "data", "mountPath": "/data"},
    {"name": "data", "mountPath": "/below", "subPath": "below"},
    {"name": "memory", "mountPath": "/memory"},
]


class DiskPods:
    """Each Pod has the labels `name=NAME` and `test=disks`, and an echo server."""

    def __init__(self, cluster: Cluster, client: kubus.Cluster) -> None:
        self.cluster, self.client = cluster, client

    def create(self, name: str, *, claim: str = "", storage_class: str = "virtual-disk", **spec: Any) -> None:
        """Create a Pod, with a new claim of the same name unless `claim` names one."""
        if not claim:
            wanted = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "32Mi"}}}
            wanted["storageClassName"] = storage_class
            self.client.create("persistentvolumeclaims", {"metadata": {"name": name}, "spec": wanted})
        spec["containers"] = [container(command=script(ECHO_SERVER), volumeMounts=MOUNTS)]
        spec["volumes"] = [
            {"name": "data", "persistentVolumeClaim": {"claimName": claim or name}},
            {"name": "memory", "emptyDir": {"medium": "Memory"}},
        ]
        self.client.create(
            "pods", {"metadata": {"name": name, "labels": {"name": name, "test": "disks"}}, "spec": spec}
        )

    def start(self, *names: str, **options: Any) -> None:
        for name in names:
            self.create(name, **options)
        self.wait(*names)

    def wait(self, *names: str) -> None:
        for name in names:
            self.client.wait("pods", name, "Ready", timeout_s=40)

    def shell(self, name: str, text: str) -> str:
        return self.client.exec(name, *script(text)).strip()

    def image(self, claim: str) -> Path:
        return self.cluster.data_dir / "volumes" / self.cluster.get("pvc", claim)["spec"]["volumeName"] / DISK_IMAGE

    def remove_all(self) -> None:
        volumes = [claim["spec"]["volumeName"] for claim in self.cluster.get("pvc")["items"]]
        self.cluster.kubectl("delete", "pods,pvc", "--all")
        eventually(lambda: not self.cluster.get("pv")["items"], "the volumes are deleted")
        eventually(lambda: not any(map(loop_devices, volumes)), "their loop devices are free")


def loop_devices(part_of_path: str | Path) -> list[str]:
    """Return the lines of losetup for the images with this text in their paths."""
    listing = subprocess.run(["losetup", "--raw"], capture_output=True, text=True, check=True).stdout
    return [line for line in listing.splitlines() if str(part_of_path) in line]


def report_error(image: Path) -> None:
    """Make the mounted file system of an image act as if it had found damage."""
    listing = subprocess.run(["losetup", "-nO", "NAME", "-j", image], capture_output=True, text=True, check=True)
    (device,) = listing.stdout.split()
    Path("/sys/fs/ext4", Path(device).name, "trigger_fs_error").write_text("a test")
