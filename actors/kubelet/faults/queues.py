"""The queues that delay and throttle a Pod's outgoing packets. Each fault has its own.

A kernel queue is netem or a token bucket in a class of an HTB qdisc, which other packets bypass. A packet can have only
one class. If another fault has claimed its packets, or the kernel lacks the qdisc, a fault uses `queue_worker` instead.
A packet passes its kernel queue first, and then the workers in the order of their numbers, so the effects add up.
"""

import asyncio
import ipaddress
import json
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext
from typing import Any, NamedTuple

import msgspec

from kubus.actors.kubelet.faults import queue_worker
from kubus.actors.kubelet.faults.guard import SharedContexts, reverting, running_worker
from kubus.actors.kubelet.faults.messages import DropPackets, EmulateNetwork, LimitBandwidth, PacketEffect
from kubus.actors.kubelet.faults.target import PodNetworkNamespace, Target, require_program
from kubus.actors.kubelet.messages import BAD_REQUEST, FAILED, UNSUPPORTED
from kubus.actors.kubelet.network.cni import POD_INTERFACE
from kubus.bus import RemoteError
from kubus.runtime import environment
from kubus.runtime.linux import sockets
from kubus.runtime.system.command import CommandError, run
from kubus.runtime.system.network_namespace import create_socket_in_namespace

MIN_BURST_BYTES = 1600  # one full packet
BURST_S, QUEUE_S = 0.01, 0.5  # the default sizes of a token bucket and of its queue, as time at the limited rate
MAX_SIZE_BYTES = 2**30  # tc's sizes have 32 bits
ROOT_HANDLES, QUEUE_NUMBERS = range(0x1000, 0x4000), range(0x4000, 0x8000)  # the kernel assigns handles from 0x8000
RESENT_MARKS = range(0x4B550000, 0x4B560000)  # of the packets from workers, by their numbers; a mark stays in the Pod
VOID_ETHER_TYPE = 0x88B5  # reserved for local experiments, so no receiver accepts it
CAPTURE_BUFFER_BYTES = 16 * 2**20  # for bursts while a worker waits for a core; further frames are lost
DRAIN_POLL_S = 0.05

IpNetwork = ipaddress.IPv4Network | ipaddress.IPv6Network


class Queue(NamedTuple):
    statement: str  # of nftables, which sends a packet into the queue
    stage: int  # 0 in the kernel, or else the worker's number
    claim: Callable[[Sequence[IpNetwork]], None]  # takes the current destinations; raises if it cannot serve them
    read_evidence: Callable[[], Awaitable[str]]  # raises if the queue is gone


_claims: SharedContexts[dict[int, Sequence[IpNetwork]]] = SharedContexts()  # by queue number; empty for a worker
_root_handles: SharedContexts[int] = SharedContexts()


def _with_sizes(effect: LimitBandwidth) -> LimitBandwidth:
    burst = effect.burst_bytes or min(MAX_SIZE_BYTES, MIN_BURST_BYTES + int(effect.bit_s / 8 * BURST_S))
    limit = effect.queue_bytes or min(MAX_SIZE_BYTES, burst + int(effect.bit_s / 8 * QUEUE_S))
    return msgspec.structs.replace(effect, burst_bytes=burst, queue_bytes=limit)


def queue_arguments(effect: PacketEffect) -> list[str]:
    """Return tc's arguments for the queue that an effect needs, if it needs one."""
    if isinstance(effect, LimitBandwidth):
        effect = _with_sizes(effect)
        peak = f"peakrate {effect.peak_bit_s}bit mtu {effect.peak_burst_bytes}" if effect.peak_bit_s else ""
        return f"tbf rate {effect.bit_s}bit burst {effect.burst_bytes} limit {effect.queue_bytes} {peak}".split()
    if isinstance(effect, DropPackets) or (only_loses(effect) and not effect.loss_correlation):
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
    return [*words.split(), "limit", str(queue_worker.frame_limit(effect.delay_ms, effect.bit_s))]


