"""The device allocator, which tries to allocate all ResourceClaims of a Pod on one node at a time.

The result for each claim is its `status.allocation`: the devices, their configuration and a node selector.
"""

import itertools
import uuid
from collections.abc import Iterator, Sequence
from random import Random
from typing import TYPE_CHECKING, Literal, NamedTuple

from kubus.actors.scheduler.devices import requests
from kubus.actors.scheduler.devices.device_classes import DeviceClasses
from kubus.actors.scheduler.devices.in_use import DevicesInUse
from kubus.actors.scheduler.devices.pools import DevicePools
from kubus.actors.scheduler.devices.requests import AllocationError, PendingClaim
from kubus.actors.scheduler.devices.search import DeviceSearch
from kubus.actors.scheduler.devices.selectors import device_matches_selectors
from kubus.actors.scheduler.devices.tentative import ChosenDevice, FreePoolCounters, TentativeAllocations
from kubus.api import features
from kubus.api.objects.node_selector import node_name_term

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, NodeSelector, NodeSelectorTerm
    from kubus.api_types.resource_v1 import (
        AllocationResult,
        DeviceAllocationConfiguration,
        DeviceAllocationResult,
        DeviceClaimConfiguration,
        DeviceClassConfiguration,
        DeviceRequestAllocationResult,
        ResourceClaim,
    )

MAX_ALTERNATIVES = 8  # of a request
_TERM_FIELDS: tuple[Literal["matchFields", "matchExpressions"], ...] = ("matchFields", "matchExpressions")


def build_allocation_result(
    claim: PendingClaim, chosen: Sequence[ChosenDevice], node: str, random: Random
) -> AllocationResult:
    devices: DeviceAllocationResult = {"results": [_device_allocation_result(one, random) for one in chosen]}
    if config := [*_class_configs(chosen), *_claim_configs(claim, chosen)]:
        devices["config"] = config
    result: AllocationResult = {"devices": devices}
    if selector := _node_selector_for_devices(chosen, node):
        result["nodeSelector"] = selector
    return result


def preference_score(claim: PendingClaim, chosen: Sequence[ChosenDevice]) -> int:
    """Score a claim's allocation by the `firstAvailable` subrequests that it uses. Earlier ones score higher."""
    names = {one.wanted.name for one in chosen}
    return sum(
        MAX_ALTERNATIVES - i
        for alternatives in claim.requests
        for i, wanted in enumerate(alternatives)
        if wanted.name in names and wanted.name != wanted.parent_request_name
    )


def max_preference_score(claim: PendingClaim) -> int:
    return sum(
        MAX_ALTERNATIVES
        for alternatives in claim.requests
        if alternatives[0].name != alternatives[0].parent_request_name
    )


def _device_allocation_result(chosen: ChosenDevice, random: Random) -> DeviceRequestAllocationResult:
    wanted, device = chosen.wanted, chosen.device
    result: DeviceRequestAllocationResult = {
        "request": wanted.name,
        "driver": device.id.driver,
        "pool": device.id.pool,
        "device": device.id.name,
    }
    if wanted.is_admin:
        result["adminAccess"] = True
    if wanted.tolerations:
        result["tolerations"] = list(wanted.tolerations)
    if device.is_shared:
        result["shareID"] = str(uuid.UUID(int=random.getrandbits(128), version=4))
    if chosen.consumed:
        result["consumedCapacity"] = chosen.consumed
    if conditions := device.spec.get("bindingConditions"):
        result["bindingConditions"] = conditions
    if conditions := device.spec.get("bindingFailureConditions"):
        result["bindingFailureConditions"] = conditions
    if device.skipped_operations and features.enabled("DRAOptionalNodeOperations"):
        result["skipNodeOperations"] = device.skipped_operations
    return result


def _class_configs(chosen: Sequence[ChosenDevice]) -> Iterator[DeviceAllocationConfiguration]:
    """Yield the configuration of each DeviceClass that a claim uses, with the device requests that it applies to."""
    requests: dict[str, dict[str, None]] = {}
    classes = {}
    for one in chosen:
        name = one.wanted.device_class["metadata"]["name"]
        classes[name] = one.wanted.device_class
        requests.setdefault(name, {})[one.wanted.name] = None
    for name, device_class in classes.items():
        for config in device_class["spec"].get("config") or ():
            yield _allocation_config("FromClass", config, list(requests[name]), chosen)


