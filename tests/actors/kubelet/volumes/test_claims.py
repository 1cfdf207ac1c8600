"""Tests for resolving PVCs to node paths, and for fsGroup ownership."""

import asyncio
import os
import stat
from pathlib import Path
from typing import Any

import pytest

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.volumes import nfs
from kubus.actors.kubelet.volumes.claims import (
    ClaimNotReadyError,
    PvcResolver,
    VolumeLocation,
    check_claim,
    claim_volumes,
    volume_location,
    with_mount_path,
)
from kubus.actors.kubelet.volumes.ownership import apply_fs_group_on_first_mount, set_volume_ownership
from tests.actors.kubelet.sample_pods import container, pod

CLAIM = {"metadata": {"name": "data", "uid": "c1"}, "spec": {"volumeName": "pv"}, "status": {"phase": "Bound"}}
OPTIONS = "volume.beta.kubernetes.io/mount-options"
NODE = {"metadata": {"name": "w1", "labels": {"kubernetes.io/hostname": "w1"}}}


def volume(annotations: dict[str, str] | None = None, **spec: Any) -> dict[str, Any]:
    metadata = {"name": "pv", "uid": "v1", "annotations": annotations or {}}
    return {"metadata": metadata, "spec": {"claimRef": {"uid": "c1"}, **spec}}


def only_on(name: str) -> dict[str, Any]:
    match = [{"key": "kubernetes.io/hostname", "operator": "In", "values": [name]}]
    return {"required": {"nodeSelectorTerms": [{"matchExpressions": match}]}}


def test_pvcs_of_a_pod_are_listed() -> None:
    volumes = [
        {"name": "a", "persistentVolumeClaim": {"claimName": "data", "readOnly": True}},
        {"name": "b", "ephemeral": {"volumeClaimTemplate": {}}},
        {"name": "c", "emptyDir": {}},
    ]
    assert claim_volumes(pod(volumes=volumes)) == {"a": ("data", True), "b": ("p-b", False)}


@pytest.mark.parametrize(
    ("claim", "why"),
    [
        (None, "not found"),
        (CLAIM | {"status": {"phase": "Pending"}}, "PVC is not bound"),
        (CLAIM | {"spec": {}}, "PVC is not bound"),
        (CLAIM | {"metadata": {"name": "data", "deletionTimestamp": "x"}}, "PVC is being deleted"),
    ],
)
def test_unusable_pvc_is_not_ready(claim: dict[str, Any] | None, why: str) -> None:
    with pytest.raises(ClaimNotReadyError, match=why):
        check_claim(pod(), "data", claim)
    assert check_claim(pod(), "data", CLAIM) == "pv"


def test_a_volume_is_found_at_its_path_on_the_node() -> None:
    host = volume(hostPath={"path": "/srv", "type": "Directory"})
    assert volume_location(CLAIM, host, NODE, True) == VolumeLocation(Path("/srv"), "Directory", readonly=True)
    local = volume(local={"path": "/mnt/disk"}, nodeAffinity=only_on("w1"))
    assert volume_location(CLAIM, local, NODE, False) == VolumeLocation(
        Path("/mnt/disk"), "Directory", is_owned=True, name="pv"
    )
    block = volume(local={"path": "/dev/loop0"}, volumeMode="Block")
    assert volume_location(CLAIM, block, NODE, False) == VolumeLocation(
        Path("/dev/loop0"), "BlockDevice", is_block=True
    )


def test_annotation_sets_the_mount_options_of_any_volume() -> None:
    local = volume_location(CLAIM, volume({OPTIONS: "ro, noexec"}, local={"path": "/x"}), NODE, False)
    assert (local.readonly, local.options) == (True, ("ro", "noexec"))
    csi = volume_location(CLAIM, volume({OPTIONS: "noexec"}, csi={"driver": "d", "volumeHandle": "h"}), NODE, False)
    assert csi.csi.options == ("noexec",)


def test_csi_volume_is_located_in_the_pod_directory() -> None:
    places, source = KubeletPaths(Path("/w1")), {"driver": "d", "volumeHandle": "h"}
    found = with_mount_path(volume_location(CLAIM, volume(csi=source), NODE, True), places, "u1")
    assert (found.path, found.readonly) == (Path("/w1/pods/u1/volumes/kubernetes.io~csi/pv/mount"), True)
    device = with_mount_path(volume_location(CLAIM, volume(csi=source, volumeMode="Block"), NODE, False), places, "u1")
    assert (device.path.name, device.kind, device.is_block) == ("device", "BlockDevice", True)


@pytest.mark.parametrize(
    ("found", "why"),
    [
        (volume(claimRef={"uid": "other"}, hostPath={"path": "/x"}), "not bound to this claim"),
        (volume(local={"path": "/x"}, nodeAffinity=only_on("w2")), "NodeAffinity check failed"),
        (volume(volumeMode="Block", nfs={"server": "x", "path": "/"}), "no volume plugin matched for block"),
        (volume(hostPath={"path": "/x"}, mountOptions=["noexec"]), "mount options are not supported"),
        (volume({OPTIONS: "ro"}, hostPath={"path": "/x"}), "mount options are not supported"),
        (volume(fc={"wwids": ["a"]}), "no volume plugin matched"),
    ],
)
def test_a_claim_whose_volume_is_not_usable_here_is_refused(found: dict[str, Any], why: str) -> None:
    with pytest.raises(ClaimNotReadyError, match=why):
        volume_location(CLAIM, found, NODE, False)


