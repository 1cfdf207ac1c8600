"""Small ResourceSlices, DeviceClasses and ResourceClaims for tests of the scheduler."""

from random import Random
from typing import Any

from kubus.actors.scheduler.devices.allocator import AllocationOutcome, DeviceAllocator

Object = dict[str, Any]
DRIVER = "gpu.example.com"
RANDOM = Random(1)


def device(name: str, **spec: Any) -> Object:
    return {"name": name, **spec}


def a_slice(
    *devices: Object, pool: str = "n1", name: str = "", generation: int = 1, of: int = 1, **spec: Any
) -> Object:
    """Return a slice of the node that the pool is named after, unless `spec` selects other nodes."""
    if not spec.keys() & {"nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection"}:
        spec["nodeName"] = pool
    spec |= {"devices": list(devices)} if devices else {}
    made = {"driver": DRIVER, "pool": {"name": pool, "generation": generation, "resourceSliceCount": of}, **spec}
    return {"metadata": {"name": name or f"{pool}-slice"}, "spec": made}


def device_class(name: str = "gpu", *expressions: str, **spec: Any) -> Object:
    return {"metadata": {"name": name}, "spec": {"selectors": selectors(*expressions), **spec}}


def selectors(*expressions: str) -> list[Object]:
    return [{"cel": {"expression": expression}} for expression in expressions]


def request(name: str = "gpu", device_class: str = "gpu", count: int = 1, **more: Any) -> Object:
    return {"name": name, "exactly": wanted(device_class, count, **more)}


def wanted(device_class: str = "gpu", count: int = 1, **more: Any) -> Object:
    """`count` 0: all."""
    mode = {"allocationMode": "ExactCount", "count": count} if count else {"allocationMode": "All"}
    return {"deviceClassName": device_class, **mode, **more}


def claim(*requests: Object, name: str = "c", **devices: Any) -> Object:
    metadata = {"name": name, "namespace": "default", "uid": f"uid-{name}", "resourceVersion": "1"}
    return {"metadata": metadata, "spec": {"devices": {"requests": list(requests), **devices}}, "status": {}}


def allocator(*objects: Object) -> DeviceAllocator:
    """Of slices and classes."""
    made = DeviceAllocator()
    for obj in objects:
        changed = made.pools.on_slice_changed if "driver" in obj["spec"] else made.classes.on_class_changed
        changed(obj["metadata"]["name"], obj)
    return made


def node(name: str = "n1", **labels: str) -> Object:
    return {"metadata": {"name": name, "labels": labels}}


def allocate(made: DeviceAllocator, *claims: Object, on: Object | None = None) -> AllocationOutcome | None:
    """Return what a node gives to claims, whose devices are in use from then on."""
    found = made.start_attempt([(one["metadata"]["name"], one) for one in claims]).allocate_on_node(
        on or node(), RANDOM
    )
    for key, allocation in (found.allocations if found else {}).items():
        made.in_use.set_allocation(key, allocation)
    return found


def names(found: AllocationOutcome | None) -> list[str]:
    """Return the devices that were allocated, in order."""
    results = [one for made in (found.allocations if found else {}).values() for one in made["devices"]["results"]]
    return [result["device"] for result in results]
