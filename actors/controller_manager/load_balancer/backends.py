"""Selects the nodes that serve a Service of type LoadBalancer or announce its address.

As with cloud providers, only Ready nodes are used. With `externalTrafficPolicy: Local`, nodes with a ready endpoint are
used. If there are none, the address does not move, because clients keep using it.
"""

import zlib
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.load_balancer.node_ports import Port
from kubus.api.load_balancer import ip_family
from kubus.api.meta import has_true_condition, is_terminating
from kubus.api.objects.nodes import internal_ips
from kubus.api.objects.services import is_endpoint_ready

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node
    from kubus.api_types.discovery_v1 import EndpointSlice

EXCLUDE_NODE_LABEL = "node.kubernetes.io/exclude-from-external-load-balancers"
AUTOSCALER_DELETION_TAINT = "ToBeDeletedByClusterAutoscaler"
MAX_ADDRESSES = 16  # node addresses per Service and IP family; each addition or removal costs a write


class BackendNode(NamedTuple):
    """A node that can receive load balancer traffic."""

    address: str
    kubelet_port: int  # not available to Services on this node
    ipv6: str = ""  # the node's IPv6 address, if any

    def address_for_family(self, family: str) -> str:
        """Return the node's address of the given IP family, or "" if it has none."""
        return self.ipv6 if family == "IPv6" else self.address


def _is_eligible(node: Node) -> bool:
    return (
        not is_terminating(node)
        and has_true_condition(node, "Ready")
        and EXCLUDE_NODE_LABEL not in (node["metadata"].get("labels") or {})
        and all(taint.get("key") != AUTOSCALER_DELETION_TAINT for taint in node["spec"].get("taints") or ())
    )


def is_offline_node(node: Node | None) -> bool:
    """Return whether an eligible node has a loopback address, which a load balancer cannot have."""
    return node is not None and any(ip.startswith("127.") for ip in internal_ips(node)) and _is_eligible(node)


def backend_for_node(node: Node | None) -> BackendNode | None:
    """Return the node as a load balancer backend, or None if it is not eligible."""
    if node is None or not _is_eligible(node):
        return None
    ips = internal_ips(node)
    address = next((ip for ip in ips if ip_family(ip) == "IPv4" and not ip.startswith("127.")), "")
    kubelet = (node["status"].get("daemonEndpoints") or {}).get("kubeletEndpoint") or {}
    ipv6 = next((ip for ip in ips if ip_family(ip) == "IPv6"), "")
    return BackendNode(address, kubelet.get("Port") or 0, ipv6) if address else None


def backends_for_family(backends: Mapping[str, BackendNode], family: str) -> dict[str, BackendNode]:
    """Return the load balancer's backend nodes that have an address of the given IP family, with that address."""
    return {
        name: each._replace(address=each.address_for_family(family))
        for name, each in backends.items()
        if each.address_for_family(family)
    }


def dual_stack_addresses_of_node(backends: Mapping[str, BackendNode], address: str) -> set[str]:
    """Return the IPv4 and IPv6 addresses of every node that has the given address."""
    found = [(backend.address, backend.ipv6) for backend in backends.values()]
    return {each for addresses in found if address in addresses for each in addresses}


def nodes_with_endpoints(slices: Iterable[EndpointSlice]) -> set[str]:
    """Return the nodes that have a ready endpoint."""
    return {
        endpoint["nodeName"]
        for found in slices
        for endpoint in found.get("endpoints") or ()
        if endpoint.get("nodeName") and is_endpoint_ready(endpoint)
    }


def eligible_addresses(
    backends: Mapping[str, BackendNode], wanted: Collection[str] | None, present: Collection[str]
) -> list[str]:
    """Return the sorted addresses of the nodes that can serve a Service.

    wanted   restricts the result to these nodes if any of them is eligible; None means no restriction
    present  the addresses that currently serve the Service
    """
    usable = {backend.address for backend in backends.values()}
    if wanted is None:
        return sorted(usable)
    near = {backend.address for name, backend in backends.items() if name in wanted}
    return sorted(near or usable.intersection(present) or usable)


def backends_with_free_ports(
    backends: Mapping[str, BackendNode], ports: Collection[Port], taken: Collection[str]
) -> dict[str, BackendNode]:
    """Return the nodes on which neither the kubelet nor a Pod's hostPort (`taken`) occupies a Service's ports."""
    numbers = {port.number for port in ports if port.protocol == "TCP"}
    busy = {backend.address for name, backend in backends.items() if name in taken or backend.kubelet_port in numbers}
    return {name: backend for name, backend in backends.items() if backend.address not in busy}


def truncate_address_list(addresses: list[str], present: Collection[str]) -> list[str]:
    """Return at most MAX_ADDRESSES addresses, preferring those that the Service already lists."""
    kept = sorted(addresses, key=lambda address: address not in present)[:MAX_ADDRESSES]
    return sorted(kept)


def can_add_address(present: Collection[str], families: Iterable[str], backend: BackendNode) -> bool:
    """Return whether a Service can list one more node's addresses without exceeding MAX_ADDRESSES."""
    counts = Counter(map(ip_family, present))
    return any(backend.address_for_family(family) and counts[family] < MAX_ADDRESSES for family in families)


def choose_announcing_node(addresses: list[str], service: str, present: str) -> str:
    """Return the address of the node that announces a Service's IP: the current node, or else one chosen by hash."""
    if present in addresses:
        return present
    return min(addresses, key=lambda address: zlib.crc32(f"{service} {address}".encode()))
