"""Tracks allocated devices and the consumed capacity of shared devices, including pending allocations.

Allocations with admin access do not count, because other claims can still use those devices.
"""

from collections import Counter
from collections.abc import Mapping
from typing import TYPE_CHECKING

from kubus.actors.scheduler.devices.device import Device, DeviceId, qualified_name, to_nano_units

if TYPE_CHECKING:
    from kubus.api_types.resource_v1 import AllocationResult, DeviceAllocationResult


_NO_CONSUMED_CAPACITY: Mapping[str, int] = {}


class DevicesInUse:
    def __init__(self) -> None:
        self._given: dict[str, DeviceAllocationResult] = {}  # claim key -> its allocated devices
        self._exclusive: Counter[DeviceId] = Counter()
        self._shares: Counter[DeviceId] = Counter()
        self._consumed: dict[DeviceId, Counter[str]] = {}

    def set_allocation(self, claim: str, allocation: AllocationResult | None) -> bool:
        """Record the devices allocated to a ResourceClaim, and return whether an earlier allocation was released."""
        before, now = self._given.get(claim), None if allocation is None else allocation.get("devices") or {}
        if before == now:
            return False
        if before is not None:
            self._adjust_usage(self._given.pop(claim), -1)
        if now is not None:
            self._given[claim] = now
            self._adjust_usage(now, 1)
        return before is not None

    def is_allocated_exclusively(self, device: Device) -> bool:
        """Return whether the device is allocated exclusively to one claim."""
        return device.id in self._exclusive

    def is_used(self, device: Device) -> bool:
        return device.id in self._exclusive or device.id in self._shares

    def consumed_capacity(self, device: Device) -> Mapping[str, int]:
        """Return the consumed capacity of a shared device."""
        return self._consumed.get(device.id, _NO_CONSUMED_CAPACITY)

    def _adjust_usage(self, devices: DeviceAllocationResult, by: int) -> None:
        for result in devices.get("results") or ():
            if result.get("adminAccess"):
                continue
            device = DeviceId(result["driver"], result["pool"], result["device"])
            if not result.get("shareID"):
                _adjust_count(self._exclusive, device, by)
                continue
            _adjust_count(self._shares, device, by)
            consumed = self._consumed.setdefault(device, Counter())
            for name, amount in (result.get("consumedCapacity") or {}).items():
                _adjust_count(consumed, qualified_name(name, device.driver), by * to_nano_units(amount))
            if not consumed:
                del self._consumed[device]


def _adjust_count[KeyT](counts: Counter[KeyT], key: KeyT, by: int) -> None:
    counts[key] += by
    if not counts[key]:
        del counts[key]
