"""The machines, endpoints and networks of the cluster into which a chaos test injects faults."""

import os
import sys
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from kubus.api.addresses import DNS, dns_address, nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.api.simulated_nodes import kubelet_by_simulated_node
from kubus.bus import BusError, Client, Directory
from kubus.bus.address import node_of
from kubus.chaos.faults.links import Container
from kubus.chaos.faults.nodes import ContainerNode, IsolatedNode, NamespaceNode
from kubus.cluster.client.connection import load_actor_directory
from kubus.cluster.client.fork_safety import fork_lock
from kubus.cluster.client.machine import Machine
from kubus.cluster.client.machines import Machines
from kubus.cluster.client.method_calls import NotRunning
from kubus.cluster.node_network.desired_state import NodeNetworks, node_networks
from kubus.cluster.placement import actor_names, local_nodes
from kubus.cluster.redirection.redirection import Launch, Scope, lasting_redirection, unchanged_launch
from kubus.cluster.rootless import namespaces
from kubus.cluster.up.records import config_if_started, recorded_local_nodes
from kubus.runtime.supervisor.datadir import has_provider, lock_holder_pid
from kubus.runtime.supervisor.messages import LogRequest
from kubus.verdict import MAX_OUTPUT_LENGTH, last_lines

RECONNECT_TIMEOUT_S = 1.0  # a supervisor replaces its socket only if the file was deleted
MAX_LOG_LINES = 1000  # more than a verdict shows


async def _no_output(actor: str) -> str:
    return ""


@dataclass(frozen=True, slots=True)
class LocalClusterLayout:
    run_dir: Path
    apiservers: Sequence[str]  # endpoints of the local API servers
    addresses: Sequence[str] = ()  # the Pod, Service and node CIDRs
    networks: NodeNetworks | None = None  # the networks of nodes with `own_network`
    # command prefix that enters the supervisor's network namespace, if it differs from this one
    nsenter_prefix: Sequence[str] = ()
    launch: Callable[[], Launch] = field(default=unchanged_launch)  # for the user's code; raises OtherClusterError
    custom_roles: Collection[str] = ()
    read_output: Callable[[str], Awaitable[str]] = field(default=_no_output)  # returns the end of an actor's log
    kubelets: Mapping[str, str] = field(default_factory=dict)  # endpoints on any machine, for the config's Nodes
    machines: Sequence[Machine] = ()  # those whose actors can get faults, the nearest first
    omitted: Sequence[str] = ()  # the other machines, each with the reason
    nodes: Mapping[str, IsolatedNode] = field(default_factory=dict)
    network_pid: int = 0  # a process that has routes to the Pods, or 0 if this machine has none
    dns: tuple[str, str] | None = None  # the address of the cluster's DNS server, and its domain
    lock_dir: Path | None = None  # what all runs on this cluster lock, if that is not the run directory
    python: Sequence[str] = (sys.executable,)  # runs Python with Kubus where Services can be reached
    missing_roles: Collection[str] = ()  # of those that a rollout needs
    data_dir: Path | None = None  # None in a simulation

    async def is_running(self) -> bool:
        """Return whether the supervisor of this machine, or that of each container, is still there."""
        nearby = [machine for machine in self.machines if not machine.address]
        return all([await machine.client.reaches(machine.endpoint, RECONNECT_TIMEOUT_S) for machine in nearby])


async def discover_cluster_layout(client: Client, data_dir: Path, run_dir: Path) -> LocalClusterLayout:
    """Return the layout with the machines that respond. Raises BusError, and NotRunning if a container is down."""
    survey = await Machines(data_dir, run_dir, client, lambda: client).survey()
    machines = [each.machine for each in survey if each.status]
    omitted = [f"{each.machine.name}: {each.reason}" for each in survey if not each.status]
    read_output = partial(_read_log, machines)
    layout = replace(
        read_cluster_layout(data_dir, run_dir), machines=machines, omitted=omitted, read_output=read_output
    )
    if not has_provider(data_dir):
        rootless = namespaces.find_running(data_dir)
        if rootless and not namespaces.is_inside(data_dir):
            layout = replace(layout, addresses=())  # only its namespaces have routes to them
        return replace(layout, network_pid=rootless.pid if rootless else lock_holder_pid(data_dir))
    if omitted:
        raise NotRunning(omitted[0])
    nodes, python = _find_containers(data_dir)
    return replace(
        layout,
        addresses=(),  # the host has no route to them
        nodes=nodes,
        python=python,
        lock_dir=data_dir / "actors",  # each client has its own run directory
    )


