"""Turns a cluster config into the specifications of the processes that Kubus' process supervisor runs.

Each spec's `after` sets the start order. An API server waits for a datastore member, all other actors wait for an API
server, and a kubelet also waits for its containerd. Start deadlines allow for a long log replay or a cold disk. Actors
on other machines contribute only their addresses.
"""

import functools
import os
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec

from kubus.api.addresses import BALANCER, NAME_SERVER_PORT, bus_endpoints, nodes_gateway, processes_of, roles_of
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.simulated_nodes import additional_kubelet_processes
from kubus.bus.address import node_of, role_of
from kubus.cluster.keys import bus_keys
from kubus.cluster.node_namespaces.selection import has_namespaces
from kubus.cluster.node_namespaces.selection import needs_containerd as needs_containerd
from kubus.cluster.node_network.desired_state import namespace_path
from kubus.cluster.placement import actor_names, local_nodes
from kubus.containerd.paths import containerd_paths
from kubus.runtime.forkserver.messages import PrivilegeDropSpec, SandboxSpec
from kubus.runtime.supervisor.spec import ActorLaunchSpec, ChildSpec, CommandLaunchSpec
from kubus.runtime.system.capacity import usable_cores


def assign_network_namespaces(specs: Sequence[ChildSpec], config: ClusterConfig, data_dir: Path) -> list[ChildSpec]:
    """Return the specs with their network namespaces, and with the TCP endpoints of actors in other namespaces.

    Unix sockets work across namespaces, but actors in different namespaces use TCP so that a link failure partitions
    them. A balancer stays in the host namespace with its clients.
    """
    endpoints = bus_endpoints(config)
    networks = {name: _network_namespace_node(config, role_of(name), node_of(name)) for name in endpoints}
    made = []
    for spec in specs:
        own, launch = _network_namespace_node(config, spec.role, spec.node), spec.launch
        if isinstance(launch, ActorLaunchSpec):
            remote = {name: sockets for name, sockets in endpoints.items() if networks[name] != own}
            launch = msgspec.structs.replace(launch, remote=remote)
        namespace = str(namespace_path(data_dir, own)) if own else ""
        made.append(msgspec.structs.replace(spec, launch=launch, network_namespace=namespace))
    return made


def _network_namespace_node(config: ClusterConfig, role: str, node: str) -> str:
    """Return the node in whose network namespace an actor runs, or an empty string for the host's namespace."""
    return node if config.nodes[node].own_network and role != BALANCER else ""


ACTOR_CLASS_BY_ROLE = {
    "state": "kubus.actors.state.actor:StateActor",
    "apiserver": "kubus.actors.apiserver.actor:ApiServerActor",
    "scheduler": "kubus.actors.scheduler.actor:SchedulerActor",
    "controller-manager": "kubus.actors.controller_manager.actor:ControllerManagerActor",
    "kubelet": "kubus.actors.kubelet.actor:KubeletActor",
    "proxy": "kubus.actors.proxy.actor:ProxyActor",
    "balancer": "kubus.actors.balancer.actor:BalancerActor",
    "dns": "kubus.actors.dns.actor:DnsActor",
}
# Runs custom actors. Only their processes import the user's module, at each start.
CUSTOM_ACTOR_ENTRY_POINT = "kubus.own_actor:create_custom_actor"
KUBELET, CONTAINERD_DRIVER = "kubus.actors.kubelet.actor", "kubus.actors.kubelet.containerd.driver"
CONTAINERD = "containerd"  # the role of a node's containerd, which is supervised but is not an actor
CONTAINERD_HEALTH_METHOD = "/runtime.v1.RuntimeService/Version"  # reads no file, so a slow disk does not delay it

# These roles need no root privileges. The others create containers and networks.
UNPRIVILEGED_ROLES = frozenset({"state", "apiserver", "scheduler", "controller-manager", "balancer", "dns"})

FIRST_UNPRIVILEGED_PORT = 1024  # binding a lower port requires CAP_NET_BIND_SERVICE

