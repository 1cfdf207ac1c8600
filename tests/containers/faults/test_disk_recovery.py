"""Virtual disks that fail, on a node whose volume store is a small file system."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

import kubus
from kubus.node import disk_images
from tests.containers.faults.disk_workload import WRITE_BOTH, DiskPods, report_error
from tests.support.cluster import Cluster
from tests.support.full_disk import full_disk
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(180)]
WAIT_S = 60  # a failed mount and a second restart are each retried after 10 s


@pytest.fixture(scope="module")
def pods() -> Iterator[DiskPods]:
    need_real()
    cluster = Cluster(real=True)
    (store := cluster.data_dir / "volumes").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", store], check=True)
    try:
        cluster.up()
        with kubus.connect(cluster.data_dir) as client:
            yield DiskPods(cluster, client)
    finally:
        cluster.purge()
        subprocess.run(["umount", store], check=True)
        cluster.forget()


def events(pods: DiskPods, name: str) -> str:
    return pods.cluster.kubectl("get", "events", f"--field-selector=involvedObject.name={name}")


def restarts(pods: DiskPods, name: str) -> int:
    return pods.cluster.get("pod", name)["status"]["containerStatuses"][0]["restartCount"]


def wait_until_recovered(pods: DiskPods, name: str) -> None:
    eventually(lambda: "VolumeRecovered" in events(pods, name) and restarts(pods, name), "it has recovered", WAIT_S)
    pods.wait(name)
    assert "VolumeFailed" in events(pods, name)
    assert pods.shell(name, "cat /below/synced") == "synced"


def test_a_shared_disk_recovers_when_the_machine_has_space_again(pods: DiskPods, tmp_path: Path):
    pods.start("a")
    pods.start("b", claim="a")
    pods.shell("a", WRITE_BOTH)
    with full_disk(pods.cluster.data_dir / "volumes"):
        assert "Read-only" in pods.shell("a", "for i in $(seq 20); do touch /data/$i; sync -f /data; done 2>&1; true")
        eventually(lambda: "when you free up space" in events(pods, "a"), "the Pod says what it waits for")
        saved = pods.cluster.kubus("snapshot", "save", str(tmp_path / "saved"), "--volumes")
        assert "can lack writes that were not synced" in saved.stderr
        pods.cluster.kubus("snapshot", "verify", str(tmp_path / "saved"))
        assert pods.shell("b", "cat /below/synced") == "synced"
        pods.cluster.kubus("kill", "kubelet@w1")
    for name in "ab":
        wait_until_recovered(pods, name)
        pods.shell(name, WRITE_BOTH)
    assert [restarts(pods, name) for name in "ab"] == [1, 1]


def test_a_disk_that_fails_after_its_last_write_recovers(pods: DiskPods):
    pods.start("idle")
    pods.shell("idle", WRITE_BOTH + "; sync -f /data")
    with full_disk(pods.cluster.data_dir / "volumes"):
        pods.shell("idle", "mkdir /data/last")
        eventually(lambda: "VolumeFailed" in events(pods, "idle"), "the kubelet notices", WAIT_S)
    wait_until_recovered(pods, "idle")


def test_a_shutdown_that_is_no_power_loss_is_a_failure(pods: DiskPods):
    pods.start("off")
    pods.shell("off", WRITE_BOTH)
    with disk_images.open_if_mounted(pods.image("off")) as file_system:
        file_system.shut_down()
    wait_until_recovered(pods, "off")


def test_a_disk_recovers_during_a_fault_which_then_continues(pods: DiskPods):
    pods.start("filled")
    pods.shell("filled", WRITE_BOTH)
    with pods.client.fill_disk("name=filled"):
        report_error(pods.image("filled"))
        wait_until_recovered(pods, "filled")
        eventually(lambda: "No space" in pods.shell("filled", "(echo more >/data/$$) 2>&1; true"), "it is full again")
    pods.shell("filled", WRITE_BOTH)


def test_a_snapshot_of_a_grown_disk_has_no_deleted_files(pods: DiskPods, tmp_path: Path):
    pods.start("grown")
    pods.cluster.kubectl("delete", "pod", "grown")
    eventually(lambda: disk_images.grow(pods.image("grown"), 20 * 2**30), "it has grown")
    pods.start("grown", claim="grown")
    pods.shell("grown", "yes deleted-row | head -c 5000000 >/data/old; sync -f /data")
    pods.shell("grown", "rm /data/old; echo kept-row >/data/new")
    pods.cluster.kubus("snapshot", "save", str(tmp_path / "saved"), "--volumes")
    assert [row in (tmp_path / "saved").read_bytes() for row in (b"deleted-row", b"kept-row")] == [False, True]
