"""Drops, delays and throttles packets on the interface inside a Pod's network namespace.

nftables rules select the packets by address and port. They ignore connection tracking, so they also affect established
connections. A rule either sends a packet into a queue, or loses it by voiding its Ethernet header. With `drop`, the
sender would notice the loss, and not every kernel has `fwd`. A voided packet also reaches the counters of other faults.
"""

import ipaddress
import json
import math
import socket
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress

from kubus.actors.kubelet.faults.guard import reverting
from kubus.actors.kubelet.faults.messages import (
    EVERY_ADDRESS,
    DropPackets,
    EmulateNetwork,
    HoldFaultRequest,
    PacketEffect,
    PodFacts,
)
from kubus.actors.kubelet.faults.queue_worker import LOST
from kubus.actors.kubelet.faults.queues import (
    RESENT_MARKS,
    IpNetwork,
    can_void_frames,
    is_accepted,
    is_in_kernel,
    only_loses,
    open_queue,
    queue_arguments,
    void_frame,
)
from kubus.actors.kubelet.faults.target import (
    Observation,
    Observer,
    PodNetworkNamespace,
    Target,
    require_program,
)
from kubus.actors.kubelet.messages import BAD_REQUEST, UNSUPPORTED
from kubus.actors.kubelet.network.cni import POD_INTERFACE
from kubus.bus import RemoteError
from kubus.runtime.system.command import CommandError, run

LOSS_STEPS = 1_000_000  # the resolution of the probability of a loss
DISCARD_PORT = 9  # RFC 863
UNASSIGNED_ADDRESSES = {4: "198.51.100.1", 6: "2001:db8::1"}  # reserved for documentation
MAX_TESTED_PEERS = 3  # more than one, because a packet for a dead neighbor never reaches the interface
MAX_TEST_PACKETS = 500  # for each peer and renewal
TEST_PAYLOAD = b"kubus chaos"
TRAFFIC_CHAIN = "traffic"  # counts the selected packets that are not test packets


def render_table(table: str, request: HoldFaultRequest, statement: str, stage: int = 0) -> str:
    """Return the nftables script that atomically replaces a fault's rules. Raises RemoteError for a bad address.

    `statement` applies to the outgoing packets that have not passed `stage` yet. The rules of the earliest stage run
    last, so that they decide where a packet goes.
    """
    if not isinstance(request.effect, DropPackets):
        statement = f"meta mark != {RESENT_MARKS[stage]}-{RESENT_MARKS[-1]} {statement}"
    outgoing = [f"{family} daddr {{ {elements} }}" for family, elements in _address_sets(request.destinations)]
    for address, port in request.tcp_destinations:
        outgoing += [f"{family} daddr {network} tcp dport {port}" for family, network in _address_sets([address])]
    incoming = [f"{family} saddr {{ {elements} }}" for family, elements in _address_sets(request.sources)]
    ports = ", ".join(map(str, sorted(set(_ports(request)))))
    either_port = [f"meta l4proto {{ tcp, udp, sctp }} th {end} {{ {ports} }} " for end in ("sport", "dport")]
    lines = [f"table netdev {table}", f"delete table netdev {table}", f"table netdev {table} {{"]
    if ports:
        is_test_packet = f"meta l4proto udp @th,64,64 0x{TEST_PAYLOAD[:8].hex()}"
        lines.append(f"chain {TRAFFIC_CHAIN} {{ {is_test_packet} return; counter; }}")
    count_traffic = f"jump {TRAFFIC_CHAIN}; " if ports else ""
    for name, hook, priority, matches, action in (
        ("send", "egress", -stage, outgoing, statement),
        ("count", "ingress", 0, incoming, "counter"),  # before any fault drops the packet
        ("receive", "ingress", 1, incoming, "drop"),
    ):
        lines += [
            f"chain {name}_fault {{ {count_traffic}{action}; }}",
            f'chain {name}_packets {{ type filter hook {hook} device "{POD_INTERFACE}" priority {priority};',
            "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept",  # as ARP, so that senders get no error
            *(f"{match} {port}goto {name}_fault" for match in matches for port in (either_port if ports else [""])),
            "}",
        ]
    return "\n".join([*lines, "}", ""])


def _ports(request: HoldFaultRequest) -> Sequence[int]:
    assert isinstance(request.effect, PacketEffect)
    return request.effect.ports


