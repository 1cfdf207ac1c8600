"""The addresses and Pod CIDRs of a Node, and who registered it."""

from typing import TYPE_CHECKING

from kubus.api.names import ip_address, unambiguous_address, unambiguous_cidr

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node
    from kubus.runtime.objects import Object

MANAGED_ATTACHMENTS_ANNOTATION = "volumes.kubernetes.io/controller-managed-attach-detach"


def is_registered_by_kubelet(node: Node | Object) -> bool:
    return MANAGED_ATTACHMENTS_ANNOTATION in (node["metadata"].get("annotations") or ())


def internal_ips(node: Node | Object) -> list[str]:
    """Return a Node's InternalIP addresses. The API server accepts any text there, so other text is omitted."""
    addresses = (node.get("status") or {}).get("addresses") or ()
    texts = (unambiguous_address(one.get("address", "")) for one in addresses if one.get("type") == "InternalIP")
    return [text for text in texts if not ip_address(text)]


def pod_cidrs(node: Node | Object) -> list[str]:
    spec = node.get("spec") or {}
    return [unambiguous_cidr(cidr) for cidr in spec.get("podCIDRs") or [spec.get("podCIDR")] if cidr]


def is_simulated(node: Node | Object) -> bool:
    """Return whether a Node runs no containers, and therefore has no reachable Pods."""
    info = (node.get("status") or {}).get("nodeInfo") or {}
    return str(info.get("containerRuntimeVersion", "")).startswith("simulated:")
