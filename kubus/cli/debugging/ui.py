"""`kubus ui`: serve a live web dashboard for the cluster."""

import asyncio
import contextlib
import functools
import tempfile
import webbrowser
from pathlib import Path

import click

from kubus.cli.shared_options import data_dir_option, echo, fail, require_running_cluster


@click.command("ui")
@data_dir_option
@click.option(
    "--port", type=click.IntRange(0, 65535), default=0, help="Loopback port to listen on. Default: any free port."
)
@click.option("--open", "opens", is_flag=True, help="Also open the dashboard in a browser.")
def command(data_dir: Path, port: int, opens: bool) -> None:
    """Serve a web dashboard for the cluster.

    The dashboard is a live diagram of the nodes, their actors and Pods, and the requests between the actors. It shows
    an object's history, the reason why a Pod is pending or crashing, and the trace of a change. It also has buttons to
    kill actors and partition nodes. The command runs until you press Ctrl-C.

    The printed URL contains a secret token. Anyone who has the URL can use the dashboard with your permissions.
    """
    from kubus.runtime.process.logging import configure_logging
    from kubus.runtime.system.command import CommandError

    run_dir, _ = require_running_cluster(data_dir)
    configure_logging("error", console=True)  # the page shows an outage, so the informers need not log their retries
    with contextlib.suppress(KeyboardInterrupt):  # Ctrl-C is the normal way to exit
        try:
            asyncio.run(_serve_dashboard(data_dir.absolute(), run_dir, port, opens))
        except OSError as error:
            fail(f"cannot open the dashboard's port: {error.strerror}")
        except CommandError as error:
            fail(str(error))


def _open_in_browser(address: str) -> None:
    """Every user can read a browser's arguments, so the browser gets a private file that redirects to the address."""
    context = click.get_current_context()
    page = context.with_resource(tempfile.NamedTemporaryFile("w", prefix="kubus-ui-", suffix=".html"))  # noqa: SIM115
    page.write(f'<!DOCTYPE html><meta http-equiv="refresh" content="0;url={address}">')
    page.flush()
    webbrowser.open(Path(page.name).as_uri())


async def _serve_dashboard(data_dir: Path, run_dir: Path, port: int, opens: bool) -> None:
    from kubus.api.client import ApiClient
    from kubus.chaos.faults.site import read_cluster_layout
    from kubus.cli.running_cluster import load_actor_directory
    from kubus.cluster.client.connection import create_async_client
    from kubus.cluster.client.machine import Machine
    from kubus.cluster.up.records import recorded_config
    from kubus.dashboard.actions import ActionHandler
    from kubus.dashboard.collect import DashboardCollector
    from kubus.dashboard.datastore import poll_quorum
    from kubus.dashboard.details import DetailReader
    from kubus.dashboard.partitions import NetworkPartitions
    from kubus.dashboard.problems import poll_problems
    from kubus.dashboard.remote import RemoteActorCollector
    from kubus.dashboard.server import DashboardServer
    from kubus.dashboard.state import DashboardState, EventLog

    client = create_async_client(data_dir)
    api = ApiClient(client, load_actor_directory(data_dir, run_dir).work_of_role("apiserver"))
    machine = Machine.local(client, run_dir)
    state = DashboardState()
    events = EventLog(state)
    partitions = NetworkPartitions(
        state, events, machine, lambda: read_cluster_layout(data_dir, run_dir) if recorded_config(data_dir) else None
    )
    collector = DashboardCollector(state, events, partitions, client, api, run_dir, data_dir)
    directory = functools.partial(load_actor_directory, data_dir, run_dir)
    details = DetailReader(api, client, directory, data_dir)
    actions = ActionHandler(client, run_dir, data_dir, collector, partitions, details)
    page = DashboardServer(state, actions.perform_action, port)
    echo(page.address)
    if opens:
        _open_in_browser(page.address)
    try:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(collector.run())
            tasks.create_task(RemoteActorCollector(state, api, client, directory).run())
            tasks.create_task(poll_quorum(state, client, directory))
            tasks.create_task(poll_problems(state, api, machine, page.has_browser))
            tasks.create_task(page.run())
    finally:
        client.close()
        await partitions.close()
