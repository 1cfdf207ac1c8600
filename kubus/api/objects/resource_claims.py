"""The ResourceClaims that a Pod uses, and the devices that are allocated to a ResourceClaim."""

from collections.abc import Collection
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod
    from kubus.api_types.resource_v1 import AllocationResult, DeviceRequestAllocationResult, ResourceClaim
    from kubus.runtime.objects import Object

# The values of `skipNodeOperations`.
PREPARE, UNPREPARE, SKIP_ALL = "NodePrepareResources", "NodeUnprepareResources", "*"


def resource_claim_names(pod: Pod | Object) -> dict[str, str | None]:
    """Map each name in the Pod's `spec.resourceClaims` to the name of its ResourceClaim.

    The value is None if the ResourceClaim has not been generated yet, and empty if none is needed.
    """
    pod_claims = pod["spec"].get("resourceClaims")
    if not pod_claims:
        return {}
    statuses = (pod.get("status") or {}).get("resourceClaimStatuses") or ()
    generated = {status["name"]: status.get("resourceClaimName") or "" for status in statuses}
    return {claim["name"]: claim.get("resourceClaimName") or generated.get(claim["name"]) for claim in pod_claims}


def extended_resource_claim_name(pod: Pod | Object) -> str:
    """Return the name of the ResourceClaim that the scheduler created for the Pod's extended resources, or ""."""
    return ((pod.get("status") or {}).get("extendedResourceClaimStatus") or {}).get("resourceClaimName") or ""


def allocation_of(claim: ResourceClaim | Object) -> AllocationResult | None:
    return (claim.get("status") or {}).get("allocation")


def allocation_results(claim: ResourceClaim | Object) -> list[DeviceRequestAllocationResult]:
    """Return an entry for each device that is allocated to a ResourceClaim."""
    return ((allocation_of(claim) or {}).get("devices") or {}).get("results") or []


def skips_operation(skipped: Collection[str] | None, operation: str) -> bool:
    """Return whether the `skipNodeOperations` of a ResourceSlice or an allocated device include an operation."""
    return any(name in (operation, SKIP_ALL) for name in skipped or ())
