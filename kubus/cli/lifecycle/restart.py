"""`kubus restart`: restart actors gracefully, one at a time."""

from collections.abc import Collection, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from kubus import progress
from kubus.cli.parameter_types import ACTOR_NAME
from kubus.cli.shared_options import data_dir_option, echo, exit_on_error, fail
from kubus.cluster import exits
from kubus.runtime.supervisor.datadir import has_provider

if TYPE_CHECKING:
    from kubus.cluster.client.connection import AsyncConnection, SyncConnection
    from kubus.cluster.client.machine import Machine
    from kubus.cluster.client.machines import Machines


@click.command("restart")
@click.argument("names", type=ACTOR_NAME, nargs=-1)
@click.option(
    "--masters",
    is_flag=True,
    help="Restart all control-plane nodes on this machine, including nodes that are Docker containers.",
)
@data_dir_option
def command(names: tuple[str, ...], masters: bool, data_dir: Path) -> None:
    """Restart actors gracefully, one at a time.

    Each of NAMES is an actor such as scheduler@m1, a role, or a node. A role selects the actors that have this role on
    this machine. If there are none, it selects those on all machines. A node selects its components except containerd
    and custom actors.

    Each actor must be serving again before the next one is stopped, so `kubus restart m1 m2 m3` restarts three
    control-plane nodes without a failed request. If an actor fails to start or keeps crashing, the command prints the
    cause and restarts no further actors.
    """
    if not names and not masters:
        raise click.UsageError("specify an actor, a node, or --masters")
    from kubus.cli.running_cluster import connect_to_machines, with_machines
    from kubus.cluster.client.actor_problems import ActorFailedError
    from kubus.cluster.control_plane.rolling_restart import RestartTimeoutError

    with connect_to_machines(data_dir) as cluster, exit_on_error(ActorFailedError, RestartTimeoutError):
        actors = with_machines(cluster, lambda machines: _select_actors(machines, names, masters=masters))
        if has_provider(data_dir):
            _copy_code_into_containers(data_dir, {machine.nodes[0] for machine in actors.values()})
        for name, machine in actors.items():
            _restart(cluster, machine, name)


async def _select_actors(machines: Machines, names: Sequence[str], *, masters: bool) -> dict[str, Machine]:
    """Return the actors in restart order. A wrong name or an unreachable machine fails before any restart."""
    from kubus.cluster.control_plane.rolling_restart import RESTART_ORDER, actors_in_restart_order

    selected: dict[str, Machine] = {}
    for wanted in [*names, *(await _control_plane_nodes(machines) if masters else ())]:
        if "@" not in wanted and (machine := await machines.of_node(wanted)):
            rows = [row for row in (await machines.status_of(machine)).actors if row.node == wanted]
            has_components = any(row.role in RESTART_ORDER for row in rows)
            found = actors_in_restart_order(rows, [wanted]) if has_components else [row.name for row in rows]
            selected |= dict.fromkeys(found, machine)
        else:
            selected |= {name: machine for machine, name in await machines.locate_replicas(wanted)}
    if not selected:
        raise click.UsageError("this machine has no control-plane node; specify an actor or a node")
    return selected


async def _control_plane_nodes(machines: Machines) -> list[str]:
    """Scripts run `--masters` on each machine in turn, so it selects no machine that has a command line of its own."""
    from kubus.bus.address import node_of, role_of

    if machines.home.is_local:
        actors = [child.name for child in (await machines.home.processes()).actors]
    else:
        actors = [actor for machine in machines.known() for actor in machine.actors]
    return list(dict.fromkeys(node_of(actor) for actor in actors if role_of(actor) in ("state", "apiserver")))


def _copy_code_into_containers(data_dir: Path, nodes: Collection[str]) -> None:
    """The user may have edited the code of a custom actor or plugin."""
    from kubus.cli.provider.lifecycle import exit_on_provider_error
    from kubus.cluster.provider import host_files, record, resources

    with exit_on_provider_error():
        recorded = record.load(data_dir)
        running = resources.running_containers(recorded)
        for machine in map(recorded.machine_of, nodes):
            host_files.copy_config_files(resources.require_running(running, machine), recorded.requested)


def _restart(cluster: SyncConnection, machine: Machine, name: str) -> None:
    from kubus.actors.state.messages import MemberListRequest
    from kubus.cli.nodes.member import LEADER_TIMEOUT_S
    from kubus.cluster.control_plane.members import NoLeaderError, call_leader
    from kubus.cluster.control_plane.rolling_restart import RollingRestart
    from kubus.runtime.supervisor.messages import RestartRequest

    directory = cluster._async._names
    members = {member: directory.work(member) for member in directory.of_role("state")}

    async def list_members(connection: AsyncConnection) -> Any:
        return await call_leader(connection._actor_client, members, MemberListRequest(), within_s=LEADER_TIMEOUT_S)

    rolling = RollingRestart(
        cluster.data_dir,
        lambda actor: cluster._run(lambda _: machine.request(RestartRequest(actor))),
        lambda: cluster._run(lambda _: machine.processes()).actors,
        (lambda: cluster._run(list_members)) if len(members) > 1 else None,
        echo,
    )
    try:
        with progress.waiting(f"Restarting {name}"):
            rolling.restart([name])
    except NoLeaderError as error:
        fail(f"the datastore has no leader: {error}", exits.NOT_READY)
