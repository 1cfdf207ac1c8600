"""Parses the device requests of a ResourceClaim and resolves their DeviceClasses."""

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from kubus.api_types import resource_v1
    from kubus.api_types.resource_v1 import (
        DeviceClass,
        DeviceClassSpec,
        DeviceConstraint,
        DeviceSubRequest,
        DeviceToleration,
        ExactDeviceRequest,
        ResourceClaim,
    )


class AllocationError(Exception):
    """A ResourceClaim is invalid, cannot be evaluated, or names a DeviceClass that does not exist."""


class DeviceSelector(NamedTuple):
    expression: str
    owner: str  # the class or claim that defines the selector, for error messages
    number: int


class DeviceRequest(NamedTuple):
    """A device request, or one of its `firstAvailable` alternatives.

    name      the name in the allocation result: REQUEST or REQUEST/ALTERNATIVE
    device_count  the number of devices; 0 means all matching devices
    is_admin  whether the request has admin access, which leaves the devices available to others
    capacity  the requested amount of each capacity
    """

    name: str
    device_class: DeviceClass
    selectors: tuple[DeviceSelector, ...]
    device_count: int
    is_admin: bool
    tolerations: tuple[DeviceToleration, ...]
    capacity: dict[str, str]

    @property
    def parent_request_name(self) -> str:
        return self.name.partition("/")[0]


class PendingClaim(NamedTuple):
    """An unallocated ResourceClaim. `requests` has a list of alternatives for each of its device requests."""

    key: str
    obj: ResourceClaim
    requests: tuple[tuple[DeviceRequest, ...], ...]

    @property
    def constraints(self) -> list[DeviceConstraint]:
        return (self.obj["spec"].get("devices") or {}).get("constraints") or []


def parse_claim(key: str, claim: ResourceClaim, class_of: Callable[[str], DeviceClass | None]) -> PendingClaim:
    """Parse a claim's device requests. Raises AllocationError if a DeviceClass does not exist."""
    requests = (claim["spec"].get("devices") or {}).get("requests") or ()
    return PendingClaim(key, claim, tuple(tuple(_parse_alternatives(key, one, class_of)) for one in requests))


def _parse_alternatives(
    key: str, request: resource_v1.DeviceRequest, class_of: Callable[[str], DeviceClass | None]
) -> Iterator[DeviceRequest]:
    if request.get("exactly") is not None:
        yield _parse_request(key, request["name"], request["exactly"], class_of)
    for part in request.get("firstAvailable") or ():
        yield _parse_request(key, f"{request['name']}/{part['name']}", part, class_of)


def _parse_request(
    key: str, name: str, part: ExactDeviceRequest | DeviceSubRequest, class_of: Callable[[str], DeviceClass | None]
) -> DeviceRequest:
    device_class = class_of(part["deviceClassName"])
    if device_class is None:
        raise AllocationError(f"request {name}: device class {part['deviceClassName']} does not exist")
    of_class = _parse_selectors(device_class["spec"], f"class {part['deviceClassName']}")
    return DeviceRequest(
        name,
        device_class,
        (*of_class, *_parse_selectors(part, f"claim {key}")),
        0 if part.get("allocationMode") == "All" else part.get("count") or 1,
        bool(part.get("adminAccess")),
        tuple(part.get("tolerations") or ()),
        (part.get("capacity") or {}).get("requests") or {},
    )


def _parse_selectors(
    part: DeviceClassSpec | ExactDeviceRequest | DeviceSubRequest, owner: str
) -> Iterator[DeviceSelector]:
    for number, selector in enumerate(part.get("selectors") or ()):
        yield DeviceSelector(selector["cel"]["expression"], owner, number)
