"""What `kubus down` does about containers: it counts them, or with --stop-pods stops them."""

import asyncio
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING

from kubus import progress
from kubus.cli.shared_options import echo, is_rootless_data_dir
from kubus.runtime.supervisor.datadir import has_provider

if TYPE_CHECKING:
    from kubus.cluster.client.connection import AsyncConnection
    from kubus.cluster.client.machine import Machine
    from kubus.cluster.purge.containers import MainProcess

DEFAULT_GRACE_S = 30.0  # Kubernetes' default; only a kubelet knows a Pod's own grace period
KILL_TIMEOUT_S = 15.0  # for a kubelet to kill the containers that outlast the grace period, and to reply


def report_running(data_dir: Path) -> None:
    if count := len(_find_containers(data_dir)):
        verb, pronoun = ("is", "it") if count == 1 else ("are", "them")
        echo(f"{_containers(count)} {verb} still running; `kubus down --stop-pods` stops {pronoun} and keeps the data.")


def stop_through_kubelets(data_dir: Path, max_grace_s: float) -> None:
    """A failure is only a warning, because the containers are stopped without their kubelet afterwards."""
    from kubus.actors.kubelet.messages import StopPodsRequest
    from kubus.bus.errors import BusError
    from kubus.cluster.client.connection import SyncConnection
    from kubus.cluster.client.method_calls import NotRunning
    from kubus.runtime.supervisor.messages import ChildStatus

    async def stop_node(machine: Machine, kubelet: ChildStatus) -> None:
        endpoint, request = machine.endpoint_of(kubelet.name, "work"), StopPodsRequest(max_grace_s)
        begun = time.monotonic()
        try:
            if kubelet.health != "serving":
                raise NotRunning(f"it is {kubelet.health}")
            reply = await machine.client.request(endpoint, request, timeout_s=max_grace_s + KILL_TIMEOUT_S)
        except BusError as error:
            echo(f"Warning: {kubelet.name} did not stop its Pods: {error.message}", err=True)
        else:
            if reply.containers:
                echo(f"Stopped {_containers(reply.containers)} on {kubelet.node} in {time.monotonic() - begun:.1f} s.")
            if killed := reply.killed:
                echo(f"Killed {_containers(len(killed))} that did not exit in time: {', '.join(killed)}")

    async def stop_nodes(connection: AsyncConnection) -> None:
        machines = connection._machines
        machines.selected = None if has_provider(data_dir) else machines.home  # other machines keep running
        async with asyncio.TaskGroup() as tasks:
            for each in await machines.survey():
                if each.status is None:
                    echo(f"Warning: {each.machine.name} did not stop its Pods: {each.reason}", err=True)
                for child in each.status.actors if each.status else ():
                    if child.role == "kubelet":
                        tasks.create_task(stop_node(each.machine, child))

    try:
        with progress.waiting("Waiting for the Pods to stop"), SyncConnection(data_dir) as cluster:
            cluster._run(stop_nodes)
    except NotRunning:
        return
    except BusError as error:
        echo(f"Warning: the kubelets did not stop their Pods: {error.message}", err=True)


def terminate_remaining(data_dir: Path, max_grace_s: float) -> None:
    from kubus.cluster.purge.containers import mark_interrupted, terminate

    if containers := _find_containers(data_dir):
        grace_s = min(max_grace_s, DEFAULT_GRACE_S)
        echo(f"Sending SIGTERM to {_containers(len(containers))}. Without a kubelet, no preStop hook runs.")
        try:
            mark_interrupted(containers)
        except OSError as error:  # a full disk must not keep the containers from stopping
            echo(f"Warning: an interrupted Job can appear to have finished: {error}", err=True)
        with progress.waiting("Waiting for the containers to exit"):
            names = sorted(each.files.describe() for each in terminate(containers, grace_s))
        if names:
            echo(f"Killing {_containers(len(names))} that did not exit within {grace_s:g} s: {', '.join(names)}")


def _find_containers(data_dir: Path) -> list[MainProcess]:
    if sys.platform != "linux" or not any(data_dir.glob("nodes/*/pods/*")):
        return []
    from kubus.cluster.purge.containers import running_containers
    from kubus.node.machine import uses_cgroups

    return running_containers(data_dir, has_cgroups=not is_rootless_data_dir(data_dir) and uses_cgroups())


def _containers(count: int) -> str:
    return f"{count} container{'' if count == 1 else 's'}"
