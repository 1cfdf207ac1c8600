"""Tests for translating API objects into CSI requests, without a driver or an API server."""

from pathlib import Path
from typing import Any

import pytest

from kubus.actors.kubelet.plugins.plugin import CSI, Plugin, PluginRejectedError
from kubus.actors.kubelet.plugins.proto import csi_pb2 as csi
from kubus.actors.kubelet.volumes.csi import csi_node, csi_volume, requests
from kubus.actors.kubelet.volumes.csi.csi_node import NODE_ID_ANNOTATION, NodeInfo
from kubus.actors.kubelet.volumes.csi.csi_volume import CsiVolume, InvalidVolumeError
from kubus.actors.kubelet.volumes.csi.drivers import validate_plugin
from tests.actors.kubelet.sample_pods import pod

Able = csi.NodeServiceCapability.RPC
Mode = csi.VolumeCapability.AccessMode
DISK = CsiVolume("pv", "disk.example.com", "vol-1", fs_type="ext4")


def driver(**spec: Any) -> dict[str, Any]:
    return {"metadata": {"name": "disk.example.com"}, "spec": spec}


def test_persistent_volume_is_translated_for_the_driver() -> None:
    secret = {"name": "key", "namespace": "storage"}
    source = {"driver": "d", "volumeHandle": "h", "fsType": "xfs", "volumeAttributes": {"a": "1"},
              "nodeStageSecretRef": secret}  # fmt: skip
    spec = {
        "csi": source,
        "mountOptions": ["noatime"],
        "accessModes": ["ReadWriteMany"],
        "capacity": {"storage": "1Gi"},
    }
    found = csi_volume.from_persistent_volume({"metadata": {"name": "pv"}, "spec": spec}, True)
    assert found == CsiVolume(
        "pv", "d", "h", "xfs", {"a": "1"}, ("ReadWriteMany",), ("noatime",), readonly=True,
        stage_secret=("storage", "key"),
    )  # fmt: skip
    assert found.unique_name == "kubernetes.io/csi/d^h"


def test_inline_volume_has_a_unique_handle() -> None:
    source = {"name": "v", "csi": {"driver": "d", "nodePublishSecretRef": {"name": "key"}, "readOnly": True}}
    one, same = (csi_volume.from_inline_volume(pod(), source) for _ in range(2))
    other = csi_volume.from_inline_volume(pod(), source | {"name": "w"})
    assert one == same and one.handle != other.handle
    assert (one.is_inline, one.readonly, one.publish_secret) == (True, True, ("default", "key"))


@pytest.mark.parametrize(
    ("volume", "wishes", "given"),
    [
        (DISK, None, True),
        (CsiVolume("pv", "d", "h"), None, False),
        (CsiVolume("pv", "d", "h", "ext4", access_modes=("ReadWriteMany",)), None, False),
        (CsiVolume("pv", "d", "h", access_modes=("ReadWriteMany",)), driver(fsGroupPolicy="File"), True),
        (DISK, driver(fsGroupPolicy="None"), False),
        (CsiVolume("pv", "d", "h", "ext4", readonly=True), driver(fsGroupPolicy="File"), False),
        (CsiVolume("pv", "d", "h", is_block=True), driver(fsGroupPolicy="File"), False),
    ],
)
def test_fs_group_follows_the_drivers_policy(volume: CsiVolume, wishes: Any, given: bool) -> None:
    assert csi_volume.supports_fs_group(volume, wishes) is given


def test_attachment_follows_attach_required() -> None:
    inline = csi_volume.from_inline_volume(pod(), {"name": "v", "csi": {"driver": "d"}})
    assert csi_volume.must_be_attached(DISK, None), "Kubernetes attaches volumes by default"
    assert not csi_volume.must_be_attached(DISK, driver(attachRequired=False))
    assert not csi_volume.must_be_attached(inline, driver(attachRequired=True))


def test_unsupported_lifecycle_mode_is_rejected() -> None:
    inline = csi_volume.from_inline_volume(pod(), {"name": "v", "csi": {"driver": "d"}})
    csi_volume.check_lifecycle_mode(DISK, None)
    csi_volume.check_lifecycle_mode(inline, driver(volumeLifecycleModes=["Ephemeral"]))
    with pytest.raises(
        InvalidVolumeError, match=r'volume mode "Ephemeral" not supported by driver d \(no CSIDriver object\)'
    ):
        csi_volume.check_lifecycle_mode(inline, None)
    with pytest.raises(InvalidVolumeError, match=r'"Persistent" not supported by .* \(only supports \["Ephemeral"\]\)'):
        csi_volume.check_lifecycle_mode(DISK, driver(volumeLifecycleModes=["Ephemeral"]))


