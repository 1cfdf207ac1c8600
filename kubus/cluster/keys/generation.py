"""Generates the keys and certificates that this machine is responsible for, at startup and when a node is added."""

import contextlib
from collections.abc import Collection
from pathlib import Path

from kubus.api.addresses import bus_endpoints, nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.cluster.placement import actor_names, runs_control_plane
from kubus.path_checks import path_exists


def prepare_keys(data_dir: Path, config: ClusterConfig, here: Collection[str]) -> None:
    """Generate the missing keys and certificates that this machine issues. Raises PkiError, BadKeys or OSError."""
    from kubus.cluster.keys import bus_keys, kubeconfig, pki

    if is_bootstrap_machine(config, here) and bus_endpoints(config):
        bus_keys.generate_missing_keys(
            bus_keys.key_directory(data_dir), actor_names(config), here or tuple(config.nodes)
        )
    paths = pki.PkiPaths(data_dir / "pki")
    if not runs_control_plane(config, here) and path_exists(paths.ca_crt) and not path_exists(paths.ca_key):
        return  # a worker machine has no CA key
    pki.ensure_pki(data_dir, config)
    with contextlib.suppress(kubeconfig.EndpointUnknownError):  # it is rewritten once the port is known
        kubeconfig.write(data_dir, config, here)


def is_bootstrap_machine(config: ClusterConfig, here: Collection[str]) -> bool:
    """Return whether this machine generates the cluster's keys."""
    return not here or bootstrap_node(config) in here


def bootstrap_node(config: ClusterConfig) -> str:
    """Return the first control-plane node, whose machine generates the cluster's keys."""
    return (nodes_of_role(config, "state") or nodes_of_role(config, "apiserver"))[0]
