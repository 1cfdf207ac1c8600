"""Tracks the devices, shared capacity and pool counters that a search has tentatively allocated.

Partitions of a device are separate devices that consume the same counters, so an unallocated device can still be
unavailable. A shared device consumes its counters only once. Devices must be released in reverse order.
"""

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from kubus.actors.scheduler.devices.capacity import consumed_capacity, parse_consumed_capacity
from kubus.actors.scheduler.devices.device import Counters, Device, DeviceId
from kubus.actors.scheduler.devices.in_use import DevicesInUse
from kubus.actors.scheduler.devices.pools import AccessibleDevices, DevicePool, PoolId
from kubus.actors.scheduler.devices.requests import DeviceRequest


class ChosenDevice(NamedTuple):
    """A device chosen for one request of a claim.

    consumed  the capacity consumed from a shared device
    counters  the counters consumed from the device's pool
    """

    claim: int
    wanted: DeviceRequest
    device: Device
    consumed: dict[str, str]
    counters: Counters


class FreePoolCounters:
    """The shared counters that existing allocations leave free in each device pool, cached while scheduling a Pod."""

    def __init__(self, in_use: DevicesInUse) -> None:
        self._in_use = in_use
        self._of: dict[PoolId, Counters] = {}

    def for_pool(self, pool: DevicePool) -> Counters:
        if pool.id not in self._of:
            free = dict(pool.counters)
            for device in pool.consumers:
                if self._in_use.is_used(device):
                    for counter, amount in device.consumes.items():
                        free[counter] -= amount
            self._of[pool.id] = free
        return self._of[pool.id]


class TentativeAllocations:
    def __init__(self, offers: Iterable[AccessibleDevices], in_use: DevicesInUse, free: FreePoolCounters) -> None:
        self._pools = {device.id: offer.pool for offer in offers for device in offer.devices if device.consumes}
        self._in_use = in_use
        self._free = free
        self._claims: dict[DeviceId, list[int]] = {}  # device -> indexes of the claims that hold it
        self._consumed: dict[DeviceId, Counter[str]] = {}
        self._spent: dict[PoolId, Counter[tuple[str, str]]] = {}

    def is_available(self, device: Device, wanted: DeviceRequest) -> bool:
        """Return whether a device is available for a request, disregarding the devices chosen in the current search."""
        return self.is_free(device, wanted, -1) and self.has_enough_capacity(device, wanted)

    def has_enough_capacity(self, device: Device, wanted: DeviceRequest) -> bool:
        """Return whether the device has enough remaining capacity for the request."""
        return consumed_capacity(device, wanted.capacity, self._used_capacity(device)) is not None

    def try_allocate(self, claim: int, wanted: DeviceRequest, device: Device) -> ChosenDevice | None:
        """Tentatively allocate a device to a claim, or return None if it is unavailable."""
        if not self.is_free(device, wanted, claim):
            return None
        consumed = consumed_capacity(device, wanted.capacity, self._used_capacity(device))
        counters = self._counters_needed(device, wanted)
        if consumed is None or not self._has_free_counters(device, counters):
            return None
        chosen = ChosenDevice(claim, wanted, device, consumed if device.is_shared else {}, counters)
        self._claims.setdefault(device.id, []).append(claim)
        self._adjust_consumption(chosen, 1)
        return chosen

    def release(self, chosen: ChosenDevice) -> None:
        claims = self._claims[chosen.device.id]
        claims.pop()
        if not claims:
            del self._claims[chosen.device.id]
        self._adjust_consumption(chosen, -1)

    def is_free(self, device: Device, wanted: DeviceRequest, claim: int) -> bool:
        """Return whether a claim can use a device. With admin access, a claim can use an allocated device once."""
        holders = self._claims.get(device.id, ())
        if device.is_shared:
            return wanted.is_admin or not self._in_use.is_allocated_exclusively(device)
        if wanted.is_admin:
            return claim not in holders
        return not holders and not self._in_use.is_used(device)

    def _used_capacity(self, device: Device) -> Counter[str]:
        if not device.is_shared:
            return Counter()
        return Counter(self._in_use.consumed_capacity(device)) + self._consumed.get(device.id, Counter())

    def _counters_needed(self, device: Device, wanted: DeviceRequest) -> Counters:
        if wanted.is_admin or (device.is_shared and (self._in_use.is_used(device) or device.id in self._claims)):
            return {}
        return device.consumes

    def _has_free_counters(self, device: Device, counters: Counters) -> bool:
        if not counters:
            return True
        pool = self._pools[device.id]
        free, spent = self._free.for_pool(pool), self._spent.get(pool.id, Counter())
        return all(free[counter] - spent[counter] >= amount for counter, amount in counters.items())

    def _adjust_consumption(self, chosen: ChosenDevice, by: int) -> None:
        device = chosen.device
        if chosen.counters:
            spent = self._spent.setdefault(self._pools[device.id].id, Counter())
            for counter, amount in chosen.counters.items():
                spent[counter] += by * amount
        if chosen.consumed:
            consumed = self._consumed.setdefault(device.id, Counter())
            for name, amount in parse_consumed_capacity(chosen.consumed, device).items():
                consumed[name] += by * amount
