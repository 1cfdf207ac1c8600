"""Builds the patches that publish or remove the addresses of a Service of type LoadBalancer.

One patch sets the addresses, condition and finalizer, so a crash cannot leave them inconsistent. The Service keeps its
addresses while it has the standard Kubernetes cleanup finalizer.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.control_loop.actions import Action, EmitEvent, Patch
from kubus.api.load_balancer import (
    ANNOUNCED_BY,
    BY_NOBODY,
    BY_NODES,
    CONDITION,
    announcement_condition,
)
from kubus.api.names import unambiguous_address
from kubus.api.objects.services import load_balancer_ingress

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import LoadBalancerIngress, Service
    from kubus.api_types.meta_v1 import Condition

SERVICES = "services"
FINALIZER = "service.kubernetes.io/load-balancer-cleanup"
_REASONS = {BY_NODES: "NodeAddresses", BY_NOBODY: "NotAnnounced"}


class LoadBalancerAddresses(NamedTuple):
    """The load balancer addresses of a Service and the node that announces them."""

    addresses: tuple[str, ...]
    announced_by: str  # an IPv4 address, BY_NODES or BY_NOBODY
    reason: str = ""  # if the addresses are the cluster IPs, PORT_IN_USE or NO_NODE_ADDRESS
    explanation: str = ""  # of that reason, for an Event


def at_cluster_ips(service: Service, reason: str, explanation: str) -> LoadBalancerAddresses:
    return LoadBalancerAddresses(tuple(service["spec"]["clusterIPs"]), BY_NOBODY, reason, explanation)


def ingress_ips(service: Service) -> list[str]:
    return [unambiguous_address(point["ip"]) for point in load_balancer_ingress(service) if point.get("ip")]


def build_ingress(service: Service, addresses: Iterable[str]) -> list[LoadBalancerIngress]:
    """Every proxy already has rules for a cluster IP. The mode `Proxy` keeps it from adding conflicting ones."""
    cluster_ips = service["spec"].get("clusterIPs") or ()
    return [{"ip": address, "ipMode": "Proxy" if address in cluster_ips else "VIP"} for address in addresses]


def publish_addresses(service: Service, wanted: LoadBalancerAddresses, now: str) -> list[Action]:
    """Return the patch that publishes the Service's addresses, or [] if they are up to date."""
    metadata, by, present = service["metadata"], wanted.announced_by, announcement_condition(service) or {}
    ingress = build_ingress(service, wanted.addresses)
    status = "False" if by == BY_NOBODY else "True"
    since = present.get("lastTransitionTime") if present.get("status") == status else now
    reason = wanted.reason or _REASONS.get(by, "PoolAddresses")
    condition: Condition = {
        "type": CONDITION,
        "status": status,
        "reason": reason,
        "message": by,
        "lastTransitionTime": since,
    }
    is_changed = ingress != load_balancer_ingress(service)
    is_annotated = ANNOUNCED_BY in (metadata.get("annotations") or {})
    if not is_changed and not is_annotated and condition == present and FINALIZER in (metadata.get("finalizers") or ()):
        return []
    message = "Ensured load balancer"
    if wanted.reason:
        message += f" at the cluster IP, which only the cluster's machines reach, because {wanted.explanation}"
    event = EmitEvent(service, "Normal", "EnsuredLoadBalancer", message) if ingress and is_changed else None
    return [_build_service_patch(service, condition, ingress, event)]


def unpublish_addresses(service: Service) -> list[Action]:
    """Return the patch that removes this controller's addresses, condition and finalizer from the Service."""
    event = EmitEvent(service, "Normal", "DeletedLoadBalancer", "Deleted load balancer")
    return [_build_service_patch(service, None, [], event)]


def hand_over_service_to_other_controller(service: Service) -> list[Action]:
    """Return the patch that hands the Service over to another controller that has assigned it an address."""
    message = "Another controller has assigned an address, so the built-in controller leaves the Service to it"
    return [release_service(service, EmitEvent(service, "Normal", "LoadBalancerHandedOver", message))]


def release_service(service: Service, event: EmitEvent) -> Patch:
    """Return the patch that removes this controller's condition and finalizer, and keeps the addresses as they are."""
    return _build_service_patch(service, None, load_balancer_ingress(service), event)


def report_sync_failure(service: Service, reason: str) -> list[Action]:
    message = f"Error syncing load balancer: failed to ensure load balancer: {reason}"
    return [EmitEvent(service, "Warning", "SyncLoadBalancerFailed", message)]


def _build_service_patch(
    service: Service, condition: Condition | None, ingress: list[LoadBalancerIngress], event: EmitEvent | None
) -> Patch:
    """Return the patch that sets a Service's load balancer status. If `condition` is None, it removes the finalizer."""
    metadata, status = service["metadata"], service.get("status") or {}
    finalizers = [name for name in metadata.get("finalizers") or () if name != FINALIZER]
    conditions = [each for each in status.get("conditions") or () if each.get("type") != CONDITION]
    if condition is not None:
        finalizers.append(FINALIZER)
        conditions.append(condition)
    patch = {
        "metadata": {
            "resourceVersion": metadata["resourceVersion"],
            "finalizers": finalizers or None,
            "annotations": {ANNOUNCED_BY: None},
        },
        "status": {"loadBalancer": {"ingress": ingress or None}, "conditions": conditions or None},
    }
    return Patch(SERVICES, metadata["namespace"], metadata["name"], patch, subresource="status", done=event)
