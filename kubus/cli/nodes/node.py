"""`kubus node`: list, add, remove and drain the nodes of a running cluster."""

import json
import os
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from kubus import progress
from kubus.api.objects.node_pools import POOL_LABEL
from kubus.cli.admin_lock import admin_lock
from kubus.cli.parameter_types import NODE_NAME, PathType, SecondsRange
from kubus.cli.shared_options import (
    check_output_path,
    data_dir_option,
    echo,
    echo_data,
    echo_wrapped,
    exit_on_error,
    fail,
    format_table,
    in_cluster_namespaces,
    is_rootless_data_dir,
    output_format_option,
    output_option,
    print_or_write,
    require_running_cluster,
)
from kubus.cluster import exits
from kubus.cluster.provider import FORWARDED_VARIABLE

if TYPE_CHECKING:
    from kubus.cluster.nodes.removal import NodeToRemove

NODE_READY_TIMEOUT_S = 60.0  # time allowed for a new node to become Ready

CONTROL_PLANE_LABEL = "node-role.kubernetes.io/control-plane"


@click.group("node")
def command() -> None:
    """List, add, remove and drain nodes, while the cluster runs."""


timeout_option = click.option(
    "--timeout",
    type=SecondsRange(1),
    default=300.0,
    show_default=True,
    help="Seconds to wait for the operation to finish.",
)
force_option = click.option(
    "--force", is_flag=True, help="Also evict Pods that have no controller or that use emptyDir volumes."
)


@command.command("list")
@data_dir_option
@output_format_option
def list_(data_dir: Path, output: str) -> None:
    """List the nodes and the number of Pods on each."""

    async def fetch_rows(api: Any) -> list[dict[str, Any]]:
        nodes, pods = (await api.list("nodes"))["items"], (await api.list("pods"))["items"]
        return [_build_node_row(node, pods) for node in nodes]

    rows = _run_with_api_client(data_dir, fetch_rows)
    if output == "json":
        echo_data(json.dumps(rows, indent=2))
        return
    table = [("NAME", "STATUS", "POOL", "PODS"), *(tuple(str(cell) for cell in row.values()) for row in rows)]
    echo("\n".join(format_table(table)))


@command.command("add")
@click.argument("name", type=NODE_NAME)
@data_dir_option
@click.option(
    "--like",
    type=NODE_NAME,
    metavar="NODE",
    help="The node whose config is copied. By default, it is the first worker. With --control-plane, the default "
    "is this machine's first control-plane node.",
)
@click.option("--control-plane", is_flag=True, help="Add a control-plane node on another machine instead of a worker.")
@click.option("--address", metavar="IP", default="", help="IP address of the other machine that will run the node.")
@output_option
def add(name: str, data_dir: Path, like: str | None, control_plane: bool, address: str, output: Path | None) -> None:
    """Add the node NAME on this machine or on another one.

    Nothing is restarted, and the node persists across `kubus down` and `kubus up`.

    With --address, or if the config places NAME on another machine, the command prints a bundle. To join that machine
    to the cluster, run `kubus up --bundle FILE` on it. Keep the bundle secret. Creating another bundle for NAME revokes
    the previous one.

    With --control-plane, all machines learn of the new node. The node's datastore member joins when you start Kubus on
    the node's machine.
    """
    data_dir = data_dir.absolute()
    with admin_lock(data_dir):
        require_running_cluster(data_dir)
        if control_plane or address or _is_remote_node(data_dir, name):
            from kubus.cli.nodes.control_plane import add as register_master
            from kubus.cluster.keys.machine_bundle import is_bundle

            check_output_path(output, is_bundle)
            if is_rootless_data_dir(data_dir):
                fail(f"a rootless cluster runs on one machine; add a local node with `kubus node add {name}`")
            register = register_master if control_plane else _register_remote_node
            print_or_write(register(data_dir, name, address, like), output, is_bundle)
            return
        if output is not None:
            fail("--output writes the join bundle for another machine; specify its --address too", exits.USAGE)
        _create_local_node(data_dir, name, like)
    _wait_for_local_node(data_dir, name)
    echo(f"{name} is Ready")


