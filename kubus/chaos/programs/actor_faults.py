"""Faults of actors for scripts and tests. Each function takes the cluster first, so that it can be one of its methods.

A target is an actor, a role, a node, or a list of these. A block begins when the fault is proved, and ends when it is
reverted and its actors serve again; `timeout_s` limits each of the two waits. The fault also ends if this process dies.
All functions raise ValueError if the fault is invalid or cannot work in this cluster, NoEffectError if it is not proved
or does not last for the whole block, and BusError.
"""

import math
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractContextManager, asynccontextmanager
from typing import TYPE_CHECKING, get_args

from kubus.bus.client import Client
from kubus.bus.link_faults import MAX_DELAY_S, Direction
from kubus.chaos.recording.blocks import AnyConnection, Block, blocks_of_actors, hold
from kubus.cluster.client.fork_safety import fork_lock

if TYPE_CHECKING:
    from kubus.chaos.faults import Fault
    from kubus.chaos.faults.injector import ActorFaultProof

MAX_CLOCK_SHIFT_S = 1e9  # about 30 years, which keeps the clock after the Unix epoch

Target = str | Sequence[str]


def keep_down(
    cluster: AnyConnection, target: Target, *, timeout_s: float | None = None
) -> AbstractContextManager[ActorFaultProof]:
    """Kill the target's processes, and start them only when the block ends. The containers of Pods keep running.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        target: An actor such as "state@m1", a role, a node, or a list of these.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    with fork_lock:
        from kubus.chaos.faults import KeepDownFault, as_actors

    fault = KeepDownFault(as_actors(target), 0.0)
    return _hold(cluster, fault, f"keep down {_list(target)}", timeout_s)


def pause(
    cluster: AnyConnection, target: Target, *, timeout_s: float | None = None
) -> AbstractContextManager[ActorFaultProof]:
    """Freeze the target's processes. The supervisor does not restart them, however long the block takes.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        target: An actor such as "state@m1", a role, a node, or a list of these.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    with fork_lock:
        from kubus.chaos.faults import PauseFault, as_actors

    fault = PauseFault(as_actors(target), 0.0)
    return _hold(cluster, fault, f"pause {_list(target)}", timeout_s)


def isolate(
    cluster: AnyConnection, target: Target, *, direction: Direction = "both", timeout_s: float | None = None
) -> AbstractContextManager[ActorFaultProof]:
    """Drop the messages between the target's actors and all others. They still reach each other, and this client.

    `direction="to"` drops only the messages that they send, and `"from"` only those that they receive.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        target: An actor such as "state@m1", a role, a node, or a list of these.
        direction: "to" affects only what the target sends, "from" what it receives, and "both" either.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    _check_direction(direction)
    with fork_lock:
        from kubus.chaos.faults import MessageFault, as_actors

    fault = MessageFault(as_actors(target), direction, 0.0)
    return _hold(cluster, fault, f"isolate {_list(target)}", timeout_s)


def partition_actors(
    cluster: AnyConnection,
    target: Target,
    peers: Target,
    *,
    direction: Direction = "both",
    timeout_s: float | None = None,
) -> AbstractContextManager[ActorFaultProof]:
    """Drop the messages between the target and its `peers`, or only those that go "to" or come "from" the peers.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        target: An actor such as "state@m1", a role, a node, or a list of these.
        peers: The actors on the other side, named like `target`.
        direction: "to" affects only what the target sends, "from" what it receives, and "both" either.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    if not peers:
        raise ValueError("peers is empty; use isolate() to separate a target from all other actors")
    _check_direction(direction)
    with fork_lock:
        from kubus.chaos.faults import MessageFault, as_actors

    fault = MessageFault(as_actors(target), direction, 0.0, peers=as_actors(peers))
    return _hold(cluster, fault, f"separate {_list(peers)} from {_list(target)}", timeout_s)


