"""The administrative lock, which keeps commands that change the cluster from running concurrently.

A command wraps all its reads and changes in `with admin_lock(data_dir):`. A command that holds the lock must be safe to
kill at any point and to run again.
"""

import enum
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import click

from kubus.cli.shared_options import echo, exit_if_excluded, exit_on_error
from kubus.cluster import exits
from kubus.cluster.locking.machine_lock import LockError, machine_lock
from kubus.runtime.supervisor.datadir import lock_holder_pid

if TYPE_CHECKING:
    from kubus.api.client import ApiClient
    from kubus.bus import Client

# How long requests may fail before a command gives up. This covers an election or a restart of API servers.
LOCK_UNAVAILABLE_TIMEOUT_S = 15.0
REPAIR_LOCK_UNAVAILABLE_TIMEOUT_S = 3.0  # the same for a command that then continues without the Lease

_lease_identities: dict[Path, str] = {}  # under which this process holds the Lease, by data directory


class Scope(enum.Enum):
    """The commands that the administrative lock excludes. The scopes differ only in a running multi-machine cluster."""

    MACHINE = "machine"  # those on this data directory
    CLUSTER = "cluster"  # those on all control-plane machines; the command fails without quorum
    REPAIR = "repair"  # as CLUSTER, but without quorum or API servers the command continues as with MACHINE


@contextmanager
def admin_lock(data_dir: Path, scope: Scope = Scope.CLUSTER) -> Iterator[None]:
    """Wait for the administrative lock and hold it. Exits with a message if it is not acquired. Reentrant."""
    data_dir = data_dir.absolute()
    with ExitStack() as stack:
        with exit_on_error(LockError):
            stack.enter_context(machine_lock(data_dir, _print_to_stderr))
            if scope is not Scope.MACHINE and data_dir not in _lease_identities and _needs_cluster_wide_lock(data_dir):
                _acquire_lease(stack, data_dir, scope)
        yield


def lease_identity(data_dir: Path) -> str:
    """Return this process's holder identity in the administrative Lease, or an empty string if it is not the holder."""
    return _lease_identities.get(data_dir.absolute(), "")


def _needs_cluster_wide_lock(data_dir: Path) -> bool:
    """Return whether this is a running control-plane machine of a cluster that spans several machines."""
    if not lock_holder_pid(data_dir):
        return False
    from kubus.cluster.client.identity import load_keyring
    from kubus.cluster.up.records import recorded_config, recorded_local_nodes

    config, here = recorded_config(data_dir), recorded_local_nodes(data_dir)
    if config is None or not here:
        return False
    keyring = load_keyring(data_dir, config, here)
    return keyring is not None and keyring.name.startswith("cli@")


def _acquire_lease(stack: ExitStack, data_dir: Path, scope: Scope) -> None:
    from kubus.cluster.locking.cluster_lock import LockUnavailableError, cluster_lock

    context = click.get_current_context(silent=True)
    lock = cluster_lock(
        partial(_connect_to_api, data_dir),
        context.command_path if context is not None else "kubus",
        unavailable_s=LOCK_UNAVAILABLE_TIMEOUT_S if scope is Scope.CLUSTER else REPAIR_LOCK_UNAVAILABLE_TIMEOUT_S,
        report=_print_to_stderr,
        on_lost=_exit_on_lock_lost,
    )
    try:
        _lease_identities[data_dir] = stack.enter_context(lock)
    except LockUnavailableError as error:
        exit_if_excluded(data_dir)  # by the command for which this one has waited
        if scope is Scope.CLUSTER:
            raise LockError(
                f"cannot take the administrative lock: {error}. This command needs quorum and an API server; "
                "check `kubus status`"
            ) from error
        _print_to_stderr(
            f"The cluster-wide lock is not available ({error}). Continuing with the lock of this machine only."
        )
    else:
        stack.callback(_lease_identities.pop, data_dir)


def _connect_to_api(data_dir: Path) -> tuple[Client, ApiClient]:
    from kubus.api.client import ApiClient
    from kubus.cluster.client.connection import create_async_client, load_actor_directory
    from kubus.runtime.supervisor.rundir import find_run_dir

    client = create_async_client(data_dir)
    return client, ApiClient.of_node(
        client, load_actor_directory(data_dir, find_run_dir(data_dir)), client.sender.partition("@")[2]
    )


def _print_to_stderr(message: str) -> None:
    echo(message, err=True)


def _exit_on_lock_lost() -> NoReturn:
    """Exit the process immediately, because another command has taken over the administrative Lease.

    The thread that renews the Lease calls this function. Every command that holds the lock is safe to kill.
    """
    _print_to_stderr(
        "kubus: this command was stalled and lost the administrative lock to another command; run it again"
    )
    os._exit(exits.FAILURE)
