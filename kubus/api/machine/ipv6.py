"""Inspect the kernel's IPv6 configuration and enable IPv6 forwarding.

A host that forwards packets ignores router advertisements, so it would lose its default route when the last one
expires. Interfaces that learned such a route are therefore set to keep accepting advertisements.

All functions act on the caller's network namespace.
"""

from ipaddress import IPv6Address
from pathlib import Path

from kubus.path_checks import path_exists

CONF = Path("/proc/sys/net/ipv6/conf")
ADDRESSES = Path("/proc/net/if_inet6")  # missing if the kernel was booted without IPv6
ROUTES = Path("/proc/net/ipv6_route")
ROUTER_ADVERTISED_FLAGS = 0x00010000  # RTF_DEFAULT in linux/ipv6_route.h: a default route from a router advertisement
# Address flags from linux/if_addr.h.
TEMPORARY, DEPRECATED = 0x01, 0x20


def has_ipv6() -> bool:
    """Return whether interfaces in this network namespace can have IPv6 addresses."""
    switch = CONF / "default/disable_ipv6"
    return path_exists(ADDRESSES) and path_exists(switch) and switch.read_text().strip() == "0"


def is_forwarding_enabled() -> bool:
    return (CONF / "all/forwarding").read_text().strip() != "0"


def enable_forwarding() -> None:
    """Enable IPv6 forwarding. Raises OSError if that is not permitted or IPv6 is unavailable."""
    if is_forwarding_enabled():
        return
    for device in interfaces_with_advertised_route(ROUTES.read_text()):
        accepts = CONF / device / "accept_ra"
        if accepts.read_text().strip() == "1":
            accepts.write_text("2")
    (CONF / "all/forwarding").write_text("1")


def addresses_of(device: str, addresses: str) -> list[str]:
    """Return an interface's IPv6 addresses, temporary ones last, from the text of /proc/net/if_inet6.

    Deprecated addresses are omitted.
    """
    found = []
    for address, _, _, _, flags, name in map(str.split, addresses.splitlines()):
        if name == device and not int(flags, 16) & DEPRECATED:
            found.append((int(flags, 16) & TEMPORARY, str(IPv6Address(int(address, 16)))))
    return [address for _, address in sorted(found, key=lambda each: each[0])]


def link_of(address: str, routes: str) -> str:
    """Return the interface that is directly connected to an IPv6 address, or "", from /proc/net/ipv6_route text."""
    longest, found, number = 0, "", int(IPv6Address(address))
    for destination, hex_length, _, _, gateway, *_, device in map(str.split, routes.splitlines()):
        length = int(hex_length, 16)
        is_link = longest < length < 128 and device != "lo" and not int(gateway, 16)
        if is_link and not (number ^ int(destination, 16)) >> (128 - length):
            longest, found = length, device
    return found


def interfaces_with_advertised_route(routes: str) -> set[str]:
    """Return the interfaces whose default route came from a router advertisement, from /proc/net/ipv6_route text."""
    found = (line.split() for line in routes.splitlines())
    return {device for *_, flags, device in found if int(flags, 16) & ROUTER_ADVERTISED_FLAGS}