def test_pod_info_is_passed_if_the_driver_requests_it() -> None:
    assert csi_volume.pod_attributes(pod(), DISK, driver(podInfoOnMount=False)) == {}
    attributes = csi_volume.pod_attributes(pod(), DISK, driver(podInfoOnMount=True))
    assert attributes["csi.storage.k8s.io/pod.name"] == "p"
    assert attributes["csi.storage.k8s.io/ephemeral"] == "false"


@pytest.mark.parametrize(
    ("mode", "plain", "finer"),
    [
        ("ReadWriteOnce", Mode.SINGLE_NODE_WRITER, Mode.SINGLE_NODE_MULTI_WRITER),
        ("ReadWriteOncePod", Mode.SINGLE_NODE_WRITER, Mode.SINGLE_NODE_SINGLE_WRITER),
        ("ReadOnlyMany", Mode.MULTI_NODE_READER_ONLY, Mode.MULTI_NODE_READER_ONLY),
        ("ReadWriteMany", Mode.MULTI_NODE_MULTI_WRITER, Mode.MULTI_NODE_MULTI_WRITER),
    ],
)
def test_access_modes_map_to_csi_modes(mode: str, plain: int, finer: int) -> None:
    volume = CsiVolume("pv", "d", "h", access_modes=(mode,))
    assert requests.build_volume_capability(volume, (), None).access_mode.mode == plain
    assert requests.build_volume_capability(volume, {Able.SINGLE_NODE_MULTI_WRITER}, None).access_mode.mode == finer


def test_fs_group_is_passed_to_drivers_that_apply_it() -> None:
    assert requests.build_volume_capability(DISK, {Able.VOLUME_MOUNT_GROUP}, 2000).mount.volume_mount_group == "2000"
    assert requests.build_volume_capability(DISK, (), 2000).mount.volume_mount_group == ""
    assert requests.build_volume_capability(CsiVolume("pv", "d", "h", is_block=True), (), 2000).HasField("block")


INFO = NodeInfo("d", "node-7", {"example.com/zone": "a"}, 16)


def test_driver_is_published_in_the_csinode() -> None:
    other = {"name": "other", "nodeID": "x", "topologyKeys": None}
    empty = {"metadata": {"name": "w1"}, "spec": {"drivers": [other]}}
    changed = csi_node.csi_node_with_driver(empty, INFO)
    entry = {"name": "d", "nodeID": "node-7", "topologyKeys": ["example.com/zone"], "allocatable": {"count": 16}}
    assert changed is not None and changed["spec"]["drivers"] == [other, entry]
    assert csi_node.csi_node_with_driver(changed, INFO) is None
    assert csi_node.csi_node_without_driver(changed, "d") == empty
    assert csi_node.csi_node_without_driver(empty, "d") is None


def test_driver_topology_is_added_to_node_labels() -> None:
    node: dict[str, Any] = {"metadata": {"labels": {"a": "b"}}}
    patch = csi_node.node_patch_adding_driver(node, INFO)
    ids = {NODE_ID_ANNOTATION: '{"d": "node-7"}'}
    assert patch == {"metadata": {"labels": {"example.com/zone": "a"}, "annotations": ids}}
    known = {"metadata": {"labels": {"example.com/zone": "a"}, "annotations": ids}}
    assert csi_node.node_patch_adding_driver(known, INFO) is None
    assert csi_node.node_patch_removing_driver(known, "d") == {"metadata": {"annotations": {NODE_ID_ANNOTATION: None}}}
    with pytest.raises(PluginRejectedError, match='reported "example.com/zone":"a" but existing label is .*:"b"'):
        csi_node.node_patch_adding_driver({"metadata": {"labels": {"example.com/zone": "b"}}}, INFO)


@pytest.mark.parametrize(
    ("name", "versions", "why"),
    [
        ("d", (), "must be v1.x"),
        ("d", ("0.3.0",), "must be v1.x"),
        ("d", ("2.0.0", "nonsense"), "must be v1.x"),
        ("../../etc", ("1.0.0",), "invalid driver name"),
        ("d" * 64, ("1.0.0",), "invalid driver name"),
    ],
)
def test_invalid_drivers_are_rejected(name: str, versions: tuple[str, ...], why: str) -> None:
    with pytest.raises(PluginRejectedError, match=why):
        validate_plugin(Plugin(CSI, name, Path("/s"), versions))
    validate_plugin(Plugin(CSI, "Disk.example.com", Path("/s"), ("0.3.0", "1.5.0")))
