"""Adapts a cluster config so that several test clusters can run on one machine."""

from pathlib import Path

import msgspec

from kubus.api.config import ClusterConfig
from kubus.cluster.machine.simulate import with_simulated_nodes
from kubus.cluster.up.plan import load_cluster, with_absolute_paths, with_overrides


def load(path: Path | None, root: Path) -> ClusterConfig:
    """Load the user's config, or the built-in default. Raises ConfigError.

    `python_path` is resolved against both the working directory and the project's `root`.
    """
    config = load_cluster(path).value
    folders = dict.fromkeys(
        str((place / folder).absolute()) for folder in config.python_path for place in (Path(), root)
    )
    return with_absolute_paths(msgspec.structs.replace(config, python_path=list(folders)))


def for_tests(config: ClusterConfig, address: str, *, real: bool) -> str:
    """Return the config as text, with the API bound to `address`. A simulated cluster also uses free ports."""
    if not real:
        config = with_overrides(with_simulated_nodes(config), port=0)
    doors = {
        "apiserver": msgspec.structs.replace(config.apiserver, bind=address),
        "balancer": msgspec.structs.replace(config.balancer, bind=address),
    }
    made: ClusterConfig = msgspec.structs.replace(config, **doors)
    return msgspec.json.format(msgspec.json.encode(made), indent=2).decode()
