"""Partitions or throttles the veth pair of a node, and restores the link even if this process is killed.

A separate shell process runs the commands that restore the link when its standard input closes, which also happens when
this process dies. A partition drops incoming packets: in the node's network namespace for traffic to the node, and on
the host for traffic from the node. Throttling uses a token bucket filter on each end of the veth pair. Faults that add
a fixed delay are not supported, because many kernels lack netem.
"""

import asyncio
import json
import os
import shlex
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

from kubus.chaos.faults import PartitionFault, ThrottleFault
from kubus.cluster.node_network.desired_state import INTERFACE, NodeNetwork, NodeNetworks
from kubus.runtime.system.command import CommandError, find_program, run

MAX_QUEUE_DELAY_MS = 500  # maximum queueing delay on a throttled link; excess packets are dropped
BURST_BYTES = 1600  # one full packet
DISCARD_PORT = 9  # the discard port (RFC 863)
TEST_PACKET_SCRIPT = """
import socket, sys
link, address, port = sys.argv[1:]
with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
    sender.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, link.encode())
    for _ in range(8):
        sender.sendto(bytes(1000), (address, int(port)))
"""

Command = Sequence[str]


class LinkChange(NamedTuple):
    """The commands that apply a network fault, revert it, print its packet counters and send test packets."""

    apply: Command
    revert: Command
    read_counters: Command
    send_test_packets: Command


def link_changes_for_fault(
    fault: PartitionFault | ThrottleFault, networks: NodeNetworks, nsenter_prefix: Command
) -> list[LinkChange]:
    """Return the changes that a network fault makes to the ends of a node's veth pair.

    `nsenter_prefix` is the command prefix that enters the network namespace of the nodes' bridge.
    """
    node = find_node_network(fault.node, networks)
    inside = (*nsenter_prefix, _find_program("ip"), "netns", "exec", node.namespace.name)
    to, from_ = (
        _test_packet_command(networks.bridge, node.address, nsenter_prefix),
        _test_packet_command(INTERFACE, networks.gateway, inside),
    )
    if isinstance(fault, ThrottleFault):
        return [
            _link_change_for_throttling(node.host_veth, fault.kbit_s, nsenter_prefix, to),
            _link_change_for_throttling(INTERFACE, fault.kbit_s, inside, from_),
        ]
    # includes the PID, because `kubus ui` may partition the same node
    table = f"kubus-{networks.instance}-chaos-{fault.node}-{os.getpid()}"
    ends = {
        "to": _link_change_for_partition(table, INTERFACE, inside, to),
        "from": _link_change_for_partition(table, node.host_veth, nsenter_prefix, from_),
    }
    return [end for way, end in ends.items() if fault.way in (way, "both")]


def find_node_network(name: str, networks: NodeNetworks) -> NodeNetwork:
    return next(node for node in networks.nodes if node.node == name)


@asynccontextmanager
async def apply_link_changes(changes: Sequence[LinkChange]) -> AsyncIterator[None]:
    """Apply changes to a node's network link, and revert them when the context exits. Raises CommandError."""
    revert = "; ".join(["read _", *(shlex.join(change.revert) for change in reversed(changes))])
    pipe, nowhere = asyncio.subprocess.PIPE, asyncio.subprocess.DEVNULL
    reverter = await asyncio.create_subprocess_exec(
        "sh", "-c", revert, stdin=pipe, stdout=nowhere, stderr=pipe, start_new_session=True
    )
    try:
        for change in changes:
            await run(*change.apply)
        yield
    finally:
        _, stderr = await reverter.communicate(b"")  # closes the guard's standard input
    if stderr:
        raise CommandError(f"could not restore a node's network link: {stderr.decode(errors='replace').strip()}")


async def has_affected_packets(changes: Sequence[LinkChange]) -> bool:
    """Send test packets over a node's link, and return whether the packet counters show that the fault works."""
    for change in changes:
        await run(*change.send_test_packets)
    printed = [await run(*change.read_counters) for change in changes]
    return all(_has_counted_packets(json.loads(text)) for text in printed)


def _has_counted_packets(counters: Any) -> bool:
    """Return whether nft's rule has dropped a packet, or tc's queue has delayed one."""
    if isinstance(counters, list):
        return any(queue.get("overlimits") for queue in counters)
    statements = (statement for entry in counters["nftables"] if "rule" in entry for statement in entry["rule"]["expr"])
    return any(statement["counter"]["packets"] for statement in statements if "counter" in statement)


def _test_packet_command(link: str, address: str, inside: Command) -> Command:
    """Return a command that sends test packets through `link` only, faster than a throttled link allows."""
    host = address.partition("/")[0]
    return (*inside, sys.executable, "-IS", "-c", TEST_PACKET_SCRIPT, link, host, str(DISCARD_PORT))


def _link_change_for_partition(table: str, interface: str, inside: Command, test_command: Command) -> LinkChange:
    nft = _find_program("nft")
    chain = f'chain arriving {{ type filter hook ingress device "{interface}" priority -500; counter drop; }};'
    return LinkChange(
        (*inside, nft, f"table netdev {table} {{ {chain} }}"),
        (*inside, nft, "delete", "table", "netdev", table),
        (*inside, nft, "--json", "list", "table", "netdev", table),
        test_command,
    )


def _link_change_for_throttling(interface: str, kbit_s: int, inside: Command, test_command: Command) -> LinkChange:
    tc = _find_program("tc")
    queue = f"rate {kbit_s}kbit burst {BURST_BYTES} latency {MAX_QUEUE_DELAY_MS}ms"
    return LinkChange(
        (*inside, tc, "qdisc", "replace", "dev", interface, "root", "tbf", *queue.split()),
        (*inside, tc, "qdisc", "delete", "dev", interface, "root"),
        (*inside, tc, "-json", "-s", "qdisc", "show", "dev", interface),
        test_command,
    )


def _find_program(name: str) -> str:
    """Return a program's absolute path if it is found, because a subprocess's PATH may lack system directories."""
    return find_program(name) or name
