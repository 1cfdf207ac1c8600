"""Connections from commands to a running cluster. Request errors become error messages and exit statuses."""

import operator
import os
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from kubus import progress
from kubus.bus.address import ipc_endpoint
from kubus.bus.blocking import BlockingClient
from kubus.bus.errors import BusError, RemoteError
from kubus.cli.shared_options import exit_on_error, fail, require_running_cluster
from kubus.cluster import exits
from kubus.cluster.client.connection import (
    CONNECTION_ERRORS,
    SyncConnection,
    create_async_client,
    default_sender_name,
    load_actor_directory,
    open_run_dir,
)
from kubus.cluster.client.machines import Machines
from kubus.cluster.client.method_calls import InvalidCallError, NotRunning, UnknownActorError
from kubus.cluster.provider import NODE_VARIABLE
from kubus.runtime.supervisor import messages
from kubus.runtime.supervisor.datadir import has_provider

REQUEST_TIMEOUT_S = 5.0


@contextmanager
def open_bus_client() -> Iterator[BlockingClient]:
    """Provide a bus client whose errors exit the command with a message instead of a traceback."""
    with BlockingClient(default_sender_name()) as blocking, exit_on_bus_error():
        yield blocking


@contextmanager
def connect_to_cluster(data_dir: Path) -> Iterator[SyncConnection]:
    """Connect to the cluster that runs on `data_dir`. Exit if none is running."""
    if not has_provider(data_dir):
        require_running_cluster(data_dir)
    with exit_on_error(NotRunning, status=exits.NOT_RUNNING):
        cluster = SyncConnection(data_dir)
    with cluster, exit_on_bus_error():
        try:
            yield cluster
        except CONNECTION_ERRORS as error:  # a command's own requests name sockets instead of actors and causes
            raise cluster._run(operator.methodcaller("_explain", error)) from None


def with_machines[Result](cluster: SyncConnection, work: Callable[[Machines], Awaitable[Result]]) -> Result:
    return cluster._run(lambda connection: work(connection._machines))


@contextmanager
def connect_to_machines(data_dir: Path, *, is_local: bool = False) -> Iterator[SyncConnection]:
    """Like `connect_to_cluster`, but $KUBUS_NODE restricts the command to a container, and `is_local` to a machine."""

    async def select(machines: Machines) -> None:
        if has_provider(data_dir) and (node := os.environ.get(NODE_VARIABLE)):
            machines.selected = await machines.of_supervisor(f"{messages.SUPERVISOR_NAME}@{node}")
        elif is_local:
            machines.selected = machines.home

    with connect_to_cluster(data_dir) as cluster:
        with_machines(cluster, select)
        yield cluster


@contextmanager
def exit_on_bus_error() -> Iterator[None]:
    """Exit with an error message if a bus request fails or is rejected."""
    try:
        yield
    except UnknownActorError as error:
        fail(error.message)
    except NotRunning as error:
        fail(error.message, exits.NOT_RUNNING)
    except InvalidCallError as error:
        fail(error.message, exits.USAGE)
    except RemoteError as error:
        fail(error.message + (f" ({error.kind})" if error.kind else ""))
    except BusError as error:
        fail(f"{error.code}: {error.message}")


def supervisor_endpoint(run_dir: Path) -> str:
    return ipc_endpoint(run_dir, messages.SUPERVISOR_NAME, "control")


def fetch_status(blocking: BlockingClient, run_dir: Path, *, memory: bool) -> messages.Status:
    """Request the status of all actors from the supervisor."""
    response: Any = blocking.request(
        supervisor_endpoint(run_dir), messages.StatusRequest(memory=memory), timeout_s=REQUEST_TIMEOUT_S
    )
    assert isinstance(response, messages.Status)
    return response


def run_with_api_client[Result](data_dir: Path, work: Callable[[Any], Awaitable[Result]]) -> Result:
    """Call `work` with an administrator's API client for the cluster on `data_dir`, and return its result."""
    if not has_provider(data_dir):
        require_running_cluster(data_dir)
    import asyncio

    from kubus.api.client import ApiClient
    from kubus.api.errors import ApiError

    data_dir = data_dir.absolute()

    async def call_with_client() -> Result:
        with open_run_dir(data_dir) as run_dir, closing(create_async_client(data_dir)) as client:
            return await work(ApiClient(client, load_actor_directory(data_dir, run_dir).work_of_role("apiserver")))

    try:
        with progress.waiting("Waiting for the cluster"):
            return asyncio.run(call_with_client())
    except (ApiError, BusError) as error:
        fail(error.message, exits.NOT_RUNNING if isinstance(error, NotRunning) else exits.FAILURE)


def run_with_key_client(data_dir: Path, work: Callable[[Any], Awaitable[Any]]) -> None:
    """Run `work` with a client that manages the encryption and token signing keys of all API servers."""
    run_dir, _ = require_running_cluster(data_dir)
    import asyncio

    from kubus.cli.admin_lock import lease_identity
    from kubus.cluster.keys.masters import KeyChangeClient, KeyChangeError
    from kubus.cluster.up.records import recorded_local_nodes, running_config

    data_dir = data_dir.absolute()
    elsewhere = running_config(data_dir).apiserver.processes > 1 and bool(recorded_local_nodes(data_dir))

    async def call_with_client() -> None:
        with closing(create_async_client(data_dir)) as client:
            directory, holder = load_actor_directory(data_dir, run_dir), lease_identity(data_dir)
            await work(
                KeyChangeClient(client, directory, data_dir / "pki", has_remote_processes=elsewhere, holder=holder)
            )

    with progress.waiting("Waiting for the API servers and the datastore"), exit_on_error(KeyChangeError, OSError):
        asyncio.run(call_with_client())
