"""Drops, delays and throttles packets on the interface inside a Pod's network namespace.

nftables rules select the packets by address. They ignore connection tracking, so they also affect established
connections. A rule either discards a packet, or assigns it to the only class of an HTB qdisc, whose queue is netem or a
token bucket. Other packets bypass that queue. Uncorrelated loss needs no queue, so it works without netem.
"""

import ipaddress
import json
import math
import socket
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, suppress

from kubus.actors.kubelet.faults.guard import reverting
from kubus.actors.kubelet.faults.target import Observer, PodNetworkNamespace, Target, require_program
from kubus.actors.kubelet.messages import (
    BAD_REQUEST,
    EVERY_ADDRESS,
    FAILED,
    UNSUPPORTED,
    DropPackets,
    EmulateNetwork,
    HoldFaultRequest,
    LimitBandwidth,
    PacketEffect,
)
from kubus.actors.kubelet.network.cni import POD_INTERFACE
from kubus.bus import RemoteError
from kubus.runtime import environment
from kubus.runtime.system.command import CommandError, run

LOSS_STEPS = 1_000_000  # the resolution of the probability of a loss
MIN_BURST_BYTES = 1600  # one full packet
BURST_S, QUEUE_S = 0.01, 0.5  # the default sizes of a token bucket and of its queue, as time at the limited rate
MAX_SIZE_BYTES = 2**30  # tc's sizes have 32 bits
QDISC_HANDLES = range(0x1000, 0x7FFE, 2)  # the kernel assigns those from 0x8000; the queue takes the next number
DISCARD_PORT = 9  # RFC 863
UNASSIGNED_ADDRESSES = {4: "198.51.100.1", 6: "2001:db8::1"}  # reserved for documentation
MAX_TESTED_PEERS = 3  # more than one, because a packet for a dead neighbor never reaches the interface
MAX_TEST_PACKETS = 500  # for each peer and renewal

IpNetwork = ipaddress.IPv4Network | ipaddress.IPv6Network


def queue_arguments(effect: PacketEffect) -> list[str]:
    """Return tc's arguments for the queue that an effect needs, if it needs one."""
    if isinstance(effect, LimitBandwidth):
        burst = effect.burst_bytes or min(MAX_SIZE_BYTES, MIN_BURST_BYTES + int(effect.bit_s / 8 * BURST_S))
        limit = effect.queue_bytes or min(MAX_SIZE_BYTES, burst + int(effect.bit_s / 8 * QUEUE_S))
        peak = f"peakrate {effect.peak_bit_s}bit mtu {effect.peak_burst_bytes}" if effect.peak_bit_s else ""
        return f"tbf rate {effect.bit_s}bit burst {burst} limit {limit} {peak}".split()
    if isinstance(effect, DropPackets) or (effect.loss_percent and effect == EmulateNetwork(effect.loss_percent)):
        return []
    words = "netem"
    if effect.delay_ms:
        words += f" delay {effect.delay_ms:f}ms"
    if effect.jitter_ms:
        words += f" {effect.jitter_ms:f}ms {effect.delay_correlation:f}%"
    for name, percent, correlation in (
        ("loss", effect.loss_percent, effect.loss_correlation),
        ("duplicate", effect.duplicate_percent, effect.duplicate_correlation),
        ("corrupt", effect.corrupt_percent, effect.corrupt_correlation),
        ("reorder", effect.reorder_percent, effect.reorder_correlation),
    ):
        if percent:
            words += f" {name} {percent:f}% {correlation:f}%"
    if effect.reorder_percent and effect.reorder_gap:
        words += f" gap {effect.reorder_gap}"
    if effect.bit_s:
        words += f" rate {effect.bit_s}bit"
    return words.split()


def render_table(table: str, request: HoldFaultRequest, handle: int) -> str:
    """Return the nftables script that atomically replaces a fault's rules. Raises RemoteError for a bad address."""
    effect = request.effect
    # A packet that is forwarded to the loopback device vanishes. With `drop`, its sender would notice the loss.
    action = 'counter fwd to "lo"'
    if isinstance(effect, EmulateNetwork | LimitBandwidth) and queue_arguments(effect):
        action = f'meta priority set "{handle:x}:1"'
    elif isinstance(effect, EmulateNetwork):
        action = f"numgen random mod {LOSS_STEPS} <= {math.ceil(LOSS_STEPS * effect.loss_percent / 100) - 1} {action}"
    outgoing = [f"{family} daddr {{ {elements} }}" for family, elements in _address_sets(request.destinations)]
    for address, port in request.tcp_destinations:
        outgoing += [f"{family} daddr {network} tcp dport {port}" for family, network in _address_sets([address])]
    incoming = [f"{family} saddr {{ {elements} }}" for family, elements in _address_sets(request.sources)]
    lines = [f"table netdev {table}", f"delete table netdev {table}", f"table netdev {table} {{"]
    for hook, matches, statement in (("egress", outgoing, action), ("ingress", incoming, "counter drop")):
        lines += [
            f"chain {hook}_fault {{ {statement}; }}",
            f'chain {hook}_packets {{ type filter hook {hook} device "{POD_INTERFACE}" priority 0;',
            "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept",  # as ARP, so that senders get no error
            *(f"{match} goto {hook}_fault" for match in matches),
            "}",
        ]
    return "\n".join([*lines, "}", ""])


