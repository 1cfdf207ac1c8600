"""`kubus actor`: stop single actors, start them again, or cut them off."""

import asyncio
import contextlib
import signal
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus import progress
from kubus.cli.parameter_types import ACTOR_NAME, SecondsRange
from kubus.cli.shared_options import data_dir_option, echo, exit_on_error
from kubus.cluster import exits

if TYPE_CHECKING:
    from kubus.bus.link_faults import Direction
    from kubus.cluster.client.machine import Machine
    from kubus.cluster.client.machines import Machines

POLL_INTERVAL_S = 0.05
FAULT_CHECK_INTERVAL_S = 1.0

names_argument = click.argument("names", type=ACTOR_NAME, nargs=-1, required=True)
timeout_option = click.option(
    "--timeout", type=SecondsRange(0), default=60.0, show_default=True, help="Seconds to wait for each actor."
)


@click.group("actor")
def command() -> None:
    """Stop, start or isolate an actor."""


@command.command("stop")
@names_argument
@data_dir_option
@timeout_option
def stop(names: tuple[str, ...], data_dir: Path, timeout: float) -> None:
    """Stop actors gracefully, and keep them stopped.

    Each of NAMES is an actor, a role or a node. An actor, such as scheduler@m1 or containerd@w1, can be on any machine.
    You can name a role only if exactly one actor has it. A node stands for all its actors. An actor stays stopped until
    `kubus actor start`, or until its machine's supervisor starts again. All other actors, and the containers of Pods,
    keep running.
    """
    _run(data_dir, names, "stopped", timeout)


@command.command("start")
@names_argument
@data_dir_option
@timeout_option
def start(names: tuple[str, ...], data_dir: Path, timeout: float) -> None:
    """Start stopped actors, and wait until they serve.

    The actors in NAMES start at the same time, so you can name actors that depend on each other. If an injected fault
    keeps an actor down, this command does not start it.
    """
    _run(data_dir, names, "serving", timeout)


@command.command("isolate")
@names_argument
@click.option(
    "--peer",
    "peers",
    type=ACTOR_NAME,
    multiple=True,
    help="Cut NAMES off only from this actor, role or node. Can be repeated.",
)
@click.option(
    "--direction",
    type=click.Choice(["both", "to", "from"]),
    default="both",
    show_default=True,
    help="Drop the messages that NAMES send (to), the messages that NAMES receive (from), or both.",
)
@data_dir_option
def isolate(names: tuple[str, ...], peers: tuple[str, ...], direction: Direction, data_dir: Path) -> None:
    """Cut actors off from the others until Ctrl-C.

    Each of NAMES is an actor, a role or a node. The selected actors keep running, and still reach each other. Only
    messages between actors are dropped. The traffic of kubectl and Pods is not affected. After Ctrl-C, the command
    waits until the actors work again. If the command is killed, the partition ends within 10 s.
    """
    from kubus.chaos.faults.processes import ActorProcesses, NoEffectError
    from kubus.chaos.programs import actor_faults
    from kubus.cli.running_cluster import connect_to_cluster, with_machines

    async def is_listed(machines: Machines) -> bool:
        processes = ActorProcesses([each.machine for each in await machines.survey() if each.status])
        return any(each.links and list(each.actors) == proof.actors for each in await processes.fetch_faults())

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with connect_to_cluster(data_dir) as cluster, exit_on_error(ValueError, NoEffectError):
        if peers:
            fault = actor_faults.partition_actors(cluster, names, peers, direction=direction)
        else:
            fault = actor_faults.isolate(cluster, names, direction=direction)
        with fault as proof, contextlib.suppress(KeyboardInterrupt):
            others = ", ".join(peers) or "all other actors"
            echo(f"Cut off {', '.join(proof.actors)} from {others}. Press Ctrl-C to end the partition.")
            while with_machines(cluster, is_listed):  # otherwise, the end of the block reports why
                time.sleep(FAULT_CHECK_INTERVAL_S)
    echo("The partition has ended.")


def _run(data_dir: Path, names: Sequence[str], health: str, timeout_s: float) -> None:
    from kubus.cli.running_cluster import connect_to_machines, with_machines
    from kubus.cluster.client.actor_problems import ActorFailedError
    from kubus.runtime.supervisor.messages import ACTOR_STOP_PREFIX, HoldRequest, ReleaseRequest

    async def change(machines: Machines) -> None:
        located = [each for name in names for each in await _locate(machines, name)]  # a wrong name changes nothing
        for machine, name in located:
            hold = HoldRequest(ACTOR_STOP_PREFIX + name, (name,), reason=f"on request; run `kubus actor start {name}`")
            await machine.request(hold if health == "stopped" else ReleaseRequest(hold.id))
        for machine, name in located:
            with progress.waiting(f"Waiting until {name} is {health}"):
                await _wait_for_health(data_dir, machine, name, health, timeout_s)
            echo(f"{name} is {health}")

    with (
        connect_to_machines(data_dir) as cluster,
        exit_on_error(ActorFailedError),
        exit_on_error(TimeoutError, status=exits.NOT_READY),
    ):
        with_machines(cluster, change)


async def _locate(machines: Machines, name: str) -> list[tuple[Machine, str]]:
    """Return the actor that has a name or role, or else the actors of that node. Raises UnknownActorError."""
    from kubus.cluster.client.method_calls import UnknownActorError

    try:
        return [await machines.locate(name)]
    except UnknownActorError:
        if machine := await machines.of_node(name):
            children = (await machines.status_of(machine)).actors
            if found := [(machine, child.name) for child in children if child.node == name]:
                return found
        raise


async def _wait_for_health(data_dir: Path, machine: Machine, name: str, health: str, timeout_s: float) -> None:
    """Raises ActorFailedError or TimeoutError."""
    from kubus.cluster.client.actor_problems import ActorFailedError, check_actors_are_starting

    loop = asyncio.get_running_loop()
    deadline_s, earlier_restarts = loop.time() + timeout_s, None
    while name in (children := {child.name: child for child in (await machine.processes()).actors}):
        child = children[name]
        if child.health == health:
            return
        state = f"{name} is still {child.health}{child.reason and f' ({child.reason})'}"
        if child.health in ("stopped", "paused"):  # by another hold
            raise ActorFailedError(state)
        earlier_restarts = child.restarts if earlier_restarts is None else earlier_restarts
        check_actors_are_starting(data_dir, [child], earlier_restarts)
        if loop.time() >= deadline_s:
            stopped = ", ".join(each.name for each in children.values() if each.health == "stopped")
            raise TimeoutError(f"{state} after {timeout_s:g} s{stopped and f'; these actors are stopped: {stopped}'}")
        await asyncio.sleep(POLL_INTERVAL_S)
    raise ActorFailedError(f"{name} was removed")
