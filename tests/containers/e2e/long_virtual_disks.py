"""The example of docs/reference/chaos.md, and what `long_data_safety.py` does not do to a virtual disk."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import kubus
from kubus.node import disk_images
from tests.containers.faults.disk_workload import READ_BOTH, WRITE_BOTH, DiskPods, loop_devices
from tests.support import traces
from tests.support.cluster import REAL_CONFIG, Cluster
from tests.support.ordinary_user import user_session
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

WRITER = "(while :; do echo $((i += 1)) | dd of=/data/count conv=fsync,notrunc; done) >/dev/null 2>&1 &"


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    need_real()
    cluster = Cluster(real=True, config=REAL_CONFIG + "default_storage_class: virtual-disk\n")
    try:
        cluster.up()
        yield cluster
    finally:
        cluster.purge()
        left = traces.of_cluster(cluster.data_dir, cluster.namespace)
        cluster.forget()
    assert left == []


def test_the_example_of_the_guide(cluster: Cluster):
    cluster.apply(examples("storage.md", "Using a volume")[0])
    (script,) = examples("chaos.md", "Losing power")
    assert cluster.run(sys.executable, "-c", script).stdout.split() == ["synced"]


def test_a_busy_disk_is_saved_and_a_stalled_one_is_purged(cluster: Cluster, tmp_path: Path):
    with kubus.connect(cluster.data_dir) as client:
        pods = DiskPods(cluster, client)
        pods.start("a")
        image = pods.image("a")
        pods.shell("a", f"{WRITE_BOTH}; {WRITER}")
        count = int(eventually(lambda: pods.shell("a", "cat /data/count; true"), "the Pod writes"))
    cluster.kubus("snapshot", "save", str(tmp_path / "saved"), "--volumes")
    with disk_images.open_if_mounted(image) as file_system:
        file_system.freeze()  # as after the death of a stall's kubelet, worker and guard
    cluster.purge()
    eventually(lambda: not loop_devices(image.parent.name), "the loop device is free")
    cluster.kubus("snapshot", "restore", str(tmp_path / "saved"))
    assert image.stat().st_blocks * 512 < image.stat().st_size / 2
    cluster.up()
    read = ("exec", "a", "--", "sh", "-c", f"cat /data/count; {READ_BOTH}")
    restored_count, *texts = eventually(lambda: cluster.kubectl(*read), "the Pod runs", 60).split()
    assert texts == ["synced", "unsynced"]
    assert int(restored_count) >= count


def test_a_rootless_node_says_why_it_has_no_virtual_disks():
    def run(line: str, text: str = "") -> str:
        words = user.inside(["bash", "-ec", line])
        return subprocess.check_output(words, env=user.environment(), cwd=user.home, input=text, text=True)

    need_real()
    manifest = examples("storage.md", "Using a volume")[0].replace(
        "{accessModes", "{storageClassName: virtual-disk, accessModes"
    )
    with user_session() as user:
        try:
            run("kubus up --detach; kubus kubeconfig -o config")
            run("kubectl --kubeconfig config apply -f -", manifest)
            eventually(lambda: "virtual disks need root" in run("kubus trace statefulset/notes"), "it says why", 30)
        finally:
            run("kubus down --purge --yes")