START_DEADLINE_S = {"state": 600.0, "apiserver": 120.0, CONTAINERD: 60.0}  # a state actor may replay a long log
DEFAULT_START_DEADLINE_S = 60.0
STOP_DEADLINE_S = 10.0  # in addition to a kubelet's shutdown grace period


@dataclass(frozen=True)
class MachineProcesses:
    """The specs and endpoints of the processes that run on this machine. `setup_steps` must run before they start."""

    specs: list[ChildSpec]
    actors: list[str]  # actor names on all machines
    remote: dict[str, dict[str, str]]  # endpoints of the actors on other machines
    listen: dict[str, dict[str, str]]  # endpoints at which other machines reach the local actors
    keys_dir: Path | None  # directory of the CURVE keys; None in a single-machine cluster
    preload: tuple[str, ...]
    privilege_drop: PrivilegeDropSpec | None = None  # the privilege drop for unprivileged roles
    custom_users: dict[str, int] = field(default_factory=dict)  # user IDs of the confined custom roles


def compose(
    config: ClusterConfig,
    data_dir: Path,
    run_dir: Path,
    here: Collection[str] = (),
    privilege_drop: PrivilegeDropSpec | None = None,
    cores: int = 0,
) -> MachineProcesses:
    """Return the processes to run for the nodes in `here`, or for all nodes.

    `privilege_drop` has the user and capabilities for the roles that do not need root. `cores` limits the
    kubelet processes of simulated nodes, and defaults to those of this machine.
    """
    plain = msgspec.to_builtins(config)
    local = actor_names(config, here)
    specs: list[ChildSpec] = []
    cores, more_kubelets = cores or usable_cores(), []
    for name, node in local_nodes(config, here).items():
        if needs_containerd(node):
            specs.append(_containerd_spec(config, data_dir, run_dir, name))
        settings: dict[str, Any] = {"cluster": plain, "node": plain["nodes"][name]}
        additional = additional_kubelet_processes(config, name, cores)
        if additional:
            settings["additional_kubelets"] = additional
        for role in roles_of(node):
            first, *others = [
                _actor_spec(actor, role, name, node, settings, local) for actor in processes_of(config, role, name)
            ]
            specs += [first, *(msgspec.structs.replace(other, after=(first.name,)) for other in others)]
        specs += [_actor_spec(actor, "kubelet", name, node, settings, local) for actor in additional]
        more_kubelets += additional
    if nodes_gateway(config):
        specs = assign_network_namespaces(specs, config, data_dir)
    specs = [_inside_node(spec, config, data_dir) for spec in specs]
    if privilege_drop is not None:
        specs = [_with_dropped_privileges(spec, config, privilege_drop) for spec in specs]
    endpoints = bus_endpoints(config)
    return MachineProcesses(
        _sort_by_start_order(specs),
        [name for name in actor_names(config) if name in local or _is_first_process_of_component(name)] + more_kubelets,
        remote={name: sockets for name, sockets in endpoints.items() if name not in local},
        listen={name: sockets for name, sockets in endpoints.items() if name in local},
        keys_dir=bus_keys.key_directory(data_dir) if endpoints else None,
        preload=modules_to_preload(config, here),
        privilege_drop=privilege_drop,
    )


def _inside_node(spec: ChildSpec, config: ClusterConfig, data_dir: Path) -> ChildSpec:
    """Return the spec of a kubelet or containerd with the mount and UTS namespaces of its node, if that has any."""
    if spec.role not in ("kubelet", CONTAINERD) or not has_namespaces(config, data_dir, spec.node):
        return spec
    return msgspec.structs.replace(spec, init_record=str(containerd_paths(data_dir, spec.node).init_record))


def _is_first_process_of_component(name: str) -> bool:
    """Return whether a name is that of a component's first process: `apiserver@m1`, but not `apiserver@m1.2`."""
    return name.partition("@")[2] == node_of(name)


