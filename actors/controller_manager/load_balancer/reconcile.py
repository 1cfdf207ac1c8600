"""Builds the patches that publish or remove the addresses of a Service of type LoadBalancer.

One patch sets the status, annotation and finalizer, so a crash cannot leave them inconsistent. The Service keeps its
addresses while it has the standard Kubernetes cleanup finalizer.
"""

from typing import Any, NamedTuple

from kubus.actors.controller_manager.control_loop.actions import Action, EmitEvent, Patch
from kubus.api.load_balancer import ANNOUNCED_BY, is_managed_by_kubus

Object = dict[str, Any]

SERVICES = "services"
FINALIZER = "service.kubernetes.io/load-balancer-cleanup"


class LoadBalancerAddresses(NamedTuple):
    """The load balancer addresses of a Service and the node that announces them."""

    addresses: tuple[str, ...]
    announced_by: str  # value of the ANNOUNCED_BY annotation


def ingress_ips(service: Object) -> list[str]:
    return [point["ip"] for point in ingress_of(service) if point.get("ip")]


def publish_addresses(service: Object, answering: LoadBalancerAddresses) -> list[Action]:
    """Return the patch that publishes the Service's addresses, or [] if they are up to date."""
    metadata = service["metadata"]
    finalizers = metadata.get("finalizers") or []
    points = [{"ip": address, "ipMode": "VIP"} for address in answering.addresses]
    annotation = (metadata.get("annotations") or {}).get(ANNOUNCED_BY)
    if points == ingress_of(service) and annotation == answering.announced_by and FINALIZER in finalizers:
        return []
    is_news = bool(points) and points != ingress_of(service)
    told = EmitEvent(service, "Normal", "EnsuredLoadBalancer", "Ensured load balancer") if is_news else None
    return [_patch(service, [*_other_finalizers(service), FINALIZER], answering.announced_by, points, told)]


def unpublish_addresses(service: Object) -> list[Action]:
    """Return the patch that removes this controller's addresses, annotation and finalizer from the Service."""
    told = EmitEvent(service, "Normal", "DeletedLoadBalancer", "Deleted load balancer")
    return [_patch(service, _other_finalizers(service), None, [], told)]


def yield_to_other_controller(service: Object) -> list[Action]:
    """Return the patch that hands the Service over to another controller that has assigned it an address."""
    return (
        [_patch(service, _other_finalizers(service), None, ingress_of(service), None)]
        if is_managed_by_kubus(service)
        else []
    )


def report_sync_failure(service: Object, why: str) -> list[Action]:
    message = f"Error syncing load balancer: failed to ensure load balancer: {why}"
    return [EmitEvent(service, "Warning", "SyncLoadBalancerFailed", message)]


def _other_finalizers(service: Object) -> list[str]:
    """Return the Service's finalizers, except the one that this controller manages."""
    return [name for name in service["metadata"].get("finalizers") or () if name != FINALIZER]


def _patch(
    service: Object, finalizers: list[str], by: str | None, points: list[Object], told: EmitEvent | None
) -> Patch:
    metadata = service["metadata"]
    patch = {
        "metadata": {
            "resourceVersion": metadata["resourceVersion"],
            "finalizers": finalizers or None,
            "annotations": {ANNOUNCED_BY: by},
        },
        "status": {"loadBalancer": {"ingress": points or None}},
    }
    return Patch(SERVICES, metadata["namespace"], metadata["name"], patch, subresource="status", done=told)


def ingress_of(service: Object) -> list[Object]:
    return ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or []
