"""Tests for hiding the cluster's keys from hostPath mounts."""

from pathlib import Path

import pytest

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.volumes.cluster_keys import ClusterKeyMasker, paths_exposing_directory
from kubus.actors.kubelet.volumes.volumes import Volumes
from kubus.runtime.system import mountinfo
from kubus.runtime.system.mountinfo import parse_mountinfo
from tests.actors.kubelet.sample_pods import container, pod

TABLE = """\
21 1 254:0 / / rw,relatime - ext4 /dev/vda rw
22 21 0:20 / /proc rw - proc proc rw
30 21 254:16 / /var/lib rw shared:1 - ext4 /dev/vdb rw
31 21 254:16 / /mnt/whole\\040disk rw - ext4 /dev/vdb rw
32 21 254:16 /kubus/pki /srv/keys rw - ext4 /dev/vdb rw
33 21 254:16 /kubus/pki/bus /srv/bus rw - ext4 /dev/vdb rw
34 21 254:0 /home /kubus rw - ext4 /dev/vda rw
"""


def test_all_mounted_paths_of_a_directory_are_found():
    assert paths_exposing_directory("/var/lib/kubus/pki", parse_mountinfo(TABLE)) == {
        "/var/lib/kubus/pki",
        "/mnt/whole disk/kubus/pki",
        "/srv/keys",
        "/srv/bus",
    }
    assert paths_exposing_directory("/etc", parse_mountinfo(TABLE)) == {"/etc"}


@pytest.fixture
def data(tmp_path: Path) -> Path:
    (tmp_path / "data/pki/bus").mkdir(parents=True)
    (tmp_path / "data/volumes/pvc-1").mkdir(parents=True)
    (tmp_path / "data/run").mkdir()
    (tmp_path / "data/admin").mkdir()
    (tmp_path / "link").symlink_to(tmp_path / "data")
    return tmp_path / "data"


@pytest.fixture
def keys(data: Path, tmp_path: Path) -> ClusterKeyMasker:
    secret = (data / "pki", data / "admin", data / "not-made-yet")
    return ClusterKeyMasker(secret, [data / "run"], tmp_path / "nothing")


def covered(keys: ClusterKeyMasker, source: Path) -> list[str]:
    return [mount.container_path for mount in keys.mounts_hiding_cluster_keys(source, "/host")]


def test_keys_are_masked_when_a_parent_directory_is_mounted(keys, data, tmp_path):
    inside = ("admin", "pki", "run")
    assert covered(keys, data) == covered(keys, tmp_path / "link") == [f"/host/{name}" for name in inside]
    assert covered(keys, tmp_path) == [f"/host/data/{name}" for name in inside]
    assert covered(keys, Path("/")) == [f"/host{data}/{name}" for name in inside]
    assert list((tmp_path / "nothing").iterdir()) == []


def test_unrelated_host_paths_are_not_masked(keys, data):
    for free in (data / "volumes/pvc-1", data / "run", Path("/etc"), data / "pki-of-others"):
        assert covered(keys, free) == []


@pytest.mark.parametrize("path", ["pki", "pki/bus", "pki/bus/made-by-DirectoryOrCreate", "admin", "../link/pki"])
def test_mounting_the_keys_directly_is_rejected(keys, data, path):
    with pytest.raises(ConfigError, match="would expose the cluster's keys"):
        keys.mounts_hiding_cluster_keys(data / path, "/host")


def test_keys_are_protected_through_other_mount_points(keys, data, tmp_path, monkeypatch):
    table = tmp_path / "mountinfo"
    table.write_text(f"21 1 254:0 / / rw - ext4 a rw\n22 21 254:0 {data} /mnt/again rw - ext4 a rw\n")
    monkeypatch.setattr(mountinfo, "OWN_TABLE", table)
    assert covered(keys, Path("/mnt")) == ["/host/again/admin", "/host/again/pki", "/host/again/run"]
    with pytest.raises(ConfigError):
        keys.mounts_hiding_cluster_keys(Path("/mnt/again/pki"), "/host")


def test_keys_are_masked_only_for_unprivileged_containers(keys, data, tmp_path):
    volumes = Volumes(KubeletPaths(tmp_path), lambda uid, name: None, None, keys)
    having = pod(volumes=[{"name": "v", "hostPath": {"path": str(data)}}])
    mount = {"name": "v", "mountPath": "/host"}

    def paths(**fields):
        return [each.container_path for each in volumes.mounts(having, container(volumeMounts=[mount], **fields), {})]

    assert paths() == ["/host", "/host/admin", "/host/pki", "/host/run"]
    assert paths(securityContext={"privileged": True}) == ["/host"]
