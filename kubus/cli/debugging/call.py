"""`kubus call`: call a bus method of an actor, with JSON input and output."""

import contextlib
import json
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus import progress
from kubus.cli.parameter_types import ACTOR_NAME, SecondsRange
from kubus.cli.shared_options import data_dir_option, echo_data, fail
from kubus.cluster import exits

if TYPE_CHECKING:
    from kubus.cluster.client.method_calls import MethodInfo

# Unless they follow a log, these streams end by themselves, so Ctrl-C leaves their work or their output incomplete.
FINITE_STREAMS = {
    "api.wait_for_access",
    "kubelet.logs",
    "state.save",
    "supervisor.advance_time",
    "supervisor.log",
    "supervisor.settle",
}


@click.command("call")
@click.argument("actor", type=ACTOR_NAME)
@click.argument("method", required=False, metavar="[METHOD]")
@click.argument("argument", default="{}", metavar="[JSON]")
@data_dir_option
@click.option(
    "--timeout", type=SecondsRange(0.001), default=10.0, show_default=True, help="Seconds to wait for the reply."
)
def command(actor: str, method: str | None, argument: str, data_dir: Path, timeout: float) -> None:
    """Call a bus method of an actor, or list its methods.

    Calls METHOD of ACTOR with the fields given in JSON, and prints the reply as JSON. Without METHOD, lists the methods
    that you can call, with the types of their parameters and replies.

    \b
    kubus call state@m1
    kubus call state@m1 control.inspect
    kubus call state state.range '{"range": {"key": "/registry/pods/", "range_end": "/registry/pods0"}}'
    kubus call kubelet@w1 control.failpoint '{"name": "kubelet.status-written", "action": "crash"}'

    In the JSON, write a binary value as a string or as {"base64": "..."}. A streaming method prints one item per line
    until it ends or you press Ctrl-C.
    """
    try:
        arguments = json.loads(argument)
    except json.JSONDecodeError as error:
        fail(f"{method}: the argument is not JSON: {error}", exits.USAGE)
    if not isinstance(arguments, dict):
        fail(f"{method}: the argument is not a JSON object", exits.USAGE)
    from kubus.cli.running_cluster import connect_to_cluster

    with connect_to_cluster(data_dir) as cluster:
        with progress.waiting(f"Waiting for {actor}"):
            if method is None:
                _print_methods(cluster.methods(actor, timeout_s=timeout))
                return
            is_stream = cluster.is_stream(actor, method, timeout_s=timeout)
        try:
            with contextlib.nullcontext() if is_stream else progress.waiting(f"Waiting for {actor}"):
                for item in cluster.stream(actor, method, arguments, timeout_s=timeout):
                    echo_data(json.dumps(item, indent=None if is_stream else 2, ensure_ascii=False))
        except KeyboardInterrupt:
            is_finite = not FINITE_STREAMS.isdisjoint((method, f"{actor.partition('@')[0]}.{method}"))
            if not is_stream or (is_finite and not arguments.get("follow")):
                raise


def _print_methods(methods: list[MethodInfo]) -> None:
    for method in methods:
        signature = "".join(filter(str.isprintable, method.name + method.signature))  # a custom actor controls it
        echo_data(signature + (" (stream)" if method.stream else ""), bold=True)
        if method.description:
            echo_data(f"    {method.description}")
    echo_data("\nRecords, which are JSON objects:")
    for record in sorted({record for method in methods for record in method.records}):
        echo_data(f"    {record}")