@command.command("remove")
@click.argument("name", type=NODE_NAME)
@data_dir_option
@timeout_option
@force_option
@click.option("--yes", "-y", is_flag=True, help="Do not prompt if the removal deletes volume data.")
@in_cluster_namespaces
def remove(name: str, data_dir: Path, timeout: float, force: bool, yes: bool) -> None:
    """Drain the node NAME, stop it, and remove it from the cluster.

    If the node belongs to a node pool, the pool creates a replacement. If a config file defines the node, `kubus up
    --config FILE` creates the node again. The command lists the volumes that no other node can use. The node's own
    files and the data of those volumes stay on the machine, unless a node pool deletes the machine. A new node with the
    same name finds these files and data.

    If the node runs on another machine, its keys, certificates and tokens are revoked. Run `kubus down --purge` there
    to delete its data. A lost machine cannot confirm that its Pods have stopped, so removing its node requires --force.

    To remove a control-plane node, run the command on another control-plane machine. The node's datastore member is
    removed too, unless the other members would have no quorum. All machines then stop using the node.
    """
    from kubus.cluster.nodes import removal
    from kubus.cluster.purge.data_files import describe_kept_node_data

    data_dir = data_dir.absolute()
    require_running_cluster(data_dir)
    is_master = _is_control_plane_node(data_dir, name)
    is_here = not is_master and _is_local_node(data_dir, name)
    target = _run_with_api_client(data_dir, lambda api: removal.fetch_node_to_remove(api, name))
    if is_master:
        _remove_control_plane_node(data_dir, target, force=force, timeout_s=timeout)
        return
    if target.node is None and not is_here and not _node_public_keys(data_dir, name):
        fail(f"no node {name}; `kubus node list` lists the nodes")
    is_local = is_here or (target.is_marked and name not in _load_recorded_config(data_dir).nodes)
    _warn_about_local_volumes(data_dir, target, is_local=is_local, yes=yes)
    # A hook calls this command too, for a Node that is already being deleted. The pool then waits for the command.
    is_for_pool = bool(target.pool) and not (
        target.is_managed_by_hook and target.is_terminating and not target.is_blocked_by_volumes
    )
    if is_here or not is_local:
        is_fenced = is_local or is_for_pool
        _run_with_api_client(
            data_dir,
            lambda api: removal.drain_for_removal(
                api, name, is_fenced=is_fenced, force=force, within_s=timeout, report=echo
            ),
        )
    with admin_lock(data_dir):
        if is_for_pool:
            _run_with_api_client(data_dir, lambda api: removal.delete_pool_node(api, target))
        elif is_local:
            _remove_local_node(data_dir, target)
        else:
            _remove_remote_node(data_dir, name)
    if is_for_pool:
        _run_with_api_client(data_dir, lambda api: removal.wait_until_removed(api, name, timeout, echo))
    if is_local and (kept := describe_kept_node_data(data_dir, name)):
        echo_wrapped(kept, err=True)
    echo(f"{name} is removed")


@command.command("drain")
@click.argument("name", type=NODE_NAME)
@data_dir_option
@timeout_option
@force_option
def drain(name: str, data_dir: Path, timeout: float, force: bool) -> None:
    """Evict the Pods from the node NAME.

    The node stays unschedulable until `kubus node uncordon`. Evictions respect PodDisruptionBudgets. DaemonSet Pods are
    not evicted.
    """
    from kubus.cluster.nodes import node_drain

    _run_with_api_client(data_dir, lambda api: node_drain.drain(api, name, force=force, within_s=timeout, report=echo))
    echo(f"{name} is drained")


@command.command("cordon")
@click.argument("name", type=NODE_NAME)
@data_dir_option
def cordon(name: str, data_dir: Path) -> None:
    """Mark the node NAME as unschedulable."""
    _set_unschedulable(data_dir, name, unschedulable=True)
    echo(f"{name} is cordoned")


