"""Conventions for LoadBalancer Services, shared by the controller manager and the proxies.

The controller manager assigns addresses in the Service status, and the proxies serve them. For addresses from a pool,
an annotation holds the IPv4 address of the machine that announces them on the local network.
"""

import ipaddress
from typing import Any

LOAD_BALANCER = "LoadBalancer"  # the Service type
ANNOUNCED_BY = "kubus.io/announced-by"  # annotation on every Service whose addresses Kubus assigned
BY_NODES = "nodes"  # annotation value: the Service uses the nodes' addresses
BY_NOBODY = "none"  # annotation value: no node is currently eligible to announce the address

MAX_ADDRESSES = 65_536  # pool size limit per IP family, which bounds the search for a free address


def has_load_balancer(service: dict[str, Any]) -> bool:
    """Return whether a Service requests a load balancer or still has one that Kubus assigned."""
    return service["spec"].get("type") == LOAD_BALANCER or is_managed_by_kubus(service)


def is_managed_by_kubus(service: dict[str, Any]) -> bool:
    """Return whether Kubus assigned the Service's load balancer addresses."""
    return ANNOUNCED_BY in (service["metadata"].get("annotations") or {})


def announcer(service: dict[str, Any]) -> str:
    """Return the address of the machine that announces a Service's pool addresses, or "" if there is none."""
    named = (service["metadata"].get("annotations") or {}).get(ANNOUNCED_BY, "")
    return "" if named in (BY_NODES, BY_NOBODY) else named


def has_pool_addresses(service: dict[str, Any]) -> bool:
    """Return whether a Service has dedicated addresses from a pool instead of the nodes' addresses."""
    return (service["metadata"].get("annotations") or {}).get(ANNOUNCED_BY, BY_NODES) != BY_NODES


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


# Former names, kept for compatibility.
is_ours = is_managed_by_kubus
has_own_addresses = has_pool_addresses
