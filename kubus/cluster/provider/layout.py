"""Turns a config for one machine into machines with addresses and published ports. The functions are pure."""

import ipaddress
import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from kubus.api.addresses import DNS, MASTER_ROLES, PORTS_PER_NODE, nodes_of_role
from kubus.api.config import ClusterConfig, MountConfig, NodeConfig, PortMappingConfig
from kubus.api.machine.config_files import named_files, path_in_data_dir
from kubus.api.machine.state_inventory import ACTOR_MODULES, AUDIT_LOG, MANIFESTS
from kubus.cluster import exits
from kubus.cluster.keys.generation import bootstrap_node
from kubus.cluster.placement import is_multi_machine
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.record import Machine, Record

CONTROL_PLANE_LABEL = "node-role.kubernetes.io/control-plane"
API_PORT = 6443  # in the container that clients connect to, as in kind
INGRESS_PORTS = {80: 8080, 443: 8443}  # in the first worker, with the first choice on the host
FIRST_NUMBER = 2  # Docker may give the first address to the gateway
HOST_FILES = "/host"  # the directory of a container that has the copies of the host's code and manifests
# Has the sources of a node's `mounts`, as INDEX/HOST_PATH. `shared_files` never moves or deletes anything below it.
HOST_MOUNTS = "/var/cache/kubus/host-mounts"
ALL_ADDRESSES = "0.0.0.0"

PortChooser = Callable[[int], int]  # returns a free port of the host, from a first choice; 0 means any


class BindMount(NamedTuple):
    source: Path  # on the host
    target: str  # in the container
    is_read_only: bool


def unsupported_settings(config: ClusterConfig, data_dir: Path) -> list[str]:
    """Return the settings that cannot work in containers, each with the reason."""
    found = [
        f"nodes.{name}.runtime: the containers run containerd, not {node.runtime}"
        for name, node in config.nodes.items()
        if node.runtime != "containerd"
    ]
    if is_multi_machine(config):
        found.append("nodes.*.address: Kubus assigns the addresses of the containers")
    if config.network.serve_other_hosts:
        found.append("network.serve_other_hosts: Docker publishes only single ports; use a node's port_mappings")
    if config.pools:
        found.append("pools: a container cannot create containers; use `kubus node add`")
    if config.state.etcd or config.state.backend == "etcd":
        found.append("state: neither the etcd API nor an external etcd is connected to the containers")
    if config.takes_snapshots(is_service=False):
        found.append("snapshots: a purge would delete them with the containers; use `kubus snapshot save`")
    nodes = {name: _without_mounted_files(node) for name, node in config.nodes.items()}
    for file in named_files(replace(config, nodes=nodes), data_dir):
        is_in_volume = file.declaration is AUDIT_LOG and path_in_data_dir(file.path, data_dir)
        if file.declaration not in (ACTOR_MODULES, MANIFESTS) and not is_in_volume:
            found.append(f"{file.key}: the containers cannot see the files of this machine")
    return found


def _without_mounted_files(node: NodeConfig) -> NodeConfig:
    """Return a node's config without its mounts, and without the paths that those fill."""
    points = [Path(mount.node_path) for mount in node.mounts or ()]
    paths = {"resolv_conf": node.kubelet.resolv_conf, "pod_manifests": node.kubelet.pod_manifests}
    filled = {key: "" for key, path in paths.items() if path and any(point.is_relative_to(path) for point in points)}
    return replace(node, mounts=msgspec.UNSET, kubelet=replace(node.kubelet, **filled))


def require_supported(config: ClusterConfig, data_dir: Path) -> None:
    """Raises ProviderError."""
    if settings := unsupported_settings(config, data_dir):
        message = "\n  ".join(["the provider docker does not support these settings:", *settings])
        raise ProviderError(message, exits.BAD_CONFIG)


def group_nodes(config: ClusterConfig) -> list[list[str]]:
    """Return the nodes of each machine, beginning with the machine that bootstraps the cluster.

    Each node is a machine. But as in kind, a control plane without a kubelet shares the machine of a Node that is
    labelled as the control plane, because the two stand for one node. That Node is the last of its group.
    """
    kubelets = [name for name in nodes_of_role(config, "kubelet") if MASTER_ROLES.isdisjoint(config.nodes[name].roles)]
    hosts = [name for name in kubelets if CONTROL_PLANE_LABEL in config.nodes[name].labels]
    guests = [name for name in nodes_of_role(config, "apiserver") if "kubelet" not in config.nodes[name].roles]
    shared = dict(zip(guests, hosts, strict=False))
    groups = [
        [name, shared[name]] if name in shared else [name] for name in config.nodes if name not in shared.values()
    ]
    return sorted(groups, key=lambda group: bootstrap_node(config) not in group)


def address_of(subnet: str, number: int) -> str:
    return str(ipaddress.IPv4Network(subnet)[number])


def describe_subnet_conflict(config: ClusterConfig, subnet: str) -> str:
    """Return why the machines cannot have their addresses in the subnet that Docker has chosen, or ""."""
    network, pools = ipaddress.ip_network(subnet), "default-address-pools in Docker's daemon.json"
    for key, cidrs in (("pod_cidr", config.network.pod_cidrs), ("service_cidr", config.network.service_cidrs)):
        if any(network.overlaps(ipaddress.ip_network(cidr, strict=False)) for cidr in cidrs):
            return f"Docker's subnet {subnet} overlaps network.{key}; change {pools}, or that key in a new cluster"
    if FIRST_NUMBER + len(group_nodes(config)) >= network.num_addresses:
        return f"Docker's subnet {subnet} has too few addresses for the nodes; change {pools}"
    return ""


