"""Tests for creating and deleting VolumeAttachments."""

from typing import Any

import pytest

from kubus.actors.controller_manager.volumes.attach_detach.controller import AttachDetachController
from kubus.api.objects.attachments import ATTACHMENTS, attachment_name, unique_name
from tests.actors.controller_manager.objects import claim_spec
from tests.actors.controller_manager.simulation import Simulation
from tests.support.seeds import tiered

Object = dict[str, Any]

FAULTS = {"conflict": 0.05, "lost_request": 0.05, "lost_answer": 0.05, "crash": 0.03}
SOURCE = {"driver": "disk.example.com", "volumeHandle": "vol-1"}


def pod(name: str, node: str) -> Object:
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    spec = {"nodeName": node, "containers": [{"name": "c", "image": "c:1"}], "volumes": volumes}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "default"}, "spec": spec}


def started(seed: int, mode: str = "ReadWriteOnce", **faults: float) -> Simulation:
    simulation = Simulation(seed, [AttachDetachController], **faults)
    world = simulation.world
    for name in ("w0", "w1"):
        ready = {"type": "Ready", "status": "True"}
        world.put("nodes", {"metadata": {"name": name}, "spec": {}, "status": {"conditions": [ready]}})
    claim = {"metadata": {"name": "data", "namespace": "default"}, "spec": claim_spec(volumeName="pv")}
    world.put("persistentvolumeclaims", claim)
    spec = {"csi": SOURCE, "accessModes": [mode], "claimRef": {"namespace": "default", "name": "data"}}
    world.put("persistentvolumes", {"metadata": {"name": "pv"}, "spec": spec | {"capacity": {"storage": "1Gi"}}})
    world.put("pods", pod("first", "w0"))
    return simulation


def attached(simulation: Simulation) -> list[str]:
    return sorted(found["spec"]["nodeName"] for found in simulation.world.all(ATTACHMENTS))


@pytest.mark.parametrize("seed", tiered(range(20)))
def test_a_volume_follows_its_pod(seed):
    simulation = started(seed, **FAULTS)
    world = simulation.world
    simulation.run()
    (made,) = world.all(ATTACHMENTS)
    assert made["metadata"]["name"] == attachment_name(SOURCE, "w0") and made["spec"]["attacher"] == SOURCE["driver"]
    world.put("pods", pod("second", "w1"))
    simulation.run()
    assert attached(simulation) == ["w0"]
    assert ("second", "FailedAttachVolume") in [event[:2] for event in simulation.recorder.events]
    world.remove("pods", world.objects["pods"]["default/first"], graceful=False)
    simulation.run()
    assert attached(simulation) == ["w1"]
    writes = world.writes
    simulation.run()
    assert world.writes == writes


def test_a_shared_volume_is_attached_to_each_node():
    simulation = started(1, "ReadWriteMany")
    simulation.world.put("pods", pod("second", "w1"))
    simulation.run()
    assert attached(simulation) == ["w0", "w1"]


def test_third_party_attachment_is_ignored():
    simulation = started(4)
    spec = {"attacher": SOURCE["driver"], "nodeName": "w1", "source": {"persistentVolumeName": "pv"}}
    simulation.world.put(ATTACHMENTS, {"metadata": {"name": "mine"}, "spec": spec})
    simulation.run()
    assert attached(simulation) == ["w0", "w1"]


def test_attachment_is_deleted_after_its_driver_has_stopped_requiring_it():
    simulation = started(2)
    simulation.run()
    assert attached(simulation) == ["w0"]
    world = simulation.world
    world.put("csidrivers.storage.k8s.io", {"metadata": {"name": SOURCE["driver"]}, "spec": {"attachRequired": False}})
    world.remove("pods", world.objects["pods"]["default/first"], graceful=False)
    simulation.run()
    assert attached(simulation) == []


@pytest.mark.parametrize("is_attached", [False, True])
def test_pending_attachment_is_deleted_when_the_driver_says_that_it_needs_none(is_attached):
    simulation = started(1)
    world = simulation.world
    simulation.run()
    world.edit(ATTACHMENTS, attachment_name(SOURCE, "w0"), {"status": {"attached": is_attached}}, "status")
    simulation.run()
    world.put("csidrivers.storage.k8s.io", {"metadata": {"name": SOURCE["driver"]}, "spec": {"attachRequired": False}})
    simulation.run()
    assert attached(simulation) == (["w0"] if is_attached else [])


def test_no_attachment_if_attach_is_not_required():
    simulation = started(2)
    driver = {"metadata": {"name": SOURCE["driver"]}, "spec": {"attachRequired": False}}
    simulation.world.put("csidrivers.storage.k8s.io", driver)
    simulation.run()
    assert attached(simulation) == []


def test_mounted_volume_is_detached_only_after_unmount_or_node_failure():
    simulation = started(3)
    world = simulation.world
    simulation.run()
    world.edit("nodes", "w0", {"status": {"volumesInUse": ["kubernetes.io/csi/disk.example.com^vol-1"]}}, "status")
    world.remove("pods", world.objects["pods"]["default/first"], graceful=False)
    simulation.run()
    assert attached(simulation) == ["w0"]
    taint = {"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}
    world.edit("nodes", "w0", {"spec": {"taints": [taint]}})
    world.edit("nodes", "w0", {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}, "status")
    simulation.run()
    assert attached(simulation) == []


@pytest.mark.parametrize("seed", tiered(range(5)))
def test_node_status_lists_attached_volumes(seed):
    simulation = started(seed, **FAULTS)
    world = simulation.world
    volumes_attached = lambda: world.objects["nodes"]["w0"]["status"].get("volumesAttached")  # noqa: E731
    simulation.run()
    assert not volumes_attached(), "the attachment is requested, but not complete"
    name = attachment_name(SOURCE, "w0")
    world.edit(ATTACHMENTS, name, {"status": {"attached": True}}, "status")
    simulation.run()
    assert volumes_attached() == [{"name": unique_name(SOURCE), "devicePath": ""}]
    world.edit("nodes", "w0", {"status": {"volumesAttached": None}}, "status")
    simulation.run()
    assert volumes_attached(), "its kubelet has made it anew"
    world.remove("pods", world.objects["pods"]["default/first"], graceful=False)
    simulation.run()
    assert not volumes_attached()
