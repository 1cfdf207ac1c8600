"""Tests of disks mounted in a data directory, which a purge empties but never unmounts."""

import subprocess

import pytest

from kubus.cluster.machine.disks import entries_left_to_purge, is_deleted_except_container_mounts, user_disk_mounts
from kubus.cluster.purge.data_files import remove_data_dir
from kubus.cluster.purge.leftovers import MachineResources
from kubus.cluster.purge.purge import PurgeScope, plan_purge
from kubus.cluster.purge.removal import ActionKind
from kubus.runtime.system.deletion import NotOwnedError, remove_tree
from tests.kubus.cluster.command_runner import Kubus, unmount

pytestmark = pytest.mark.processes

DATA = "/var/lib/kubus"
DISKS = [DATA, f"{DATA}/actors", f"{DATA}/nodes/w1/containerd/root"]
OURS = [f"{DATA}/nodes/w1/pods/uid/volumes/kubernetes.io~secret/x", f"{DATA}/nodes/w1/containerd/state/a/rootfs"]


def test_user_disks_are_distinguished_from_cluster_mounts(tmp_path):
    assert user_disk_mounts(DATA, ["/", "/var/lib", *DISKS, *OURS, "/var/lib/kubus2"]) == set(DISKS)
    actions = plan_purge(
        PurgeScope(tmp_path, "0a1b", "kbr"),
        MachineResources(mounts=[f"{tmp_path}/actors", f"{tmp_path}/nodes/w1/pods/u/v"]),
    )
    assert [action.target for action in actions if action.verb is ActionKind.UNMOUNT] == [
        f"{tmp_path}/nodes/w1/pods/u/v"
    ]


def test_left_in_returns_topmost_entries_except_disks(tmp_path):
    (tmp_path / "actors" / "lost+found").mkdir(parents=True)
    (tmp_path / "actors" / "state@m1").mkdir()
    (tmp_path / "pki" / "deep").mkdir(parents=True)
    assert entries_left_to_purge(tmp_path, [f"{tmp_path}/actors"]) == [
        tmp_path / "actors" / "state@m1",
        tmp_path / "pki",
    ]
    assert entries_left_to_purge(tmp_path, [], [f"{tmp_path}/actors", f"{tmp_path}/pki/deep"]) == []


def test_deleted_data_dir_is_recognized_by_container_mounts_only(tmp_path):
    (tmp_path / "photos").mkdir()
    assert not is_deleted_except_container_mounts(tmp_path, [f"{tmp_path}/photos"])
    (tmp_path / "photos").rmdir()
    volume = tmp_path / "nodes" / "w1" / "pods" / "uid" / "volumes" / "x"
    volume.mkdir(parents=True)
    assert not is_deleted_except_container_mounts(tmp_path, [])
    assert is_deleted_except_container_mounts(tmp_path, [str(volume)])
    assert not is_deleted_except_container_mounts(tmp_path, [str(volume), f"{tmp_path}/nodes"])


@pytest.fixture
def disk(tmp_path):
    """Mount an empty file system with the entries that mke2fs creates."""
    path = tmp_path / "data"
    path.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "kubus-tests", path], check=True)
    (path / "lost+found").mkdir(mode=0o700)
    try:
        yield path
    finally:
        unmount(path)


@pytest.mark.real
def test_cluster_on_a_dedicated_disk_starts_and_is_purged(disk, tmp_path):
    kubus = Kubus(tmp_path)
    for _ in range(2):
        kubus.run("up", "--config", str(kubus.config), "--detach")
        assert (disk / "pki" / "ca.key").exists()
        output = kubus.run("down", "--purge").stdout
        assert f"The disk at {disk} is empty, and still mounted." in output
        assert [path.name for path in disk.iterdir()] == ["lost+found"]


@pytest.mark.real
def test_unrelated_mount_in_the_data_dir_is_not_deleted(disk):
    (disk / "precious").write_text("thesis")
    (disk.parent / "kubus-data-dir").touch()
    with pytest.raises(NotOwnedError, match="still mounted"):
        remove_data_dir(disk.parent)
    with pytest.raises(NotOwnedError, match="still mounted"):
        remove_tree(disk, inside=disk.parent)
    assert (disk / "precious").exists()