def delay_messages(
    cluster: AnyConnection,
    target: Target,
    peers: Target | None = None,
    *,
    delay_ms: float,
    direction: Direction = "both",
    timeout_s: float | None = None,
) -> AbstractContextManager[ActorFaultProof]:
    """Delay each message between the target and its `peers`, or all other actors. Their order is kept.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        target: An actor such as "state@m1", a role, a node, or a list of these.
        peers: The actors on the other side, named like `target`.
        delay_ms: The delay, in milliseconds.
        direction: "to" affects only what the target sends, "from" what it receives, and "both" either.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    _check_direction(direction)
    if not 0 < delay_ms <= 1000 * MAX_DELAY_S:
        raise ValueError(f"delay_ms must be greater than 0 and at most {1000 * MAX_DELAY_S:.0f}, not {delay_ms}")
    with fork_lock:
        from kubus.chaos.faults import MessageFault, as_actors

    fault = MessageFault(
        as_actors(target), direction, 0.0, float(delay_ms), peers=None if peers is None else as_actors(peers)
    )
    return _hold(cluster, fault, f"delay by {delay_ms:g} ms the messages of {_list(target)}", timeout_s)


def lose_messages(
    cluster: AnyConnection,
    target: Target,
    peers: Target | None = None,
    *,
    percent: float,
    direction: Direction = "both",
    timeout_s: float | None = None,
) -> AbstractContextManager[ActorFaultProof]:
    """Lose a random share of the messages between the target and its `peers`, or all other actors.

    The bus never skips a message silently, so each loss breaks its connection, which is opened again at once.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        target: An actor such as "state@m1", a role, a node, or a list of these.
        peers: The actors on the other side, named like `target`.
        percent: The share that is lost, in percent.
        direction: "to" affects only what the target sends, "from" what it receives, and "both" either.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    _check_direction(direction)
    if not 0 < percent < 100:
        raise ValueError(f"percent must be greater than 0 and less than 100, not {percent}; isolate() loses all")
    with fork_lock:
        from kubus.chaos.faults import MessageFault, as_actors

    fault = MessageFault(
        as_actors(target),
        direction,
        0.0,
        loss_percent=float(percent),
        peers=None if peers is None else as_actors(peers),
    )
    return _hold(cluster, fault, f"lose {percent:g} % of the messages of {_list(target)}", timeout_s)


def shift_clock(
    cluster: AnyConnection, target: Target, seconds: float, *, timeout_s: float | None = None
) -> AbstractContextManager[ActorFaultProof]:
    """Set the wall clock of the target's actors ahead, or with a negative number back.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        target: An actor such as "state@m1", a role, a node, or a list of these.
        seconds: How far the clock moves.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    if not 0 < abs(seconds) <= MAX_CLOCK_SHIFT_S:
        raise ValueError(f"seconds must be a number other than 0 within ±{MAX_CLOCK_SHIFT_S:g}, not {seconds}")
    with fork_lock:
        from kubus.chaos.faults import ClockSkewFault, as_actors

    fault = ClockSkewFault(as_actors(target), float(seconds), 0.0)
    return _hold(cluster, fault, f"shift by {seconds:g} s the clock of {_list(target)}", timeout_s)


def disk_full(
    cluster: AnyConnection, target: Target, *, timeout_s: float | None = None
) -> AbstractContextManager[ActorFaultProof]:
    """Make the file writes of the target's state actors fail. The block begins when one of them has noticed.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        target: An actor such as "state@m1", a role, a node, or a list of these.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    with fork_lock:
        from kubus.chaos.faults import DiskFullFault, as_actors

    fault = DiskFullFault(as_actors(target), 0.0)
    return _hold(cluster, fault, f"fill the disk of {_list(target)}", timeout_s)


def delay_disk(
    cluster: AnyConnection, target: Target, *, delay_ms: float, timeout_s: float | None = None
) -> AbstractContextManager[ActorFaultProof]:
    """Make each sync of the target's state actors take longer. The block begins when one of them has had to wait.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        target: An actor such as "state@m1", a role, a node, or a list of these.
        delay_ms: The delay, in milliseconds.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    with fork_lock:
        from kubus.actors.state.messages import MAX_SYNC_DELAY_S
        from kubus.chaos.faults import SlowDiskFault, as_actors

    if not 0 < delay_ms <= 1000 * MAX_SYNC_DELAY_S:
        raise ValueError(f"delay_ms must be greater than 0 and at most {1000 * MAX_SYNC_DELAY_S:.0f}, not {delay_ms}")
    fault = SlowDiskFault(as_actors(target), float(delay_ms), 0.0)
    return _hold(cluster, fault, f"delay by {delay_ms:g} ms the disk of {_list(target)}", timeout_s)


def crash_at(
    cluster: AnyConnection, target: Target, failpoint: str, *, skip: int = 0, timeout_s: float | None = None
) -> AbstractContextManager[ActorFaultProof]:
    """Crash the first of the target's actors that reaches a failpoint more than `skip` times.

    The block begins when the failpoint is armed, and its end waits for the crash.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        target: An actor such as "state@m1", a role, a node, or a list of these.
        failpoint: A name such as "state.persisted". An actor's method `control.failpoints` lists them.
        skip: How often an actor passes the failpoint before it crashes.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    if not isinstance(skip, int) or skip < 0:
        raise ValueError(f"skip must be a whole number of at least 0, not {skip!r}")
    with fork_lock:
        from kubus.chaos.faults import FailpointFault, as_actors

    fault = FailpointFault(as_actors(target), failpoint, skip)
    return _hold(cluster, fault, f"arm the failpoint {failpoint} of {_list(target)}", timeout_s)


