"""Loads and validates a cluster config, and applies the command-line overrides."""

import itertools
from collections.abc import Collection
from dataclasses import replace
from functools import partial
from pathlib import Path

import msgspec

import kubus.configs
from kubus.api.addresses import Address, apiserver_bind, balancer_bind, nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.api.features.feature_set import find_gates_without_effect
from kubus.api.name_servers import SHADOWED_STUB_PROBLEM, shadowed_stub_domains
from kubus.cluster.placement import is_multi_machine
from kubus.cluster.up.admission_checks import check_admission
from kubus.cluster.up.checks import check
from kubus.cluster.up.default_nodes import ExistingConfig, existing_config, with_default_nodes
from kubus.cluster.up.dns_placement import with_dns_role
from kubus.cluster.up.node_checks import OWN_NETWORK_REQUIREMENT, may_have_own_network
from kubus.cluster.up.pool_nodes import (
    node_names,
    pod_subnet_count,
    too_few_subnets_message,
    with_pool_network_settings,
    without_pool_nodes,
)
from kubus.cluster.up.registries import with_absolute_registry_files
from kubus.cluster.up.scheduler_config import with_checked_scheduler
from kubus.path_checks import is_directory, is_regular_file, path_exists
from kubus.runtime.config import ConfigError, LoadedConfig, load, parse, suggest_key
from kubus.runtime.user_files.files import base_directory, log_warning

DEFAULT_CONFIG = "single.yaml"


def load_cluster(path: Path | None, existing: ExistingConfig | None = None) -> LoadedConfig[ClusterConfig]:
    """Load and validate a config file, or a built-in config by name. Raises ConfigError.

    For example, `ha` selects the built-in `configs/ha.yaml` unless a file `ha` or `ha.yaml` exists. A file
    without `nodes` gets those of `existing`, which every caller that acts on an existing cluster must pass.
    """
    path = resolve_config_path(path) if path is not None else None
    packaged = _find_builtin_config(path)
    if packaged is not None:
        loaded = parse(packaged.read_bytes(), f"configs/{packaged.name}", ClusterConfig)
    else:
        assert path is not None, "the config has no path, although it is not the built-in default"
        loaded = load(path, ClusterConfig, _describe_foreign_config, partial(with_default_nodes, existing=existing))
        return validated_cluster(loaded, base_directory(path))
    # The user has set no key, so `kubus up` may choose other ports.
    return replace(validated_cluster(loaded, Path()), lines={})


def load_for_data_dir(path: Path | None, data_dir: Path) -> LoadedConfig[ClusterConfig]:
    """Load a config for the cluster in `data_dir`, which need not exist. Raises ConfigError."""
    return load_cluster(path, partial(existing_config, data_dir))


def _describe_foreign_config(content: object) -> str:
    """Return what to do with a config of kind or k3d, or "" for any other file."""
    group = str(content.get("apiVersion")).partition("/")[0] if isinstance(content, dict) else ""
    if group in ("kind.x-k8s.io", "kind.sigs.k8s.io"):
        return "this is a kind config; start it with `kubus kind create cluster --config FILE`"
    if group == "k3d.io":
        return "this is a k3d config; use --nodes for its agents, and see docs/guides/kind.md for its other settings"
    return ""


def validated_cluster(loaded: LoadedConfig[ClusterConfig], base: Path) -> LoadedConfig[ClusterConfig]:
    """Validate a config, resolve its paths against `base`, and add the settings it implies. Raises ConfigError."""
    check(loaded)
    check_admission(loaded)
    for gate in find_gates_without_effect(loaded.value.feature_gates or {}):
        log_warning(str(loaded.error(["feature_gates", gate], "has no effect, because Kubus lacks the feature")))
    for domain in shadowed_stub_domains(loaded.value.dns, loaded.value.network.domain):
        log_warning(str(loaded.error(["dns", "stubDomains", domain], SHADOWED_STUB_PROBLEM)))
    loaded = replace(loaded, value=_resolve_config_relative_paths(with_checked_scheduler(loaded, base), base))
    return replace(
        loaded, value=with_dns_role(with_pool_network_settings(_disable_own_network_if_multi_machine(loaded.value)))
    )


def _resolve_config_relative_paths(config: ClusterConfig, base: Path) -> ClusterConfig:
    """Return the config with absolute paths in place of those that are relative to the config's directory `base`."""
    if config.manifests:
        config = msgspec.structs.replace(config, manifests=[str(base / path) for path in config.manifests])
    return with_absolute_registry_files(config, base)


def resolve_config_path(path: Path) -> Path:
    """Return `path`, or `path` with the suffix .yaml if only that file exists."""
    if is_config_file(path) or not path.name:
        return path
    spelt_out = path.with_name(f"{path.name}.yaml")
    return spelt_out if is_config_file(spelt_out) else path


def is_config_file(path: Path) -> bool:
    """A pipe also counts. A directory must not hide a config, because a data directory can be named after it."""
    return path_exists(path) and not is_directory(path)


def _disable_own_network_if_multi_machine(config: ClusterConfig) -> ClusterConfig:
    """Return the config with `own_network` disabled on all nodes if the cluster spans several machines."""
    if not is_multi_machine(config):
        return config
    nodes = {name: msgspec.structs.replace(node, own_network=False) for name, node in config.nodes.items()}
    return msgspec.structs.replace(config, nodes=nodes)


def _find_builtin_config(path: Path | None) -> Path | None:
    """Return the built-in config that `path` names, or None."""
    name = DEFAULT_CONFIG if path is None else f"{path}.yaml"
    if path is not None and (is_config_file(path) or len(path.parts) != 1):
        return None
    found = Path(kubus.configs.__file__).parent / name
    return found if is_regular_file(found) else None


