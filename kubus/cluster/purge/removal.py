"""Executes the actions from `purge.plan_purge`, and reports those that fail.

Every action is idempotent, so an interrupted purge can be repeated.
"""

import contextlib
import errno
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from kubus.cluster.purge import leftovers
from kubus.cluster.purge.data_files import remove_data_dir, remove_except_disks, remove_node_except_data
from kubus.cluster.purge.leftovers import PROGRAM_TIMEOUT_S
from kubus.path_checks import path_exists
from kubus.runtime.supervisor.process import start_time
from kubus.runtime.system import deletion
from kubus.runtime.system.command import find_program

EXIT_TIMEOUT_S = 10.0  # from SIGKILL until a process is gone; only one stuck in the kernel takes longer
EXIT_POLL_INTERVAL_S = 0.01


class RemovalError(Exception):
    """A resource could not be removed."""


class ActionKind(Enum):
    KILL = "kill"
    DETACH_SHARE = "detach"
    UNMOUNT = "unmount"
    DELETE_NAMESPACE = "delete network namespace"
    DELETE_LINK = "delete link"
    DELETE_ADDRESS = "delete address"
    DELETE_ROUTE = "delete route"
    DELETE_TABLE = "delete nftables table"
    DELETE_RULE = "delete iptables rule"
    STOP_SLICE = "stop"
    REMOVE_CGROUP = "remove cgroup"
    REMOVE_FILE = "remove"
    REMOVE_TREE = "remove tree"
    REMOVE_NODE_STATE = "remove everything except the user's files from"
    REMOVE_DATA_DIR = "remove data directory"


@dataclass(frozen=True, slots=True)
class PurgeAction:
    verb: ActionKind
    target: str
    inside: Path | None = None  # for a mount or a tree: the directory that the target must be in

    def __str__(self) -> str:
        return f"{self.verb.value} {self.target}"


def execute_actions(actions: Sequence[PurgeAction]) -> list[str]:
    """Execute all actions, continuing after failures, and return a message for each failure."""
    failures = _kill_processes([int(action.target) for action in actions if action.verb is ActionKind.KILL])
    for action in actions:
        if action.verb is not ActionKind.KILL:
            try:
                _execute(action)
            except deletion.NotOwnedError as error:
                failures.append(str(error.strerror))
            except (OSError, RemovalError, subprocess.SubprocessError) as error:
                failures.append(f"{action}: {error}")
    return failures


def _kill_processes(pids: Sequence[int]) -> list[str]:
    """Kill the given processes and wait for them to exit. The caller passes current PIDs, and never PID 1."""
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    deadline = time.monotonic() + EXIT_TIMEOUT_S
    left = list(pids)
    while left and time.monotonic() < deadline:
        left = [pid for pid in left if start_time(pid)]
        if left:
            time.sleep(EXIT_POLL_INTERVAL_S)
    return [f"process {pid} did not exit after SIGKILL" for pid in left]


def _execute(action: PurgeAction) -> None:
    if remove := _BOUNDED_HANDLER_BY_KIND.get(action.verb):
        assert action.inside is not None, "the plan bounds every mount and tree"
        remove(Path(action.target), inside=action.inside)
        return
    try:
        _HANDLER_BY_KIND[action.verb](action.target)
    except RemovalError:
        if _still_exists(action):  # an earlier action may have removed it, as a link takes its routes with it
            raise


def _still_exists(action: PurgeAction) -> bool:
    match action.verb:
        case ActionKind.DELETE_NAMESPACE:
            return path_exists(leftovers.NETNS_DIRECTORY / action.target)
        case ActionKind.DELETE_LINK:
            return any(name == action.target for _, name in socket.if_nameindex())
        case ActionKind.DELETE_ADDRESS:
            return any(address == action.target for address, _ in leftovers.list_addresses())
        case ActionKind.DELETE_ROUTE:
            return any(network == action.target for network, _ in leftovers.list_routes())
        case ActionKind.DELETE_TABLE:
            return tuple(action.target.split()) in leftovers.list_nftables_tables()
        case ActionKind.DELETE_RULE:
            return action.target in leftovers.list_iptables_rules()
        case ActionKind.STOP_SLICE:
            try:
                _run_command("systemctl", "is-active", "--quiet", action.target)
            except RemovalError:
                return False
    return True


def _run_command(*command: str) -> None:
    program = find_program(command[0])
    if program is None:
        raise RemovalError(f"{command[0]} is not installed")
    response = subprocess.run([program, *command[1:]], capture_output=True, text=True, timeout=PROGRAM_TIMEOUT_S)
    if response.returncode:
        raise RemovalError(response.stderr.strip())


def _delete_rule(rule: str) -> None:
    """Delete an iptables rule, given as `TABLE -A CHAIN ...`. An IPv6 rule has the prefix `ip6tables`."""
    program = "ip6tables" if rule.startswith("ip6tables ") else "iptables"
    table, _, *rest = [word.strip('"') for word in rule.removeprefix("ip6tables ").split()]
    _run_command(program, "-w", "-t", table, "-D", *rest)


def _remove_cgroup(path: str) -> None:
    deadline = time.monotonic() + EXIT_TIMEOUT_S
    while True:
        try:
            deletion.remove_cgroup(Path(path), inside=Path(path))
        except OSError as error:
            if error.errno != errno.EBUSY or time.monotonic() > deadline:
                raise
            time.sleep(EXIT_POLL_INTERVAL_S)  # the kernel takes a killed process out of its cgroup a moment later
        else:
            return


_BOUNDED_HANDLER_BY_KIND = {
    ActionKind.DETACH_SHARE: deletion.detach_share,
    ActionKind.UNMOUNT: deletion.unmount,
    ActionKind.REMOVE_TREE: remove_except_disks,
}
_HANDLER_BY_KIND: dict[ActionKind, Callable[[str], None]] = {
    ActionKind.DELETE_NAMESPACE: lambda name: _run_command("ip", "netns", "delete", name),
    ActionKind.DELETE_LINK: lambda name: _run_command("ip", "link", "delete", name),
    ActionKind.DELETE_ADDRESS: lambda address: _run_command("ip", "address", "delete", *address.split()),
    ActionKind.DELETE_ROUTE: lambda network: _run_command("ip", "route", "delete", network),
    ActionKind.DELETE_TABLE: lambda table: _run_command("nft", "delete", "table", *table.split()),
    ActionKind.DELETE_RULE: _delete_rule,
    ActionKind.STOP_SLICE: lambda name: _run_command("systemctl", "stop", name),
    ActionKind.REMOVE_CGROUP: _remove_cgroup,
    ActionKind.REMOVE_FILE: lambda path: Path(path).unlink(missing_ok=True),
    ActionKind.REMOVE_NODE_STATE: lambda path: remove_node_except_data(Path(path)),
    ActionKind.REMOVE_DATA_DIR: lambda path: remove_data_dir(Path(path)),
}