def modules_to_preload(config: ClusterConfig, here: Collection[str] = ()) -> tuple[str, ...]:
    """Return the modules for the fork server to import, in the order in which children need them."""
    nodes = [*local_nodes(config, here).values(), *(pool.node for pool in config.pools.values() if not pool.hook)]
    roles = {role for node in nodes for role in node.roles}
    # The scheduler is slow to import and quick to start, so it is imported while the nodes register.
    ordered = sorted(ACTOR_CLASS_BY_ROLE, key=lambda role: role == "scheduler")
    modules = [ACTOR_CLASS_BY_ROLE[role].partition(":")[0] for role in ordered if role in roles]
    if any("kubelet" in node.roles and node.runtime == CONTAINERD for node in nodes):
        modules.insert(modules.index(KUBELET), CONTAINERD_DRIVER)  # that kubelet imports it at startup
    if any(node.actors for node in nodes):
        modules.append(CUSTOM_ACTOR_ENTRY_POINT.partition(":")[0])
    return ("kubus.runtime.actor", *modules)


def setup_steps(config: ClusterConfig, data_dir: Path, here: Collection[str] = ()) -> list[Callable[[], Any]]:
    """Return the setup functions that must run before the Kubus components on this machine start."""
    nodes = [name for name, node in local_nodes(config, here).items() if needs_containerd(node)]
    existing = {node.containerd_socket for node in local_nodes(config, here).values() if "kubelet" in node.roles}
    work: list[Callable[[], Any]] = [
        functools.partial(_check_external_containerd, socket) for socket in sorted(existing - {""})
    ]
    inside = [name for name in nodes if has_namespaces(config, data_dir, name)]
    work += [functools.partial(_create_node_identity, data_dir, name) for name in inside]
    work += [functools.partial(_prepare_containerd, config, data_dir, name) for name in nodes]
    work += [
        functools.partial(_prepare_docker, data_dir, name, node.docker_socket or "")
        for name, node in local_nodes(config, here).items()
        if uses_docker(node)
    ]
    if nodes_gateway(config):
        work.append(functools.partial(_create_node_networks, config, data_dir, nodes))
    if inside:
        work.append(functools.partial(_start_node_namespaces, config, data_dir, inside))
    return [*work, functools.partial(_build_builtin_images, data_dir)] if work else []


def uses_docker(node: NodeConfig) -> bool:
    """Return whether this node runs its Pods in a Docker daemon."""
    return "kubelet" in node.roles and node.runtime == "docker"


def _actor_spec(
    actor: str, role: str, name: str, node: NodeConfig, settings: dict[str, Any], local: list[str]
) -> ChildSpec:
    after: list[str] = []
    if role == "apiserver":
        after = _nearest_actor_of_role("state", name, local)
    elif role != "state":
        after = _nearest_actor_of_role("apiserver", name, local)
    if role == "kubelet" and needs_containerd(node):
        after = [*after, f"{CONTAINERD}@{name}"]
    module = node.actors.get(role, "").partition(":")[0]
    sandbox = SandboxSpec(module, tuple(settings["cluster"]["python_path"])) if module else None
    return ChildSpec(
        name=actor,
        role=role,
        node=name,
        launch=ActorLaunchSpec(ACTOR_CLASS_BY_ROLE.get(role, CUSTOM_ACTOR_ENTRY_POINT), settings, sandbox=sandbox),
        after=tuple(after),
        start_deadline_s=START_DEADLINE_S.get(role, DEFAULT_START_DEADLINE_S),
        stop_deadline_s=STOP_DEADLINE_S + (node.kubelet.shutdown_s if role == "kubelet" else 0.0),
    )


def _with_dropped_privileges(spec: ChildSpec, config: ClusterConfig, privilege_drop: PrivilegeDropSpec) -> ChildSpec:
    """Return an actor's process spec with root privileges dropped, unless its role needs root."""
    if spec.role not in UNPRIVILEGED_ROLES:
        return spec
    assert isinstance(spec.launch, ActorLaunchSpec), "only actors can drop privileges, not external programs"
    low_ports = any(0 < port < FIRST_UNPRIVILEGED_PORT for port in _listen_ports(spec, config))
    plugins = config.scheduler.plugins if config.scheduler and spec.role == "scheduler" else {}
    modules = tuple(target.partition(":")[0] for target in plugins.values())
    own = msgspec.structs.replace(privilege_drop, low_ports=low_ports, user_modules=modules)
    return msgspec.structs.replace(spec, launch=msgspec.structs.replace(spec.launch, restraint=own))


