"""Tests for the eviction of Pods that use tainted devices."""

from typing import Any

import pytest

from kubus.actors.controller_manager.resource_claims.device_taint_eviction import (
    SLICES,
    DeviceTaintEvictionController,
)
from kubus.actors.controller_manager.resource_claims.pods import CLAIMS
from kubus.api.meta import get_condition, rfc3339
from tests.actors.controller_manager.simulation import Simulation

Object = dict[str, Any]
PLACE = {"driver": "gpu.example.com", "pool": "n1"}


def a_slice(name: str, *devices: Object, generation: int = 1) -> Object:
    pool = {"name": "n1", "generation": generation, "resourceSliceCount": 1}
    return {
        "metadata": {"name": name},
        "spec": {"driver": PLACE["driver"], "nodeName": "n1", "pool": pool, "devices": list(devices)},
    }


def running(**result: Any) -> Simulation:
    """A Pod that has the device `gpu-0`."""
    simulation = Simulation(1, [DeviceTaintEvictionController])
    world = simulation.world
    spec = {
        "containers": [{"name": "c", "image": "c:1"}],
        "nodeName": "n1",
        "resourceClaims": [{"name": "gpu", "resourceClaimName": "gpu"}],
    }
    pod = world.put("pods", {"metadata": {"name": "train", "namespace": "default"}, "spec": spec})
    user = {"resource": "pods", "name": "train", "uid": pod["metadata"]["uid"]}
    allocation = {"devices": {"results": [{"request": "gpu", "device": "gpu-0", **PLACE, **result}]}}
    status = {"allocation": allocation, "reservedFor": [user]}
    spec = {"devices": {"requests": [{"name": "gpu", "exactly": {"deviceClassName": "gpu"}}]}}
    world.put(CLAIMS, {"metadata": {"name": "gpu", "namespace": "default"}, "spec": spec, "status": status})
    world.put(SLICES, a_slice("old", {"name": "gpu-0"}))
    simulation.run()
    assert "deletionTimestamp" not in world.objects["pods"]["default/train"]["metadata"]
    return simulation


def tainted(simulation: Simulation, effect: str = "NoExecute", device: str = "gpu-0") -> Object:
    taint = {"key": "health", "value": "bad", "effect": effect, "timeAdded": rfc3339(simulation.clock.wall())}
    return {"name": device, "taints": [taint]}


def is_leaving(simulation: Simulation) -> bool:
    simulation.run()
    pod = simulation.world.objects["pods"].get("default/train")
    return pod is None or "deletionTimestamp" in pod["metadata"]


def test_pod_on_tainted_device_is_evicted():
    simulation = running()
    simulation.world.put(SLICES, a_slice("new", tainted(simulation), generation=2))
    assert is_leaving(simulation)
    last = [pod for _, pod in simulation.world.log["pods"] if pod is not None][-1]
    condition = get_condition(last["status"]["conditions"], "DisruptionTarget")
    assert condition is not None and condition["reason"] == "DeletionByDeviceTaintManager"
    assert condition["message"] == "Device Taint manager: deleting due to NoExecute taint"


@pytest.mark.parametrize(
    ("effect", "device", "generation"),
    [("NoSchedule", "gpu-0", 2), ("NoExecute", "gpu-1", 2), ("NoExecute", "gpu-0", 0)],
)
def test_unaffected_pod_is_not_evicted(effect: str, device: str, generation: int):
    simulation = running()
    simulation.world.put(SLICES, a_slice("new", tainted(simulation, effect, device), generation=generation))
    assert not is_leaving(simulation)


def test_toleration_seconds_delay_eviction():
    for seconds, stays in ((None, True), (30, False)):
        toleration = {"key": "health", "operator": "Exists"} | ({"tolerationSeconds": seconds} if seconds else {})
        simulation = running(tolerations=[toleration])
        began_s = simulation.clock.wall()
        simulation.world.put(SLICES, a_slice("new", tainted(simulation), generation=2))
        assert is_leaving(simulation) is not stays
        assert stays or simulation.clock.wall() >= began_s + 30
