"""Reads the options of the pytest plugin, and describes the cluster that they select."""

import importlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

NODE_TYPES = ("auto", "real", "simulated", "docker")  # as in node_choice.py, which a project may never need
BROKEN_INSTALLATION = (
    "Kubus cannot run in this environment: {}. `pip check` lists missing and conflicting packages. "
    "`kubus run -- pytest` also works with a Kubus that pipx or uvx has installed elsewhere."
)


def option(config: pytest.Config, name: str) -> Any:
    """Return an option's value, also before the conftest files are loaded, when `config.option` has only defaults."""
    return getattr(config.option, name, None) or getattr(config.known_args_namespace, name, None)


def redirects_suite(config: pytest.Config) -> bool:
    try:
        return bool(option(config, "kubus") or config.getini("kubus"))
    except (TypeError, ValueError) as error:
        raise pytest.UsageError(f"kubus: expected true or false: {error}") from error


def hides_kubeconfigs(config: pytest.Config) -> bool | None:
    """Return None for the default. The negative form wins, so that it can override `addopts`."""
    return False if option(config, "kubus_no_hide_kubeconfigs") else option(config, "kubus_hide_kubeconfigs") or None


def is_worker() -> bool:
    """Return whether this is a worker of pytest-xdist, also before its config says so."""
    return "PYTEST_XDIST_WORKER" in os.environ


def accepts_cluster(config: pytest.Config, data_dir: Path) -> bool:
    """Return whether the cluster of `kubus run` is what the options ask for. Workers cannot share one that is reset."""
    from kubus.cluster.machine.simulate import has_real_nodes
    from kubus.cluster.up.kubernetes_version import version_of
    from kubus.cluster.up.records import recorded_config_if_readable
    from kubus.runtime.supervisor.datadir import has_provider

    if is_worker() or cluster_config_path(config) or not (running := recorded_config_if_readable(data_dir)):
        return False
    nodes = ("real", "docker") if has_provider(data_dir) else ("real",) if has_real_nodes(running) else ("simulated",)
    return node_type(config) in ("auto", *nodes) and set(kubernetes_versions(config)) <= {version_of(running)}


def kubernetes_versions(config: pytest.Config) -> Sequence[str]:
    text = option(config, "kubus_kubernetes_version") or config.getini("kubus_kubernetes_version")
    if not text:
        return ()
    from kubus.api.features import VERSIONS, FeatureError, parse_version

    try:
        return VERSIONS if text == "all" else [*dict.fromkeys(parse_version(word.strip()) for word in text.split(","))]
    except FeatureError as error:
        raise pytest.UsageError(f"kubus_kubernetes_version: {error}") from error


def node_type(config: pytest.Config) -> str:
    """Raises UsageError."""
    nodes = str(option(config, "kubus_nodes") or config.getini("kubus_nodes"))
    if nodes not in NODE_TYPES:
        raise pytest.UsageError(f"kubus_nodes: expected one of {', '.join(NODE_TYPES)}, got {nodes!r}")
    return nodes


def cluster_config_path(config: pytest.Config) -> Path | None:
    """Return the path of the config file, or the name of a built-in config."""
    from kubus.cluster.up.plan import is_config_file, resolve_config_path

    wanted = option(config, "kubus_config")
    if not (named := wanted or config.getini("kubus_config")):
        return None
    path: Path = (Path.cwd() if wanted else config.rootpath) / named
    return Path(named) if named.isalpha() and not is_config_file(resolve_config_path(path)) else path


def describe_nodes(nodes: str, provider: str | None) -> str:
    """Return which nodes a cluster has, and why."""
    from kubus.cluster.machine.node_choice import NO_CONTAINER_RUNTIME

    if nodes != "auto":
        reason = f"kubus_nodes is {nodes}"
    else:
        reason = "this machine can run containers" if provider else NO_CONTAINER_RUNTIME
    if provider is None:
        return f"simulated nodes (Pods run no containers), because {reason}"
    place = " in Docker containers" if provider == "docker" else " (rootless)" if os.geteuid() else ""
    return f"real nodes{place}, because {reason}"


def explain_unavailable_nodes(nodes: str, error: Exception) -> str:
    from kubus.cluster.machine.node_choice import with_remedies

    return with_remedies(f"kubus_nodes is {nodes}, but {error}", "--kubus-nodes simulated")


def explain_broken_installation(module: str) -> str:
    try:
        importlib.import_module(module)
    except Exception as error:  # noqa: BLE001 - an incompatible release of a dependency can raise anything
        return BROKEN_INSTALLATION.format(f"{type(error).__name__}: {error}")
    return ""


def predict_nodes(config: pytest.Config) -> str:
    """Describe the nodes that the fixture will start. Return "" if it will report an error instead."""
    from kubus.cluster.machine.node_choice import NodesUnavailableError, choose_nodes
    from kubus.cluster.up.plan import load_cluster
    from kubus.runtime.config import ConfigError

    try:
        nodes, cluster_config = node_type(config), load_cluster(cluster_config_path(config)).value
        return describe_nodes(nodes, choose_nodes(nodes, cluster_config).provider)
    except pytest.UsageError, ConfigError, NodesUnavailableError:
        return ""
