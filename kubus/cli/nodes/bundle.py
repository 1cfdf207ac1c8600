"""`kubus bundle`: manage the credentials that other machines join the cluster with."""

import functools
import sys
from collections.abc import Callable, Collection, Sequence
from contextlib import closing
from pathlib import Path
from typing import IO, Any

import click

from kubus.cli.admin_lock import Scope, admin_lock
from kubus.cli.parameter_types import NODE_NAME, PathType
from kubus.cli.shared_options import (
    check_output_path,
    data_dir_option,
    echo,
    echo_data,
    exit_on_error,
    fail,
    output_option,
    print_or_write,
    require_recorded_config,
)
from kubus.cluster import exits
from kubus.path_checks import path_exists


@click.group("bundle")
def command() -> None:
    """Manage the credentials that other machines join with.

    On a control-plane machine, run `kubus bundle create m2 --output m2.bundle`. Copy the file to the other machine
    securely, because it contains private keys. Then run `kubus up --bundle m2.bundle` there. For a node that is not in
    the config, `kubus node add` creates the bundle.
    """


@command.command("create")
@click.argument("nodes", type=NODE_NAME, nargs=-1, required=True)
@data_dir_option
@click.option("--config", type=PathType(), help="Cluster config to use if NODES are not in the current one.")
@click.option("--replace", is_flag=True, help="Replace a lost machine and revoke its old keys.")
@output_option
def create(nodes: tuple[str, ...], data_dir: Path, config: Path | None, replace: bool, output: Path | None) -> None:
    """Print the bundle for a machine that runs NODES.

    A bundle is the file with which a machine joins the cluster. It contains certificates and private keys, so keep it
    secret. The command sends the new public keys to all machines of the running cluster, and lists the machines that
    it could not reach.
    """
    from kubus.bus import BadKeys
    from kubus.cluster.keys.machine_bundle import BundleError, is_bundle
    from kubus.cluster.up.kubernetes_version import existing_version, with_version
    from kubus.cluster.up.plan import load_for_data_dir
    from kubus.runtime.config import ConfigError

    check_output_path(output, is_bundle)
    data_dir = data_dir.absolute()
    with admin_lock(data_dir, Scope.MACHINE):
        try:
            cluster = (
                load_for_data_dir(config, data_dir).value if config is not None else require_recorded_config(data_dir)
            )
            cluster = with_version(_with_known_masters(data_dir, cluster, nodes), existing=existing_version(data_dir))
            _create_bundle(data_dir, cluster, nodes, output, replace=replace)
        except ConfigError as error:
            fail(str(error), exits.BAD_CONFIG)
        except (BundleError, BadKeys, OSError) as error:
            fail(str(error))


def _with_known_masters(data_dir: Path, config: Any, nodes: Sequence[str]) -> Any:
    """Return the config with the present control-plane nodes. Those of the bundle stay as the config has them."""
    from kubus.cluster.control_plane import roster, roster_store
    from kubus.cluster.placement import has_roster

    if not has_roster(config):
        return config
    known = roster.decode_roster(roster_store.read_copy(data_dir).data)
    returning = {name: known.masters[name].node for name in nodes if name in known.masters and name not in config.nodes}
    config = roster.with_nodes(config, config.nodes | returning)
    return roster.with_roster(config, known, nodes)