def only_loses(effect: PacketEffect) -> bool:
    """Such an effect is proved only by a loss. With a high correlation, netem may never lose a packet."""
    return isinstance(effect, EmulateNetwork) and not (
        effect.delay_ms or effect.duplicate_percent or effect.corrupt_percent or effect.bit_s
    )


async def is_in_kernel(effect: PacketEffect) -> bool:
    """Try an effect's qdiscs in an empty network namespace. Raises RemoteError if they reject its parameters."""
    add_qdisc = (require_program("unshare"), "--net", require_program("tc"), "qdisc", "add", "dev", "lo", "root")
    arguments = queue_arguments(effect)
    try:
        await run(*add_qdisc, *(["netem"] if arguments[0] == "netem" else queue_arguments(LimitBandwidth(1000))))
        await run(*add_qdisc, "htb")
    except CommandError:
        return False
    try:
        await run(*add_qdisc, *arguments)
    except CommandError as error:
        raise RemoteError(f"the kernel rejects the parameters: {error}", kind=BAD_REQUEST) from error
    return True


async def can_void_frames(namespace: PodNetworkNamespace) -> bool:
    """Other kinds of interface ignore the Ethernet header, or would put the frames on a real wire.

    Some kernels do not let nftables change a packet in a user namespace, and so on a rootless node.
    """
    (link,) = json.loads(await namespace.run("ip", "-json", "-details", "link", "show", POD_INTERFACE))
    is_veth = link.get("linkinfo", {}).get("info_kind") == "veth"
    return is_veth and await is_accepted(namespace, void_frame(queue_worker.LOST))


async def is_accepted(namespace: PodNetworkNamespace, statement: str) -> bool:
    """Return whether the kernel would accept an nftables statement for outgoing packets."""
    chain = f'chain test {{ type filter hook egress device "{POD_INTERFACE}" priority 0; {statement}; }}'
    try:
        await namespace.run("nft", "--check", f"table netdev test {{ {chain}; }}")
    except CommandError:
        return False
    return True


def void_frame(fate: int) -> str:
    """Return the nftables statement after which the other end of the Pod's interface discards a frame."""
    return f"@ll,48,16 set {fate << 8} @ll,96,16 set {VOID_ETHER_TYPE}"


@asynccontextmanager
async def open_queue(
    target: Target, namespace: PodNetworkNamespace, effect: PacketEffect, destinations: Sequence[IpNetwork]
) -> AsyncIterator[Queue]:
    has_qdiscs = await is_in_kernel(effect)
    async with AsyncExitStack() as stack:
        claims = await stack.enter_async_context(_claims.using(namespace.sandbox_id, nullcontext({})))
        number = environment.random().choice([each for each in QUEUE_NUMBERS if each not in claims])
        claims[number] = ()
        stack.callback(claims.pop, number)

        def is_free(networks: Sequence[IpNetwork]) -> bool:
            taken = [network for other, claimed in claims.items() if other != number for network in claimed]
            return not any(one.version == other.version and one.overlaps(other) for one in networks for other in taken)

        def claim(networks: Sequence[IpNetwork]) -> None:
            if not is_free(networks):
                raise RemoteError("another fault already delays or throttles the packets to a new peer", kind=FAILED)
            claims[number] = networks

        if has_qdiscs and is_free(destinations):
            claim(destinations)
            root = await stack.enter_async_context(_root_handles.using(namespace.sandbox_id, _root(target, namespace)))
            read_evidence = await stack.enter_async_context(_kernel_queue(namespace, effect, root, number))
            yield Queue(f'meta priority set "{root:x}:{number:x}"', 0, claim, read_evidence)
        else:
            yield await stack.enter_async_context(_worker_queue(namespace, effect, number))


async def _list_qdiscs(namespace: PodNetworkNamespace) -> list[dict[str, Any]]:
    return list(json.loads(await namespace.run("tc", "-json", "-statistics", "qdisc", "show", "dev", POD_INTERFACE)))


