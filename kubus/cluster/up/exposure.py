"""Chooses whether a cluster serves other hosts, and describes the result for `kubus status`."""

from collections.abc import Collection
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import UNSET
from msgspec.structs import replace

from kubus.api.addresses import has_public_pool, is_loopback, serves_all_hosts
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cluster.machine.simulate import has_real_nodes
from kubus.cluster.placement import is_multi_machine
from kubus.path_checks import path_exists
from kubus.runtime.supervisor.datadir import ROOTLESS_DIR, has_provider

if TYPE_CHECKING:
    from kubus.runtime.config import KeyPath


def with_exposure(config: ClusterConfig, existing: ClusterConfig | None) -> ClusterConfig:
    """Return the config to record for a new cluster, or for the one that was last recorded as `existing`.

    A cluster whose record lacks `serve_other_hosts` may have clients on other hosts, so it continues to serve them.
    """
    if existing is not None and config.original is UNSET:
        config = replace(config, original=existing.original)
    if config.network.serve_other_hosts is not UNSET or is_multi_machine(config) or not has_real_nodes(config):
        return config
    if existing is not None and existing.network.serve_other_hosts is UNSET and has_real_nodes(existing):
        return config
    return replace(config, network=replace(config.network, serve_other_hosts=False))


def kept_closed(saved: ClusterConfig, set_keys: Collection[KeyPath], present: ClusterConfig | None) -> ClusterConfig:
    """Return the config for a restore, which opens a closed cluster only if the user sets that key."""
    if present is None:
        return saved
    saved = without_closed_ports(saved, present, set_keys)
    if has_public_pool(saved) and not has_public_pool(present) and ("load_balancer", "addresses") not in set_keys:
        saved = replace(saved, load_balancer=present.load_balancer)
    if serves_all_hosts(present) or ("network", "serve_other_hosts") in set_keys:
        return saved
    return replace(saved, network=replace(saved.network, serve_other_hosts=False))


def without_closed_ports(
    saved: ClusterConfig, present: ClusterConfig, set_keys: Collection[KeyPath] = ()
) -> ClusterConfig:
    """Return the saved config with only the port mappings that still exist. An API that is on loopback stays there."""
    nodes = dict(saved.nodes)
    for name, node in saved.nodes.items():
        if node.port_mappings and ("nodes", name, "port_mappings") not in set_keys:
            wanted = {(port.node_port, port.protocol) for port in node.port_mappings}
            existing = present.nodes.get(name, NodeConfig()).port_mappings or ()
            kept = [port for port in existing if (port.node_port, port.protocol) in wanted]
            nodes[name] = replace(node, port_mappings=kept or UNSET)
    config = replace(saved, nodes=nodes)
    for key in () if is_multi_machine(saved) or is_multi_machine(present) else ("apiserver", "balancer"):
        if is_loopback(bind := getattr(present, key).bind) and (key, "bind") not in set_keys:
            config = replace(config, **{key: replace(getattr(config, key), bind=bind)})
    return config


def describe_exposure(config: ClusterConfig, data_dir: Path) -> str:
    """Return what other hosts can reach. A rootless cluster, or one in containers, never serves all ports."""
    if not has_real_nodes(config):
        return ""
    is_rootless = path_exists(data_dir / ROOTLESS_DIR)
    is_confined = is_rootless or has_provider(data_dir)
    if has_provider(data_dir):
        from kubus.cluster.provider import record

        mappings = {machine.name: machine.ports for machine in record.load(data_dir).machines}
    else:
        mappings = {name: node.port_mappings or [] for name, node in config.nodes.items()}
    if serves_all_hosts(config) and not is_confined:
        if is_multi_machine(config):
            cause = "the nodes have addresses"
        elif config.network.serve_other_hosts:
            cause = "network.serve_other_hosts is true"
        else:
            cause = "the cluster was created without network.serve_other_hosts"
        return f"Other hosts can reach Services and host ports, because {cause}."
    pools = config.load_balancer.addresses if has_public_pool(config) and not is_rootless else []
    reachable = [f"the address pool {pool}" for pool in pools]
    reachable += [
        f"the mapped port {port.node_port}/{port.protocol} of {name}"
        for name, ports in mappings.items()
        for port in ports
        if not is_loopback(port.address)
    ]
    if reachable:
        return f"Other hosts can reach only {', '.join(reachable)}."
    key = "port_mappings" if is_confined else "network.serve_other_hosts"
    return f"Only this machine can reach Services and Pods. To serve other hosts, set {key}."
