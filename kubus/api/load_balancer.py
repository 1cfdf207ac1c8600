"""Conventions for LoadBalancer Services, shared by the controller manager and the proxies.

The controller manager assigns addresses in the Service status, and the proxies serve them. For addresses from a pool,
a status condition holds the IPv4 address of the machine that announces them on the local network.

Without a pool, the first Service on a port gets the nodes' addresses, and later ones are published at their cluster
IPs. Those are unique, every machine with a proxy reaches them, and they need no announcement. If the nodes have
only loopback addresses, the first Service is published at its cluster IPs too.

A Service that a release up to 0.2.0 has stored has an annotation instead, which the controller manager replaces.
"""

import ipaddress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Service
    from kubus.api_types.meta_v1 import Condition
    from kubus.runtime.objects import Object

LOAD_BALANCER = "LoadBalancer"  # the Service type
CONDITION = "kubus.io/Announced"  # on every Service whose addresses Kubus assigned; its message is the announcer
ANNOUNCED_BY = "kubus.io/announced-by"  # the annotation of earlier releases, with the same value
SOURCE_RANGES_ANNOTATION = "service.beta.kubernetes.io/load-balancer-source-ranges"
BY_NODES = "nodes"  # announcer: the Service uses the nodes' addresses
BY_NOBODY = "none"  # announcer: no node is currently eligible to announce the address
PORT_IN_USE = "PortInUse"  # the condition's reason if another Service has one of the ports on the nodes' addresses
NO_NODE_ADDRESS = "NoNodeAddress"  # its reason if the nodes have only loopback addresses, as on an offline laptop

MAX_ADDRESSES = 65_536  # pool size limit per IP family, which bounds the search for a free address


def has_load_balancer(service: Service | Object) -> bool:
    """Return whether a Service requests a load balancer or still has one that Kubus assigned."""
    return service["spec"].get("type") == LOAD_BALANCER or is_managed_by_kubus(service)


def is_managed_by_kubus(service: Service | Object) -> bool:
    """Return whether Kubus assigned the Service's load balancer addresses."""
    return _recorded_announcer(service) is not None


def announcer(service: Service | Object) -> str:
    """Return the address of the machine that announces a Service's load balancer IPs on the LAN, or "" if none."""
    named = _recorded_announcer(service) or ""
    return "" if named in (BY_NODES, BY_NOBODY) else named


def has_pool_addresses(service: Service | Object) -> bool:
    """Return whether a Service has dedicated addresses from a pool instead of the nodes' addresses."""
    return _recorded_announcer(service) not in (None, BY_NODES)


def is_waiting_for_port(service: Service | Object) -> bool:
    """Return whether a Service is published at its cluster IPs because another Service has one of its ports."""
    return (announcement_condition(service) or {}).get("reason") == PORT_IN_USE


def announcement_condition(service: Service | Object) -> Condition | None:
    conditions = (service.get("status") or {}).get("conditions") or ()
    return next((condition for condition in conditions if condition.get("type") == CONDITION), None)


def _recorded_announcer(service: Service | Object) -> str | None:
    annotations = service["metadata"].get("annotations") or {}
    if ANNOUNCED_BY in annotations:
        return str(annotations[ANNOUNCED_BY])
    condition = announcement_condition(service)
    return None if condition is None else condition.get("message", "")


def address_range(text: str) -> range:
    """Parse an address, range or CIDR, such as 10.0.0.5, 10.0.0.200-10.0.0.220 or fd00::1:0/112.

    Raises ValueError if the text is invalid. An IPv6 range can be too large for `len`.
    """
    first, dash, last = (part.strip() for part in text.partition("-"))
    if not dash:
        network = ipaddress.ip_network(first)
        return range(int(network.network_address), int(network.broadcast_address) + 1)
    begin, end = ipaddress.ip_address(first), ipaddress.ip_address(last)
    if begin.version != end.version:
        raise ValueError(f"{first} and {last} belong to different IP families")
    if int(begin) > int(end):
        raise ValueError(f"the range's start {first} comes after its end {last}")
    return range(int(begin), int(end) + 1)


def ip_family(address: str) -> str:
    """Return the IP family of an address or range, as named in a Service's `ipFamilies`."""
    return "IPv6" if ":" in address else "IPv4"