def _create_bundle(data_dir: Path, config: Any, nodes: Sequence[str], output: Path | None, *, replace: bool) -> None:
    """Write a join bundle, and send any new public keys to other machines. Raises BundleError, BadKeys or OSError."""
    from kubus.bus import keys
    from kubus.cli.nodes import control_plane
    from kubus.cluster.keys import bus_keys, machine_bundle
    from kubus.runtime.key_messages import TrustKeysRequest
    from kubus.runtime.system.files import atomic_write
    from kubus.runtime.system.full_disk import explain_full_disk

    machine_bundle.check_bundle_nodes(data_dir, config, nodes, replace=replace)
    if replace and any("state" in config.nodes[node].roles for node in nodes):
        control_plane.check_quorum_without(data_dir, nodes)
    # A marker outlives a command that is killed after it has created keys, so that the next run announces them.
    markers = [data_dir / "pki" / f"{node}.unannounced" for node in nodes]
    is_new = replace or machine_bundle.needs_new_bus_keys(data_dir, config, nodes) or any(map(path_exists, markers))
    # Exporting existing keys changes nothing. The initial members need them before the cluster has quorum.
    with admin_lock(data_dir, Scope.REPAIR if is_new else Scope.MACHINE):
        former = {
            node: _node_keys(data_dir, node) for node in nodes if machine_bundle.is_control_plane_node(config, node)
        }
        with explain_full_disk(data_dir):
            for marker in markers if is_new else ():
                atomic_write(marker, "")
            text = machine_bundle.create_bundle(data_dir, config, nodes, replace=replace)
        print_or_write(text, output, machine_bundle.is_bundle)
        if is_new:
            directory = bus_keys.key_directory(data_dir)
            new = {name: key.decode() for node in nodes for name, key in keys.node_public_keys(directory, node).items()}
            enter = functools.partial(control_plane.enter, data_dir, config, former)
            _announce_keys(data_dir, config, nodes, TrustKeysRequest(new), enter if former else None)
            for marker in markers:
                marker.unlink(missing_ok=True)


def _node_keys(data_dir: Path, node: str) -> Collection[str]:
    from kubus.cluster.control_plane.roster_store import public_keys

    return public_keys(data_dir, node).values()


@command.command("revoke")
@click.argument("nodes", type=NODE_NAME, nargs=-1, required=True)
@data_dir_option
def revoke(nodes: tuple[str, ...], data_dir: Path) -> None:
    """Revoke the keys of NODES on all machines.

    All machines then stop using these nodes. For a control-plane node, first run `kubus member remove`. To remove a
    control-plane node or a worker in one step, use `kubus node remove` instead.
    """
    with admin_lock(data_dir, Scope.REPAIR):
        _revoke_keys(data_dir.absolute(), nodes)


def _revoke_keys(data_dir: Path, nodes: Sequence[str]) -> None:
    from kubus.bus import keys
    from kubus.cli.nodes import control_plane
    from kubus.cluster.control_plane import roster, roster_store
    from kubus.cluster.keys import bus_keys
    from kubus.cluster.placement import local_nodes
    from kubus.cluster.up.records import recorded_local_nodes
    from kubus.runtime.key_messages import TrustKeysRequest

    config = require_recorded_config(data_dir)
    if own := [node for node in nodes if node in local_nodes(config, recorded_local_nodes(data_dir))]:
        fail(f"cannot revoke the keys of nodes that run on this machine: {', '.join(own)}")
    directory = bus_keys.key_directory(data_dir)
    void = [name for node in nodes for name in keys.node_public_keys(directory, node)]
    known = roster.decode_roster(roster_store.read_copy(data_dir).data).masters
    void += [name for node in nodes if node in known for name in known[node].keys if name not in void]
    if not void:
        fail(f"no keys found for {', '.join(nodes)}")
    # The keys are announced first, so that an interrupted run can be repeated.
    masters = [
        node for node in nodes if (roster.is_master(config.nodes[node]) if node in config.nodes else node in known)
    ]
    strike = functools.partial(control_plane.strike, data_dir, config, masters)
    _announce_keys(data_dir, config, nodes, TrustKeysRequest(void=void), strike if masters else None)
    for node in nodes:
        bus_keys.revoke_node_keys(directory, node)
    echo(f"{', '.join(void)} are no longer trusted")


@command.command("introduce")
@click.argument("nodes", type=NODE_NAME, nargs=-1, required=True)
@data_dir_option
def introduce(nodes: tuple[str, ...], data_dir: Path) -> None:
    """Print the public keys of NODES.

    Pass the output to `kubus bundle accept` on the machines that do not have these keys yet. The output is not secret.
    """
    from kubus.bus import BadKeys, keys
    from kubus.bus.address import node_of
    from kubus.cluster.keys import bus_keys

    directory = bus_keys.key_directory(data_dir.absolute())
    with exit_on_error(BadKeys, OSError):
        names = [name for name in keys.trusted_keys(directory) if node_of(name) in nodes]
        if unknown := sorted(set(nodes) - {node_of(name) for name in names}):
            fail(f"no keys found for {', '.join(unknown)}; run `kubus bundle create` to generate them")
        text = bus_keys.export_public_keys(directory, names)
    echo_data(text, nl=False)


