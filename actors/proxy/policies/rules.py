"""Rendering of NetworkPolicies as chains that accept the allowed traffic and return for everything else.

    ingress-…, egress-…           one policy's allowed peers and ports
    pod-ingress-…, pod-egress-…   shared by Pods with the same policies: jumps to each policy, then records and drops

A packet finds its Pod's chain by the Pod's address. Established connections and hairpin traffic through a Service are
always allowed.

A rule with more than ten selectors becomes one set, and rules with the same ports are merged. For the remaining rules,
time and memory grow with the number of rules multiplied by the number of Pods, and changes to other policies wait
meanwhile.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator

from kubus.actors.proxy.nftables.base import EGRESS_ISOLATED_MAP, HAIRPIN_SET, INGRESS_ISOLATED_MAP, blocked_flows_name
from kubus.actors.proxy.nftables.family import IPV4, IpFamily, family_of
from kubus.actors.proxy.nftables.model import AddressSet, Chain, Element, ItemValue, RulesetItem, unique_object_name
from kubus.actors.proxy.policies.pod import NamedPort
from kubus.actors.proxy.policies.policy import EGRESS, INGRESS, AllowRule, IpBlock, PeerSet, Policy, PortRange

_ISOLATION_MAP_BY_DIRECTION = {INGRESS: INGRESS_ISOLATED_MAP, EGRESS: EGRESS_ISOLATED_MAP}
_PEER_ADDRESS_FIELD = {INGRESS: "saddr", EGRESS: "daddr"}


def render_policy(policy: Policy, family: IpFamily = IPV4) -> dict[RulesetItem, ItemValue]:
    """Return the nftables chains of a NetworkPolicy, and the nftables sets that those chains refer to."""
    items: dict[RulesetItem, ItemValue] = {AddressSet(each.name): family.address for each in policy.peer_sets}
    items |= {AddressSet(port.set_name): f"{family.address} . inet_service" for port in policy.named_ports}
    for direction, allowed in policy.allowed.items():
        rules = (rule for each in allowed for rule in _render_accept_rules(each, direction, family.name))
        items[Chain(unique_object_name(direction, policy.key))] = tuple(dict.fromkeys(rules))
    return items


def render_isolation(
    ip: str, direction: str, policies: Iterable[str], family: IpFamily = IPV4
) -> dict[RulesetItem, ItemValue]:
    """Return the nftables chain and map element that send a Pod's traffic through its NetworkPolicies."""
    keys = sorted(policies)
    chain = unique_object_name(f"pod-{direction}", " ".join(keys), readable="")
    jumps = (f"jump {unique_object_name(direction, key)}" for key in keys)
    to_itself = f"{family.name} saddr . {family.name} daddr @{HAIRPIN_SET} accept"
    rules = (to_itself, *jumps, f"jump {blocked_flows_name(direction)}", "drop")
    return {Chain(chain): rules, Element(_ISOLATION_MAP_BY_DIRECTION[direction], ip): f"jump {chain}"}


def _render_accept_rules(allowed: AllowRule, direction: str, ip: str) -> Iterator[str]:
    peers = (
        [""]
        if allowed.peers is None
        else [_peer_match_expression(peer, f"{ip} {_PEER_ADDRESS_FIELD[direction]}") for peer in allowed.peers]
    )
    ports = [""] if allowed.ports is None else list(_port_match_expressions(allowed.ports, ip))
    for peer in peers:
        for port in ports:
            yield " ".join(filter(None, (peer, port, "accept")))


def _peer_match_expression(peer: PeerSet | IpBlock, address: str) -> str:
    if isinstance(peer, PeerSet):
        return f"{address} @{peer.name}"
    found = f"{address} {peer.cidr}"
    if peer.excepted:
        excepted = family_of(peer.cidr).merge_overlapping_networks(peer.excepted)
        found += f" {address} != {{ {', '.join(excepted)} }}"
    return found


def _port_match_expressions(ports: Iterable[PortRange | NamedPort], ip: str) -> Iterator[str]:
    """Yield nft matches for ports. A named port is resolved for the packet's destination Pod."""
    ranges = defaultdict(list)
    for port in sorted(ports, key=str):
        if isinstance(port, NamedPort):
            yield f"{ip} daddr . {port.protocol} dport @{port.set_name}"
        else:
            ranges[port.protocol].append((port.first, port.last))
    for protocol, found in ranges.items():
        yield f"{protocol} dport {{ {', '.join(f'{first}-{last}' for first, last in _merge_port_ranges(found))} }}"


def _merge_port_ranges(ranges: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    """Merge overlapping and adjacent port ranges, because nft sets do not accept overlaps."""
    merged: list[tuple[int, int]] = []
    for first, last in sorted(ranges):
        if merged and first <= merged[-1][1] + 1:
            merged[-1] = (merged[-1][0], max(last, merged[-1][1]))
        else:
            merged.append((first, last))
    return merged