def _listen_ports(spec: ChildSpec, config: ClusterConfig) -> list[int]:
    own = {
        "state": config.state.etcd.port if config.state.etcd is not None else 0,
        "apiserver": config.apiserver.port,
        "balancer": config.balancer.port,
        "dns": NAME_SERVER_PORT,
    }
    return [own.get(spec.role, 0), config.nodes[spec.node].bus_port]


def _containerd_spec(config: ClusterConfig, data_dir: Path, run_dir: Path, node: str) -> ChildSpec:
    child = _containerd_launch_settings(config, data_dir, run_dir, node)
    command = [os.fspath(word) for word in child["command"]]
    launch = CommandLaunchSpec(command, os.fspath(child["socket"]), child["env"], grpc_method=CONTAINERD_HEALTH_METHOD)
    name = f"{CONTAINERD}@{node}"
    return ChildSpec(name, CONTAINERD, node, launch, start_deadline_s=START_DEADLINE_S[CONTAINERD])


def _prepare_containerd(config: ClusterConfig, data_dir: Path, node: str) -> None:
    _containerd_launch_settings(config, data_dir, data_dir / "run", node)["prepare"]()


def _prepare_docker(data_dir: Path, node: str, socket: str) -> None:
    from kubus.actors.kubelet.docker.daemon import prepare_node

    prepare_node(data_dir, node, socket)


def _create_node_networks(config: ClusterConfig, data_dir: Path, nodes: Collection[str]) -> None:
    from kubus.cluster.node_network import desired_state, kernel

    if (networks := desired_state.node_networks(config, data_dir, nodes)) is not None:
        kernel.ensure_node_networks(networks)


def _create_node_identity(data_dir: Path, node: str) -> None:
    from kubus.cluster.node_namespaces.lifecycle import create_identity

    create_identity(data_dir, node)


def _start_node_namespaces(config: ClusterConfig, data_dir: Path, nodes: Collection[str]) -> None:
    from kubus.cluster.node_namespaces.lifecycle import ensure_all_namespaces

    ensure_all_namespaces(config, data_dir, nodes)


def _check_external_containerd(socket: str) -> None:
    from kubus.actors.kubelet.containerd.child import check_external_containerd

    check_external_containerd(Path(socket))


def _containerd_launch_settings(config: ClusterConfig, data_dir: Path, run_dir: Path, node: str) -> dict[str, Any]:
    # Imported lazily, because a machine without containerd does not need it.
    from kubus.actors.kubelet.containerd.child import containerd_process_spec

    return containerd_process_spec(data_dir, run_dir, node, config)


def _build_builtin_images(data_dir: Path) -> None:
    from kubus.node.images.builtin import build_builtin_archives

    build_builtin_archives(data_dir / "cache" / "images")


def _nearest_actor_of_role(role: str, node: str, names: list[str]) -> list[str]:
    """Return the component of a role that a node waits for at startup: its own, or else the first on this machine.

    The result has all processes of that component, because a client would fail over from one that is still starting.
    """
    found = [name for name in names if role_of(name) == role]
    if not found:
        return []
    first = f"{role}@{node}" if f"{role}@{node}" in found else found[0]
    return [name for name in found if first in (name, f"{role}@{node_of(name)}")]


def _sort_by_start_order(specs: list[ChildSpec]) -> list[ChildSpec]:
    """Sort process specs so that the supervisor starts each process before those that depend on it."""
    depth: dict[str, int] = {}
    waiting = list(specs)
    while waiting:
        for spec in list(waiting):
            if all(needed in depth for needed in spec.after):
                depth[spec.name] = 1 + max((depth[needed] for needed in spec.after), default=-1)
                waiting.remove(spec)
    return sorted(specs, key=lambda spec: (depth[spec.name], spec.role == CONTAINERD))
