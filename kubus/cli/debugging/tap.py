"""`kubus tap`: print the events that actors publish on the bus."""

import contextlib
import json
from pathlib import Path

import click

from kubus.cli.shared_options import data_dir_option, echo_data


@click.command("tap")
@click.argument("topic", default="")
@data_dir_option
def command(topic: str, data_dir: Path) -> None:
    """Print the events that actors publish on the bus.

    Prints each event whose topic starts with TOPIC as a line of JSON, until you press Ctrl-C. Without TOPIC, it prints
    all events.
    """
    from kubus.cli.running_cluster import connect_to_cluster

    # Ctrl-C is the normal way to exit.
    with contextlib.suppress(KeyboardInterrupt), connect_to_cluster(data_dir) as cluster:
        for hint in cluster.tap(topic):
            line = {"topic": hint.topic, "sender": hint.sender, "sequence": hint.sequence, "gap": hint.gap}
            echo_data(json.dumps({**line, "body": hint.body}, default=repr))
