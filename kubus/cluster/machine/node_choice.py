"""Chooses the nodes of a new cluster, for `kubus up`, `kubus kind`, temporary clusters, pytest and explorations."""

import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from kubus.cluster import exits
from kubus.errors import KubusError

if TYPE_CHECKING:
    from kubus.api.config import ClusterConfig

NODE_TYPES = ("auto", "real", "simulated", "docker")
PROVIDERS = ("native", "docker")
PROVIDER_VARIABLE = "KUBUS_PROVIDER"
NO_CONTAINER_RUNTIME = "the cluster config has no node with a container runtime"
SIMULATION_OPTION = "--simulated-nodes"


class NodesUnavailableError(RuntimeError, KubusError):
    """The requested nodes cannot run. The message is a clause with the reason, and `status` an exit status."""

    def __init__(self, message: str, status: int = exits.FAILURE) -> None:
        super().__init__(message)
        self.status = status


class NodeChoice(NamedTuple):
    provider: str | None  # None means simulated nodes
    obstacle: str = ""  # why the preferred provider was not chosen


def with_remedies(obstacle: object, simulation: str = SIMULATION_OPTION) -> str:
    """Return why containers cannot run, and what to do. `simulation` requests simulated nodes, or is "" if none can."""
    lines = [str(obstacle)]
    if sys.platform == "linux":
        lines.append("`kubus doctor` checks all prerequisites, and `kubus up --install-missing` installs missing ones.")
    if simulation:
        lines.append(f"For simulated nodes, which need only Python but whose Pods run nothing, pass {simulation}.")
    return "\n".join(lines)


def preferred_provider() -> str:
    """Raises NodesUnavailableError."""
    provider = os.environ.get(PROVIDER_VARIABLE) or ("docker" if sys.platform == "darwin" else "native")
    if provider not in PROVIDERS:
        raise NodesUnavailableError(f"${PROVIDER_VARIABLE}: expected {' or '.join(PROVIDERS)}, got {provider!r}")
    return provider


def choose_nodes(
    nodes: str,
    config: ClusterConfig | None,
    data_dir: Path = Path(os.devnull),
    *,
    docker_obstacle: str = "",
) -> NodeChoice:
    """Return the provider for one of the NODE_TYPES. Creates nothing. Raises NodesUnavailableError or ValueError.

    "real" takes the first provider that works. "auto" tries only the preferred one, because on Linux nobody expects a
    default to build an image and start privileged containers. If the user's variable names a provider, the other one is
    not tried. The nodes are simulated only for "simulated", and for "auto" with a config that has no real nodes.

    `docker_obstacle` replaces the check of that provider. Without `config`, only the machine is checked.
    """
    from kubus.cluster.machine import runtime_choice, simulate  # `kubus up --help` needs only the constants

    if nodes not in NODE_TYPES:
        raise ValueError(f"nodes: expected one of {', '.join(NODE_TYPES)}, got {nodes!r}")
    if nodes == "simulated":
        return NodeChoice(None)
    if config is not None and not simulate.has_real_nodes(config):
        if nodes == "auto":
            return NodeChoice(None)
        raise NodesUnavailableError(NO_CONTAINER_RUNTIME, exits.BAD_CONFIG)
    named = os.environ.get(PROVIDER_VARIABLE)
    providers = ["docker" if nodes == "docker" else preferred_provider()]
    if nodes == "real" and (not named or (named == "docker" and docker_obstacle)):
        providers += [other for other in PROVIDERS if other not in providers]
    obstacles, status = list[str](), exits.FAILURE
    for provider in providers:
        if provider == "native":
            obstacle = runtime_choice.explain_real_nodes_unavailable()
        else:
            obstacle, status = (docker_obstacle, status) if docker_obstacle else _check_docker(config, data_dir)
        if not obstacle:
            return NodeChoice(provider, "".join(obstacles))
        obstacles.append(obstacle)
    raise NodesUnavailableError(", and ".join(obstacles), status)


def _check_docker(config: ClusterConfig | None, data_dir: Path) -> tuple[str, int]:
    from kubus.cluster.provider import daemon, docker, layout

    try:
        if config is not None:
            layout.require_supported(config, data_dir)
        daemon.require_usable()
    except docker.ProviderError as error:
        return f"the nodes cannot run in Docker: {error}", error.status
    return "", exits.OK
