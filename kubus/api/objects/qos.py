"""Compute a Pod's quality of service (QoS) class, which affects the eviction order under node pressure.

The API server sets the class in the status of a new Pod, and updates cannot change it. The rules follow "Configure
Quality of Service for Pods" in the Kubernetes documentation, and KEP-2837 for Pod-level resources.
"""

from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import TYPE_CHECKING

from kubus.api.objects.pods import init_and_regular_containers
from kubus.api.quantity import parse_quantity

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, PodSpec
    from kubus.runtime.objects import Object

GUARANTEED, BURSTABLE, BEST_EFFORT = "Guaranteed", "Burstable", "BestEffort"
COMPUTE = ("cpu", "memory")  # other resources do not affect the class


def qos_class(spec: PodSpec | Object) -> str:
    """Return the QoS class of a Pod spec, from its Pod-level resources if set and otherwise from its containers.

    A missing request defaults to the limit, as in the API server. A zero quantity counts as unset.
    """
    own = spec.get("resources") or {}
    is_pod_level = bool(own.get("requests") or own.get("limits"))
    owners: Sequence[PodSpec | Container | Object] = [spec] if is_pod_level else init_and_regular_containers(spec)
    has_resources, is_guaranteed = False, True
    for owner in owners:
        resources = owner.get("resources") or {}
        limits = resources.get("limits") or {}
        bounds = _positive_quantities(limits)
        requests = _positive_quantities({**limits, **(resources.get("requests") or {})})
        has_resources = has_resources or bool(bounds or requests)
        is_guaranteed = is_guaranteed and len(bounds) == len(COMPUTE) and requests == bounds
    if not has_resources:
        return BEST_EFFORT
    return GUARANTEED if is_guaranteed else BURSTABLE


def _positive_quantities(given: Mapping[str, str]) -> dict[str, Decimal]:
    """Return the positive CPU and memory quantities."""
    found = {}
    for name in COMPUTE:
        if name in given and (amount := parse_quantity(given[name])) > 0:
            found[name] = amount
    return found
