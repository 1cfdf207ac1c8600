"""Derives the config of a copy from the original's."""

from dataclasses import replace as replace_fields
from pathlib import Path

import msgspec
from msgspec.structs import replace

from kubus.api.config import ClusterConfig
from kubus.api.machine.config_files import named_files, path_in_data_dir
from kubus.api.machine.network import instance_id
from kubus.api.machine.state_inventory import Use
from kubus.cluster.compose import uses_docker
from kubus.cluster.fork import addresses
from kubus.cluster.fork.addresses import AddressMap
from kubus.cluster.fork.barrier import describe_original
from kubus.cluster.machine.collisions import networks_in_use
from kubus.cluster.machine.simulate import has_real_nodes
from kubus.cluster.placement import is_multi_machine
from kubus.cluster.up import free_settings
from kubus.cluster.up.free_settings import PortAndCidrReservations

CIDR_KEYS = (("network", "pod_cidr"), ("network", "service_cidr"))


def why_unsupported(config: ClusterConfig, source: Path) -> str:
    """Return why a copy of this cluster could not be separated from the original, or an empty string."""
    nodes = [*config.nodes.values(), *(pool.node for pool in config.pools.values())]
    if is_multi_machine(config):
        return "its nodes have addresses, so it can span several machines"
    if any(pool.hook for pool in config.pools.values()):
        return "a node pool has a hook, so both clusters would manage the same machines"
    if config.state.backend == "etcd":
        return "it stores its objects in an external etcd, to which both clusters would write"
    if any(map(uses_docker, nodes)):
        return "it has a Docker node, so both clusters would use and delete the same images"
    if any(node.containerd_socket for node in nodes):
        return "a node uses an external containerd, in which both clusters would manage the same Pods"
    for path, _, declaration in named_files(config, source):
        if declaration.use is Use.SOCKET and path_in_data_dir(path, source):
            return f"its config names the socket {path}, which is deleted with the original; move the socket"
    return ""


def choose_address_map(
    config: ClusterConfig, target: Path, reservations: PortAndCidrReservations, *, is_rootless: bool
) -> AddressMap:
    """Return the networks and node ports of the copy. Raises NoFreeRangeError.

    Simulated nodes use neither. A rootless cluster has its own network namespace, and shares only localhost's ports.
    """
    if not has_real_nodes(config):
        return AddressMap()
    others = [each for each in free_settings.configs_of_other_clusters(target) if has_real_nodes(each)]
    offset = addresses.choose_node_port_offset(config, others, reservations.reserve)
    if is_rootless:
        return AddressMap(node_port_offset=offset)
    instance = instance_id(target)
    taken = [*networks_in_use(instance), *(network for each in others for network in addresses.networks_of(each))]
    networks = addresses.choose_networks(config, taken, instance, reservations.reserve)
    return replace_fields(networks, node_port_offset=offset)


def config_for_copy(
    config: ClusterConfig, moved: AddressMap, target: Path, reservations: PortAndCidrReservations
) -> ClusterConfig:
    """Return the copy's config, which has free ports and writes to no file of the original.

    The restore has already moved the paths in `config` to the copy's data directory.
    """
    copy = with_addresses(config, moved)
    copy = _without_unforked_settings(copy)
    if has_real_nodes(config):
        copy = replace(copy, network=replace(copy.network, serve_other_hosts=False))
    if moved.networks:  # otherwise the copy has no real nodes, or its own network namespace
        copy = replace(copy, original=describe_original(config))
    return free_settings.with_free_ports_and_cidrs(
        copy, CIDR_KEYS, target, reservations, lambda message: None, beside=config
    )


def with_addresses(config: ClusterConfig, moved: AddressMap) -> ClusterConfig:
    """Return the config with the copy's networks, node ports and load balancer addresses."""
    copy = msgspec.convert(moved.translate(msgspec.json.decode(msgspec.json.encode(config))), ClusterConfig)
    ports = addresses.node_port_range(config)
    network = replace(
        copy.network,
        pod_cidr=",".join(moved.translate(list(config.network.pod_cidrs))),
        service_cidr=",".join(moved.translate(list(config.network.service_cidrs))),
        node_ports=f"{ports[0] + moved.node_port_offset}-{ports[-1] + moved.node_port_offset}",
        bridge="",
    )
    pool = list(moved.load_balancer_pool) or copy.load_balancer.addresses
    return replace(copy, network=network, load_balancer=replace(copy.load_balancer, addresses=pool))


def _without_unforked_settings(config: ClusterConfig) -> ClusterConfig:
    audit = config.apiserver.audit
    apiserver = replace(config.apiserver, audit=replace(audit, log_file="") if audit else None)
    nodes = {name: replace(node, port_mappings=msgspec.UNSET) for name, node in config.nodes.items()}
    return replace(config, nodes=nodes, apiserver=apiserver, snapshots=msgspec.UNSET, manifests=msgspec.UNSET)


def config_warnings(config: ClusterConfig, data_dir: Path) -> list[str]:
    """Return the settings that the copy omits, and the files that both clusters read."""
    files = {
        file.path
        for file in named_files(_without_unforked_settings(config), data_dir)
        if file.declaration.role and not path_in_data_dir(file.path, data_dir)
    }
    warnings = [f"both clusters use {path}, which the config names" for path in sorted(files)]
    if config.snapshots and config.snapshots.enabled:
        warnings.append("the copy takes no scheduled snapshots")
    if any(node.port_mappings for node in config.nodes.values()):
        warnings.append("the copy's nodes have no port mappings")
    if config.network.serve_other_hosts:
        warnings.append("the copy does not serve other hosts")
    if config.manifests:
        warnings.append("the copy does not apply the config's manifests when it starts")
    return warnings