def _address_sets(addresses: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield the networks of each family without overlaps, which nftables rejects."""
    networks = _parse_networks(addresses)
    if ipv4 := [network for network in networks if isinstance(network, ipaddress.IPv4Network)]:
        yield "ip", ", ".join(map(str, ipaddress.collapse_addresses(ipv4)))
    if ipv6 := [network for network in networks if isinstance(network, ipaddress.IPv6Network)]:
        yield "ip6", ", ".join(map(str, ipaddress.collapse_addresses(ipv6)))


def _parse_networks(addresses: Sequence[str]) -> list[IpNetwork]:
    try:
        return [ipaddress.ip_network(address, strict=False) for address in addresses]
    except ValueError as error:
        raise RemoteError(str(error), kind=BAD_REQUEST) from None


async def check(target: Target, effect: PacketEffect) -> None:
    """Raise RemoteError unless the kernel accepts the fault in an empty network namespace."""
    target.require_own_network()
    scratch = (require_program("unshare"), "--net")
    try:
        chain = 'chain test { type filter hook egress device "lo" priority 0; }'
        await run(*scratch, require_program("nft"), f"table netdev test {{ {chain}; }}")
    except CommandError as error:
        message = f"this fault needs the egress hook of nftables, which Linux 5.17 and nftables 1.0.1 have: {error}"
        raise RemoteError(message, kind=UNSUPPORTED) from error
    if queue_arguments(effect):
        await is_in_kernel(effect)


@asynccontextmanager
async def disturb(target: Target, effect: PacketEffect, first: HoldFaultRequest) -> AsyncIterator[Observer]:
    namespace, table = await target.network_namespace(), target.record.name
    rules = evidence = ""
    has_traffic = False
    async with AsyncExitStack() as stack:
        queue = None
        if queue_arguments(effect):
            queue = await stack.enter_async_context(open_queue(target, namespace, effect, _destinations(first)))
        statement, stage = (queue.statement, queue.stage) if queue else (await _loss_statement(namespace, effect), 0)

        async def read_evidence() -> str:
            counts = await _read_counters(namespace, table)
            count = counts.total() - counts[TRAFFIC_CHAIN]
            return await queue.read_evidence() if queue else (f"{count} packets were dropped" if count else "")

        async def observe(request: HoldFaultRequest) -> Observation:
            nonlocal rules, evidence, has_traffic
            target.require_same_sandbox(namespace)
            if queue:
                queue.claim(_destinations(request))
            if effect.ports and rules and not has_traffic:  # first, because new rules have new counters
                has_traffic = bool((await _read_counters(namespace, table))[TRAFFIC_CHAIN])
            if (wanted := render_table(table, request, statement, stage)) != rules:
                await namespace.run("nft", "-f", "-", text=wanted)
                rules = wanted
            if not evidence:
                _send_test_packets(namespace, request)
                evidence = await read_evidence()
            if evidence and has_traffic:
                return Observation(f"{evidence}, and the ports had traffic", PodFacts(met_traffic=True))
            return Observation(evidence)

        revert = namespace.command("nft", f"table netdev {table}; delete table netdev {table}")
        async with reverting(target.record, [revert]):
            yield observe
            if evidence:
                await read_evidence()  # fails if a program in the Pod has removed the rules or the queue


def _destinations(request: HoldFaultRequest) -> list[IpNetwork]:
    return _parse_networks([*request.destinations, *(address for address, _ in request.tcp_destinations)])


async def _loss_statement(namespace: PodNetworkNamespace, effect: PacketEffect) -> str:
    if await can_void_frames(namespace):
        lose = f"{void_frame(LOST)} counter"
    elif not await is_accepted(namespace, lose := 'counter fwd to "lo"'):
        lose = "counter drop"
    if isinstance(effect, EmulateNetwork):
        return f"numgen random mod {LOSS_STEPS} <= {math.ceil(LOSS_STEPS * effect.loss_percent / 100) - 1} {lose}"
    return lose


async def _read_counters(namespace: PodNetworkNamespace, table: str) -> Counter[str]:
    """Return the number of packets that each chain has counted."""
    entries = json.loads(await namespace.run("nft", "--json", "list", "table", "netdev", table))["nftables"]
    counts: Counter[str] = Counter()
    for rule in (entry["rule"] for entry in entries if "rule" in entry):
        counts[rule["chain"]] += sum(each["counter"]["packets"] for each in rule["expr"] if "counter" in each)
    return counts


def _send_test_packets(namespace: PodNetworkNamespace, request: HoldFaultRequest) -> None:
    """Send packets that the fault must affect, in case the Pod is idle. No router forwards them."""
    effect, udp_port = request.effect, min(_ports(request), default=DISCARD_PORT)
    loss_percent = effect.loss_percent if isinstance(effect, EmulateNetwork) and only_loses(effect) else 0
    count = min(MAX_TEST_PACKETS, math.ceil(300 / (loss_percent or 100)))  # three uncorrelated losses on average
    for own_ip in map(ipaddress.ip_address, namespace.ips):
        family = socket.AF_INET if own_ip.version == 4 else socket.AF_INET6
        addresses = _test_addresses(request.destinations, own_ip.version)
        with namespace.create_socket(own_ip.version) as sender:
            for address in addresses * count:
                _send(sender, address, udp_port)
        for network, port in request.tcp_destinations[:MAX_TESTED_PEERS]:
            for address in _test_addresses([network], own_ip.version):
                with namespace.create_socket(own_ip.version, socket.SOCK_STREAM) as sender:
                    _send(sender, address, port)
        if not addresses and request.sources == EVERY_ADDRESS:
            with socket.socket(family, socket.SOCK_DGRAM) as sender:
                _send(sender, str(own_ip), udp_port)


def _test_addresses(networks: Sequence[str], ip_version: int) -> list[str]:
    peers = [network for network in _parse_networks(networks) if network.version == ip_version][:MAX_TESTED_PEERS]
    return [str(peer[-1]) if peer.prefixlen else UNASSIGNED_ADDRESSES[ip_version] for peer in peers]


def _send(sender: socket.socket, address: str, port: int) -> None:
    if sender.family == socket.AF_INET:
        sender.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, 1)
    else:
        sender.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, 1)
    with suppress(OSError):  # in progress, no route or a full buffer; only the counters are evidence
        if sender.type == socket.SOCK_STREAM:
            sender.connect((address, port))
        else:
            sender.sendto(TEST_PAYLOAD, (address, port))