@command.command("uncordon")
@click.argument("name", type=NODE_NAME)
@data_dir_option
def uncordon(name: str, data_dir: Path) -> None:
    """Mark the node NAME as schedulable."""
    _set_unschedulable(data_dir, name, unschedulable=False)
    echo(f"{name} is uncordoned")


@command.command("image")
@click.option(
    "--output", "-o", type=PathType(dir_okay=False), help="Also write the image to this file, for `docker load`."
)
def image(output: Path | None) -> None:
    """Build the node image of --provider docker.

    The command prints the image's name. If the image has already been built for this installation of Kubus, it is
    reused. $KUBUS_NODE_BASE_IMAGE replaces the base image python:3.14-slim-trixie.
    """
    from kubus.cli.provider.lifecycle import exit_on_provider_error, print_note
    from kubus.cluster.provider import node_image

    check_output_path(output, node_image.is_export)
    with exit_on_provider_error():
        name = node_image.build(print_note)
        if output is not None:
            with progress.waiting(f"Writing {output}"):
                node_image.export(name, output)
    echo_data(name)


def _set_unschedulable(data_dir: Path, name: str, *, unschedulable: bool) -> None:
    from kubus.cluster.nodes import node_drain

    _run_with_api_client(data_dir, lambda api: node_drain.cordon(api, name, unschedulable))


def _wait_for_local_node(data_dir: Path, name: str) -> None:
    """Wait until a new node is Ready. Exit with the cause if one of its actors does not start."""
    from kubus.cli.running_cluster import fetch_status, open_bus_client
    from kubus.cluster.client.actor_problems import ActorFailedError, check_actors_are_starting
    from kubus.cluster.nodes.readiness import wait_until_node_ready
    from kubus.cluster.up.readiness import NotReadyError

    run_dir, _ = require_running_cluster(data_dir)
    with open_bus_client() as blocking, exit_on_error(ActorFailedError, NotReadyError):

        def check_actors() -> None:
            actors = fetch_status(blocking, run_dir, memory=False).actors
            check_actors_are_starting(data_dir, [actor for actor in actors if actor.node == name])

        async def wait(api: Any) -> None:
            with progress.waiting(f"Waiting until {name} is Ready"):
                await wait_until_node_ready(api, name, NODE_READY_TIMEOUT_S, check_actors)

        _run_with_api_client(data_dir, wait)


def _create_local_node(data_dir: Path, name: str, like: str | None) -> None:
    """Request that the supervisor create a node on this machine."""
    import msgspec

    from kubus.api.supervisor_messages import ADD_TIMEOUT_S, AddNodeRequest
    from kubus.cluster.nodes import machines, removal

    if removal.is_marked_for_removal(_run_with_api_client(data_dir, lambda api: machines.find_node(api, name))):
        fail(f"the removal of {name} was interrupted; complete it with `kubus node remove {name}` first")
    _call_supervisor(
        data_dir, AddNodeRequest(name, msgspec.to_builtins(_local_node_config(data_dir, like))), ADD_TIMEOUT_S
    )


def _remove_local_node(data_dir: Path, target: NodeToRemove) -> None:
    from kubus.api.supervisor_messages import REMOVE_TIMEOUT_S, RemoveNodeRequest
    from kubus.cluster.nodes import machines, removal

    _run_with_api_client(data_dir, lambda api: removal.mark_for_removal(api, target))
    _call_supervisor(data_dir, RemoveNodeRequest(target.name), REMOVE_TIMEOUT_S)
    _run_with_api_client(data_dir, lambda api: machines.delete_node(api, target.name))


def _call_supervisor(data_dir: Path, request: Any, timeout_s: float) -> None:
    from kubus.cli.running_cluster import open_bus_client, supervisor_endpoint

    run_dir, _ = require_running_cluster(data_dir)
    with progress.waiting("Waiting for the supervisor to change the nodes"), open_bus_client() as blocking:
        blocking.request(supervisor_endpoint(run_dir), request, timeout_s=timeout_s)


