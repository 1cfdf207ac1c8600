"""Whether a Pod may start on a hostPath or local PersistentVolume."""

import pytest

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.volumes import static_data
from kubus.actors.kubelet.volumes.node_filesystem import NodeFilesystem
from kubus.actors.kubelet.volumes.static_data import StaticVolumeData
from kubus.api.objects.static_volumes import LOST_UNTIL, PINNED, WRITTEN_ON
from tests.actors.kubelet.volumes.static_objects import START, pod, volume


@pytest.fixture
def node(tmp_path) -> StaticVolumeData:
    paths = KubeletPaths(tmp_path / "w1")
    return StaticVolumeData(paths, NodeFilesystem(paths, ()))


@pytest.mark.parametrize("path", ["/mnt/ledger", "/mnt"])
@pytest.mark.parametrize(
    ("user", "annotations", "waits"),
    [
        (pod(), {}, False),
        (pod(), {WRITTEN_ON: "w1"}, True),
        (pod(), {WRITTEN_ON: "w2"}, False),
        (pod(), {WRITTEN_ON: "w2", PINNED: "true"}, True),
        (pod("containerd://1"), {}, True),  # as in a snapshot of an earlier release
        (pod("containerd://1"), {LOST_UNTIL: START}, False),
        (pod("containerd://1", readOnly=True), {}, False),
        (pod("containerd://1", name="other"), {}, False),
        (pod("simulated://1"), {}, False),
    ],
)
def test_a_pod_waits_only_for_data_that_its_node_should_have(node, path, user, annotations, waits):
    for _ in range(2):  # a refusal must leave nothing that admits the next attempt
        message = node.admit(user, volume(path, annotations))
        assert (f"w1 has nothing in {path}" in message and "pvc -n shop data" in message) if waits else not message


def test_files_that_are_put_back_and_a_volume_that_was_left_empty_are_accepted(node, tmp_path):
    used = volume("/mnt", {WRITTEN_ON: "w1"})
    assert node.admit(pod(), used)
    (rows := tmp_path / "w1/rootfs/mnt/rows").touch()
    assert not node.admit(pod(), used)
    rows.unlink()
    assert not node.admit(pod(), used)


def test_an_accepted_loss_creates_no_directory_in_place_of_a_missing_device(tmp_path, monkeypatch):
    created, given_up = [], volume(str(tmp_path / "link"), {LOST_UNTIL: START})
    given_up["spec"]["local"] = given_up["spec"].pop("hostPath")
    (tmp_path / "link").symlink_to("/dev/disk/by-id/absent")
    monkeypatch.setattr(static_data, "make_directory", lambda path, *_: created.append(path))
    assert not StaticVolumeData(KubeletPaths(tmp_path / "w1"), None).admit(pod(), given_up)
    assert created == []
