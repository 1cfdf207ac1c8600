"""`kubus logs`: print an actor's log. For an actor of this machine, the cluster does not have to be running."""

import contextlib
import heapq
import io
import json
import os
import sys
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from kubus.cli.parameter_types import ACTOR_NAME
from kubus.cli.shared_options import data_dir_option, fail
from kubus.cluster.named_clusters import describe_unknown_name
from kubus.runtime.printable import printable
from kubus.runtime.supervisor.datadir import has_provider, lock_holder_pid

if TYPE_CHECKING:
    from kubus.cluster.client.connection import SyncConnection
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

    ACTOR is a role, or a name such as state@m1, containerd@w1, supervisor or supervisor@w1. A role selects the actors
    that have this role on this machine. If there are none, it selects those on all machines. The entries of several
    actors are merged by time. With --follow, they are printed as they arrive. --tail applies to each actor separately.

    A terminal shows each entry with its time in UTC, its level and its fields. A pipe or a file receives the JSON lines
    of the log.
    """
    import asyncio

    from kubus.bus.address import role_of
    from kubus.cli.running_cluster import connect_to_machines, with_machines
    from kubus.cluster.client.method_calls import find_actor
    from kubus.runtime.supervisor.logs import log_names, read_log

    directory = data_dir.absolute() / "logs"
    names = log_names(directory)
    with contextlib.suppress(KeyboardInterrupt) if follow else contextlib.nullcontext():
        if has_provider(data_dir) or (actor not in (*names, *map(role_of, names)) and lock_holder_pid(data_dir)):
            with connect_to_machines(data_dir) as cluster:
                with _pointing_to_kubectl(actor):
                    located = with_machines(cluster, lambda machines: _locate_logs(machines, actor))
                _print_from_machines(cluster, located, tail, follow=follow)
        elif names:
            with _pointing_to_kubectl(actor):
                replicas = [name for name in names if role_of(name) == actor] or [find_actor(names, actor)]
            logs = {name: read_log((directory / f"{name}.log").resolve(), tail, follow=follow) for name in replicas}
            asyncio.run(_print_logs(logs, follow=follow))
        else:
            fail(f"no logs in {directory}{describe_unknown_name(data_dir)}")


@contextlib.contextmanager
def _pointing_to_kubectl(name: str) -> Iterator[None]:
    from kubus.cluster.client.method_calls import UnknownActorError

    try:
        yield
    except UnknownActorError as error:
        fail(error.message + ("" if "@" in name else f"\nFor the log of a Pod, run `kubectl logs {name}`."))


async def _locate_logs(machines: Machines, actor: str) -> list[tuple[Machine, str]]:
    """A full name needs no running process, and no response from a supervisor."""
    from kubus.bus.address import node_of, role_of

    if role_of(actor) in MACHINE_LOGS:
        return [(await machines.of_supervisor(actor), role_of(actor))]
    if "@" in actor and (machine := await machines.of_node(node_of(actor))) and not machine.is_local:
        return [(machine, actor)]
    return await machines.locate_replicas(actor)


def _print_from_machines(
    cluster: SyncConnection, located: Sequence[tuple[Machine, str]], tail: int | None, *, follow: bool
) -> None:
    from kubus.bus.errors import StreamLost, Unavailable
    from kubus.cli.running_cluster import with_machines
    from kubus.runtime.supervisor.messages import LogRequest

    machine, name = located[0]
    try:
        with_machines(cluster, lambda machines: machines.status_of(machine))
        logs = {actor: source.read_log(LogRequest(actor, tail, follow)) for source, actor in located}
        cluster._run(lambda _: _print_logs(logs, follow=follow))
    except StreamLost:
        senders = " or ".join(dict.fromkeys(source.name for source, _ in located))
        actors = " or ".join(actor for _, actor in located)
        fail(f"lost the connection to {senders}, which sends the log of {actors}; see `kubus status`")
    except Unavailable:
        if not has_provider(cluster.data_dir) or len(located) > 1:
            raise
        # The supervisor is down, and then the logs are needed most.
        from kubus.cli.provider.invocation import Invocation
        from kubus.cli.provider.lifecycle import exit_on_provider_error

        with exit_on_provider_error():
            call = Invocation(click.get_current_context(), cluster.data_dir)
            call.values["actor"] = name
            raise SystemExit(call.run(call.record.machine_of(machine.nodes[0]))) from None


async def _print_logs(logs: Mapping[str, AsyncIterator[bytes]], *, follow: bool) -> None:
    import asyncio

    prefixes = {name: f"{name:{max(map(len, logs))}} " if len(logs) > 1 else "" for name in logs}

    async def print_on_arrival(name: str) -> None:
        async for lines in logs[name]:
            _print_lines((prefixes[name], line) for line in io.BytesIO(lines))

    if follow or len(logs) == 1:
        await asyncio.gather(*map(print_on_arrival, logs))
    else:  # the supervisor rotates each log, so they fit into memory
        entries = [_with_times(name, b"".join([lines async for lines in log])) for name, log in logs.items()]
        _print_lines((prefixes[name], line) for _, name, line in heapq.merge(*entries))


def _with_times(name: str, log: bytes) -> Iterator[tuple[str, str, bytes]]:
    """A line of plain text stays with the entry before it."""
    timestamp = ""
    for line in io.BytesIO(log):
        with contextlib.suppress(ValueError, LookupError, TypeError, RecursionError):
            timestamp = str(json.loads(line)["timestamp"])
        yield timestamp, name, line.removesuffix(b"\n") + b"\n"


def _print_lines(lines: Iterable[tuple[str, bytes]]) -> None:
    """Each line has a prefix for a terminal. As JSON, an entry names its actor itself."""
    out, is_terminal = sys.stdout.buffer, sys.stdout.isatty()
    for prefix, line in lines:
        if is_terminal:
            text = prefix + format_entry(line.decode(errors="replace").rstrip("\r\n"))
            line = f"{click.unstyle(text) if os.environ.get('NO_COLOR') else text}\n".encode()
        out.write(line)
    out.flush()


def format_entry(line: str) -> str:
    """Return a line of a log for a terminal. Values of several lines, such as tracebacks, follow it indented."""
    try:
        fields = json.loads(line)
        timestamp, level, event = (str(fields.pop(key)) for key in ("timestamp", "level", "event"))
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:  # the output of another program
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