def _warn_about_local_volumes(data_dir: Path, target: NodeToRemove, *, is_local: bool, yes: bool) -> None:
    """Print what happens to the volumes of a node that is removed. On a terminal, confirm before they are deleted."""
    from kubus.api.objects.node_volumes import describe
    from kubus.cluster.purge.data_files import is_deleted_with_node

    if not target.volumes:
        return
    lines = [f"No other node can use these volumes of {target.name}:"]
    lines += [f"  {describe([volume])}" for volume in target.volumes]
    lost = [volume for volume in target.volumes if is_local and is_deleted_with_node(data_dir, target.name, volume)]
    if lost:
        lines.append(
            f"This deletes the data of {describe(lost, len(lost))}, which is among the node's temporary files."
        )
    elif is_local:
        lines.append(f"Their data stays on this machine. A new node named {target.name} can use it again.")
    elif target.is_managed_by_hook:
        lines.append(f"The hook of pool {target.pool} removes the machine, which deletes their data.")
    elif FORWARDED_VARIABLE not in os.environ:
        lines.append("Their data stays on that machine until you run `kubus down --purge --data-dir DIR` there.")
    echo("\n".join(lines), err=True)
    is_deleted = lost or (target.is_managed_by_hook and not is_local)
    asks = is_deleted and not yes and sys.stdin.isatty() and sys.stderr.isatty()
    if asks and not click.confirm("Delete it?", err=True):
        fail("canceled; nothing was stopped or deleted")


def _is_control_plane_node(data_dir: Path, name: str) -> bool:
    from kubus.api.addresses import MASTER_ROLES

    node = _load_recorded_config(data_dir).nodes.get(name)
    return node is not None and not MASTER_ROLES.isdisjoint(node.roles)


def _remove_control_plane_node(data_dir: Path, target: NodeToRemove, *, force: bool, timeout_s: float) -> None:
    from kubus.cli.nodes import control_plane

    control_plane.check_removal(data_dir, target.name)
    _warn_about_local_volumes(data_dir, target, is_local=False, yes=True)
    control_plane.remove(data_dir, target.name, force=force, timeout_s=timeout_s)
    echo(f"{target.name} is removed")


def _is_local_node(data_dir: Path, name: str) -> bool:
    """Return whether a node runs on this machine. Exit if it is a control-plane node or part of a simulated group."""
    from kubus.cluster.placement import local_nodes
    from kubus.cluster.up.pool_nodes import node_names
    from kubus.cluster.up.records import recorded_local_nodes

    config = _load_recorded_config(data_dir)
    if _is_control_plane_node(data_dir, name):
        fail(f"{name} is a control-plane node; to add it on another machine, use --control-plane")
    if name in node_names(config) and name not in config.nodes:
        fail(f"{name} belongs to a group of simulated nodes; change `count` in the config")
    return name in local_nodes(config, recorded_local_nodes(data_dir))


def _is_remote_node(data_dir: Path, name: str) -> bool:
    return name in _load_recorded_config(data_dir).nodes and not _is_local_node(data_dir, name)


def _load_recorded_config(data_dir: Path) -> Any:
    from kubus.cluster.up.records import running_config

    return running_config(data_dir)


def _register_remote_node(data_dir: Path, name: str, address: str, like: str | None) -> bytes:
    """Register a node that another machine will run, and return the bundle that the machine joins with."""
    from kubus.bus import BadKeys
    from kubus.cluster.keys.machine_bundle import BundleError, create_worker_bundle
    from kubus.cluster.nodes import machines

    config = _load_recorded_config(data_dir)
    if like and name in config.nodes:
        echo(f"Warning: --like has no effect, because the cluster's config defines {name}.", err=True)
    with exit_on_error(machines.JoinError, BundleError, BadKeys, OSError):
        model = (None if like else _template_of_pool_expecting_node(data_dir, config, name)) or _worker_template(
            config, like
        )
        config = machines.with_remote_worker(config, name, address, model)
        text, keys = create_worker_bundle(data_dir, config, name)
        _run_with_api_client(data_dir, lambda api: machines.register_worker(api, name, config.nodes[name], keys))
    return text


