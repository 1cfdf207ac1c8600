"""A backtracking search that finds devices for all ResourceClaims of a Pod and returns the first solution.

Each request tries its candidates in a fixed order, so no set of devices is tried twice. Requests that cannot be met on
their own are detected before the search starts. The search uses a stack of generators instead of recursion, because a
Pod can request enough devices to exceed Python's recursion limit.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.scheduler.devices.capacity import consumed_capacity
from kubus.actors.scheduler.devices.device import Device
from kubus.actors.scheduler.devices.pools import AccessibleDevices
from kubus.actors.scheduler.devices.requests import AllocationError, DeviceRequest, PendingClaim
from kubus.actors.scheduler.devices.selectors import device_matches_selectors
from kubus.actors.scheduler.devices.tentative import ChosenDevice, TentativeAllocations
from kubus.api import features
from kubus.api.objects.taints import BLOCKING_EFFECTS, untolerated_taints

if TYPE_CHECKING:
    from kubus.api_types.resource_v1 import DeviceAttribute, DeviceConstraint


class AttributeConstraint:
    """The state of one matchAttribute or distinctAttribute constraint during a device search.

    Adding devices never makes a rejected device acceptable.
    """

    def __init__(self, spec: DeviceConstraint) -> None:
        self._requests = frozenset(spec.get("requests") or ())
        self._is_distinct = spec.get("matchAttribute") is None
        self._name: str = spec["distinctAttribute"] if self._is_distinct else spec["matchAttribute"]
        self._values: list[frozenset[tuple[str, object]]] = []

    def allows_device(self, wanted: DeviceRequest, device: Device) -> bool:
        """Return whether the device is compatible with the devices added so far."""
        if not self._applies_to_request(wanted):
            return True
        values = _attribute_values(device, self._name)
        if self._is_distinct:
            return bool(values) and all(map(values.isdisjoint, self._values))
        return bool(values.intersection(*self._values))

    def add(self, wanted: DeviceRequest, device: Device) -> None:
        if self._applies_to_request(wanted):
            self._values.append(_attribute_values(device, self._name))

    def remove_last_device(self, wanted: DeviceRequest) -> None:
        """Forget the device that was added last."""
        if self._applies_to_request(wanted):
            self._values.pop()

    def _applies_to_request(self, wanted: DeviceRequest) -> bool:
        return not self._requests or not self._requests.isdisjoint((wanted.name, wanted.parent_request_name))


def _attribute_values(device: Device, name: str) -> frozenset[tuple[str, object]]:
    """Return the values of an attribute with their types. A single value is the same as a list of one."""
    return frozenset(
        (kind.removesuffix("s"), value)
        for kind, part in (_get_device_attribute(device, name) or {}).items()
        for value in (part if isinstance(part, list) else [part])
    )


def _get_device_attribute(device: Device, name: str) -> DeviceAttribute | None:
    """Return a device attribute by its qualified name. A driver may omit its own domain from the name."""
    attributes = device.spec.get("attributes") or {}
    domain, _, identifier = name.partition("/")
    found = attributes.get(name)
    return attributes.get(identifier) if found is None and domain == device.id.driver else found


MAX_DEVICES_PER_CLAIM = 32  # the API limit on devices per claim


class DeviceSearchCursor(NamedTuple):
    """The state of the backtracking search for devices: the current claim, request and candidate device."""

    claim: int = 0
    request: int = 0
    alternative: int = -1  # none chosen yet
    taken: int = 0
    begin: int = 0


class DeviceSearch:
    def __init__(
        self, offers: Sequence[AccessibleDevices], claims: Sequence[PendingClaim], tentative: TentativeAllocations
    ) -> None:
        self._offers = offers
        self._claims = claims
        self._tentative = tentative
        self._constraints = [[AttributeConstraint(one) for one in claim.constraints] for claim in claims]
        self._candidates: dict[tuple[int, int, int], list[Device]] = {}
        self._chosen: list[list[ChosenDevice]] = [[] for _ in claims]
        self._selector_error: AllocationError | None = None  # first selector error; raised only if the search fails

    def run(self) -> list[list[ChosenDevice]] | None:
        """Return the chosen devices for each claim, or None if there are not enough. Raises AllocationError."""
        found = self._search_allocations()
        if found is None and self._selector_error is not None:
            raise self._selector_error
        return found

    def _search_allocations(self) -> list[list[ChosenDevice]] | None:
        if not all([self._has_enough_candidates(i, claim) for i, claim in enumerate(self._claims)]):
            return None
        stack = [self._next_search_states(DeviceSearchCursor())]
        while stack:
            following = next(stack[-1], None)
            if following is None:
                stack.pop()
            elif following.claim == len(self._claims):
                return self._chosen
            else:
                stack.append(self._next_search_states(following))
        return None

    def _has_enough_candidates(self, number: int, claim: PendingClaim) -> bool:
        """Return whether each request of a claim has enough matching devices when considered alone.

        Raises AllocationError.
        """
        least, is_met = 0, True
        for request, alternatives in enumerate(claim.requests):
            found = [
                len(self._candidate_devices(DeviceSearchCursor(number, request, i), one))
                for i, one in enumerate(alternatives)
            ]
            wanted = [one.device_count or count for one, count in zip(alternatives, found, strict=True)]
            is_met &= any(count >= max(one.device_count, 1) for one, count in zip(alternatives, found, strict=True))
            least += min(wanted)
        if least > MAX_DEVICES_PER_CLAIM:
            reason = f"number of requested devices {least} exceeds the claim limit of {MAX_DEVICES_PER_CLAIM}"
            raise AllocationError(f"claim {claim.key}: {reason}")
        return is_met

    def _next_search_states(self, at: DeviceSearchCursor) -> Iterator[DeviceSearchCursor]:
        """Yield each state that the backtracking search for devices can reach in one step from the state `at`."""
        requests = self._claims[at.claim].requests
        if at.request == len(requests):
            yield DeviceSearchCursor(at.claim + 1)
        elif at.alternative < 0:
            yield from (at._replace(alternative=i) for i in range(len(requests[at.request])))
        else:
            yield from self._try_candidate_devices(at, requests[at.request][at.alternative])

    def _try_candidate_devices(self, at: DeviceSearchCursor, wanted: DeviceRequest) -> Iterator[DeviceSearchCursor]:
        candidates = self._candidate_devices(at, wanted)
        left = (wanted.device_count or len(candidates)) - at.taken
        if not left and at.taken:
            yield DeviceSearchCursor(at.claim, at.request + 1)
        if not left or len(self._chosen[at.claim]) + left > MAX_DEVICES_PER_CLAIM:
            return
        for i in range(at.begin, len(candidates) - left + 1):
            if self._try_allocate_device(at.claim, wanted, candidates[i]):
                yield at._replace(taken=at.taken + 1, begin=i + 1)
                self._release_last_device(at.claim)

    def _try_allocate_device(self, claim: int, wanted: DeviceRequest, device: Device) -> bool:
        constraints = self._constraints[claim]
        if not _tolerates_device_taints(wanted, device) or not all(
            one.allows_device(wanted, device) for one in constraints
        ):
            return False
        chosen = self._tentative.try_allocate(claim, wanted, device)
        if chosen is None:
            return False
        self._chosen[claim].append(chosen)
        for one in constraints:
            one.add(wanted, device)
        return True

    def _release_last_device(self, claim: int) -> None:
        chosen = self._chosen[claim].pop()
        self._tentative.release(chosen)
        for one in self._constraints[claim]:
            one.remove_last_device(chosen.wanted)

    def _candidate_devices(self, at: DeviceSearchCursor, wanted: DeviceRequest) -> list[Device]:
        key = at.claim, at.request, at.alternative
        if key not in self._candidates:
            find = self._available_devices if wanted.device_count else self._all_matching_devices
            self._candidates[key] = list(find(self._claims[at.claim], wanted))
        return self._candidates[key]

    def _available_devices(self, claim: PendingClaim, wanted: DeviceRequest) -> Iterator[Device]:
        """Yield the free devices that match a request, including those chosen for the Pod's other requests."""
        for offer in self._offers:
            for device in () if offer.unusable_reason else offer.devices:
                may_be_taken = self._tentative.is_available(device, wanted) and _tolerates_device_taints(wanted, device)
                if may_be_taken and self._matches_selectors(device, wanted):
                    yield device

    def _matches_selectors(self, device: Device, wanted: DeviceRequest) -> bool:
        try:
            return device_matches_selectors(wanted.selectors, device)
        except AllocationError as error:
            self._selector_error = self._selector_error or error
            return False

    def _all_matching_devices(self, claim: PendingClaim, wanted: DeviceRequest) -> Iterator[Device]:
        """Yield all matching devices, allocated or not, because allocationMode All fails if any of them is in use."""
        for offer in self._offers:
            if offer.unusable_reason:
                raise AllocationError(
                    f"claim {claim.key}, request {wanted.name}: asks for all devices, but {offer.unusable_reason}"
                )
            yield from (
                one
                for one in offer.devices
                if device_matches_selectors(wanted.selectors, one) and self._matches_capacity(one, wanted)
            )

    def _matches_capacity(self, device: Device, wanted: DeviceRequest) -> bool:
        if features.enabled("AllDevicesNeedCapacity"):
            return consumed_capacity(device, wanted.capacity, {}) is not None
        return self._tentative.has_enough_capacity(device, wanted)


def _tolerates_device_taints(wanted: DeviceRequest, device: Device) -> bool:
    taints = device.spec.get("taints")
    return not taints or not untolerated_taints(taints, wanted.tolerations, BLOCKING_EFFECTS)
