"""The allocator's representation of one device in a ResourceSlice."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from kubus.api.quantity import parse_quantity

if TYPE_CHECKING:
    from kubus.api_types import resource_v1
    from kubus.api_types.resource_v1 import ResourceSliceSpec

Counters = dict[tuple[str, str], int]  # set, counter -> amount

QUANTITY_DECIMAL_PLACES = 9  # decimal places of a quantity


class DeviceId(NamedTuple):
    driver: str
    pool: str
    name: str

    def __str__(self) -> str:
        return "/".join(self)


class Device:
    """One device of a ResourceSlice, with a cache of the CEL selectors that it does and does not match."""

    __slots__ = ("consumes", "id", "is_shared", "place", "selector_results", "skipped_operations", "spec")

    def __init__(self, spec: resource_v1.Device, of_slice: ResourceSliceSpec) -> None:
        self.id = DeviceId(of_slice["driver"], of_slice["pool"]["name"], spec["name"])
        self.spec = spec
        self.place: resource_v1.Device | ResourceSliceSpec = (
            spec if of_slice.get("perDeviceNodeSelection") else of_slice
        )
        self.skipped_operations = of_slice.get("skipNodeOperations")
        self.is_shared = bool(spec.get("allowMultipleAllocations"))
        self.consumes = parse_counter_sets(
            (used["counterSet"], used.get("counters")) for used in spec.get("consumesCounters") or ()
        )
        self.selector_results: dict[str, bool] = {}


def parse_counter_sets(
    sets: Iterable[tuple[str, Mapping[str, resource_v1.Counter | resource_v1.CounterRequirement] | None]],
) -> Counters:
    """Parse counter sets, each given by its name and its counters."""
    return {
        (name, counter): to_nano_units(amount["value"])
        for name, counters in sets
        for counter, amount in (counters or {}).items()
    }


def to_nano_units(quantity: str) -> int:
    """Return a quantity as an integer number of nano-units, so that sums are exact."""
    return int(parse_quantity(quantity).scaleb(QUANTITY_DECIMAL_PLACES))


def qualified_name(name: str, driver: str) -> str:
    """Qualify an attribute or capacity name with the driver's domain, unless it already has a domain."""
    return name if "/" in name else f"{driver}/{name}"
