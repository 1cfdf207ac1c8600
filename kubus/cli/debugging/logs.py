"""`kubus logs`: print an actor's log file. The cluster does not have to be running."""

import os
import sys
import time
from collections import deque
from collections.abc import Iterable
from pathlib import Path

import click

from kubus.cli.parameter_types import ACTOR_NAME
from kubus.cli.shared_options import data_dir_option, fail

POLL_INTERVAL_S = 0.1  # interval for polling a followed file


@click.command("logs")
@click.argument("actor", type=ACTOR_NAME)
@data_dir_option
@click.option("-f", "--follow", is_flag=True, help="Keep printing new lines as they are written.")
@click.option("--tail", type=click.IntRange(0), help="Print only this many of the most recent lines.")
def command(actor: str, data_dir: Path, follow: bool, tail: int | None) -> None:
    """Print the log of an actor.

    ACTOR is a name such as state@m1, containerd@w1, supervisor, or a role that only one actor has.
    """
    from kubus.cli.running_cluster import find_actor

    directory = data_dir.absolute() / "logs"
    names = sorted(path.stem for path in directory.glob("*.log"))
    if not names:
        fail(f"no logs in {directory}")
    path = directory / f"{find_actor(names, actor)}.log"
    with open(path, "rb") as file:
        _print_lines(deque(file, tail) if tail is not None else file)
        try:
            while follow:
                _print_lines(file)
                _rewind_if_truncated(file.fileno())
                time.sleep(POLL_INTERVAL_S)
        except KeyboardInterrupt:
            return


def _print_lines(lines: Iterable[bytes]) -> None:
    out = sys.stdout.buffer
    for line in lines:
        out.write(line)
    out.flush()


def _rewind_if_truncated(descriptor: int) -> None:
    """Seek to the start of the log if the supervisor has truncated it because of its size."""
    if os.fstat(descriptor).st_size < os.lseek(descriptor, 0, os.SEEK_CUR):
        os.lseek(descriptor, 0, os.SEEK_SET)
