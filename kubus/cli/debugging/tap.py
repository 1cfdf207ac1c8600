"""`kubus tap`: print the events that actors publish on the bus."""

import contextlib
import json
import sys
from pathlib import Path
from typing import Any

import click

from kubus.cli.shared_options import data_dir_option, echo, echo_data

BUILT_IN_TOPICS = ("apiserver.requests", "state.commits", "supervisor.lifecycle")


@click.command("tap")
@click.argument("topic", default="")
@data_dir_option
def command(topic: str, data_dir: Path) -> None:
    """Print the events that actors publish on the bus.

    Prints each event whose topic starts with TOPIC as a line of JSON, until you press Ctrl-C. Without TOPIC, it prints
    all events. In that case, if the output is a terminal, the command omits two kinds of event that every Lease renewal
    causes: API requests for Leases, and `state.commits`.
    """
    from kubus.cli.running_cluster import connect_to_machines, with_machines

    hides_heartbeats = not topic and sys.stdout.isatty()  # a program may rely on all events
    # Ctrl-C is the normal way to exit.
    with contextlib.suppress(KeyboardInterrupt), connect_to_machines(data_dir) as cluster:
        survey = with_machines(cluster, lambda machines: machines.survey())
        for each in survey:
            if each.status is None:
                echo(f"Warning: no events from the machine of {each.machine.name}: {each.reason}", err=True)
        roles = {actor.role for each in survey if each.status for actor in each.status.actors}
        if warning := describe_unknown_topic(topic, roles):
            echo_data(warning, err=True)
        for hint in cluster.tap(topic):
            if hides_heartbeats and not hint.gap and is_heartbeat(hint.topic, hint.body):
                continue
            line = {"topic": hint.topic, "sender": hint.sender, "sequence": hint.sequence, "gap": hint.gap}
            echo_data(json.dumps({**line, "body": hint.body}, default=repr))


def describe_unknown_topic(topic: str, roles: set[str]) -> str:
    """Return a warning, or "". It is no error, because a machine with another custom actor can start later."""
    from kubus.cluster.up.node_checks import RESERVED_ROLES

    custom_prefixes = tuple(f"{role}." for role in sorted(roles - RESERVED_ROLES))
    if topic.startswith(custom_prefixes) or any(each.startswith(topic) for each in BUILT_IN_TOPICS + custom_prefixes):
        return ""
    topics = ", ".join([*BUILT_IN_TOPICS, *(f"{prefix}TOPIC" for prefix in custom_prefixes)])
    return f"Warning: no topic starts with {topic!r}; the topics are {topics}"


def is_heartbeat(topic: str, body: Any) -> bool:
    is_lease_request = topic == "apiserver.requests" and body["path"].startswith("/apis/coordination.k8s.io/")
    return is_lease_request or topic == "state.commits"
