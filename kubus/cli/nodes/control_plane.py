"""The steps of `kubus node` and `kubus bundle` that add and remove control-plane nodes. Each can be repeated."""

import asyncio
import contextlib
import os
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from pathlib import Path

from kubus import progress
from kubus.actors.state.messages import MemberListRequest
from kubus.api.addresses import supervisor_address
from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.errors import ApiError
from kubus.bus import BadKeys, BusError, Client, Directory
from kubus.bus.address import node_of, role_of, with_server_name
from kubus.cli.admin_lock import admin_lock
from kubus.cli.running_cluster import connect_to_machines, run_with_api_client, with_machines
from kubus.cli.shared_options import echo, exit_on_error, fail
from kubus.cluster.client.connection import create_async_client, load_actor_directory
from kubus.cluster.client.machine import Machine
from kubus.cluster.client.machines import Machines
from kubus.cluster.control_plane import growth, members, roster, roster_store
from kubus.cluster.control_plane.roster import Roster
from kubus.cluster.control_plane.roster_messages import AnnounceRosterRequest
from kubus.cluster.keys import machine_bundle
from kubus.cluster.nodes import machines, node_drain, removal
from kubus.cluster.provider import FORWARDED_VARIABLE
from kubus.cluster.up.records import recorded_local_nodes, running_config
from kubus.runtime.supervisor.datadir import lock_holder_pid
from kubus.runtime.supervisor.messages import ACTOR_STOP_PREFIX, HoldRequest
from kubus.runtime.supervisor.rundir import find_run_dir
from kubus.runtime.system.full_disk import explain_full_disk

LEADER_TIMEOUT_S = 10.0  # to find the datastore's leader and commit a change
ANNOUNCE_TIMEOUT_S = 60.0  # each machine has its own, shorter limit
CONNECT_TIMEOUT_S = 1.5
FAREWELL_TIMEOUT_S = 3.0  # short, because the revocation of the machine's keys waits for it
STOP_TIMEOUT_S = 15.0  # longer than a supervisor waits before it kills an actor
POLL_INTERVAL_S = 0.1
LEASE_HOLDERS = ("scheduler", "controller-manager")  # they need an API server to release their Leases


def add(data_dir: Path, name: str, address: str, like: str | None) -> bytes:
    """Make the cluster expect a control-plane node, and return its bundle. The caller holds the lock."""
    with exit_on_error(machines.JoinError, machine_bundle.BundleError, BadKeys, OSError):
        config = growth.with_new_master(running_config(data_dir), recorded_local_nodes(data_dir), name, address, like)
        _check_name_is_free(data_dir, name)
        run_with_api_client(data_dir, lambda api: machines.check_address_is_free(api, name, config.nodes[name]))
        former = roster_store.public_keys(data_dir, name).values()
        with explain_full_disk(data_dir):
            bundle = machine_bundle.create_bundle(data_dir, config, [name], replace=True, join=True)
    with exit_on_error(members.NoLeaderError, BusError, ValueError):
        missed = enter(data_dir, config, {name: former})
    print_missed({node: reason for node, reason in missed.items() if node != name})  # it has yet to start
    return bundle


def _check_name_is_free(data_dir: Path, name: str) -> None:
    async def is_in_use(client: Client, directory: Directory) -> bool:
        api = ApiClient(client, directory.work_of_role("apiserver"))
        if await machines.find_node(api, name) is not None or await _is_member(client, directory, name):
            return True
        actors = (
            [] if f"state@{name}" in directory.remote else [each for each in directory.remote if node_of(each) == name]
        )
        return bool(actors) and await client.reaches(directory.work(actors[0]), CONNECT_TIMEOUT_S)

    with exit_on_error(members.NoLeaderError, BusError, ApiError):
        if _run(data_dir, is_in_use):
            fail(f"node {name} already exists; remove it first with `kubus node remove {name}`")


def check_quorum_without(data_dir: Path, nodes: Collection[str]) -> None:
    """Exit if the datastore works, and would stop without these nodes, whose keys are about to be replaced."""

    async def is_needed(client: Client, directory: Directory) -> bool:
        endpoints = roster_store.member_endpoints(directory)
        try:
            listed = await members.call_leader(client, endpoints, MemberListRequest(), within_s=CONNECT_TIMEOUT_S)
        except members.NoLeaderError, BusError:  # replacing keys is a step of the repair
            return False
        voters = [each for each in listed.members if each.votes]
        return 2 * sum(each.is_active and node_of(each.name) not in nodes for each in voters) <= len(voters)

    if lock_holder_pid(data_dir) and _run(data_dir, is_needed):
        fail(f"the datastore's quorum needs {', '.join(nodes)}, which is running; remove it from the datastore first")


def check_removal(data_dir: Path, name: str) -> None:
    if FORWARDED_VARIABLE in os.environ:
        fail(f"{name} is a control-plane node, and a cluster in containers keeps those; see `kubus member remove`")
    with exit_on_error(machines.JoinError):
        growth.check_removal(running_config(data_dir), recorded_local_nodes(data_dir), name)


