"""`kubus time`: show and advance the time of a simulated cluster."""

import datetime
import re
from pathlib import Path

import click

from kubus import progress
from kubus.cli.shared_options import data_dir_option, echo, exit_on_error, require_running_cluster

SECONDS_PER_UNIT = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}
DURATION_PART = re.compile(r"([0-9]{1,12}(?:\.[0-9]+)?)(ms|s|m|h|d)")


def parse_duration_s(context: click.Context, parameter: click.Parameter, text: str) -> float:
    """Convert a duration such as 1h30m to seconds."""
    if not text or DURATION_PART.sub("", text):
        raise click.BadParameter(f"{text!r} is not a duration such as 90s, 1h30m or 7d")
    return sum(float(number) * SECONDS_PER_UNIT[unit] for number, unit in DURATION_PART.findall(text))


@click.group("time")
def command() -> None:
    """Show or advance the time of a simulated cluster."""


@command.command("advance")
@click.argument("duration", callback=parse_duration_s)
@data_dir_option
@click.option(
    "--timeout",
    default="60s",
    show_default=True,
    metavar="DURATION",
    callback=parse_duration_s,
    help="Real time after which to stop and report what keeps the cluster busy.",
)
def advance(duration: float, data_dir: Path, timeout: float) -> None:
    """Move the cluster's clock forward by DURATION.

    DURATION is a value such as 90s, 1h30m or 7d. Everything that falls due runs in order, and the command returns when
    the cluster is quiet. Time never moves back. The clocks of processes outside the cluster, such as kubectl or an
    operator, do not follow.
    """
    from kubus.cli.running_cluster import connect_to_cluster

    with (
        progress.waiting("Advancing the time"),
        connect_to_cluster(data_dir) as cluster,
        exit_on_error(ValueError, TimeoutError),
    ):
        cluster.advance_time(duration, timeout_s=timeout)
    _print_time(data_dir)


@command.command("show")
@data_dir_option
def show(data_dir: Path) -> None:
    """Print the cluster's time and its offset from real time."""
    require_running_cluster(data_dir)
    _print_time(data_dir)


def _print_time(data_dir: Path) -> None:
    from kubus.runtime.cluster_time import read_offset_s

    with exit_on_error(OSError, ValueError):
        offset_s = read_offset_s(data_dir)
    now = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=offset_s)
    ahead = datetime.timedelta(seconds=round(offset_s))
    echo(f"The cluster's time is {now:%Y-%m-%dT%H:%M:%SZ} ({ahead} ahead of this machine)")