def _address_sets(addresses: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield the networks of each family without overlaps, which nftables rejects."""
    networks = _parse_networks(addresses)
    if ipv4 := [network for network in networks if network.version == 4]:
        yield "ip", ", ".join(map(str, ipaddress.collapse_addresses(ipv4)))
    if ipv6 := [network for network in networks if network.version == 6]:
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
        chain = 'chain test { type filter hook egress device "lo" priority 0; fwd to "lo"; }'
        await run(*scratch, require_program("nft"), f"table netdev test {{ {chain}; }}")
    except CommandError as error:
        message = f"this fault needs the egress hook of nftables, which Linux 5.17 and nftables 1.0.1 have: {error}"
        raise RemoteError(message, kind=UNSUPPORTED) from error
    if queue := queue_arguments(effect):
        add_qdisc = (*scratch, require_program("tc"), "qdisc", "add", "dev", "lo", "root")
        for qdisc in (["htb"], ["netem"] if queue[0] == "netem" else queue_arguments(LimitBandwidth(1000))):
            try:
                await run(*add_qdisc, *qdisc)
            except CommandError as error:
                message = f"this fault needs the kernel module sch_{qdisc[0]}, which the node lacks or has not loaded"
                raise RemoteError(message, kind=UNSUPPORTED) from error
        try:
            await run(*add_qdisc, *queue)
        except CommandError as error:
            raise RemoteError(f"the kernel rejects the parameters: {error}", kind=BAD_REQUEST) from error


@asynccontextmanager
async def disturb(target: Target, effect: PacketEffect) -> AsyncIterator[Observer]:
    namespace, table, queue = await target.network_namespace(), target.record.name, queue_arguments(effect)
    handle = environment.random().choice(QDISC_HANDLES)
    rules = evidence = ""

    async def observe(request: HoldFaultRequest) -> str:
        nonlocal rules, evidence
        target.require_same_sandbox(namespace)
        if (wanted := render_table(table, request, handle)) != rules:
            await namespace.run("nft", "-f", "-", text=wanted)
            rules = wanted
        if not evidence:
            _send_test_packets(namespace, request)
            if queue and (count := await _count_queued(namespace, handle)):
                evidence = f"the {queue[0]} queue has received {count} packets"
            elif not queue and (count := await _count_dropped(namespace, table)):
                evidence = f"{count} packets were dropped"
        return evidence

    revert = [namespace.command("nft", f"table netdev {table}; delete table netdev {table}")]
    if queue:  # the kernel deletes a qdisc only if the handle matches
        revert.append(
            namespace.command("tc", "qdisc", "delete", "dev", POD_INTERFACE, "root", "handle", f"{handle:x}:")
        )
    async with reverting(target.record, revert):
        if queue:
            await _add_queue(namespace, handle, queue)
        yield observe


async def _add_queue(namespace: PodNetworkNamespace, handle: int, queue: Sequence[str]) -> None:
    qdiscs = json.loads(await namespace.run("tc", "-json", "qdisc", "show", "dev", POD_INTERFACE))
    if any(qdisc.get("root") and qdisc["handle"] != "0:" for qdisc in qdiscs):
        raise RemoteError("another fault or program already delays or throttles the Pod's packets", kind=FAILED)
    commands = (
        f"qdisc add dev {POD_INTERFACE} root handle {handle:x}: htb",
        f"class add dev {POD_INTERFACE} parent {handle:x}: classid {handle:x}:1 htb rate 100gbit quantum 65536",
        f"qdisc add dev {POD_INTERFACE} parent {handle:x}:1 handle {handle + 1:x}: {' '.join(queue)}",
    )
    await namespace.run("tc", "-batch", "-", text="\n".join([*commands, ""]))


async def _count_queued(namespace: PodNetworkNamespace, handle: int) -> int:
    qdiscs = json.loads(await namespace.run("tc", "-json", "-statistics", "qdisc", "show", "dev", POD_INTERFACE))
    return sum(
        item["packets"] + item["drops"] + item["qlen"] for item in qdiscs if item["handle"] == f"{handle + 1:x}:"
    )


async def _count_dropped(namespace: PodNetworkNamespace, table: str) -> int:
    entries = json.loads(await namespace.run("nft", "--json", "list", "table", "netdev", table))["nftables"]
    statements = (statement for entry in entries if "rule" in entry for statement in entry["rule"]["expr"])
    return sum(statement["counter"]["packets"] for statement in statements if "counter" in statement)


def _send_test_packets(namespace: PodNetworkNamespace, request: HoldFaultRequest) -> None:
    """Send packets that the fault must affect, in case the Pod is idle. No router forwards them."""
    effect = request.effect
    loss_percent = effect.loss_percent if isinstance(effect, EmulateNetwork) else 0
    count = min(MAX_TEST_PACKETS, math.ceil(300 / (loss_percent or 100)))  # three losses on average
    for own_ip in map(ipaddress.ip_address, namespace.ips):
        family = socket.AF_INET if own_ip.version == 4 else socket.AF_INET6
        addresses = _test_addresses(request.destinations, own_ip.version)
        with namespace.create_socket(own_ip.version) as sender:
            for address in addresses * count:
                _send(sender, address, DISCARD_PORT)
        for network, port in request.tcp_destinations[:MAX_TESTED_PEERS]:
            for address in _test_addresses([network], own_ip.version):
                with namespace.create_socket(own_ip.version, socket.SOCK_STREAM) as sender:
                    _send(sender, address, port)
        if not addresses and request.sources == EVERY_ADDRESS:
            with socket.socket(family, socket.SOCK_DGRAM) as sender:
                _send(sender, str(own_ip), DISCARD_PORT)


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
            sender.sendto(b"kubus chaos", (address, port))
