"""Completes a config that has no `nodes`: an existing cluster keeps its own, and a new one gets those of `single`.

The key stays required in `ClusterConfig`, so that a damaged record or bundle never stands for the default nodes.
"""

from collections.abc import Callable, Collection, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

import msgspec

from kubus.api.config import ClusterConfig
from kubus.cluster.placement import is_multi_machine
from kubus.cluster.up.records import LOCAL_NODES_RECORD, last_config_path, requested_config_if_readable
from kubus.path_checks import path_exists
from kubus.runtime.config import ConfigError, KeyPath
from kubus.runtime.supervisor.datadir import has_provider

# With the defaults of these keys, the existing nodes would not start, find their data, or work together.
KEPT_KEYS = (
    *("nodes", "pools", "name", "kind_name", "python_path", "private_host_paths"),
    *("apiserver.port", "apiserver.shutdown_delay_s", "balancer.port"),
    *(f"network.{key}" for key in ("pod_cidr", "service_cidr", "node_cidr", "node_cidr_mask", "node_cidr_mask_ipv6")),
    *(f"network.{key}" for key in ("domain", "bridge", "builtin_cni")),
    *(f"state.{key}" for key in ("backend", "endpoints", "tls", "initial_members")),
)
KEPT_KEYS_OF_MACHINES = ("apiserver.bind", "apiserver.extra_names", "balancer.bind")
# Without these keys, a start takes a flag or a free value, keeps the cluster's own, or refuses the change.
UNREPORTED_KEYS = (
    *("kubernetes_version", "kind_name", "apiserver.port", "balancer.port", "state.backend", "state.initial_members"),
    *(f"network.{key}" for key in ("pod_cidr", "service_cidr", "node_cidr", "domain", "builtin_cni")),
    *(f"nodes.*.{key}" for key in ("count", "address", "own_network", "docker_socket")),
)

ExistingConfig = Callable[[], ClusterConfig | None]


def with_default_nodes(content: Any, existing: ExistingConfig | None = None) -> Any:
    """Return a config file's content with `nodes`."""
    content = {} if content is None else content  # it has only comments
    if not isinstance(content, dict) or "nodes" in content:
        return content
    if existing is None or (config := existing()) is None:
        return {**content, "nodes": _nodes_of_new_cluster(content.get("state"))}
    saved, completed = msgspec.to_builtins(config), dict(content)
    for key in KEPT_KEYS + (KEPT_KEYS_OF_MACHINES if is_multi_machine(config) else ()):
        section, _, name = key.rpartition(".")
        if not section and name in saved:
            completed.setdefault(name, saved[name])
        elif section and name in saved[section] and isinstance(given := completed.get(section), dict | None):
            completed[section] = {name: saved[section][name], **(given or {})}
    return completed


def _nodes_of_new_cluster(state: object) -> dict[str, Any]:
    datastore = [] if isinstance(state, dict) and state.get("backend") == "etcd" else ["state"]
    return {
        "m1": {"roles": [*datastore, "apiserver", "scheduler", "controller-manager"]},
        "w1": {"roles": ["kubelet", "proxy", "dns"]},
    }


def dropped_keys(existing: ClusterConfig, config: ClusterConfig, set_keys: Collection[KeyPath]) -> list[str]:
    """Return the settings of a cluster that change because a config omits them."""
    places = list(_reset_places(existing, config))
    if existing.network.serve_other_hosts and config.network.serve_other_hosts is False:  # this default is recorded
        places.append(("network", "serve_other_hosts"))
    keys = (".".join(map(str, place)) for place in places if place not in set_keys)
    return [key for key in keys if not any(fnmatchcase(key, pattern) for pattern in UNREPORTED_KEYS)]


def _reset_places(old: object, new: object, default: object = None, place: KeyPath = ()) -> Iterator[KeyPath]:
    """Yield the places at which only `new` has the default value."""
    if isinstance(old, msgspec.Struct) and isinstance(new, type(old)):
        for field in msgspec.structs.fields(old):
            default = field.default_factory() if callable(field.default_factory) else field.default
            before, after = getattr(old, field.name), getattr(new, field.name)
            yield from _reset_places(before, after, default, (*place, field.encode_name))
    elif isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            if key in new or place != ("nodes",):  # the nodes of pools and of `kubus node add` are in no file
                yield from _reset_places(value, new.get(key), None, (*place, key))
    elif new == default and old not in (new, {}):
        yield place


def existing_config(data_dir: Path) -> ClusterConfig | None:
    """Return the config that was last requested in a data directory, or None if it is new. Raises ConfigError."""
    if has_provider(data_dir):
        from kubus.cluster.provider import docker, record

        try:
            return record.load(data_dir).requested
        except docker.ProviderError as error:
            raise ConfigError(str(error)) from error
    config = requested_config_if_readable(data_dir)
    if config is None and (last_config_path(data_dir) or path_exists(data_dir / LOCAL_NODES_RECORD)):
        raise ConfigError(f"key nodes is missing, and the nodes of the cluster in {data_dir} cannot be read")
    return config
