"""What a cluster of containers cannot do, and what to do instead. docs/guides/clusters.md has the same list."""

import click
from click.core import ParameterSource

from kubus.cli.shared_options import command_name, fail
from kubus.cluster import exits

# A key is a command, a group of commands, or a command with an option.
REFUSALS = {
    **dict.fromkeys(
        ("bundle", "node add --address", "node add --control-plane", "node add --output", "up --bundle", "up --join"),
        "other machines have no route to them, so add a container with `kubus node add NAME`",
    ),
    "up --only": "`kubus up --detach` starts all containers that are stopped",
    "up --no-private-host-paths": "to share a directory of the host, add it to a node's `mounts`",
    "down --only": "to remove a node, run `kubus node remove NAME`",
    "service": "after `kubus up --detach`, the containers start with the Docker daemon",
    **dict.fromkeys(("snapshot list", "snapshot trigger"), "they have no schedule, so run `kubus snapshot save FILE`"),
    "fork": "run `kubus snapshot save FILE --volumes --images`, and then `kubus snapshot restore FILE --name NAME`",
    "member reset": "start the members with `kubus up --detach`, or restore a snapshot if their volumes are lost",
    "certs renew": "each container renews its certificates when they are due, as `kubus certs check-expiration` shows",
    "kubeconfig --user": "impersonate the user, as in `kubectl auth whoami --as NAME`",
    "ui --open": "run `kubus ui`, and open the address that it prints",
}


def refuse_if_unavailable(context: click.Context) -> None:
    name = command_name(context)
    options = [
        max(_spellings(parameter, context), key=len)
        for parameter in context.command.params
        if context.get_parameter_source(parameter.name or "") is ParameterSource.COMMANDLINE
    ]
    for key in (name.partition(" ")[0], name, *(f"{name} {option}" for option in options)):
        if key in REFUSALS:
            fail(f"{key} is not available for a cluster whose nodes are containers; {REFUSALS[key]}", exits.USAGE)


def _spellings(parameter: click.Parameter, context: click.Context) -> list[str]:
    is_negated = context.params.get(parameter.name or "") is False
    return parameter.secondary_opts if is_negated and parameter.secondary_opts else parameter.opts
