"""`kubus history`: show the revisions of an API object, or the latest changes of all objects."""

import json
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus import progress
from kubus.cli.parameter_types import ANY_TEXT
from kubus.cli.shared_options import data_dir_option, echo, echo_data, fail
from kubus.cluster import exits

if TYPE_CHECKING:
    from kubus.cluster.history.revisions import History

_COLORS = {"  + ": "green", "  - ": "red", "  @@": "cyan", "  No": "yellow"}


@click.command("history")
@click.argument("target", nargs=-1, metavar="[TYPE/NAME]")
@click.option("-n", "--namespace", type=ANY_TEXT, help="Namespace of the object. The default is `default`.")
@click.option("--limit", type=click.IntRange(1), default=50, show_default=True, help="Number of revisions to show.")
@click.option("--show-secrets", is_flag=True, help="Show the values and annotations of Secrets.")
@click.option(
    "-o", "--output", type=click.Choice(["text", "json"]), default="text", show_default=True, help="Output format."
)
@data_dir_option
def command(
    target: tuple[str, ...], namespace: str | None, limit: int, show_secrets: bool, output: str, data_dir: Path
) -> None:
    """Show who changed an object, when and how.

    Prints the latest revisions of an object as diffs, oldest first. The object may have been deleted. TYPE is a
    resource type as kubectl accepts it. Without an object, the command lists the latest changes of all objects.

    \b
    kubus history deployment/web
    kubus history cm settings -n shop -o json
    kubus history --limit 20
    """
    parts = target[0].split("/") if len(target) == 1 else list(target)
    if target and (len(parts) != 2 or not all(parts) or "/" in "".join(parts)):
        fail("specify one object as TYPE/NAME or TYPE NAME, for example deployment/web", exits.USAGE)
    if namespace is not None and not target:
        fail("--namespace requires an object; the list of latest changes covers all namespaces", exits.USAGE)
    from kubus.cli.running_cluster import connect_to_cluster
    from kubus.cluster.history.reader import UnknownResourceError

    namespace = "default" if namespace is None else namespace
    with progress.waiting("Reading the history"), connect_to_cluster(data_dir) as cluster:
        try:
            if target:
                history = cluster.history(parts[0], parts[1], namespace, show_secrets=show_secrets, limit=limit)
            else:
                history = cluster.recent_history(limit, show_secrets=show_secrets)
        except ValueError as error:
            fail(str(error), exits.USAGE)
        except UnknownResourceError as error:
            fail(str(error))
    for warning in history.warnings:
        echo(f"Warning: {warning}", err=True)
    if target and not history:
        fail(f"{'/'.join(parts)} does not exist and has no recorded revisions; check the name and --namespace")
    _print_history(history, output, has_diffs=bool(target))


def _print_history(history: History, output: str, *, has_diffs: bool) -> None:
    if output == "json":
        document = {"revisions": [revision.to_dict() for revision in history], "warnings": history.warnings}
        echo_data(json.dumps(document, indent=2))
        return
    from kubus.cluster.history.text import diff_lines, summary_line

    for line in diff_lines(history) if has_diffs else map(summary_line, history):
        echo_data(line, fg=_COLORS.get(line[:4]), bold=line.startswith("Revision") or None)
