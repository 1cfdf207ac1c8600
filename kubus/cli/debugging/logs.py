"""`kubus logs`: print an actor's log. For an actor of this machine, the cluster does not have to be running."""

import contextlib
import io
import json
import os
import sys
from collections.abc import AsyncIterator, Iterable
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus.cli.parameter_types import ACTOR_NAME
from kubus.cli.shared_options import data_dir_option, fail
from kubus.cluster.named_clusters import describe_unknown_name
from kubus.runtime.printable import printable
from kubus.runtime.supervisor.datadir import has_provider, lock_holder_pid

if TYPE_CHECKING:
    from kubus.cluster.client.connection import Cluster
    from kubus.cluster.client.machine import Machine
    from kubus.cluster.client.machines import Machines

MACHINE_LOGS = ("supervisor", "warm-parent")  # each machine has one, without a node in its name
LEVEL_COLORS = {"debug": "blue", "info": "green", "warning": "yellow", "error": "red", "critical": "red"}


@click.command("logs")
@click.argument("actor", type=ACTOR_NAME)
@data_dir_option
@click.option("-f", "--follow", is_flag=True, help="Keep printing new lines as they are written.")
@click.option("--tail", type=click.IntRange(0), help="Print only this many of the most recent lines.")
def command(actor: str, data_dir: Path, follow: bool, tail: int | None) -> None:
    """Print the log of an actor.

    ACTOR is a name such as state@m1, containerd@w1, supervisor or supervisor@w1, or a role that only one actor has.
    A terminal shows each entry with its time in UTC, its level and its fields. A pipe or a file receives the JSON lines
    of the log.
    """
    import asyncio

    from kubus.bus.address import role_of
    from kubus.cli.running_cluster import connect_to_machines, find_actor, with_machines
    from kubus.runtime.supervisor.logs import log_names, read_log

    directory = data_dir.absolute() / "logs"
    names = log_names(directory)
    with contextlib.suppress(KeyboardInterrupt) if follow else contextlib.nullcontext():
        if has_provider(data_dir) or (actor not in (*names, *map(role_of, names)) and lock_holder_pid(data_dir)):
            with connect_to_machines(data_dir) as cluster:
                machine, name = with_machines(cluster, lambda machines: _locate_log(machines, actor))
                _print_from_machine(cluster, machine, name, tail, follow=follow)
        elif names:
            path = (directory / f"{find_actor(names, actor)}.log").resolve()
            asyncio.run(_print_log(read_log(path, tail, follow=follow)))
        else:
            fail(f"no logs in {directory}{describe_unknown_name(data_dir)}")


async def _locate_log(machines: "Machines", actor: str) -> tuple["Machine", str]:
    """A full name needs no running process, and no response from a supervisor."""
    from kubus.bus.address import node_of, role_of

    if role_of(actor) in MACHINE_LOGS:
        return await machines.of_supervisor(actor), role_of(actor)
    if "@" in actor and (machine := await machines.of_node(node_of(actor))) and not machine.is_local:
        return machine, actor
    return await machines.locate(actor)


def _print_from_machine(cluster: "Cluster", machine: "Machine", name: str, tail: int | None, *, follow: bool) -> None:
    from kubus.bus.errors import Refused, StreamLost, Unavailable
    from kubus.cli.running_cluster import with_machines
    from kubus.runtime.supervisor.messages import LogRequest

    try:
        with_machines(cluster, lambda machines: machines.status_of(machine))
        cluster._run(lambda _: _print_log(machine.read_log(LogRequest(name, tail, follow))))
    except StreamLost:
        fail(f"lost the connection to {machine.name}, which sends the log of {name}; see `kubus status`")
    except (Refused, Unavailable):
        if not has_provider(cluster.data_dir):
            raise
        # The supervisor is of an earlier release, or it is down, and then the logs are needed most.
        from kubus.cli.provider.invocation import Invocation
        from kubus.cli.provider.lifecycle import exit_on_provider_error

        with exit_on_provider_error():
            call = Invocation(click.get_current_context(), cluster.data_dir)
            call.values["actor"] = name
            raise SystemExit(call.run(call.record.machine_of(machine.nodes[0]))) from None


async def _print_log(log: AsyncIterator[bytes]) -> None:
    async for lines in log:
        _print_lines(io.BytesIO(lines))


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
