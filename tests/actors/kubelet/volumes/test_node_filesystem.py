"""With `private_host_paths`, volumes reach the machine's files only through the node's mounts."""

import asyncio
import os
from pathlib import Path
from typing import Any

import pytest

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.environment.environment import PodEnvironment
from kubus.actors.kubelet.messages import RemoveVolumeRequest
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.runtime.runtime import Mount
from kubus.actors.kubelet.volumes.claims import VolumeLocation
from kubus.actors.kubelet.volumes.node_filesystem import NodeFilesystem
from kubus.actors.kubelet.volumes.store_requests import HostPathRemovalHandler
from kubus.actors.kubelet.volumes.volumes import VolumeError, Volumes
from kubus.api.config import MountConfig
from kubus.bus import RemoteError
from kubus.node import mounting
from kubus.runtime.linux import libc
from kubus.runtime.system import deletion
from tests.actors.kubelet.sample_pods import container, pod
from tests.support.real_tier import need_real


@pytest.fixture
def node(tmp_path: Path) -> NodeFilesystem:
    mounts = [
        MountConfig(f"{tmp_path}/shared", "/tmp/outer/shared"),
        MountConfig(f"{tmp_path}/frozen", "/var/run/frozen", read_only=True),
    ]
    node = NodeFilesystem(KubeletPaths(tmp_path / "w1"), mounts)
    links = {"/opt/absolute": "/home", "/opt/up": "../" * 20, "/opt/loop": "loop", "/tmp/outer/shared/out": "../next"}
    for path, target in links.items():
        node.resolve(path).path.symlink_to(target)
    return node


def mounts_of(node: NodeFilesystem, source: str | VolumeLocation, kind: str = "", **mount: Any) -> list[Mount]:
    location = None if isinstance(source, str) else source
    volume = {"persistentVolumeClaim": {"claimName": "c"}} if location else {"hostPath": {"path": source, "type": kind}}
    security = {"privileged": mount.pop("privileged", False)}
    user = container("user", volumeMounts=[{"name": "v", "mountPath": "/v", **mount}], securityContext=security)
    spec = pod(user, volumes=[{"name": "v", **volume}], securityContext={"fsGroup": os.getgid()})
    volumes = Volumes(KubeletPaths(node.root.parent), lambda uid, name: location, None, filesystem=node)
    volumes.prepare(spec, PodEnvironment(lookup=lambda kind, name: None), str)
    return volumes.mounts(spec, user, {})


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("//data/./a/", "w1/rootfs/data/a"),
        ("../../data", "w1/rootfs/data"),
        ("/opt/absolute/a", "w1/rootfs/home/a"),
        ("/opt/absolute/../a", "w1/rootfs/a"),
        ("/opt/up/a", "w1/rootfs/a"),
        ("/dev/shm/a", "w1/rootfs/dev/shm/a"),
        ("/tmp/outer/shared/a", "shared/a"),
        ("/tmp/outer/shared2", "w1/rootfs/tmp/outer/shared2"),
        ("/tmp/outer/shared/out", "w1/rootfs/tmp/outer/next"),
        ("/var/run/frozen", "frozen"),
        ("/run/frozen/../a", "w1/rootfs/run/a"),
        ("/var/lib/kubelet/plugins", "w1/plugins"),
    ],
)
def test_a_path_is_resolved_within_the_node(node: NodeFilesystem, tmp_path: Path, path: str, expected: str):
    assert node.resolve(path).path == tmp_path / expected


def test_volumes_are_created_and_owned_on_the_node(node: NodeFilesystem, tmp_path: Path):
    outside = tmp_path / "outside"
    outside.mkdir(mode=0o700)
    inside, local = Path(f"{node.root}{outside}"), VolumeLocation(outside, "Directory", is_owned=True, name="pv")
    with pytest.raises(VolumeError, match=f"the local volume's path {outside} does not exist"):
        mounts_of(node, local)
    for source in (str(outside), VolumeLocation(outside), local):
        assert mounts_of(node, source, "DirectoryOrCreate") == [Mount(str(inside), "/v")]
    assert (inside.stat().st_mode & 0o070, outside.stat().st_mode & 0o070) == (0o070, 0)
    assert mounts_of(node, VolumeLocation(outside, if_lost="of the class standard")) == [Mount(str(outside), "/v")]


def test_a_local_volume_cannot_be_a_regular_file(node: NodeFilesystem):
    node.resolve("/opt/file").path.touch()
    with pytest.raises(VolumeError, match="local volume's path /opt/file is neither a directory nor a block device"):
        mounts_of(node, VolumeLocation(Path("/opt/file"), "Directory", is_owned=True, name="pv"))


def test_a_read_only_mount_stays_unchanged(node: NodeFilesystem, tmp_path: Path):
    frozen = str(tmp_path / "frozen")
    assert mounts_of(node, "/run/frozen", privileged=True) == [Mount(frozen, "/v", readonly=True)]
    assert mounts_of(node, "/run", subPath="frozen") == [Mount(frozen, "/v", readonly=True)]
    assert mounts_of(node, "/run")[1:] == [Mount(frozen, "/v/frozen", readonly=True)]
    for kind in ("", "DirectoryOrCreate", "FileOrCreate"):
        with pytest.raises(VolumeError, match="read-only mount"):
            mounts_of(node, "/run/frozen/new", kind)
    with pytest.raises(ConfigError, match="read-only mount"):
        mounts_of(node, "/run/frozen", subPath="new")
    assert os.listdir(frozen) == []


def test_only_a_privileged_container_writes_to_the_kernel(node: NodeFilesystem):
    assert [mounts_of(node, "/dev/null", privileged=flag)[0].readonly for flag in (False, True)] == [True, False]


def test_a_link_loop_and_a_subpath_outside_the_volume_are_errors(node: NodeFilesystem):
    with pytest.raises(VolumeError, match="symbolic links"):
        mounts_of(node, "/opt/loop")
    with pytest.raises(ConfigError, match="outside its volume"):
        mounts_of(node, "/opt", subPath="absolute")


def test_reclaiming_a_volume_deletes_only_files_of_the_node(node: NodeFilesystem, tmp_path: Path):
    def remove(path: str) -> None:
        asyncio.run(HostPathRemovalHandler(node).remove(RemoveVolumeRequest(path), None))

    private = node.resolve("/tmp/outer").path
    for path in ("/tmp/outer/shared", "/tmp/outer/shared/out", "/opt/absolute"):
        with pytest.raises(RemoteError, match="refusing to remove"):
            remove(path)
    assert private.exists()
    remove("/tmp/outer")
    assert not private.exists() and os.listdir(tmp_path / "shared") == ["out"]


@pytest.mark.real
def test_removing_a_subpath_keeps_the_mounts_below_its_source(node: NodeFilesystem, tmp_path: Path):
    need_real()
    shared, disk = tmp_path / "shared", tmp_path / "shared/data/disk"
    try:
        mounting.mount_tmpfs(shared)
        libc.mount("", shared, libc.MS_SHARED)  # as systemd does for all mounts
        disk.mkdir(parents=True)
        mounting.mount_tmpfs(disk)
        (mount,) = mounts_of(node, "/tmp/outer/shared", subPath="data")
        assert os.path.ismount(f"{mount.host_path}/disk")
        deletion.unmount_tree(tmp_path / "w1", inside=tmp_path)
        assert os.path.ismount(disk)
    finally:
        deletion.unmount_tree(tmp_path, inside=tmp_path.parent)