def _find_containers(data_dir: Path) -> tuple[dict[str, IsolatedNode], Sequence[str]]:
    """Return the workers, and the command for Python beside a proxy. The control plane stays connected to the run."""
    with fork_lock:
        from kubus.cluster.provider import docker, layout, record, resources

    try:
        recorded = record.load(data_dir)
        running = resources.running_containers(recorded)
        containers = {
            each.name: Container(
                docker.command("exec", resources.require_running(running, each)),
                layout.address_of(recorded.subnet, each.number),
            )
            for each in recorded.machines
        }
        proxy = next((each for each in recorded.machines if each.has_role("proxy")), recorded.machines[0])
        python = docker.command("exec", "--interactive", resources.require_running(running, proxy), "python")
    except docker.ProviderError as error:
        raise NotRunning(str(error)) from error
    peer = containers[recorded.machines[0].name]
    workers = (each.name for each in recorded.machines if each.has_role("kubelet") and not each.is_control_plane)
    return {name: ContainerNode(name, recorded.data_dir, containers[name], peer) for name in workers}, python


def _launch_for(data_dir: Path) -> Launch:
    # `kubus` and `kubectl` are next to the interpreter, even if its virtual environment is not activated.
    path = os.pathsep.join((os.environ.get("PATH", os.defpath), str(Path(sys.executable).parent)))
    return lasting_redirection(data_dir, Scope.COMMAND).launch(os.environ | {"PATH": path})


def read_cluster_layout(data_dir: Path, run_dir: Path) -> LocalClusterLayout:
    config, here = config_if_started(data_dir), recorded_local_nodes(data_dir)
    assert config is not None, "a running cluster must have a saved config"
    network = config.network
    networks = node_networks(config, data_dir, local_nodes(config, here))
    prefix = namespaces.nsenter_prefix(data_dir) or _nsenter_prefix(lock_holder_pid(data_dir))
    return LocalClusterLayout(
        run_dir,
        Directory(run_dir, actor_names(config, here)).work_of_role("apiserver"),
        [cidr for cidr in (*network.pod_cidrs, *network.service_cidrs, network.node_cidr) if cidr],
        networks,
        prefix,
        partial(_launch_for, data_dir),
        {role for node in config.nodes.values() for role in node.actors},
        dns=(dns_address(config), network.domain) if nodes_of_role(config, DNS) else None,
        python=(*prefix, sys.executable),
        missing_roles=missing_roles(config),
        data_dir=data_dir,
        kubelets=kubelet_endpoints(config, load_actor_directory(data_dir, run_dir)),
        nodes={each.node: NamespaceNode(each.node, networks, prefix) for each in networks.nodes} if networks else {},
    )


def missing_roles(config: ClusterConfig) -> list[str]:
    """Return the roles that a rollout needs, and that the config lacks. Users may bring their own scheduler."""
    missing = [] if nodes_of_role(config, "controller-manager") else ["controller-manager"]
    return missing if config.pools or nodes_of_role(config, "kubelet") else [*missing, "kubelet"]


def kubelet_endpoints(config: ClusterConfig, directory: Directory) -> dict[str, str]:
    actors = {name: f"kubelet@{name}" for name in config.nodes}
    for name, node in config.nodes.items():
        if node.count > 1:
            actors |= kubelet_by_simulated_node(config, name, directory.names)
    return {node: directory.work(actor) for node, actor in actors.items()}


async def _read_log(machines: Sequence[Machine], actor: str) -> str:
    machine = next((each for each in machines if node_of(actor) in each.nodes), machines[0])
    end = b""
    try:
        async for lines in machine.read_log(LogRequest(actor, MAX_LOG_LINES)):
            end = (end + lines)[-MAX_OUTPUT_LENGTH:]
    except BusError as error:
        return f"(the log cannot be read: {error.message})"
    return last_lines(end.decode(errors="replace"))


def _nsenter_prefix(supervisor: int) -> Sequence[str]:
    """Return the `nsenter` prefix that runs a command in the network namespace of the cluster's processes."""
    theirs = Path(f"/proc/{supervisor}/ns/net")
    try:
        is_ours = os.path.samefile(theirs, "/proc/self/ns/net")
    except OSError:  # not Linux, or another user's process; then there are no node networks either
        is_ours = True
    return () if is_ours else ("nsenter", f"--net={theirs}")
