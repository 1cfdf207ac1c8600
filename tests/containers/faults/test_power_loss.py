"""A new cluster loses power, and restarts from the data that was synced to disk.

The data directory is on an ext4 disk image. The ioctl EXT4_IOC_SHUTDOWN discards all unwritten data, as a power loss
does.
"""

import fcntl
import os
import struct
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kubus.api.machine.network import bridge_name
from kubus.cluster.purge import purge
from kubus.cluster.purge.leftovers import find_machine_resources
from kubus.cluster.purge.removal import ActionKind, PurgeAction, execute_actions
from kubus.cluster.up.records import recorded_config
from tests.judges.conformance.access import enter
from tests.support import traces
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.processes import kill
from tests.support.real_tier import need_program, need_real

pytestmark = [pytest.mark.real, pytest.mark.chaos, pytest.mark.timeout(300)]

SHUTDOWN = 0x8004587D  # EXT4_IOC_SHUTDOWN, _IOR('X', 125, __u32)
WITHOUT_LOG = struct.pack("I", 2)  # EXT4_GOING_FLAGS_NOLOGFLUSH
ENDS_WITH_THE_MACHINE = (
    ActionKind.KILL,
    ActionKind.UNMOUNT,
    ActionKind.DELETE_LINK,
    ActionKind.DELETE_TABLE,
    ActionKind.REMOVE_CGROUP,
)
POD = """
apiVersion: v1
kind: Pod
metadata: {name: lit}
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - {name: it, image: kubus.local/toolbox, command: [sh, -c, "ls /bin/busybox && sleep 100000"]}
"""


class Disk:
    """A file system on which a power loss can be simulated."""

    def __init__(self, at: Path):
        self.at, self._image = at, at.with_name(f"{at.name}.image")
        subprocess.run(["truncate", "-s", "4G", self._image], check=True)
        subprocess.run([need_program("mkfs.ext4", "e2fsprogs"), "-q", self._image], check=True)
        self.mount()

    def mount(self) -> None:
        subprocess.run(["mount", "-o", "loop", self._image, self.at], check=True)

    def lose_power(self) -> None:
        folder = os.open(self.at, os.O_RDONLY)
        try:
            fcntl.ioctl(folder, SHUTDOWN, WITHOUT_LOG)
        finally:
            os.close(folder)

    def unmount(self) -> None:
        """Unmount the file system, and wait until no other mount namespace uses it."""
        unmount = ["umount", self.at]
        eventually(lambda: subprocess.run(unmount, check=True), "nothing uses the disk any more")
        self.at.rmdir()  # removes the copies of the mount in namespaces that other tests have created meanwhile
        self.at.mkdir()
        eventually(lambda: not self._devices(), "nobody has the disk any more")

    def _devices(self) -> str:
        return subprocess.run(["losetup", "-j", self._image], check=True, capture_output=True, text=True).stdout

    def remove(self) -> None:
        self.unmount()
        self._image.unlink()


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    need_real()
    cluster = Cluster(real=True)
    disk = Disk(cluster.data_dir)
    cluster.disk = disk
    try:
        yield cluster
    finally:
        cluster.purge()
        disk.remove()
        left = traces.of_cluster(cluster.data_dir, cluster.namespace)
        cluster.forget()
        assert left == []


def inside(cluster: Cluster, work):
    """Run a command in the cluster's network namespace."""

    def do():
        enter(cluster.namespace)
        return work()

    with ThreadPoolExecutor(1) as aside:
        return aside.submit(do).result()


def what_runs(cluster: Cluster) -> list[PurgeAction]:
    """Return the cluster's resources that a power loss would remove."""
    config = recorded_config(cluster.data_dir)
    assert config is not None
    path = cluster.data_dir
    scope = purge.PurgeScope(
        path, purge.instance_id(path), bridge_name(path, config), purge.node_containerd_paths(path)
    )
    actions = purge.plan_purge(scope, find_machine_resources(scope.instance, scope.nodes))
    return [action for action in actions if action.verb in ENDS_WITH_THE_MACHINE]


def lose_power(cluster: Cluster) -> None:
    status = cluster.status()
    pids = [status["supervisor"]["pid"], *(actor["pid"] for actor in status["actors"])]
    actions = inside(cluster, lambda: what_runs(cluster))
    cluster.disk.lose_power()
    kill(pids)
    assert inside(cluster, lambda: execute_actions(actions)) == []
    cluster.disk.unmount()
    cluster.disk.mount()


def test_new_cluster_recovers_from_a_power_loss(cluster: Cluster, tmp_path: Path):
    cluster.up()
    cluster.apply(POD)
    cluster.kubectl("create", "configmap", "kept")
    cluster.kubectl("wait", "--for=condition=Ready", "pod/lit", "--timeout=60s")
    (tmp_path / "Dockerfile").write_text("FROM kubus.local/toolbox\nCOPY Dockerfile /\n")
    cluster.kubus("image", "build", str(tmp_path), "kubus.local/built:1")
    lose_power(cluster)
    cluster.kubus("up", "--detach", limit_s=180)  # without --config: that is on the disk, too
    assert cluster.kubectl("get", "configmap", "kept", "-o", "name") == "configmap/kept\n"
    cluster.kubectl("wait", "--for=condition=Ready", "pod/lit", "--timeout=60s")
    cluster.kubectl("run", "built", "--image=kubus.local/built:1", "--restart=Never", "--", "cat", "/Dockerfile")
    cluster.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/built", "--timeout=50s")
    assert cluster.kubectl("logs", "built") == (tmp_path / "Dockerfile").read_text()