def node_down(
    cluster: AnyConnection, node: str, *, timeout_s: float | None = None
) -> AbstractContextManager[ActorFaultProof]:
    """Cut the link of a node with its own network, keep its actors down, and kill the processes of its Pods.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        node: The node's name.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    with fork_lock:
        from kubus.chaos.faults import NodeDownFault

    fault = NodeDownFault(str(node), 0.0)
    return _hold(cluster, fault, f"take down {node}", timeout_s)


def cut_link(
    cluster: AnyConnection, node: str, *, direction: Direction = "both", timeout_s: float | None = None
) -> AbstractContextManager[ActorFaultProof]:
    """Drop the packets of a node with its own network, including those of its Pods. `direction` is as for `isolate`.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        node: The node's name.
        direction: "to" affects only what the target sends, "from" what it receives, and "both" either.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    _check_direction(direction)
    ways: dict[Direction, Direction] = {"to": "from", "from": "to", "both": "both"}  # seen from the other nodes
    with fork_lock:
        from kubus.chaos.faults import PartitionFault

    fault = PartitionFault(str(node), ways[direction], 0.0)
    return _hold(cluster, fault, f"cut the link of {node}", timeout_s)


def slow_link(
    cluster: AnyConnection, node: str, *, kbit_s: int, timeout_s: float | None = None
) -> AbstractContextManager[ActorFaultProof]:
    """Limit the bandwidth of a node with its own network, in both directions.

    Use the result in a `with` statement; the call alone injects nothing.

    Args:
        node: The node's name.
        kbit_s: The limit, in kilobits per second.
        timeout_s: The time limit for the fault to take effect, and that for the recovery, in seconds.
    """
    if not 1 <= kbit_s < math.inf:
        raise ValueError(f"kbit_s must be at least 1, not {kbit_s}")
    with fork_lock:
        from kubus.chaos.faults import ThrottleFault

    fault = ThrottleFault(str(node), round(kbit_s), 0.0)
    return _hold(cluster, fault, f"throttle to {kbit_s:g} kbit/s the link of {node}", timeout_s)


def _check_direction(direction: Direction) -> None:
    if direction not in get_args(Direction):
        raise ValueError(f"direction must be to, from or both, not {direction!r}")


def _list(target: Target) -> str:
    return ", ".join(map(str, target)) if isinstance(target, list | tuple) else str(target)


def _hold(
    cluster: AnyConnection, fault: Fault, description: str, timeout_s: float | None
) -> AbstractContextManager[ActorFaultProof]:
    """The duration of `fault` is 0 until the block has ended, when a recording fills it in."""
    with fork_lock:
        from kubus.chaos.faults.actor_state import fetch_members, wait_until_serving
        from kubus.chaos.faults.injector import FaultInjector
        from kubus.chaos.faults.processes import ActorProcesses, NoEffectError
        from kubus.chaos.faults.site import discover_cluster_layout
        from kubus.runtime.system.command import CommandError

    @asynccontextmanager
    async def inject(client: Client, block: Block) -> AsyncIterator[ActorFaultProof]:
        layout = await discover_cluster_layout(client, cluster.data_dir, cluster._run_dir)
        processes = ActorProcesses(layout.machines)
        _, members = await fetch_members(processes, await processes.fetch_statuses())
        try:
            async with FaultInjector(processes, layout.nodes, layout.omitted).holding(fault) as proof:
                block.actors = frozenset(proof.actors)
                yield proof
        except CommandError as error:
            raise NoEffectError(str(error)) from None
        others = [other for other in blocks_of_actors(cluster.data_dir) if other is not block]
        still_struck = {actor for other in others for actor in other.actors}
        voters = [name for name, votes in members.items() if votes]
        unrecovered = await wait_until_serving(processes, block.actors, still_struck, timeout_s, voters)
        for other in others:  # one of them is the reason, so its end waits for these actors too
            other.actors |= unrecovered

    return hold(cluster, fault, inject, timeout_s, description)
