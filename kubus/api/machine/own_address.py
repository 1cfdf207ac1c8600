"""Detect this machine's IP address when the config does not set one.

Kubelets report the address in their Node status, and their certificate includes it.
"""

import asyncio
import ipaddress
import socket

import psutil

from kubus.api.machine import ipv6
from kubus.api.machine.network import is_for_pods_or_services
from kubus.path_checks import path_exists

ADDRESS_CHECK_PERIOD_S = 2.0


def routed_address() -> str:
    """Return this machine's source address for outgoing traffic, or "" if the machine has no default route.

    Connecting a UDP socket only looks up the route and sends no packets.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("192.0.2.1", 9))
        except OSError:
            return ""
        return str(probe.getsockname()[0])


async def wait_for_address_change(current: str) -> str:
    """Wait until this machine's address is no longer `current`, and return the new address.

    A machine that loses its default route keeps its address for as long as an interface has it.
    """
    while True:
        await asyncio.sleep(ADDRESS_CHECK_PERIOD_S)
        if (address := routed_address() or (current if has_address(current) else own_address())) != current:
            return address


def has_address(address: str) -> bool:
    """Return whether an address is assigned to this machine."""
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((address, 0))
        except OSError:
            return False
    return True


def own_address() -> str:
    """Return the source address for outgoing traffic, or else any address, or else the loopback address.

    The addresses that clusters add for their Pods and Services do not count. Their rules drop other traffic to them,
    and they disappear with their cluster.
    """
    if address := routed_address():
        return address
    found = {label: items for label, items in psutil.net_if_addrs().items() if not is_for_pods_or_services(label)}
    found["lo"] = found.pop("lo", [])  # check loopback last: its extra addresses serve only local Pods
    for addresses in found.values():
        for item in addresses:
            if item.family == socket.AF_INET and not item.address.startswith("127."):
                return str(item.address)
    return "127.0.0.1"


def ipv6_on_same_interface(address: str) -> str:
    """Return a routable IPv6 address of the interface that has the given IPv4 address, or "" if there is none."""
    for device, items in psutil.net_if_addrs().items():
        if any(item.address == address for item in items) and path_exists(ipv6.ADDRESSES):
            found = ipv6.addresses_of(device.partition(":")[0], ipv6.ADDRESSES.read_text())
            return next(filter(_is_routable, found), "")
    return ""


def _is_routable(text: str) -> bool:
    address = ipaddress.IPv6Address(text)
    return not address.is_link_local and not address.is_loopback
