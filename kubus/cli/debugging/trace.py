"""`kubus trace`: show what happened in the cluster because of a change."""

import dataclasses
import json
import shutil
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus import progress
from kubus.cli.parameter_types import ANY_TEXT
from kubus.cli.shared_options import data_dir_option, echo, echo_data, echo_wrapped, exit_on_error, fail, format_table
from kubus.cluster import exits

if TYPE_CHECKING:
    from kubus.cluster.client.connection import SyncConnection
    from kubus.diagnosis.model import Diagnosis

HEALTH_COLORS = {"working": "green", "progressing": "yellow", "failed": "red"}


@click.command("trace")
@click.argument("target", required=False, metavar="[TYPE/NAME | ID]")
@click.option("-n", "--namespace", type=ANY_TEXT, help="Namespace of the object. The default is `default`.")
@click.option("--on/--off", "enabled", default=None, help="Start recording, or stop and discard the traces.")
@click.option(
    "--all", "unfolded", is_flag=True, help="Show every step. By default, a terminal shows only one screen of steps."
)
@click.option("--events", is_flag=True, help="Also show the writes of Events.")
@click.option(
    "-o", "--output", type=click.Choice(["text", "json"]), default="text", show_default=True, help="Output format."
)
@click.option(
    "--otlp",
    is_flag=False,
    flag_value="",
    type=ANY_TEXT,
    metavar="[URL]",
    help="Send the trace to an OpenTelemetry collector, by default at $OTEL_EXPORTER_OTLP_ENDPOINT. If you name no "
    "object, the command keeps running and sends all traces.",
)
@data_dir_option
def command(
    target: str | None,
    namespace: str | None,
    enabled: bool | None,
    unfolded: bool,
    events: bool,
    output: str,
    otlp: str | None,
    data_dir: Path,
) -> None:
    """Show what happened because of a change.

    Says whether an object works, and gives the reason if it does not. This part works even if tracing is off. The
    command then prints the object's latest change as a tree of steps, each with its actor and time. An asterisk marks
    the critical path. Without an object, the command lists the latest changes with their IDs.

    \b
    kubus trace --on
    kubus trace deployment/web
    kubus trace
    """
    if enabled is not None and (target is not None or output == "json"):
        fail("--on and --off take no object or format; make the change first, and then show its trace", exits.USAGE)
    if target is None and (namespace is not None or events or unfolded):
        fail("--all, --namespace and --events require an object; the list covers all namespaces", exits.USAGE)
    if otlp is not None and (enabled is not None or output == "json"):
        fail("--otlp cannot be combined with --on, --off or --output", exits.USAGE)
    from kubus.cli.debugging.trace_export import export_traces
    from kubus.cli.running_cluster import connect_to_cluster
    from kubus.tracing.model import NoTraceError

    with progress.waiting("Asking the actors"), connect_to_cluster(data_dir) as cluster, exit_on_error(NoTraceError):
        if enabled is not None:
            _switch(cluster, enabled)
        elif otlp is not None:
            export_traces(cluster, otlp, target, "default" if namespace is None else namespace)
        elif target is None:
            _print_changes(cluster, output)
        else:
            _print_trace(
                cluster,
                target,
                "default" if namespace is None else namespace,
                output,
                show_events=events,
                unfolded=unfolded,
            )


def _switch(cluster: SyncConnection, enabled: bool) -> None:
    from kubus.tracing.reader import set_tracing

    if failed := set_tracing(cluster, enabled):
        fail(f"tracing is now {'on' if enabled else 'off'}, except in {', '.join(failed)}; see `kubus status`")
    echo("Tracing is on. Make a change, and then run `kubus trace`." if enabled else "Tracing is off.")


def _print_changes(cluster: SyncConnection, output: str) -> None:
    from kubus.tracing.reader import recent_changes
    from kubus.tracing.text import change_row

    changes = recent_changes(cluster)
    if output == "json":
        echo_data(json.dumps({"changes": [dataclasses.asdict(change) for change in changes]}, indent=2))
    elif changes:
        heading = ["ID", "TIME", "TOOK", "STEPS", "BY", "NAMESPACE", "CHANGE"]
        echo_data("\n".join(format_table([heading, *map(change_row, changes)])))
    else:
        echo("No change was recorded since tracing was turned on.", err=True)


def _print_trace(
    cluster: SyncConnection, target: str, namespace: str, output: str, *, show_events: bool, unfolded: bool
) -> None:
    from kubus.runtime.printable import printable
    from kubus.tracing.model import NoTraceError, Trace, waits_of
    from kubus.tracing.reader import read_trace
    from kubus.tracing.text import trace_lines

    try:
        with exit_on_error(ValueError, status=exits.USAGE):
            trace = read_trace(cluster, target, namespace)
    except NoTraceError as error:
        if error.diagnosis is None:
            raise
        trace = Trace((), tuple(waits_of(error.diagnosis)), (str(error),), error.diagnosis)
    if output == "json":
        echo_data(json.dumps(dataclasses.asdict(trace), indent=2))
    elif not trace.spans:
        _print_lines([*map(printable, str(trace.diagnosis).splitlines())], trace.diagnosis)
        echo(f"There are no steps to show: {trace.gaps[0]}", err=True)
    else:
        screen = shutil.get_terminal_size() if sys.stdout.isatty() and not (unfolded or show_events) else None
        lines = trace_lines(trace, show_events=show_events, screen=screen)
        _print_lines(lines, trace.diagnosis)
        if trace.diagnosis and sys.stdout.isatty() and len(lines) >= shutil.get_terminal_size().lines:
            echo_data("")  # the verdict has scrolled off the screen
            _print_lines([*map(printable, trace.diagnosis.summary())], trace.diagnosis)


def _print_lines(lines: list[str], diagnosis: Diagnosis | None) -> None:
    """Print lines that begin with the diagnosis, if there is one. Only its verdict is bold."""
    for number, line in enumerate(lines):
        if diagnosis and number == 0:
            echo_wrapped(line, fg=HEALTH_COLORS[diagnosis.health], bold=True)
        else:
            echo_wrapped(line, fg="red" if " FAILED: " in line else None)
