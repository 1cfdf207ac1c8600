"""The record of the nodes on which a hostPath or local PersistentVolume was written."""

import asyncio
from types import SimpleNamespace

import pytest

from kubus.actors.controller_manager.volumes.local_volumes.controller import LocalVolumeController
from kubus.actors.controller_manager.volumes.local_volumes.state import VolumeState
from kubus.actors.controller_manager.volumes.local_volumes.static import record_written_nodes
from kubus.api.config import ClusterConfig, MountConfig, NodeConfig
from kubus.api.objects.local_volumes import ACCEPT_DATA_LOSS
from kubus.api.objects.node_volumes import volumes_only_on
from kubus.api.objects.static_volumes import LOST_UNTIL, PINNED, WRITTEN_ON
from tests.actors.kubelet.volumes.static_objects import START, pod, volume

NODES = {"w1": NodeConfig(mounts=[MountConfig(host_path="/srv", node_path="/shared")])}
PRIVATE, SHARED = ClusterConfig(nodes=NODES, private_host_paths=True), ClusterConfig(nodes={})
WRITER, ON_W1 = pod("containerd://1"), {WRITTEN_ON: "w1", PINNED: "true"}


def state_of(stored: dict, pods: list[dict], **annotations: str) -> VolumeState:
    metadata = {"name": "data", "namespace": "shop", "uid": "c1", "resourceVersion": "1", "annotations": annotations}
    return VolumeState(stored, {"metadata": metadata}, pods, {})


@pytest.mark.parametrize(
    ("config", "stored", "pods", "changes"),
    [
        (PRIVATE, volume("/data", {}), [pod()], {}),
        (PRIVATE, volume("/data", {}), [WRITER], ON_W1),
        (PRIVATE, volume("/data", {WRITTEN_ON: "w2"}, "ReadWriteMany"), [WRITER], {WRITTEN_ON: "w1,w2"}),
        (PRIVATE, volume("/shared/data", {}), [WRITER], {WRITTEN_ON: "w1"}),
        (SHARED, volume("/data", {}), [WRITER], {WRITTEN_ON: "w1"}),
        (SHARED, volume("/data", ON_W1), [], {}),
        (PRIVATE, volume("/data", ON_W1) | {"status": {"phase": "Released"}}, [], {WRITTEN_ON: "", PINNED: ""}),
        (PRIVATE, volume("/data", {LOST_UNTIL: START}), [WRITER], {}),
        (PRIVATE, volume("/data", {LOST_UNTIL: START}), [pod("docker://2", started="2026-01-02T00:00:00Z")], ON_W1),
    ],
)
def test_the_record(config, stored, pods, changes):
    state = state_of(stored, pods)
    assert record_written_nodes(state, config) == state.annotate(changes)


def test_an_accepted_loss_stays_on_the_claim_until_the_record_is_cleared():
    accepted = {ACCEPT_DATA_LOSS: "true"}
    state = state_of(volume("/data", ON_W1), [WRITER], **accepted)
    assert record_written_nodes(state, PRIVATE) == state.annotate({WRITTEN_ON: "", PINNED: "", LOST_UNTIL: START})
    state = state_of(volume("/data", {LOST_UNTIL: START}), [WRITER], **accepted)
    assert record_written_nodes(state, PRIVATE)[0] == state.annotate_claim({ACCEPT_DATA_LOSS: None})


def test_a_pinned_volume_leaves_with_its_node():
    nodes, pinned = [{"metadata": {"name": name}} for name in ("w1", "w2")], volume("/data", ON_W1)
    assert [volumes_only_on(node, nodes, [pinned]) for node in nodes] == [[pinned], []]


@pytest.mark.parametrize(
    ("source", "mode", "user", "changes"),
    [
        ("local", "Filesystem", WRITER, {WRITTEN_ON: "w1"}),
        ("local", "Filesystem", pod(), {}),  # its device may not have been formatted yet
        ("local", "Block", WRITER, {}),
        ("hostPath", "Filesystem", WRITER, {}),
    ],
)
def test_in_dev_only_the_file_system_of_a_local_volume_is_recorded(source, mode, user, changes):
    stored = volume("/dev/disk/by-id/ssd", {})
    stored["spec"][source], stored["spec"]["volumeMode"] = stored["spec"].pop("hostPath"), mode
    state = state_of(stored, [user])
    controller = SimpleNamespace(
        volumes={"ledger": stored}, context=SimpleNamespace(config=PRIVATE), _build_volume_state=lambda _: state
    )
    assert asyncio.run(LocalVolumeController.compute_actions(controller, "ledger", None)) == state.annotate(changes)