def _claim_configs(claim: PendingClaim, chosen: Sequence[ChosenDevice]) -> Iterator[DeviceAllocationConfiguration]:
    """Yield a ResourceClaim's device configuration entries, skipping those for subrequests that were not chosen."""
    served = {name for one in chosen for name in (one.wanted.name, one.wanted.parent_request_name)}
    for config in (claim.obj["spec"].get("devices") or {}).get("config") or ():
        requests = config.get("requests") or []
        if not requests or not served.isdisjoint(requests):
            yield _allocation_config("FromClaim", config, requests, chosen)


def _allocation_config(
    source: str,
    config: DeviceClassConfiguration | DeviceClaimConfiguration,
    requests: list[str],
    chosen: Sequence[ChosenDevice],
) -> DeviceAllocationConfiguration:
    is_for_all = all(one.wanted.name in requests or one.wanted.parent_request_name in requests for one in chosen)
    result: DeviceAllocationConfiguration = {"source": source}
    if "opaque" in config:
        result["opaque"] = config["opaque"]
    if requests and not (is_for_all and features.enabled("DeviceConfigForAllRequests")):
        result["requests"] = requests
    return result


def _node_selector_for_devices(chosen: Sequence[ChosenDevice], node: str) -> NodeSelector | None:
    """Return a selector for the nodes that can access all chosen devices, or None if every node can."""
    term: NodeSelectorTerm = {}
    for one in chosen:
        place = one.device.place
        if place.get("nodeName") or one.device.spec.get("bindsToNode"):
            return {"nodeSelectorTerms": [node_name_term([node])]}
        for required in (place.get("nodeSelector") or {}).get("nodeSelectorTerms") or ():
            for kind in _TERM_FIELDS:
                if added := [item for item in required.get(kind) or () if item not in term.get(kind, ())]:
                    term.setdefault(kind, []).extend(added)
    return {"nodeSelectorTerms": [term]} if term else None


class AllocationOutcome(NamedTuple):
    """The device allocation of each ResourceClaim, and a score that favors earlier `firstAvailable` subrequests."""

    allocations: dict[str, AllocationResult]
    preference: int


class DeviceAllocator:
    def __init__(self) -> None:
        self.pools = DevicePools()
        self.in_use = DevicesInUse()
        self.classes = DeviceClasses()

    def start_attempt(self, claims: Sequence[tuple[str, ResourceClaim]]) -> AllocationAttempt:
        """Start an allocation attempt for these claims. Raises AllocationError if a DeviceClass does not exist."""
        return AllocationAttempt(self, [requests.parse_claim(key, claim, self.classes.get) for key, claim in claims])


class AllocationAttempt:
    """An attempt to allocate one Pod's devices. After it fails on a node, it skips nodes with the same devices."""

    def __init__(self, allocator: DeviceAllocator, claims: Sequence[PendingClaim]) -> None:
        self._allocator = allocator
        self._claims = claims
        self._free = FreePoolCounters(allocator.in_use)
        self._selectors = {one.selectors for claim in claims for request in claim.requests for one in request} - {()}
        self._hopeless: set[tuple[int, ...]] = set()
        self.best_preference = sum(map(max_preference_score, claims))

    def check_selectors_on_node(self, node: Node, random: Random) -> None:
        """Raise the AllocationError of a selector that `allocate_on_node` would raise, at a fraction of its cost."""
        try:
            for offer in self._allocator.pools.devices_accessible_from(node):
                for selectors, device in itertools.product(self._selectors, offer.devices):
                    device_matches_selectors(selectors, device)
        except AllocationError:
            self.allocate_on_node(node, random)  # the device may be in use, or not be needed

    def allocate_on_node(self, node: Node, random: Random) -> AllocationOutcome | None:
        """Allocate devices for all claims on a node, or return None if there are not enough. Raises AllocationError."""
        offers = self._allocator.pools.devices_accessible_from(node)
        reached = tuple(id(offer) for offer in offers)
        if reached in self._hopeless:
            return None
        chosen = DeviceSearch(
            offers, self._claims, TentativeAllocations(offers, self._allocator.in_use, self._free)
        ).run()
        if chosen is None:
            self._hopeless.add(reached)
            return None
        served = list(zip(self._claims, chosen, strict=True))
        name = node["metadata"]["name"]
        return AllocationOutcome(
            {claim.key: build_allocation_result(claim, devices, name, random) for claim, devices in served},
            sum(preference_score(claim, devices) for claim, devices in served),
        )
