"""Checks that this machine and this user can run the containers of a cluster."""

import os
import sys
from collections.abc import Callable
from pathlib import Path

from kubus.api.config import ClusterConfig
from kubus.cluster.machine.simulate import has_real_nodes
from kubus.cluster.up.records import CONFIG_RECORD, recorded_config_if_readable
from kubus.runtime.supervisor.datadir import ROOTLESS_DIR

KEEPS_SIMULATED_NODES_MESSAGE = (
    "this cluster was created with simulated nodes and keeps them; for real nodes, delete it with `kubus down --purge` "
    "and run `kubus up` again"
)


def prepare_real_nodes(
    config: ClusterConfig, data_dir: Path, *, install_missing: bool, report: Callable[[str], None]
) -> str:
    """Return why the config's real nodes cannot run, or "". Raises DataDirError.

    For an ordinary user, this starts the namespaces of the cluster in `data_dir`, which is the only complete check that
    they work.
    """
    if not has_real_nodes(config):
        return ""
    if sys.platform == "linux" and os.geteuid() != 0:
        return _start_rootless(config, data_dir, install_missing, report)
    obstacle = why_real_nodes_cannot_run(install_missing, report)
    return obstacle if obstacle or os.path.exists(data_dir / CONFIG_RECORD) else _refusal_without_limits()


def _refusal_without_limits() -> str:
    """Root can lack cgroups too, in the user namespace of a container."""
    from kubus.cluster.rootless import delegation
    from kubus.node.machine import uses_cgroups

    if os.geteuid() != 0:
        return delegation.refusal_without_limits(delegation.why_limits_unavailable())
    return delegation.refusal_without_limits("" if uses_cgroups() else "this user namespace cannot create cgroups")


def _start_rootless(config: ClusterConfig, data_dir: Path, install_missing: bool, report: Callable[[str], None]) -> str:
    """Start the namespaces of a rootless cluster. Return "" on success, or why the cluster cannot be rootless."""
    from kubus.cluster.rootless import namespaces, prerequisites

    is_existing = os.path.exists(data_dir / ROOTLESS_DIR) and os.path.exists(data_dir / CONFIG_RECORD)
    obstacle = prerequisites.describe_root_only_setting(config) or why_real_nodes_cannot_run(install_missing, report)
    if not is_existing and _is_simulated_cluster(data_dir):
        return obstacle or KEEPS_SIMULATED_NODES_MESSAGE
    if not obstacle:
        try:
            namespaces.repair(data_dir, report)
            namespaces.ensure_started(data_dir, report)
        except namespaces.RootlessError as error:
            obstacle = f"real nodes cannot run without root: {error}"
            if not is_existing:
                namespaces.remove_state(data_dir)
    return obstacle


def _is_simulated_cluster(data_dir: Path) -> bool:
    recorded = recorded_config_if_readable(data_dir) if os.access(data_dir / CONFIG_RECORD, os.R_OK) else None
    return recorded is not None and not has_real_nodes(recorded)


def explain_real_nodes_unavailable() -> str:
    """Return why this user cannot run real nodes on this machine and how to fix it, or an empty string."""
    return why_real_nodes_cannot_run(False, lambda message: None) or _refusal_without_limits()


def why_real_nodes_cannot_run(install_missing: bool, report: Callable[[str], None]) -> str:
    if sys.platform != "linux":
        return "real nodes need Linux"
    from kubus.cluster.machine import confinement, install
    from kubus.cluster.rootless import prerequisites

    is_root = os.geteuid() == 0
    if is_root and (obstacle := confinement.describe_missing_privileges()):
        return obstacle
    if install_missing:
        try:
            install.install_missing(report)
            if not is_root:
                prerequisites.fix_unmet_requirements(report)
        except install.InstallError as error:
            return f"real nodes cannot run: {error}"
    obstacle = install.describe_missing_prerequisites()
    return obstacle if obstacle or is_root else prerequisites.describe_unmet_requirement(prerequisites.gather())
