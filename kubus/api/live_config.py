"""The cluster config of an actor that must know the control-plane nodes that join or leave while it runs."""

from kubus.api.config import ClusterConfig, cluster_config_from_settings
from kubus.runtime.actor import Setup


def live_config(setup: Setup) -> ClusterConfig:
    """Return the config, whose `nodes` change together with the actor's directory, before any later listener runs."""
    config = cluster_config_from_settings(setup.settings)

    def update_nodes() -> None:
        nodes = cluster_config_from_settings(setup.settings).nodes
        config.nodes.clear()
        config.nodes.update(nodes)

    setup.directory.listeners.append(update_nodes)
    return config