def _node_public_keys(data_dir: Path, name: str) -> list[str]:
    """Return the public bus keys of a node's actors that are stored on this machine."""
    from kubus.bus import keys
    from kubus.cluster.keys import bus_keys

    return [key.decode() for key in keys.node_public_keys(bus_keys.key_directory(data_dir), name).values()]


def _remove_remote_node(data_dir: Path, name: str) -> None:
    """Remove a node on another machine from the cluster, and revoke its keys."""
    from kubus.cluster.nodes import machines

    _run_with_api_client(
        data_dir, lambda api: machines.unregister_worker(api, name, _node_public_keys(data_dir, name), time.time())
    )


def _template_of_pool_expecting_node(data_dir: Path, config: Any, name: str) -> Any:
    """Return the node template of the node pool that expects a machine with this name to join, or else None."""
    from kubus.api.objects.node_pools import pool_of
    from kubus.cluster.nodes import machines

    node = _run_with_api_client(data_dir, lambda api: machines.find_node(api, name))
    pool = config.pools.get(pool_of(node)) if node is not None else None
    return pool.node if pool is not None else None


def _local_node_config(data_dir: Path, name: str | None) -> Any:
    """Return the config for a new local node, copied from the worker `name` or else the first worker."""
    import msgspec

    found = _worker_template(_load_recorded_config(data_dir), name)
    if found is None:
        fail("the cluster has no worker whose config the new node could copy")
    # The proxy and the DNS server run once per machine, and are already running.
    return msgspec.structs.replace(found, roles=["kubelet"])


def _worker_template(config: Any, name: str | None) -> Any:
    """Return a worker's config as a template for a new node, or None if there are no workers."""
    import msgspec

    from kubus.api.addresses import MASTER_ROLES

    workers = {
        other: node
        for other, node in config.nodes.items()
        if "kubelet" in node.roles and MASTER_ROLES.isdisjoint(node.roles)
    }
    if name is not None and name not in workers:
        fail(f"no worker {name}; available workers: {', '.join(workers) or 'none'}")
    if not workers:
        return None
    # The first kubelet of a kind cluster poses as a control-plane node, and its taint would keep Pods off a copy.
    found = workers[name or min(workers, key=lambda worker: CONTROL_PLANE_LABEL in workers[worker].labels)]
    # The API server accepts a role label only for the nodes of the config with which it started.
    labels = {
        key: value
        for key, value in found.labels.items()
        if key != POOL_LABEL and not key.startswith("node-role.kubernetes.io/")
    }
    return msgspec.structs.replace(found, count=1, labels=labels, port_mappings=msgspec.UNSET)


def _build_node_row(node: dict[str, Any], pods: list[dict[str, Any]]) -> dict[str, Any]:
    from kubus.api.meta import condition_of

    metadata = node["metadata"]
    ready = condition_of(node, "Ready") or {}
    status = {"True": "Ready", "False": "NotReady"}.get(ready.get("status", ""), "Unknown")
    if node["spec"].get("unschedulable"):
        status += ",SchedulingDisabled"
    count = sum(1 for pod in pods if pod["spec"].get("nodeName") == metadata["name"])
    pool = (metadata.get("labels") or {}).get(POOL_LABEL, "")
    return {"name": metadata["name"], "status": status, "pool": pool, "pods": count}


def _run_with_api_client[Result](data_dir: Path, work: Callable[[Any], Awaitable[Result]]) -> Result:
    """Call `work` with a Kubernetes API client and return its result, or exit with its error."""
    from kubus.cli.running_cluster import run_with_api_client
    from kubus.cluster.nodes.node_drain import DrainError
    from kubus.cluster.nodes.removal import RemovalError

    with exit_on_error(DrainError, RemovalError):
        return run_with_api_client(data_dir, work)
