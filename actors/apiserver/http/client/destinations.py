"""Restricts the IP addresses from API objects that the API server connects to, like Kubernetes' IsProxyableIP.

Loopback, link-local, multicast, broadcast and unspecified addresses are rejected, also in forms such as
`::ffff:127.0.0.1`. Callers must connect to the returned address, because resolvers interpret other forms (such as
`010.0.0.1`) differently.
"""

import ipaddress

from kubus.api import names

_BROADCAST = ipaddress.IPv4Address("255.255.255.255")


def allowed_destination_ip(text: str) -> str | None:
    """Return an IP address in canonical form, or None if it is invalid or not allowed."""
    ip = names.parsed_address(text)
    if isinstance(ip, ipaddress.IPv6Address) and ip.ipv4_mapped is not None:
        ip = ip.ipv4_mapped
    if ip is None or ip == _BROADCAST:
        return None
    return None if ip.is_unspecified or ip.is_loopback or ip.is_multicast or ip.is_link_local else str(ip)
