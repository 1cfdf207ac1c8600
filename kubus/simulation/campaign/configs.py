"""The config of a campaign's cluster."""

from collections.abc import Callable
from pathlib import Path

from msgspec.structs import replace

from kubus.api.addresses import nodes_of_role
from kubus.api.config import ClusterConfig, ControllerConfig, KubeletConfig, NodeConfig
from kubus.cluster.up.kubernetes_version import with_version
from kubus.cluster.up.plan import load_cluster, with_absolute_paths
from kubus.runtime.config import ConfigError
from kubus.simulation.setup import CONTROL_PLANE_ROLES, SIMULATED_ROLES, default_config, with_fixed_defaults

# Shorter than Kubernetes' defaults, so that faults of a few seconds cause failovers, evictions and compactions.
CONTROLLERS = ControllerConfig(
    node_monitor_period_s=2, node_monitor_grace_period_s=11, lease_duration_s=9, renew_deadline_s=6
)
KUBELET = KubeletConfig(lease_renew_s=5)
COMPACT_EVERY_S = 10
SPARE_MASTERS = 2  # enough to grow from three members to five
WHOLE_CLUSTER_PERIOD = 9  # of seeds in membership mode; odd, so that these seeds have groups of both sizes
DATASTORE_SNAPSHOT_BYTES = 8 << 10  # a datastore without API servers gets only a few small writes


def built_in_config(nodes: int, control_plane_nodes: int) -> ClusterConfig:
    config = default_config(nodes, control_plane_nodes)
    return replace(
        config,
        nodes={name: replace(node, kubelet=KUBELET) for name, node in config.nodes.items()},
        controllers=CONTROLLERS,
        state=replace(config.state, compact_every_s=COMPACT_EVERY_S),
    )


def membership_config(config: ClusterConfig, seed: int) -> ClusterConfig:
    """Add spare masters. Most seeds run only the datastore, which takes a fraction of the time."""
    masters = nodes_of_role(config, "state")
    spares = {f"m{len(masters) + number + 1}": config.nodes[masters[0]] for number in range(SPARE_MASTERS)}
    state = replace(config.state, initial_members=[f"state@{name}" for name in masters])
    if seed % WHOLE_CLUSTER_PERIOD == 0:
        return replace(config, nodes=config.nodes | spares, state=state)
    state = replace(state, segment_bytes=DATASTORE_SNAPSHOT_BYTES // 2, snapshot_every_bytes=DATASTORE_SNAPSHOT_BYTES)
    return replace(config, nodes=dict.fromkeys([*masters, *spares], NodeConfig(roles=["state"])), state=state)


def recovery_config(seed: int, *, is_liveness: bool) -> ClusterConfig:
    """Return a small cluster, because its start takes a third of a seed's time.

    Except in liveness mode, the members have machines of their own, so that the other components can outlast them.
    """
    workers = 2 if seed % 4 == 3 else 1
    config = built_in_config(workers, 3 if seed % 2 or is_liveness else 1)
    if is_liveness:
        return config
    members = dict.fromkeys(nodes_of_role(config, "state"), NodeConfig(roles=["state"]))
    others = NodeConfig(roles=[role for role in CONTROL_PLANE_ROLES if role != "state"])
    return replace(config, nodes=config.nodes | members | {"c1": others})


def custom_actors(config: ClusterConfig) -> list[str]:
    return [f"{role}@{name}" for name, node in config.nodes.items() for role in node.actors]


def load_config(path: Path, warn: Callable[[str], None]) -> ClusterConfig:
    """Read a cluster's config, and replace its container runtimes with the simulated one. Raises ConfigError."""
    config = with_absolute_paths(with_version(load_cluster(path).value))
    if omitted := {role for node in config.nodes.values() for role in node.roles}.difference(SIMULATED_ROLES):
        warn(f"these roles are not simulated: {', '.join(sorted(omitted))}")
    nodes = {
        name: replace(node, roles=roles, runtime="simulated", own_network=False, address="")
        for name, node in config.nodes.items()
        if (roles := [role for role in node.roles if role in SIMULATED_ROLES]) or node.actors
    }
    config = with_fixed_defaults(replace(config, nodes=nodes))
    if missing := [role for role in SIMULATED_ROLES if not nodes_of_role(config, role)]:
        raise ConfigError(f"{path}: the workload of a simulation needs a node with the role {missing[0]}")
    if config.controllers.disabled:
        raise ConfigError(f"{path}: controllers.disabled: the workload of a simulation needs all controllers")
    return config
