"""Groups ResourceSlices into resource pools and finds the devices that a node can access.

A driver updates a pool by rewriting all its slices with a higher generation. Nothing is allocated from a pool that is
incomplete or inconsistent. A slice change rebuilds only its own pool, and a node lookup reads only the pools that may
apply to that node.
"""

from collections import Counter
from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.scheduler.devices.device import Counters, Device, parse_counter_sets
from kubus.api.objects.device_taints import rule_selects
from kubus.api.objects.node_selector import matches_selector

if TYPE_CHECKING:
    from kubus.api_types import resource_v1
    from kubus.api_types.core_v1 import Node
    from kubus.api_types.resource_v1 import DeviceTaintRule, ResourceSlice, ResourceSliceSpec

PoolId = tuple[str, str]  # driver, name
ANY_NODE_KEY = ""  # index key for slices that are not tied to a single node


class AccessibleDevices(NamedTuple):
    """The devices in one resource pool that a node can access.

    Nodes with the same access share an instance. If `unusable_reason` is set, none of the devices can be allocated.
    """

    pool: DevicePool
    devices: tuple[Device, ...]
    unusable_reason: str = ""


class DevicePool:
    """A resource pool, built from the newest generation of its ResourceSlices."""

    def __init__(self, slices: Iterable[ResourceSlice], taint_rules: Collection[DeviceTaintRule] = ()) -> None:
        known = sorted(slices, key=lambda one: str(one["metadata"]["name"]))
        newest = max(one["spec"]["pool"].get("generation") or 0 for one in known)
        specs = [one["spec"] for one in known if (one["spec"]["pool"].get("generation") or 0) == newest]
        self.id: PoolId = _pool_id(specs[0])
        self.is_complete = len(specs) == specs[0]["pool"]["resourceSliceCount"]
        sets = [one for spec in specs for one in spec.get("sharedCounters") or ()]
        self.counters: Counters = parse_counter_sets((shared["name"], shared.get("counters")) for shared in sets)
        self._slices = [(spec, [Device(one, spec) for one in spec["devices"]]) for spec in specs if spec.get("devices")]
        self._at: dict[str, list[int]] = {}  # node, or ANY_NODE_KEY -> its slices
        for i, (spec, _) in enumerate(self._slices):
            self._at.setdefault(spec.get("nodeName") or ANY_NODE_KEY, []).append(i)
        every = [device for _, devices in self._slices for device in devices]
        for device in every if taint_rules else ():
            if added := [rule["spec"]["taint"] for rule in taint_rules if rule_selects(rule, *device.id)]:
                device.spec = {**device.spec, "taints": [*(device.spec.get("taints") or ()), *added]}
        self.consumers = [device for device in every if device.consumes]
        self.binds_late = any(device.spec.get("bindingConditions") for device in every)
        self._has_invalid_counters = self._has_invalid_counter_sets([one["name"] for one in sets])
        self._offers: dict[tuple[tuple[int, tuple[int, ...]], ...], AccessibleDevices] = {}

    def devices_accessible_from(self, node: Node) -> AccessibleDevices | None:
        """Return the pool's devices that the node can access, or None if there are none."""
        reached: dict[int, tuple[int, ...]] = dict.fromkeys(self._at.get(node["metadata"]["name"], ()), ())
        for i in self._at.get(ANY_NODE_KEY, ()):
            spec, devices = self._slices[i]
            if not spec.get("perDeviceNodeSelection"):
                if _is_device_accessible_from_node(spec, node):
                    reached[i] = ()
            elif some := tuple(
                n for n, device in enumerate(devices) if _is_device_accessible_from_node(device.spec, node)
            ):
                reached[i] = some
        if not reached:
            return None
        key = tuple(sorted(reached.items()))
        if key not in self._offers:
            devices = [device for i, some in key for device in self._devices_of_slice(i, some)]
            self._offers[key] = AccessibleDevices(self, tuple(devices), self._unusable_reason(devices))
        return self._offers[key]

    def _devices_of_slice(self, number: int, some: tuple[int, ...]) -> list[Device]:
        devices = self._slices[number][1]
        return [devices[n] for n in some] or devices

    def _unusable_reason(self, devices: list[Device]) -> str:
        if not self.is_complete:
            return f"resource pool {'/'.join(self.id)} is currently being updated"
        if self._has_invalid_counters or len({device.id for device in devices}) < len(devices):
            return f"resource pool {'/'.join(self.id)} is currently invalid"
        return ""

    def _has_invalid_counter_sets(self, sets: list[str]) -> bool:
        return len(set(sets)) < len(sets) or any(one.consumes.keys() - self.counters.keys() for one in self.consumers)


class DevicePools:
    def __init__(self) -> None:
        self._slices: dict[str, ResourceSlice] = {}
        self._of_pool: dict[PoolId, dict[str, ResourceSlice]] = {}
        self._at: dict[str, Counter[PoolId]] = {}  # node, or ANY_NODE_KEY -> pools with slices for it
        self._made: dict[PoolId, DevicePool] = {}
        self._taint_rules: dict[str, DeviceTaintRule] = {}

    def on_taint_rule_changed(self, name: str, new: DeviceTaintRule | None) -> None:
        self._taint_rules.pop(name, None)
        if new is not None:
            self._taint_rules[name] = new
        self._made.clear()

    def on_slice_changed(self, name: str, new: ResourceSlice | None) -> None:
        """Handle a ResourceSlice that was added, updated or deleted (`new` is None)."""
        old = self._slices.pop(name, None)
        if old is not None:
            self._remove_slice(name, old["spec"])
        if new is not None:
            self._slices[name] = new
            pool = _pool_id(new["spec"])
            self._of_pool.setdefault(pool, {})[name] = new
            self._at.setdefault(new["spec"].get("nodeName") or ANY_NODE_KEY, Counter())[pool] += 1
            self._made.pop(pool, None)

    def devices_accessible_from(self, node: Node) -> list[AccessibleDevices]:
        """Return the devices that a node can access, by pool. Pools whose devices have binding conditions come last."""
        near = {*self._at.get(node["metadata"]["name"], ()), *self._at.get(ANY_NODE_KEY, ())}
        pools = sorted((self._get_or_build_pool(pool) for pool in near), key=lambda pool: (pool.binds_late, pool.id))
        return [offer for pool in pools if (offer := pool.devices_accessible_from(node)) is not None]

    def _get_or_build_pool(self, pool: PoolId) -> DevicePool:
        if pool not in self._made:
            self._made[pool] = DevicePool(self._of_pool[pool].values(), self._taint_rules.values())
        return self._made[pool]

    def _remove_slice(self, name: str, spec: ResourceSliceSpec) -> None:
        pool, place = _pool_id(spec), spec.get("nodeName") or ANY_NODE_KEY
        del self._of_pool[pool][name]
        if not self._of_pool[pool]:
            del self._of_pool[pool]
        self._at[place][pool] -= 1
        if not self._at[place][pool]:
            del self._at[place][pool]
        if not self._at[place]:
            del self._at[place]
        self._made.pop(pool, None)


def _pool_id(spec: ResourceSliceSpec) -> PoolId:
    return spec["driver"], spec["pool"]["name"]


def _is_device_accessible_from_node(place: resource_v1.Device | ResourceSliceSpec, node: Node) -> bool:
    """Return whether a slice or device is accessible from the node, by nodeName, nodeSelector or allNodes."""
    if place.get("nodeName"):
        return bool(place["nodeName"] == node["metadata"]["name"])
    if place.get("nodeSelector") is not None:
        return matches_selector(place["nodeSelector"], node)
    return bool(place.get("allNodes"))