@asynccontextmanager
async def _root(target: Target, namespace: PodNetworkNamespace) -> AsyncIterator[int]:
    if any(qdisc.get("root") and qdisc["handle"] != "0:" for qdisc in await _list_qdiscs(namespace)):
        raise RemoteError("another program already delays or throttles the Pod's packets", kind=FAILED)
    handle = environment.random().choice(ROOT_HANDLES)
    root = ("dev", POD_INTERFACE, "root", "handle", f"{handle:x}:")  # the kernel deletes it only if the handle matches
    async with reverting(target.record.with_suffix(".qdisc"), [namespace.command("tc", "qdisc", "delete", *root)]):
        await namespace.run("tc", "qdisc", "add", *root, "htb")
        yield handle


@asynccontextmanager
async def _kernel_queue(
    namespace: PodNetworkNamespace, effect: PacketEffect, root: int, number: int
) -> AsyncIterator[Callable[[], Awaitable[str]]]:
    """It needs no guard, because it ends with the root qdisc."""
    arguments, class_id, handle = queue_arguments(effect), f"{root:x}:{number:x}", f"{number:x}:"
    own_class = ("dev", POD_INTERFACE, "parent", f"{root:x}:", "classid", class_id)

    async def read_statistics() -> dict[str, Any]:
        for qdisc in await _list_qdiscs(namespace):
            if qdisc["handle"] == handle:
                return qdisc
        raise CommandError("it ended early, because another program has removed its queue")

    async def read_evidence() -> str:
        qdisc = await read_statistics()
        if only_loses(effect):
            return f"{qdisc['drops']} packets were dropped" if qdisc["drops"] else ""
        count = qdisc["packets"] + qdisc["drops"] + qdisc["qlen"]
        return f"the {arguments[0]} queue has received {count} packets" if count else ""

    await namespace.run("tc", "class", "add", *own_class, "htb", "rate", "100gbit", "quantum", "65536")
    try:
        await namespace.run(
            "tc", "qdisc", "add", "dev", POD_INTERFACE, "parent", class_id, "handle", handle, *arguments
        )
        yield read_evidence
        if isinstance(effect, EmulateNetwork):  # the deletion of a queue discards its packets
            end_s = environment.monotonic() + queue_worker.DRAIN_S
            while (qdisc := await read_statistics())["qlen"] and environment.monotonic() < end_s:  # noqa: ASYNC110
                await asyncio.sleep(DRAIN_POLL_S)
            if qdisc["drops"] and not (effect.loss_percent or effect.corrupt_percent or effect.bit_s):
                raise CommandError(queue_worker.OVERFLOW.format(qdisc["drops"]))
    finally:
        await namespace.run("tc", "class", "delete", *own_class)


@asynccontextmanager
async def _worker_queue(namespace: PodNetworkNamespace, effect: PacketEffect, number: int) -> AsyncIterator[Queue]:
    if not await can_void_frames(namespace):
        message = (
            "without root or without a veth interface, this fault needs sch_htb, sch_tbf and sch_netem, "
            "and cannot overlap another"
        )
        raise RemoteError(message, kind=UNSUPPORTED)
    settings = msgspec.structs.asdict(_with_sizes(effect) if isinstance(effect, LimitBandwidth) else effect)
    with create_socket_in_namespace(namespace.path, sockets.packet_family(), socket.SOCK_RAW) as tap:
        header_end = number << 16 | VOID_ETHER_TYPE
        sockets.capture_frames(tap, POD_INTERFACE, header_end, RESENT_MARKS[number], CAPTURE_BUFFER_BYTES)
        async with running_worker(
            queue_worker, tap.fileno(), settings, only_loses(effect), pass_fds=[tap.fileno()]
        ) as worker:

            def require_worker(networks: Sequence[IpNetwork]) -> None:
                if worker.ending.done():
                    raise CommandError(f"its queue ended early: {worker.ending.result()}")

            async def read_evidence() -> str:
                return worker.report

            statement = f"@ll,80,16 set {number} {void_frame(queue_worker.DIVERTED)}"
            yield Queue(statement, number, require_worker, read_evidence)
            await worker.finish()
