"""Runs the user's command line in the containers of a cluster."""

import contextlib
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, Any

import click

from kubus.cli import ARGUMENTS_KEY
from kubus.cli.parameter_types import PathType
from kubus.cli.shared_options import NAME_KEY, command_name, echo
from kubus.cluster import exits
from kubus.cluster.provider import NODE_VARIABLE, record, resources
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.record import Machine
from kubus.cluster.provider.session import Session, forwarding_signals

PASSED_VARIABLES = ("NO_COLOR", "TERM", "KUBUS_LOCK_TIMEOUT", "KUBUS_QUIET_WAITS", "SOURCE_DATE_EPOCH")


def typed_values(context: click.Context) -> dict[str, Any]:
    """Return the parameters on the command line as they were typed, except those that select the cluster."""
    arguments = context.meta[ARGUMENTS_KEY][len(command_name(context).split()) :]
    values, _, _ = context.command.make_parser(context).parse_args(list(arguments))
    return {
        name: value
        for name, value in values.items()
        if name not in ("data_dir", NAME_KEY) and isinstance(value, str | bool | list | tuple)
    }


def command_line(name: str, command: click.Command, values: Mapping[str, Any], session: Session) -> list[str]:
    """Return the arguments of `kubus` for typed values. The session receives the files that they name."""
    options, arguments = [], []
    for parameter in command.params:
        value = values.get(parameter.name or "", ())
        if isinstance(value, bool):
            options.append(max(parameter.opts if value else parameter.secondary_opts, key=len))
            continue
        texts = [value] if isinstance(value, str) else list(value)
        if isinstance(parameter.type, PathType):
            texts = list(map(session.share, texts))
        if isinstance(parameter, click.Argument):
            arguments += texts
        else:
            options += [f"{max(parameter.opts, key=len)}={text}" for text in texts]
    return [*name.split(), *options, "--", *arguments]


class Invocation:
    """A command of the user for a cluster in containers. Its methods raise ProviderError.

    values     the typed parameters, which a route may change
    variables  the environment variables that the command receives
    members    paths that the command receives, each with only these relative paths below it
    """

    def __init__(self, context: click.Context, data_dir: Path) -> None:
        self.name, self.command, self.data_dir = command_name(context), context.command, data_dir
        self.record, self.values = record.load(data_dir), typed_values(context)
        self.variables = {name: os.environ[name] for name in PASSED_VARIABLES if name in os.environ}
        self.members: dict[Path, list[str]] = {}
        if warning := self.record.describe_release_mismatch():
            echo(warning, err=True)
        self._running = resources.running_containers(self.record)
        if not self._running:
            message = f"no Kubus cluster is running in {data_dir}; run `kubus up` to start one"
            raise ProviderError(message, exits.NOT_RUNNING)

    def is_running(self, machine: Machine) -> bool:
        return machine.name in self._running

    def container(self, machine: Machine) -> str:
        return resources.require_running(self._running, machine)

    def machines(self, role: str = "") -> list[Machine]:
        """Return the machine that the user has selected, or else all that have a role."""
        if node := os.environ.get(NODE_VARIABLE):
            return [self.record.machine_of(node)]
        if found := [machine for machine in self.record.machines if not role or machine.has_role(role)]:
            return found
        raise ProviderError(f"the cluster has no node with the role {role}")

    def first(self, role: str) -> Machine:
        """Return the first machine with a role, preferably one that runs."""
        return max(self.machines(role), key=self.is_running)

    def run(self, *machines: Machine, output: IO[bytes] | None = None) -> int:
        """Run the command on machines at the same time, and return the highest exit status."""
        has_terminal = len(machines) == 1 and output is None and _is_foreground_terminal()
        with self._sessions(machines) as sessions:
            for session in sessions:
                words = command_line(self.name, self.command, self.values, session)
                reads_input = self.name == "shell"  # otherwise the input belongs to the caller, such as a shell's loop
                session.start(words, self.variables, has_terminal=has_terminal, reads_input=reads_input, output=output)
            with forwarding_signals(sessions):
                return max([session.finish() for session in sessions])

    def run_on_each(self, role: str = "") -> int:
        """Run on one machine after the other, also if one fails, with headings on the standard error."""
        machines, status = self.machines(role), exits.OK
        for machine in machines:
            is_running = self.is_running(machine)
            if len(machines) > 1:
                echo(f"== {self.record.container(machine)}{'' if is_running else ' is not running'}", err=True)
            status = max(status, self.run(machine) if is_running else exits.FAILURE)
        return status

    @contextlib.contextmanager
    def _sessions(self, machines: Sequence[Machine]) -> Iterator[list[Session]]:
        containers = list(map(self.container, machines))
        with contextlib.ExitStack() as stack:
            yield [stack.enter_context(Session(container, self.members)) for container in containers]


def _is_foreground_terminal() -> bool:
    """A terminal in the container merges the output and the errors, and needs control of the user's."""
    streams = (sys.stdin, sys.stdout, sys.stderr)
    try:
        return all(stream and stream.isatty() for stream in streams) and os.tcgetpgrp(0) == os.getpgrp()
    except OSError:  # it is not this process's controlling terminal
        return False