def remove(data_dir: Path, name: str, *, force: bool, timeout_s: float) -> None:
    """Drain a control-plane node, take it out of the datastore, stop it, and revoke its keys."""
    config = running_config(data_dir)
    with exit_on_error(node_drain.DrainError, removal.RemovalError):
        run_with_api_client(
            data_dir,
            lambda api: removal.drain_for_removal(
                api, name, is_fenced=False, force=force, within_s=timeout_s, report=echo
            ),
        )
    with admin_lock(data_dir), exit_on_error(members.NoLeaderError, BusError, ValueError):
        check_removal(data_dir, name)  # again, because another command may have removed the other node of a role
        _run(data_dir, lambda client, directory: _remove_member(client, directory, name))
        with progress.waiting(f"Waiting for the actors of {name} to stop"), connect_to_machines(data_dir) as cluster:
            with_machines(cluster, lambda found: _stop_actors(found, name))
        if "kubelet" in config.nodes[name].roles:
            run_with_api_client(data_dir, lambda api: machines.unregister_worker(api, name, (), time.time()))
        print_missed(strike(data_dir, config, [name], tells_them=True))  # last, because the config then lacks the node
    if config.manifests and not running_config(data_dir).manifests:
        echo(f"The config's manifests were applied by {name}. No machine applies them at its start any more.", err=True)


async def _is_member(client: Client, directory: Directory, node: str) -> bool:
    endpoints = roster_store.member_endpoints(directory)
    listed = await members.call_leader(client, endpoints, MemberListRequest(), within_s=LEADER_TIMEOUT_S)
    return any(member.name == f"state@{node}" for member in listed.members)


async def _remove_member(client: Client, directory: Directory, node: str) -> None:
    if await _is_member(client, directory, node):
        endpoints = roster_store.member_endpoints(directory)
        with progress.waiting(f"Waiting for the datastore to remove state@{node}"):
            await members.remove_member(client, endpoints, f"state@{node}", within_s=LEADER_TIMEOUT_S)


async def _stop_actors(found: Machines, node: str) -> None:
    """While its keys are valid, a node can hand over its Leases and its clients. A lost one has nothing to stop."""
    with contextlib.suppress(BusError, TimeoutError):  # the revocation that follows ends its part all the same
        if (machine := await found.of_node(node)) is None:
            return
        names = [child.name for child in (await found.status_of(machine)).actors if child.node == node]
        for group in ([name for name in names if role_of(name) in LEASE_HOLDERS], names):
            for name in group:
                await machine.request(HoldRequest(ACTOR_STOP_PREFIX + name, (name,), reason=f"{node} was removed"))
            async with asyncio.timeout(STOP_TIMEOUT_S):
                while any(child.pid and child.name in group for child in (await machine.processes()).actors):  # noqa: ASYNC110
                    await asyncio.sleep(POLL_INTERVAL_S)


def enter(data_dir: Path, config: ClusterConfig, former_keys: Mapping[str, Collection[str]]) -> dict[str, str]:
    """Enter nodes with their keys on this machine. Return as `_publish`. Raises NoLeaderError, BusError, ValueError."""
    keys = {name: roster_store.public_keys(data_dir, name) for name in former_keys}

    def change(current: Roster) -> Roster:
        for name, former in former_keys.items():
            current = roster.with_master(current, name, config.nodes[name], keys[name], former)
        return current

    return _publish(data_dir, change)


def strike(
    data_dir: Path, config: ClusterConfig, names: Collection[str], *, tells_them: bool = False
) -> dict[str, str]:
    """Mark nodes as removed. Return as `_publish`. Raises NoLeaderError, BusError or ValueError."""
    keys = {name: roster_store.public_keys(data_dir, name).values() for name in names}

    def change(current: Roster) -> Roster:
        for name in names:
            node = config.nodes.get(name) or current.masters[name].node
            current = roster.without_master(current, name, node, keys[name])
        return current

    return _publish(data_dir, change, {name: config.nodes[name] for name in names if tells_them})


def _publish(
    data_dir: Path, change: Callable[[Roster], Roster], leaving: Mapping[str, NodeConfig] | None = None
) -> dict[str, str]:
    """Change the roster and tell all machines. Return why each of those that have not confirmed it has not.

    The machines of the `leaving` nodes are told first, because they are out of reach once their keys are revoked.
    """

    async def publish(client: Client, directory: Directory) -> dict[str, str]:
        endpoints = roster_store.member_endpoints(directory)
        addresses = filter(None, (supervisor_address(name, node) for name, node in (leaving or {}).items()))
        supervisors = [with_server_name(f"tcp://{address}", actor) for address, actor in addresses]
        reached = [each for each in supervisors if await client.reaches(each, CONNECT_TIMEOUT_S)]
        stored = await roster_store.change_roster(client, endpoints, change, within_s=LEADER_TIMEOUT_S)
        for endpoint in reached:
            with contextlib.suppress(BusError):  # it may stop before it replies; otherwise, its next offer tells it
                await client.request(endpoint, AnnounceRosterRequest(stored), timeout_s=FAREWELL_TIMEOUT_S)
        supervisor = Machine.local(client, directory.run_dir)
        return dict((await supervisor.request(AnnounceRosterRequest(stored), ANNOUNCE_TIMEOUT_S)).reasons)

    return _run(data_dir, publish, "Waiting for all machines to learn of the change")


def print_missed(reasons: Mapping[str, str]) -> None:
    for line in roster.describe_missed(reasons):
        echo(line, err=True)


def _run[Result](
    data_dir: Path, work: Callable[[Client, Directory], Awaitable[Result]], title: str = "Waiting for the cluster"
) -> Result:
    async def run() -> Result:
        with contextlib.closing(create_async_client(data_dir)) as client:
            return await work(client, load_actor_directory(data_dir, find_run_dir(data_dir)))

    with progress.waiting(title):
        return asyncio.run(run())
