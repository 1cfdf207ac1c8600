"""Assigning and announcing the load balancer IPs for which the controller manager has chosen this machine.

An IPv4 address is added to the loopback interface, and the kernel answers ARP for it on every link. An IPv6 address
must be on the interface of its link, where it is marked deprecated so that it is not used as a source address. Each
address is announced, because neighbours may have cached its previous owner. The rules are written first, so that a
local process never receives this traffic.

Each address carries a label that identifies it after a restart and for `kubus down --purge`.
"""

import asyncio
import contextlib
import json
import socket
import struct
from collections.abc import Collection, Sequence
from ipaddress import IPv4Address, IPv4Network, IPv6Address, ip_network
from typing import Any, NamedTuple

import psutil

from kubus.actors.proxy import kernel
from kubus.actors.proxy.nftables.family import IPV4, IPV6, IpFamily
from kubus.actors.proxy.pod_routes import is_address_in_network
from kubus.actors.proxy.service import load_balancer_ips
from kubus.api.load_balancer import announcer
from kubus.api.machine import ipv6
from kubus.api.machine.conntrack import local_addresses
from kubus.api.machine.network import load_balancer_label, metric_of
from kubus.runtime.linux.sockets import open_link_layer
from kubus.runtime.objects import Object
from kubus.runtime.problems import set_problem
from kubus.runtime.system.command import CommandError, run

ETHERTYPE_ARP = 0x0806
BROADCAST_MAC = "ff:ff:ff:ff:ff:ff"
IPV6_ALL_NODES_MULTICAST = "ff02::1"
ICMPV6_NEIGHBOR_ADVERTISEMENT = 136  # ICMPv6 type of a neighbor advertisement
ROUTER_AND_OVERRIDE_FLAGS = 0xA0000000  # the Router and Override flags
NDP_HOP_LIMIT = 255  # the hop limit that proves that a packet comes from the local link


def announce_address(address: str) -> None:
    """Announce on the local link that an IP address has moved to this machine. Raises OSError.

    IPv4 uses an ARP announcement (RFC 5227), and IPv6 an unsolicited neighbor advertisement (RFC 4861, 7.2.6). Nothing
    is sent for an address that is not on one of this machine's links.
    """
    if ":" in address:
        _send_neighbor_advertisement(address, ipv6.link_of(address, ipv6.ROUTES.read_text()))
        return
    for device, items in psutil.net_if_addrs().items():
        hardware = next((item.address for item in items if item.family == psutil.AF_LINK), "")
        on_link = (item for item in items if item.family == socket.AF_INET and item.netmask and item.address != address)
        if hardware and any(IPv4Address(address) in IPv4Network((i.address, i.netmask), False) for i in on_link):
            with open_link_layer() as link:
                link.bind((device, 0))
                link.send(build_gratuitous_arp(address, hardware))


def build_gratuitous_arp(address: str, hardware: str) -> bytes:
    """Return the Ethernet frame of a gratuitous ARP request."""
    here, packed = _mac_to_bytes(hardware), IPv4Address(address).packed
    ethernet = _mac_to_bytes(BROADCAST_MAC) + here + ETHERTYPE_ARP.to_bytes(2, "big")
    request = bytes.fromhex("0001 0800 06 04 0001")  # Ethernet, IPv4, their address lengths, opcode
    return ethernet + request + here + packed + bytes(6) + packed


def _send_neighbor_advertisement(address: str, device: str) -> None:
    items = psutil.net_if_addrs().get(device, ())
    hardware = next((item.address for item in items if item.family == psutil.AF_LINK), "")
    if hardware:
        number = socket.if_nametoindex(device)
        with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as link:
            link.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, NDP_HOP_LIMIT)
            link.sendto(build_neighbor_advertisement(address, hardware), (IPV6_ALL_NODES_MULTICAST, 0, 0, number))


def build_neighbor_advertisement(address: str, hardware: str) -> bytes:
    """Return an ICMPv6 neighbor advertisement. The kernel fills in the checksum."""
    head = struct.pack("!BBHI", ICMPV6_NEIGHBOR_ADVERTISEMENT, 0, 0, ROUTER_AND_OVERRIDE_FLAGS)
    return head + IPv6Address(address).packed + b"\x02\x01" + _mac_to_bytes(hardware)


def _mac_to_bytes(hardware: str) -> bytes:
    return bytes.fromhex(hardware.replace(":", ""))


ADDRESS_CHECK_PERIOD_S = 2.0  # how often to restore addresses that another program removed
ANNOUNCEMENTS_PER_ADDRESS = 2  # per address, one in each check, because the first may be lost


