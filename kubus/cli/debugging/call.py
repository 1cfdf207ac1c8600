"""`kubus call`: call a bus method of an actor, with JSON input and output."""

import json
from pathlib import Path

import click

from kubus.cli.parameter_types import ACTOR_NAME
from kubus.cli.shared_options import data_dir_option, echo_data, fail
from kubus.cluster import exits


@click.command("call")
@click.argument("actor", type=ACTOR_NAME)
@click.argument("method")
@click.argument("argument", default="{}", metavar="[JSON]")
@data_dir_option
@click.option(
    "--timeout", type=click.FloatRange(0.001), default=10.0, show_default=True, help="Seconds to wait for the reply."
)
def command(actor: str, method: str, argument: str, data_dir: Path, timeout: float) -> None:
    """Call a bus method of an actor.

    Calls METHOD of ACTOR with the fields given in JSON, and prints the reply as JSON.

    \b
    kubus call state@m1 control.inspect
    kubus call state state.range '{"range": {"key": "/registry/pods/", "range_end": "/registry/pods0"}}'
    kubus call kubelet@w1 control.failpoint '{"name": "kubelet.status-written", "action": "crash"}'

    In the JSON, write a binary value as a string or as {"base64": "..."}. A streaming method prints one item per line
    until you press Ctrl-C.
    """
    try:
        arguments = json.loads(argument)
    except json.JSONDecodeError as error:
        fail(f"{method}: the argument is not JSON: {error}", exits.USAGE)
    if not isinstance(arguments, dict):
        fail(f"{method}: the argument is not a JSON object", exits.USAGE)
    from kubus.cli.running_cluster import connect_to_cluster

    with connect_to_cluster(data_dir) as cluster:
        indent = None if cluster.is_stream(actor, method) else 2
        try:
            for item in cluster.stream(actor, method, arguments, timeout_s=timeout):
                echo_data(json.dumps(item, indent=indent, ensure_ascii=False))
        except KeyboardInterrupt:
            return
