"""`kubus logs`: print an actor's log file. The cluster does not have to be running."""

import json
import os
import sys
import time
from collections import deque
from collections.abc import Iterable
from pathlib import Path

import click

from kubus.cli.parameter_types import ACTOR_NAME
from kubus.cli.shared_options import data_dir_option, fail
from kubus.runtime.printable import printable

POLL_INTERVAL_S = 0.1  # interval for polling a followed file
LEVEL_COLORS = {"debug": "blue", "info": "green", "warning": "yellow", "error": "red", "critical": "red"}


@click.command("logs")
@click.argument("actor", type=ACTOR_NAME)
@data_dir_option
@click.option("-f", "--follow", is_flag=True, help="Keep printing new lines as they are written.")
@click.option("--tail", type=click.IntRange(0), help="Print only this many of the most recent lines.")
def command(actor: str, data_dir: Path, follow: bool, tail: int | None) -> None:
    """Print the log of an actor.

    ACTOR is a name such as state@m1, containerd@w1, supervisor, or a role that only one actor has. A terminal shows
    each entry with its time in UTC, its level and its fields. A pipe or a file receives the JSON lines of the log.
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
    out, is_terminal = sys.stdout.buffer, sys.stdout.isatty()
    for line in lines:
        if is_terminal:
            text = format_entry(line.decode(errors="replace").rstrip("\r\n"))
            line = f"{click.unstyle(text) if os.environ.get('NO_COLOR') else text}\n".encode()
        out.write(line)
    out.flush()


def format_entry(line: str) -> str:
    """Return a line of a log for a terminal. Values of several lines, such as tracebacks, follow it indented."""
    try:
        fields = json.loads(line)
        timestamp, level, event = (str(fields.pop(key)) for key in ("timestamp", "level", "event"))
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError):  # the output of another program
        return _escape(line)
    fields.pop("actor", None)
    words = [
        click.style(_escape(timestamp[:23].replace("T", " ")), dim=True),
        click.style(_escape(level).ljust(7), fg=LEVEL_COLORS.get(level)),
        click.style(_escape(event), bold=True),
    ]
    below = []
    for key, value in fields.items():
        if isinstance(value, str) and "\n" in value:
            below += [f"  {_escape(key)}:", *(f"    {_escape(each)}" for each in value.rstrip("\n").split("\n"))]
        else:
            is_one_word = isinstance(value, str) and value.split() == [value]
            text = value if is_one_word else json.dumps(value, ensure_ascii=False)
            words.append(click.style(f"{_escape(key)}=", dim=True) + _escape(text))
    return "\n".join([" ".join(words), *below])


def _escape(text: str) -> str:
    """Show control characters instead of letting them act. A log can quote what any client or Pod has sent."""
    return printable(text.expandtabs())


def _rewind_if_truncated(descriptor: int) -> None:
    """Seek to the start of the log if the supervisor has truncated it because of its size."""
    if os.fstat(descriptor).st_size < os.lseek(descriptor, 0, os.SEEK_CUR):
        os.lseek(descriptor, 0, os.SEEK_SET)