def with_overrides(
    config: ClusterConfig, *, nodes: int | None = None, port: int | None = None, private_host_paths: bool | None = None
) -> ClusterConfig:
    """Return the config with the flags of `kubus up` applied. Raises ConfigError.

    `port` is the port that clients use, which is the balancer's if there is one. Port 0 also applies to the API servers
    behind it.
    """
    if private_host_paths is not None:
        workers = (*config.nodes.values(), *(pool.node for pool in config.pools.values()))
        if not private_host_paths and any(node.mounts or node.kubelet.container_runtime_endpoint for node in workers):
            raise ConfigError("--no-private-host-paths: `mounts` and `container_runtime_endpoint` need private nodes")
        config = msgspec.structs.replace(config, private_host_paths=private_host_paths)
    if port is not None:
        section = client_port_section(config)
        config = msgspec.structs.replace(
            config, **{section: msgspec.structs.replace(getattr(config, section), port=port)}
        )
        if port == 0:
            config = msgspec.structs.replace(config, apiserver=msgspec.structs.replace(config.apiserver, port=0))
    if nodes is not None:
        config = _with_node_count(without_pool_nodes(config), nodes)
    return config


def client_port_section(config: ClusterConfig) -> str:
    """Return the config section that sets the port for API clients: the load balancer's or the API server's."""
    return "balancer" if nodes_of_role(config, "balancer") else "apiserver"


def with_absolute_paths(config: ClusterConfig) -> ClusterConfig:
    """Return the config with absolute paths in place of those relative to the working directory.

    A detached supervisor or a later `kubus up` has a different working directory. All other paths are absolute or
    relative to the data directory.
    """
    pools = {
        name: msgspec.structs.replace(pool, hook=_with_absolute_program(pool.hook))
        for name, pool in config.pools.items()
    }
    config = msgspec.structs.replace(config, pools=pools)
    if config.uses_python_path:
        directories = [str(Path(directory).absolute()) for directory in config.python_path]
        config = msgspec.structs.replace(config, python_path=directories)
    oidc = config.apiserver.oidc
    if oidc is None or not oidc.ca_file:
        return config
    placed = msgspec.structs.replace(oidc, ca_file=str(Path(oidc.ca_file).absolute()))
    return msgspec.structs.replace(config, apiserver=msgspec.structs.replace(config.apiserver, oidc=placed))


def _with_absolute_program(command: list[str]) -> list[str]:
    """Return a command with its program's path made absolute. A bare program name is left unchanged."""
    return [str(Path(command[0]).absolute()), *command[1:]] if command and "/" in command[0] else command


def _with_node_count(config: ClusterConfig, count: int) -> ClusterConfig:
    """Return the config with `count` workers, which are simulated if the config has simulated nodes."""
    too_many = ConfigError(f"--nodes {count}: {too_few_subnets_message(config)}")
    if count > pod_subnet_count(config):  # making a huge number of nodes would take long
        raise too_many
    simulated = [name for name, node in config.nodes.items() if "kubelet" in node.roles and node.runtime == "simulated"]
    if simulated:
        first = msgspec.structs.replace(config.nodes[simulated[0]], count=count)
        others = {name: node for name, node in config.nodes.items() if name not in simulated[1:]}
        made = msgspec.structs.replace(config, nodes={**others, simulated[0]: first})
    else:
        made = _with_workers(config, count)
    if len(node_names(made)) > pod_subnet_count(made):
        raise too_many
    return made


def _with_workers(config: ClusterConfig, count: int) -> ClusterConfig:
    """Return the config with `count` copies of its first worker. Several workers each get a network namespace."""
    workers = [name for name, node in config.nodes.items() if "kubelet" in node.roles]
    if not workers or is_multi_machine(config):
        raise ConfigError("--nodes requires a single-machine config with at least one worker")
    pattern, kept = config.nodes[workers[0]], workers[:count]
    if count > 1 and not may_have_own_network(pattern):
        raise ConfigError(
            f"--nodes {count}: each node would need its own network namespace, which is supported only for "
            f"{OWN_NETWORK_REQUIREMENT}"
        )
    stem = workers[0].rstrip("0123456789")
    free = (name for number in itertools.count(1) if (name := f"{stem}{number}") not in config.nodes)
    new = {name: msgspec.structs.replace(pattern, address="") for name in itertools.islice(free, count - len(kept))}
    nodes = {name: node for name, node in config.nodes.items() if name not in workers or name in kept} | new
    if count > 1:
        for name in [*kept, *new]:
            nodes[name] = msgspec.structs.replace(nodes[name], own_network=True)
    return msgspec.structs.replace(config, nodes=nodes)


def check_local_nodes(config: ClusterConfig, here: Collection[str]) -> None:
    """Raise ConfigError if `--only` names an unknown node, or if nodes lack the addresses to reach each other."""
    for name in here:
        if name not in config.nodes:
            raise ConfigError(f"--only {name}: no such node; {suggest_key(name, config.nodes)}")
    if here and set(here) != config.nodes.keys() and not all(node.address for node in config.nodes.values()):
        raise ConfigError(
            "--only: every node needs nodes.NAME.address, so that nodes on different machines can reach each other"
        )


def listen_addresses(config: ClusterConfig) -> list[Address]:
    """Return the listen addresses of the API servers and balancers."""
    binds = {"apiserver": apiserver_bind, "balancer": balancer_bind}
    return [bind(config, name) for role, bind in binds.items() for name in nodes_of_role(config, role)]
