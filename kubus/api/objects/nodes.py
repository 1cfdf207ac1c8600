"""The addresses and Pod CIDRs of a Node, and who registered it."""

from typing import TYPE_CHECKING

from kubus.api.names import unambiguous_cidr

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node
    from kubus.runtime.objects import Object

MANAGED_ATTACHMENTS_ANNOTATION = "volumes.kubernetes.io/controller-managed-attach-detach"


def is_registered_by_kubelet(node: Node | Object) -> bool:
    return MANAGED_ATTACHMENTS_ANNOTATION in (node["metadata"].get("annotations") or ())


def internal_ips(node: Node | Object) -> list[str]:
    """Return a Node's InternalIP addresses as its status spells them, which the API server does not validate."""
    addresses = (node.get("status") or {}).get("addresses") or ()
    return [entry["address"] for entry in addresses if entry.get("type") == "InternalIP" and entry.get("address")]


def pod_cidrs(node: Node | Object) -> list[str]:
    spec = node.get("spec") or {}
    return [unambiguous_cidr(cidr) for cidr in spec.get("podCIDRs") or [spec.get("podCIDR")] if cidr]


def is_simulated(node: Node | Object) -> bool:
    """Return whether a Node runs no containers, and therefore has no reachable Pods."""
    info = (node.get("status") or {}).get("nodeInfo") or {}
    return str(info.get("containerRuntimeVersion", "")).startswith("simulated:")