@command.command("accept")
@click.argument("file", type=click.File("rb"), default=sys.stdin.buffer)
@data_dir_option
def accept(file: IO[bytes], data_dir: Path) -> None:
    """Trust the public keys printed by `kubus bundle introduce`.

    The keys are read from FILE or standard input. They take effect without a restart.
    """
    from kubus.bus import BadKeys
    from kubus.cluster.keys import bus_keys
    from kubus.runtime.system.full_disk import explain_full_disk
    from kubus.runtime.user_files.files import MAX_FILE_BYTES, UserFileError, check_size

    with exit_on_error(BadKeys, UserFileError, OSError):
        text = file.read(MAX_FILE_BYTES + 1)  # before the lock, which the command that writes to the pipe may need
        check_size(len(text), MAX_FILE_BYTES, file.name)
        with admin_lock(data_dir, Scope.MACHINE), explain_full_disk(data_dir.absolute()):
            names = bus_keys.import_keys(bus_keys.key_directory(data_dir.absolute()), text)
    echo(f"{', '.join(names)} are now trusted")


def _announce_keys(
    data_dir: Path, config: Any, about: Collection[str], request: Any, record: Callable[[], object] | None
) -> None:
    """Send new or revoked keys to the other machines of a running cluster, and print the unreachable machines.

    `record` enters the change of control-plane nodes in the roster. The keys are also sent directly, because that needs
    no quorum.
    """
    from kubus.api.addresses import bus_endpoints
    from kubus.cluster.keys import key_distribution
    from kubus.cluster.keys.machine_bundle import is_control_plane_node
    from kubus.cluster.placement import has_roster, local_nodes
    from kubus.cluster.up.records import recorded_local_nodes
    from kubus.runtime.supervisor.datadir import lock_holder_pid

    if not lock_holder_pid(data_dir) or not bus_endpoints(config):
        return
    import asyncio

    from kubus.api.client import ApiClient
    from kubus.api.errors import ApiError
    from kubus.bus import BusError
    from kubus.cli.running_cluster import default_sender_name
    from kubus.cluster.client.connection import load_actor_directory
    from kubus.cluster.client.identity import create_bus_client
    from kubus.cluster.nodes import machines
    from kubus.runtime.supervisor.rundir import find_run_dir

    here = recorded_local_nodes(data_dir)
    skipped = {*about, *local_nodes(config, here)}

    async def send_to_machines() -> dict[str, str]:
        with closing(create_bus_client(data_dir, config, here, default_sender_name())) as client:
            api = ApiClient(client, load_actor_directory(data_dir, find_run_dir(data_dir)).work_of_role("apiserver"))
            for node in about if request.keys else ():
                if not is_control_plane_node(config, node):
                    await machines.update_worker_keys(api, node, request.keys)
            actors = key_distribution.key_recipient_per_node(
                await key_distribution.endpoints_with_joined_nodes(api, config)
            )
            others = {name: where for name, where in actors.items() if name.partition("@")[2] not in skipped}
            return await key_distribution.send_keys(client, others, request)

    try:
        missed = asyncio.run(send_to_machines())
    except (ApiError, BusError) as error:
        fail(f"could not notify the other machines: {error}")
    is_recorded = record is not None and has_roster(config) and _try_to_record(record)
    outlook = ". It is told when it is back" if is_recorded else ""
    for name, fault in missed.items():
        echo(f"{name.partition('@')[2]} was not notified of the key change: {fault}{outlook}", err=True)


def _try_to_record(record: Callable[[], object]) -> bool:
    from kubus.bus import BusError
    from kubus.cluster.control_plane.members import NoLeaderError

    try:
        record()
    except (BusError, NoLeaderError, ValueError) as error:
        echo(f"The datastore has not recorded the change, so a machine that is down misses it: {error}", err=True)
        return False
    return True