class _ServiceAnnouncement(NamedTuple):
    by: str  # address of the announcing machine
    ips: tuple[str, ...]


class AnnouncedAddresses:
    def __init__(self, instance: str, node_cidr: str, log: Any, families: Sequence[IpFamily] = (IPV4,)):
        self._label, self._log, self._families = load_balancer_label(instance), log, families
        self._node_cidr = node_cidr  # nodes that are reached through this machine
        self._by_service: dict[str, _ServiceAnnouncement] = {}
        self._is_stale = True  # a previous proxy may have left addresses behind
        self._written = asyncio.Event()
        self._reconciling = asyncio.Lock()  # a release must not miss an address that is being added

    def update_service(self, key: str, service: Object | None) -> None:
        """Record a Service's load balancer IPs. They are assigned only after its nftables rules are written."""
        before = self._by_service.pop(key, None)
        if service is not None and (by := announcer(service)):
            ips = (ip for family in self._families for ip in load_balancer_ips(service, family))
            self._by_service[key] = _ServiceAnnouncement(by, tuple(ips))
        self._is_stale = self._is_stale or before != self._by_service.get(key)

    def on_rules_written(self) -> None:
        """Record that the rules for all updated Services are in the kernel."""
        if self._is_stale:
            self._is_stale = False
            self._written.set()

    def desired_addresses(self, own: Collection[str]) -> set[str]:
        """Return the load balancer IPs that this machine should hold. `own` are the machine's own IP addresses."""
        ours = [
            found
            for found in self._by_service.values()
            if found.by in own or is_address_in_network(found.by, self._node_cidr)
        ]
        return {ip for found in ours for ip in found.ips}

    async def sync_forever(self) -> None:
        """Add and remove this machine's load balancer IPs as Services change, until cancelled."""
        await self._written.wait()
        last_error, announced = "", dict[str, int]()
        while True:
            self._written.clear()
            wanted = self.desired_addresses(local_addresses())
            announced = {address: announced.get(address, 0) for address in wanted}
            try:
                await self._reconcile(wanted)
                for address in [address for address in wanted if announced[address] < ANNOUNCEMENTS_PER_ADDRESS]:
                    announce_address(address)
                    announced[address] += 1
                last_error = ""
            except (CommandError, OSError) as error:
                if str(error) != last_error:
                    last_error = str(error)
                    self._log.warning("could not assign or announce load balancer IPs", error=last_error)
            set_problem("cannot assign or announce load balancer IPs", last_error)
            await self._wait_for_next_sync(is_periodic=bool(wanted or last_error))

    async def _wait_for_next_sync(self, *, is_periodic: bool) -> None:
        """Wait for changed rules, the next periodic check, or the return of an announcer's address to this machine."""
        while not self._written.is_set():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(ADDRESS_CHECK_PERIOD_S if is_periodic or self._by_service else None):
                    await self._written.wait()
            if is_periodic or (not self._is_stale and self.desired_addresses(local_addresses())):
                return

    async def release_addresses(self) -> None:
        """Remove this machine's load balancer IPs at shutdown, so that another machine can take them over."""
        if self._by_service:
            self._by_service.clear()
            try:
                await self._reconcile(())
            except CommandError as error:
                self._log.warning("could not remove load balancer IPs", error=str(error))

    async def _reconcile(self, wanted: Collection[str]) -> None:
        async with self._reconciling:
            places, present = {address: _interface_for(address) for address in wanted}, await self._assigned_addresses()
            for address, device in present.items() - places.items():
                await run("ip", "address", "del", str(ip_network(address)), "dev", device)
            for address, device in places.items() - present.items():
                await kernel.add_address(address, device, self._label)

    async def _assigned_addresses(self) -> dict[str, str]:
        """Return the load balancer IPs that are assigned on this machine, each with its interface."""
        filters = ["dev lo", *(["scope global deprecated"] if IPV6 in self._families else [])]
        marks = (("label", self._label), ("metric", metric_of(self._label)))
        links = [
            link
            for words in filters
            for link in json.loads(await run("ip", "-json", "address", "show", *words.split()))
        ]
        return {
            found["local"]: link["ifname"]
            for link in links
            for found in link.get("addr_info", ())
            if any(found.get(name) == mark for name, mark in marks)
        }


def _interface_for(address: str) -> str:
    """Return the interface that an address should be assigned to."""
    return (":" in address and ipv6.link_of(address, ipv6.ROUTES.read_text())) or "lo"
