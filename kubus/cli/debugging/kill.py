"""`kubus kill`: send a signal to an actor's process. The supervisor starts it again."""

import signal
from pathlib import Path

import click

from kubus import progress
from kubus.cli.parameter_types import ACTOR_NAME
from kubus.cli.shared_options import data_dir_option, echo


@click.command("kill")
@click.argument("actor", type=ACTOR_NAME)
@data_dir_option
@click.option(
    "--signal", "-s", "number", default="KILL", show_default=True, help="Name or number of the signal to send."
)
def command(actor: str, data_dir: Path, number: str) -> None:
    """Send a signal to an actor's process.

    ACTOR can run on any machine of the cluster. If the process exits, its supervisor restarts it.
    """
    from kubus.cli.running_cluster import connect_to_machines
    from kubus.cluster.client.connection import signal_number

    try:
        wanted = signal_number(number)
    except ValueError as error:
        raise click.BadParameter(str(error)) from None
    with progress.waiting("Waiting for the supervisor"), connect_to_machines(data_dir) as cluster:
        pid = cluster.kill(actor, wanted)
    echo(f"Sent {signal.Signals(wanted).name} to {actor} (pid {pid})")
