"""Finds routes on this machine that overlap the cluster's CIDRs.

If the Pod CIDRs of two clusters overlap, one cluster's Pods are unreachable, and probes fail with "no route to host"
long after startup. The overlap is therefore reported before anything starts.
"""

import ipaddress
import json
import struct
import subprocess
from collections.abc import Collection, Sequence
from pathlib import Path

from kubus.api.config import ClusterConfig
from kubus.api.load_balancer import address_range, ip_family
from kubus.api.machine import ipv6
from kubus.api.machine.network import BRIDGE_PREFIX, NODES_PREFIX, route_protocol
from kubus.path_checks import path_exists
from kubus.runtime.system.command import find_program

PROC_ROUTE_FILE = Path("/proc/net/route")  # the main table, IPv4; its numbers are in the machine's byte order
OVERLAP_MESSAGE = "network.{key} {own} overlaps {taken} on interface {device}; choose another CIDR in the config"


def networks_in_use(instance: str) -> list[ipaddress.IPv4Network]:
    """Return the networks that this machine has routes to, except those on the cluster's own devices."""
    routes = _parse_routes(PROC_ROUTE_FILE.read_text()) if path_exists(PROC_ROUTE_FILE) else []
    return [network for device, network in routes if instance not in device]


def leftover_pod_routes(instance: str) -> frozenset[ipaddress.IPv4Network]:
    """Return the routes to remote Pod subnets that the cluster's proxy added. They persist after the cluster stops."""
    program = find_program("ip")
    if program is None:
        return frozenset()
    command = [program, "-json", "-4", "route", "show", "proto", route_protocol(instance)]
    # empty if `ip` is too limited for the proxy to have used it
    output = subprocess.run(command, capture_output=True, check=False).stdout
    return frozenset(ipaddress.IPv4Network(route["dst"]) for route in json.loads(output or "[]"))


def network_collisions(
    config: ClusterConfig,
    bridges: tuple[str, ...],
    *,
    makes_pod_network: bool = True,
    left: Collection[ipaddress.IPv4Network] = (),
) -> list[str]:
    """Return a message for each cluster CIDR that is in use on this machine. Routes in `left` are the cluster's own.

    With an external containerd, its owner sets up the Pod network on any device, so the Pod CIDR is not checked.
    """
    keys = ["pod_cidr", "service_cidr"] if makes_pod_network else ["service_cidr"]
    found = []
    if len(config.network.pod_cidrs) > 1 and path_exists(ipv6.ROUTES):
        found = ipv6_overlaps(config, bridges, ipv6.ROUTES.read_text(), keys)
    if config.network.node_cidr:
        keys.append("node_cidr")
    routes = PROC_ROUTE_FILE.read_text() if path_exists(PROC_ROUTE_FILE) else ""
    return ipv4_overlaps(config, bridges, routes, keys, left) + found + pool_overlaps(config, bridges, routes)


def pool_overlaps(config: ClusterConfig, bridges: tuple[str, ...], routes: str) -> list[str]:
    """Return a message for each range of the address pool that overlaps the network of another cluster's bridge."""
    pool = {text: address_range(text) for text in config.load_balancer.addresses if ip_family(text) == "IPv4"}
    return [
        f"load_balancer.addresses {text} overlaps {taken} on another cluster's bridge {device}; choose other addresses"
        for device, taken in _parse_routes(routes)
        if device.startswith((BRIDGE_PREFIX, NODES_PREFIX)) and not device.startswith(bridges)
        for text, numbers in pool.items()
        if numbers.start <= int(taken.broadcast_address) and int(taken.network_address) < numbers.stop
    ]


def ipv4_overlaps(
    config: ClusterConfig,
    bridges: str | tuple[str, ...],
    routes: str,
    keys: Sequence[str] = ("pod_cidr", "service_cidr"),
    left: Collection[ipaddress.IPv4Network] = (),
) -> list[str]:
    """Return a message for each IPv4 route that overlaps a cluster CIDR. `routes` is the text of /proc/net/route."""
    found = []
    for key in keys:
        own = ipaddress.IPv4Network(_configured_cidrs(config, key)[0])
        for device, taken in _parse_routes(routes):
            if not device.startswith(bridges) and taken not in left and taken.overlaps(own):
                found.append(OVERLAP_MESSAGE.format(key=key, own=own, taken=taken, device=device))
    return found


def ipv6_overlaps(config: ClusterConfig, bridges: str | tuple[str, ...], routes: str, keys: Sequence[str]) -> list[str]:
    """Return a message for each IPv6 route that overlaps a cluster CIDR, ignoring the cluster's own devices."""
    found = []
    for key in keys:
        for own in map(ipaddress.IPv6Network, _configured_cidrs(config, key)[1:]):
            for destination, length, *_, device in map(str.split, routes.splitlines()):
                taken = ipaddress.IPv6Network((int(destination, 16), int(length, 16)))
                if 0 < taken.prefixlen < taken.max_prefixlen and not device.startswith(bridges) and taken.overlaps(own):
                    found.append(OVERLAP_MESSAGE.format(key=key, own=own, taken=taken, device=device))
    return found


def _configured_cidrs(config: ClusterConfig, key: str) -> Sequence[str]:
    network = config.network
    return {"pod_cidr": network.pod_cidrs, "service_cidr": network.service_cidrs}.get(key) or [network.node_cidr]


def _parse_routes(routes: str) -> list[tuple[str, ipaddress.IPv4Network]]:
    """Return the device and network of each route in /proc/net/route, except the default routes."""
    found = []
    for line in routes.splitlines()[1:]:
        device, destination, _, _, _, _, _, mask = line.split()[:8]
        if int(mask, 16):
            cidr = f"{_parse_hex_address(destination)}/{_parse_hex_address(mask)}"
            found.append((device, ipaddress.IPv4Network(cidr, strict=False)))
    return found


def _parse_hex_address(word: str) -> str:
    return str(ipaddress.IPv4Address(struct.pack("=I", int(word, 16))))
