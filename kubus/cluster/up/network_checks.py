"""Semantic validation of the config's sections `load_balancer` and `original`, and of dual-stack CIDRs.

Pods and Services must either both have an IPv6 CIDR, or neither.
"""

import ipaddress
import re
from collections import Counter

from kubus.api import names
from kubus.api.config import ClusterConfig
from kubus.api.load_balancer import MAX_ADDRESSES, address_range, ip_family
from kubus.api.network_config import OriginalConfig
from kubus.runtime.config import LoadedConfig

MAX_PORT = 65535
EXPECTED_ADDRESSES_MESSAGE = "expected IP addresses, such as 10.0.0.200-10.0.0.220 or 10.0.1.0/28"


def check_load_balancer(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Raise ConfigError for the first invalid setting under `load_balancer`."""
    config, counts = loaded.value.load_balancer, Counter[str]()
    for index, text in enumerate(config.addresses):
        place: list[str | int] = ["load_balancer", "addresses", index]
        try:
            found = address_range(text)
        except ValueError as error:
            raise loaded.error(place, f"{EXPECTED_ADDRESSES_MESSAGE}: {error}") from error
        family = ip_family(text)
        if family not in map(ip_family, loaded.value.network.service_cidrs):
            raise loaded.error(
                place, f"{text} is {family}, but Services do not use that IP family; see network.service_cidr"
            )
        if overlapped := _describe_overlap(loaded.value, family, found):
            raise loaded.error(place, f"{text} overlaps {overlapped}")
        counts[family] += found.stop - found.start
        if counts[family] > MAX_ADDRESSES:
            problem = f"expected at most {MAX_ADDRESSES} addresses of {family}, got {counts[family]}"
            raise loaded.error(["load_balancer", "addresses"], problem)
    if config.class_name and (wrong := names.qualified_name(config.class_name)):
        raise loaded.error(["load_balancer", "class"], wrong[0])


def _describe_overlap(config: ClusterConfig, family: str, found: range) -> str:
    """Describe the CIDR or node address that overlaps a load balancer address range, or return "" if none does."""
    for key, cidrs in (("pod_cidr", config.network.pod_cidrs), ("service_cidr", config.network.service_cidrs)):
        for network in (ipaddress.ip_network(cidr) for cidr in cidrs if ip_family(cidr) == family):
            if found[0] <= int(network.broadcast_address) and int(network.network_address) <= found[-1]:
                return f"network.{key} {network}"
    nodes = ((node.address, name) for name, node in config.nodes.items() if node.address)
    taken = (
        name for address, name in nodes if ip_family(address) == family and int(ipaddress.ip_address(address)) in found
    )
    return f"the address of node {name}" if (name := next(taken, "")) else ""


def check_original(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Raise ConfigError for the first invalid setting under `original`."""
    original = loaded.value.original or OriginalConfig()
    for index, text in enumerate(original.addresses):
        try:
            address_range(text)
        except ValueError as error:
            raise loaded.error(["original", "addresses", index], f"{EXPECTED_ADDRESSES_MESSAGE}: {error}") from error
    for index, text in enumerate(original.ports):
        found = re.fullmatch(r"([0-9]{1,5})(?:-([0-9]{1,5}))?", text)
        if not found or not 0 < int(found[1]) <= int(found[2] or found[1]) <= MAX_PORT:
            raise loaded.error(["original", "ports", index], f"expected ports, such as 30000-32767, got {text!r}")


MAX_SUBNET_BITS = 16  # between the pod network and a node's subnet, as in Kubernetes
MAX_POD_SUBNET_PREFIX = 120  # gives a node as many addresses as the default IPv4 subnet
SERVICE_PREFIX_LENGTHS = range(64, 127)  # Kubernetes' bound, and room for more than one Service


def check_ipv6_networks(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Raise ConfigError if the IPv6 CIDRs are invalid."""
    network = loaded.value.network
    given = {"pod_cidr": network.pod_cidrs[1:], "service_cidr": network.service_cidrs[1:]}
    if not any(given.values()):
        return
    for key, texts in given.items():
        if len(texts) != 1:
            other = next(name for name in given if name != key)
            expected = f"expected an IPv4 and an IPv6 network separated by a comma, because {other} has both"
            raise loaded.error(["network", key], f"{expected}, got {getattr(network, key)!r}")
    pods, services = (_parse_ipv6_network(loaded, key, *texts) for key, texts in given.items())
    if pods.overlaps(services):
        raise loaded.error(["network", "service_cidr"], f"{services} overlaps pod_cidr {pods}")
    if services.prefixlen not in SERVICE_PREFIX_LENGTHS:
        expected = f"expected a network of /{SERVICE_PREFIX_LENGTHS[0]} to /{SERVICE_PREFIX_LENGTHS[-1]}"
        raise loaded.error(["network", "service_cidr"], f"{expected}, got {services}")
    longest = min(pods.prefixlen + MAX_SUBNET_BITS, MAX_POD_SUBNET_PREFIX)
    length = network.node_cidr_mask_ipv6
    if not pods.prefixlen <= length <= longest:
        raise loaded.error(["network", "node_cidr_mask_ipv6"], f"expected {pods.prefixlen} to {longest}, got {length}")


def _parse_ipv6_network(loaded: LoadedConfig[ClusterConfig], key: str, text: str) -> ipaddress.IPv6Network:
    try:
        return ipaddress.IPv6Network(text)
    except ValueError as error:
        expected = "expected an IPv6 network after the comma, such as fd00:10::/56"
        raise loaded.error(["network", key], f"{expected}: {error}") from error
