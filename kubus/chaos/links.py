"""Partitions or throttles the veth pair of a node, and restores it even if this process is killed.

A guard shell in a separate session runs the undo commands when its standard input closes, which also happens when this
process dies.

A partition drops packets on ingress: in the node's namespace for traffic to the node, and on the host for traffic from
it. Throttling uses a token bucket filter on each end. Fixed delays are not offered, because many kernels lack netem.
"""

import asyncio
import os
import re
import shlex
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import NamedTuple

from kubus.chaos.faults import Cut, Slow
from kubus.cluster.node_network.desired_state import INTERFACE, NodeNetwork, NodeNetworks
from kubus.runtime.system.command import CommandError, find_program, run

MAX_QUEUE_DELAY_MS = 500  # maximum queueing delay on a throttled link; excess packets are dropped
BURST_BYTES = 1600  # one full packet
DISCARD_PORT = 9  # the discard port (RFC 863)
TEST_PACKET_SCRIPT = """
import socket, sys
link, address, port = sys.argv[1:]
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as knocking:
    knocking.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, link.encode())
    for _ in range(8):
        knocking.sendto(bytes(1000), (address, int(port)))
"""
PACKET_COUNT_PATTERN = re.compile(r"(?:packets|overlimits) (\d+)")

Command = Sequence[str]


class LinkChange(NamedTuple):
    """The commands that apply a link fault, revert it, print its packet counters and send test packets."""

    make: Command
    undo: Command
    met: Command
    knock: Command


def link_changes_for_fault(fault: Cut | Slow, networks: NodeNetworks, outside: Command) -> list[LinkChange]:
    """Return the changes to both ends of a link for a fault. The prefix `outside` enters the bridge's namespace."""
    node = find_node_network(fault.node, networks)
    inside = (_find_program("ip"), "netns", "exec", node.namespace.name)
    to, from_ = (
        _test_packet_command(networks.bridge, node.address, outside),
        _test_packet_command(INTERFACE, networks.gateway, inside),
    )
    if isinstance(fault, Slow):
        return [
            _throttle_change(node.cable, fault.kbit_s, outside, to),
            _throttle_change(INTERFACE, fault.kbit_s, inside, from_),
        ]
    # includes the PID, because `kubus ui` may partition the same node
    table = f"kubus-{networks.instance}-chaos-{fault.node}-{os.getpid()}"
    ends = {
        "to": _drop_packets_change(table, INTERFACE, inside, to),
        "from": _drop_packets_change(table, node.cable, outside, from_),
    }
    return [end for way, end in ends.items() if fault.way in (way, "both")]


def find_node_network(name: str, networks: NodeNetworks) -> NodeNetwork:
    return next(node for node in networks.nodes if node.node == name)


@asynccontextmanager
async def apply_link_changes(made: Sequence[LinkChange]) -> AsyncIterator[None]:
    """Apply the changes, and revert them on exit. Raises CommandError."""
    undo = "; ".join(["read _", *(shlex.join(change.undo) for change in reversed(made))])
    pipe, nowhere = asyncio.subprocess.PIPE, asyncio.subprocess.DEVNULL
    guard = await asyncio.create_subprocess_exec(
        "sh", "-c", undo, stdin=pipe, stdout=nowhere, stderr=pipe, start_new_session=True
    )
    try:
        for change in made:
            await run(*change.make)
        yield
    finally:
        _, said = await guard.communicate(b"")  # closes the guard's standard input
    if said:
        raise CommandError(f"could not restore a node's network link: {said.decode(errors='replace').strip()}")


async def has_affected_packets(made: Sequence[LinkChange]) -> bool:
    """Send test packets, because the link may be idle, and return whether every change affected some packets."""
    for change in made:
        await run(*change.knock)
    printed = [await run(*change.met) for change in made]
    return all(any(int(count) for count in PACKET_COUNT_PATTERN.findall(text)) for text in printed)


def _test_packet_command(link: str, address: str, inside: Command) -> Command:
    """Return a command that sends a burst larger than a throttled link allows. It is bound to that link only."""
    return (
        *inside,
        sys.executable,
        "-IS",
        "-c",
        TEST_PACKET_SCRIPT,
        link,
        address.partition("/")[0],
        str(DISCARD_PORT),
    )


def _drop_packets_change(table: str, interface: str, inside: Command, knock: Command) -> LinkChange:
    nft = _find_program("nft")
    chain = f'chain arriving {{ type filter hook ingress device "{interface}" priority -500; counter drop; }};'
    return LinkChange(
        (*inside, nft, f"table netdev {table} {{ {chain} }}"),
        (*inside, nft, "delete", "table", "netdev", table),
        (*inside, nft, "list", "table", "netdev", table),
        knock,
    )


def _throttle_change(interface: str, kbit_s: int, inside: Command, knock: Command) -> LinkChange:
    tc = _find_program("tc")
    queue = f"rate {kbit_s}kbit burst {BURST_BYTES} latency {MAX_QUEUE_DELAY_MS}ms"
    return LinkChange(
        (*inside, tc, "qdisc", "replace", "dev", interface, "root", "tbf", *queue.split()),
        (*inside, tc, "qdisc", "delete", "dev", interface, "root"),
        (*inside, tc, "-s", "qdisc", "show", "dev", interface),
        knock,
    )


def _find_program(name: str) -> str:
    """Return a program's absolute path if it is found, because a subprocess's PATH may lack system directories."""
    return find_program(name) or name
