"""Tests for the in-use protection of VolumeAttributesClasses."""

import pytest

from kubus.actors.controller_manager.volumes.attributes_class import (
    ATTRIBUTES_CLASSES,
    FINALIZER,
    AttributesClassProtectionController,
)
from tests.actors.controller_manager.objects import claim_spec
from tests.actors.controller_manager.simulation import Simulation
from tests.support.seeds import tiered

FAULTS = {"conflict": 0.05, "lost_request": 0.05, "lost_answer": 0.05, "crash": 0.03}


@pytest.mark.parametrize("seed", tiered(range(5)))
def test_class_is_deleted_only_when_unused(seed):
    simulation = Simulation(seed, [AttributesClassProtectionController], **FAULTS)
    world = simulation.world
    for name in ("gold", "free"):
        world.put(
            ATTRIBUTES_CLASSES,
            {"metadata": {"name": name}, "driverName": "disk.example.com", "parameters": {"tier": name}},
        )
    named = {"volumeAttributesClassName": "gold"}
    claim = {
        "metadata": {"name": "data", "namespace": "default"},
        "spec": claim_spec(**named),
        "status": {"phase": "Bound"},
    }
    world.put("persistentvolumeclaims", claim)
    source = {"driver": "disk.example.com", "volumeHandle": "vol-1"}
    spec = {"csi": source, "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, **named}
    world.put("persistentvolumes", {"metadata": {"name": "pv"}, "spec": spec})
    simulation.run()
    assert all(found["metadata"]["finalizers"] == [FINALIZER] for found in world.all(ATTRIBUTES_CLASSES))
    for name in ("gold", "free"):
        world.remove(ATTRIBUTES_CLASSES, world.objects[ATTRIBUTES_CLASSES][name])
    simulation.run()
    assert [found["metadata"]["name"] for found in world.all(ATTRIBUTES_CLASSES)] == ["gold"]
    current = lambda name: {"status": {"currentVolumeAttributesClassName": name}}  # noqa: E731
    world.edit("persistentvolumeclaims", "default/data", current("gold"), "status")
    world.edit("persistentvolumeclaims", "default/data", {"spec": {"volumeAttributesClassName": "silver"}})
    world.remove("persistentvolumes", world.objects["persistentvolumes"]["pv"])
    simulation.run()
    assert len(world.all(ATTRIBUTES_CLASSES)) == 1, "the volume is still as it was"
    world.edit("persistentvolumeclaims", "default/data", current("silver"), "status")
    simulation.run()
    assert world.all(ATTRIBUTES_CLASSES) == []