def client_actor(config: ClusterConfig) -> tuple[str, str]:
    """Return the role and the node of the actor whose port is published as the Kubernetes API."""
    role = "balancer" if nodes_of_role(config, "balancer") else "apiserver"
    return role, nodes_of_role(config, role)[0]


def plan_machines(
    config: ClusterConfig, subnet: str, api: PortMappingConfig, choose: PortChooser, existing: Sequence[Machine] = ()
) -> list[Machine]:
    """The `existing` machines keep their addresses, and their ports unless the config names others."""
    numbers = {machine.name: machine.number for machine in existing}
    named = {api.host_port, *(port.host_port for node in config.nodes.values() for port in node.port_mappings or ())}
    reusable = {
        (machine.name, replace(port, host_port=0)): port.host_port
        for machine in existing
        for port in machine.ports
        if port.host_port not in named
    }

    def publish(machine: str, port: PortMappingConfig, first_choice: int = 0) -> PortMappingConfig:
        return replace(port, host_port=port.host_port or reusable.pop((machine, port), 0) or choose(first_choice))

    machines: list[Machine] = []
    for position, group in enumerate(group_nodes(config), FIRST_NUMBER):
        name, number = group[-1], numbers.get(group[-1], position)
        ports = [publish(name, port) for node in group for port in config.nodes[node].port_mappings or ()]
        ports += [api] if client_actor(config)[1] in group else []
        machines.append(Machine(name, number, _nodes_of_machine(config, group, address_of(subnet, number)), ports))
    worker = next((machine for machine in machines if machine.has_role("kubelet")), None)
    if worker is not None and config.ingress_controller is not False:
        mapped = {port.node_port for port in worker.ports}
        worker.ports += [
            publish(worker.name, PortMappingConfig(at), first)
            for at, first in INGRESS_PORTS.items()
            if at not in mapped
        ]
    return machines


def _nodes_of_machine(config: ClusterConfig, group: Sequence[str], address: str) -> dict[str, NodeConfig]:
    """Each machine needs its own proxy, and with Pods its own DNS server, which nodes on one machine can share."""
    roles = {role for name in group for role in config.nodes[name].roles}
    needed = ["proxy", DNS] if "kubelet" in roles and nodes_of_role(config, DNS) else ["proxy"]
    return {
        name: replace(
            config.nodes[name],
            roles=config.nodes[name].roles + [role for role in needed if role not in roles and name == group[-1]],
            address=address,
            bus_port=NodeConfig().bus_port + PORTS_PER_NODE * (name != group[-1]),
            own_network=False,
            port_mappings=msgspec.UNSET,
            mounts=_mounts_in_container(config.nodes[name]) or msgspec.UNSET,
        )
        for name in group
    }


def _mounts_in_container(node: NodeConfig) -> list[MountConfig]:
    mounts = enumerate(node.mounts or ())
    return [
        replace(each, host_path=f"{HOST_MOUNTS}/{index}{os.path.normpath(each.host_path)}") for index, each in mounts
    ]


def bind_mounts(machine: Machine) -> list[BindMount]:
    """Return the paths of the host that a machine's container needs for the `mounts` of its node."""
    return [
        BindMount(
            Path("/", *Path(mount.host_path).relative_to(HOST_MOUNTS).parts[1:]), mount.host_path, mount.read_only
        )
        for node in machine.nodes.values()
        for mount in node.mounts or ()
    ]


def copied_paths(config: ClusterConfig) -> list[str]:
    """Return the paths of the host from which a container gets copies below HOST_FILES."""
    return [*(config.manifests or ()), *(config.python_path if config.uses_python_path else ())]


def config_for_containers(record: Record, machine: Machine | None = None) -> ClusterConfig:
    """Return the config of the initial machines, or of `machine`.

    Only an added machine itself has its node in the config. The first machine would generate other keys for it.
    """
    config, nodes = record.requested, {name: node for each in record.machines for name, node in each.nodes.items()}
    initial = [each for each in record.machines if each.name in record.initial_nodes]
    has_balancer = client_actor(config)[0] == "balancer"
    published = [record.api.host] if record.api and record.api.host != ALL_ADDRESSES else []
    names = [*config.apiserver.extra_names, *published, *(each.name for each in initial if config.kind_name)]
    return replace(
        config,
        nodes={name: nodes[name] for name in record.initial_nodes if name in nodes}
        | (machine.nodes if machine else {}),
        apiserver=replace(config.apiserver, bind=ALL_ADDRESSES, port=API_PORT + has_balancer, extra_names=names),
        balancer=replace(config.balancer, bind=ALL_ADDRESSES, port=API_PORT),
        network=replace(config.network, node_cidr=""),
        proxy=replace(config.proxy, localhost_ports=False),  # `kubus status` would list ports that the host lacks
        private_host_paths=True,  # puts the node's files into the volume, so that the container can be replaced
        python_path=[HOST_FILES + path for path in config.python_path] if config.uses_python_path else ["."],
        manifests=[HOST_FILES + path for path in config.manifests] if config.manifests else msgspec.UNSET,
    )


def config_for_clients(record: Record) -> ClusterConfig:
    """Return the cluster as the host's clients see it: all actors are local, and the API's port is in a file."""
    config = record.requested
    nodes = {name: replace(node, address="") for machine in record.machines for name, node in machine.nodes.items()}
    return replace(
        config, nodes=nodes, apiserver=replace(config.apiserver, port=0), balancer=replace(config.balancer, port=0)
    )