def test_fs_group_sets_group_ownership(tmp_path: Path) -> None:
    (tmp_path / "d").mkdir(mode=0o700)
    (tmp_path / "d" / "f").touch(mode=0o600)
    (tmp_path / "link").symlink_to("/etc/passwd")
    group = os.getgid()
    set_volume_ownership(tmp_path, group)
    assert stat.S_IMODE((tmp_path / "d").stat().st_mode) == 0o2770
    assert stat.S_IMODE((tmp_path / "d" / "f").stat().st_mode) == 0o660
    (tmp_path / "d" / "f").chmod(0o600)
    set_volume_ownership(tmp_path, group, "OnRootMismatch")
    assert stat.S_IMODE((tmp_path / "d" / "f").stat().st_mode) == 0o600, "the root is as it shall be: nothing is walked"


def test_fs_group_follows_a_link_to_the_directory_of_a_local_volume(tmp_path: Path) -> None:
    (tmp_path / "disk").mkdir(mode=0o700)
    (tmp_path / "link").symlink_to("disk")
    apply_fs_group_on_first_mount(
        KubeletPaths(tmp_path / "kubelet"), "u", "pv", tmp_path / "link", os.getgid(), "Always"
    )
    assert stat.S_IMODE((tmp_path / "disk").stat().st_mode) == 0o2770


def using(name: str, **status: Any) -> dict[str, Any]:
    mounting = container("c", volumeMounts=[{"name": "v", "mountPath": "/v"}])
    made = pod(mounting, volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
    metadata = {
        "name": name,
        "namespace": "default",
        "uid": f"uid-{name}",
        "creationTimestamp": f"2026-01-01T00:0{name}Z",
    }
    return made | {"metadata": metadata, "status": status}


class OneVolume:
    async def get(self, kind: str, name: str) -> dict[str, Any]:
        return volume(hostPath={"path": "/srv"})


def test_read_write_once_pod_pvc_stays_with_its_first_pod() -> None:
    """This holds in any sync order after a kubelet restart. The next Pod gets the PVC when the first terminates."""
    claim = CLAIM | {"spec": {"volumeName": "pv", "accessModes": ["ReadWriteOncePod"]}}
    early, late = using("1"), using("2", containerStatuses=[{"name": "c", "containerID": "containerd://1"}])
    there = [early, late]
    woken: list[str] = []
    places = KubeletPaths(Path("/data/nodes/w1"))
    claims = PvcResolver(OneVolume(), lambda *key: claim, lambda: NODE, lambda: there, woken.append, places)  # type: ignore[arg-type]

    async def scenario() -> None:
        with pytest.raises(
            ClaimNotReadyError,
            match="volume uses the ReadWriteOncePod access mode and is already in use by another pod",
        ):
            await claims.resolve(early)
        await claims.resolve(late)
        there.remove(late)
        claims.release("uid-2")
        assert woken == ["uid-1"]
        await claims.resolve(early)
        there.append(late)
        await claims.resolve(early)

    asyncio.run(scenario())
    assert claims.location("uid-1", "v") == VolumeLocation(Path("/srv"))


def test_inline_share_and_persistent_volume_of_one_name_have_different_mount_points() -> None:
    class OneShare:
        async def get(self, kind: str, name: str) -> dict[str, Any]:
            return volume(nfs={"server": "a", "path": "/"}, mountOptions=["hard, ro", "noexec"])

    user = using("1")
    user["spec"]["volumes"].append({"name": "pv", "nfs": {"server": "b", "path": "/"}})
    paths = KubeletPaths(Path("/data/nodes/w1"))
    claims = PvcResolver(OneShare(), lambda *key: CLAIM, lambda: NODE, list, print, paths)  # type: ignore[arg-type]
    for _ in range(2):
        asyncio.run(claims.resolve(user))
        assert [(each.path.name, each.share, each.readonly) for each in claims.locations("uid-1")] == [
            ("pv~pv", nfs.Share("a", "/", ("hard", "ro", "noexec")), True),
            ("pv", nfs.Share("b", "/"), False),
        ]


@pytest.mark.parametrize("share", [nfs.Share("-f", "/"), nfs.Share("a", "/\0")])
def test_share_that_is_no_valid_argument_is_refused(share: nfs.Share, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="is invalid"):
        asyncio.run(nfs.mount(share, tmp_path / "share"))


def test_files_at_the_mount_point_of_a_share_stop_the_removal(tmp_path: Path) -> None:
    (tmp_path / "share/files").mkdir(parents=True)
    with pytest.raises(OSError, match="not empty"):
        nfs.remove_mount_points(tmp_path)
