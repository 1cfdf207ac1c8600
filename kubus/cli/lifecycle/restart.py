"""`kubus restart`: restart actors gracefully, one at a time."""

from pathlib import Path
from typing import Any

import click

from kubus.cli.parameter_types import ACTOR_NAME
from kubus.cli.shared_options import data_dir_option, echo, exit_on_error, require_running_cluster


@click.command("restart")
@click.argument("names", type=ACTOR_NAME, nargs=-1)
@click.option("--masters", is_flag=True, help="Restart all control-plane nodes on this machine.")
@data_dir_option
def command(names: tuple[str, ...], masters: bool, data_dir: Path) -> None:
    """Restart actors gracefully, one at a time.

    Each of NAMES is the name of a component, such as scheduler@m1, or the name of a node, which selects all components
    of that node. Each actor must be serving again before the next one is stopped, so `kubus restart m1 m2 m3` restarts
    three control-plane nodes without a failed request. If an actor fails to start or keeps crashing, the command prints
    the cause and restarts no further actors.
    """
    run_dir, _ = require_running_cluster(data_dir)
    from kubus.cli.nodes.member import create_datastore_member_lister
    from kubus.cli.running_cluster import fetch_status, find_actor, open_bus_client, supervisor_endpoint
    from kubus.cluster.client.actor_problems import ActorFailedError
    from kubus.cluster.control_plane.rolling_restart import RestartTimeoutError, RollingRestart, actors_in_restart_order
    from kubus.runtime.supervisor.messages import RestartRequest

    with open_bus_client() as blocking:

        def fetch_actor_statuses() -> Any:
            return fetch_status(blocking, run_dir, memory=False).actors

        rows = fetch_actor_statuses()
        wanted = list(names)
        if masters:
            wanted += list(dict.fromkeys(row.node for row in rows if row.role in ("state", "apiserver")))
        if not wanted:
            raise click.UsageError("specify an actor, a node, or --masters")
        nodes = {row.node for row in rows}
        wanted = [each if each in nodes else find_actor([row.name for row in rows], each) for each in wanted]
        rolling = RollingRestart(
            data_dir,
            lambda name: blocking.request(supervisor_endpoint(run_dir), RestartRequest(name)),
            fetch_actor_statuses,
            create_datastore_member_lister(data_dir),
            echo,
        )
        with exit_on_error(ActorFailedError, RestartTimeoutError):
            rolling.restart(actors_in_restart_order(rows, wanted))
