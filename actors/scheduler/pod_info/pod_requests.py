"""A Pod's effective resource requests, in the units of `NodeInfo`."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from kubus.actors.scheduler.cache.node_info import parse_resource_amount
from kubus.api.objects.effective_resources import effective_requests

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import PodSpec

DEFAULT_CPU_MILLIS = 100  # used for scoring containers without a CPU request, so that such Pods also spread
DEFAULT_MEMORY_BYTES = 200 * 1024 * 1024


def pod_requests(spec: PodSpec) -> dict[str, int]:
    """Return a Pod's effective requests by resource name, without those that are zero."""
    return {resource: amount for resource, amount in effective_requests(spec, _capped_amounts).items() if amount}


def nonzero_requests(spec: PodSpec) -> tuple[int, int]:
    """Return (CPU millicores, memory bytes), using default values for containers without requests."""
    requests = effective_requests(spec, _capped_amounts, {"cpu": DEFAULT_CPU_MILLIS, "memory": DEFAULT_MEMORY_BYTES})
    return requests.get("cpu", 0), requests.get("memory", 0)


def _capped_amounts(quantities: Mapping[str, str] | None) -> dict[str, int]:
    return {resource: parse_resource_amount(resource, quantity) for resource, quantity in (quantities or {}).items()}
