"""The files in the data directory that record the cluster's config and the nodes that run on this machine."""

from collections.abc import Collection
from pathlib import Path

import msgspec

from kubus.api.addresses import bus_endpoints
from kubus.api.config import ClusterConfig
from kubus.api.network_config import OriginalConfig
from kubus.bus.address import Directory, socket_file_name
from kubus.bus.errors import Unavailable
from kubus.cluster.placement import actor_names, is_multi_machine, possible_kubelet_processes
from kubus.path_checks import path_exists
from kubus.runtime.system.files import file_fingerprint, write_if_changed

CONFIG_RECORD = "cluster.json"  # the config that the cluster last ran with
RESTORE_IN_PROGRESS_DIR = "restoring"  # a directory that exists while a snapshot is being restored
FORK_IN_PROGRESS_DIR = "forking"  # a directory that exists until the copy that `kubus fork` creates is ready
REQUESTED_CONFIG_RECORD = "asked.json"  # the user's config, if an earlier release simulated its nodes instead
LOCAL_NODES_RECORD = "here.json"  # the nodes that ran on this machine; empty means all
ORIGINAL_RECORD = "original.json"  # a fork's key `original`, which must outlive a damaged or replaced config


class LostConfigError(Unavailable):
    """The recorded config is missing or damaged, so the cluster's actors cannot be found."""


def write_config_records(data_dir: Path, config: ClusterConfig, here: Collection[str]) -> None:
    """Save the config, and the names of this machine's nodes."""
    for name, content in {CONFIG_RECORD: config, LOCAL_NODES_RECORD: list(here)}.items():
        write_if_changed(data_dir / name, msgspec.json.format(msgspec.json.encode(content), indent=2))
    if config.original:
        write_if_changed(data_dir / ORIGINAL_RECORD, msgspec.json.encode(config.original))
    (data_dir / REQUESTED_CONFIG_RECORD).unlink(missing_ok=True)


def with_recorded_original(config: ClusterConfig, data_dir: Path) -> ClusterConfig:
    """Keep a fork from its original if its config omits the key for that. Raises ConfigError."""
    path = data_dir / ORIGINAL_RECORD
    if config.original or not path_exists(path):
        return config
    try:
        return msgspec.structs.replace(config, original=msgspec.json.decode(path.read_bytes(), type=OriginalConfig))
    except msgspec.DecodeError as error:
        from kubus.runtime.config import ConfigError  # imports the YAML parser, which a client does not need

        raise ConfigError(f"{path} is damaged; set `original` in the config, or fork the cluster again") from error


def last_config_path(data_dir: Path) -> Path | None:
    """Return the path of the config that was last requested for `data_dir`, or None if no cluster has run there."""
    records = (data_dir / REQUESTED_CONFIG_RECORD, data_dir / CONFIG_RECORD)
    return next((path for path in records if path_exists(path)), None)


def recorded_local_nodes(data_dir: Path) -> tuple[str, ...]:
    """Return the nodes that last ran on this machine. An empty tuple means all nodes. Raises ConfigError."""
    try:
        return tuple(msgspec.json.decode((data_dir / LOCAL_NODES_RECORD).read_bytes(), type=list[str]))
    except FileNotFoundError:
        return ()
    except msgspec.DecodeError as error:
        from kubus.runtime.config import ConfigError  # imports the YAML parser, which a client does not need

        raise ConfigError(
            f"{data_dir / LOCAL_NODES_RECORD} is damaged; select this machine's nodes with --only"
        ) from error


def recorded_config(data_dir: Path) -> ClusterConfig | None:
    """Return the config that the cluster on `data_dir` last ran with, or None if it never ran."""
    try:
        return msgspec.json.decode((data_dir / CONFIG_RECORD).read_bytes(), type=ClusterConfig)
    except FileNotFoundError:
        return None


def running_config(data_dir: Path) -> ClusterConfig:
    """Return the config of the cluster that is running on `data_dir`. Raises LostConfigError."""
    if (config := recorded_config_if_readable(data_dir)) is None:
        path = data_dir / CONFIG_RECORD
        raise LostConfigError(
            f"{path} is {'damaged' if path_exists(path) else 'missing'}; put a copy back, "
            "or run `kubus down` and then `kubus up --config FILE` with the cluster's config"
        )
    return config


def config_if_started(data_dir: Path) -> ClusterConfig | None:
    """Return the recorded config, or None if no start has written the records yet. Raises LostConfigError."""
    has_records = any(path_exists(data_dir / name) for name in (CONFIG_RECORD, LOCAL_NODES_RECORD))
    return running_config(data_dir) if has_records else None


def recorded_config_if_readable(data_dir: Path) -> ClusterConfig | None:
    """Return the recorded config, or None if it is missing, damaged or from an incompatible version."""
    try:
        return recorded_config(data_dir)
    except msgspec.MsgspecError:
        return None


def requested_config_if_readable(data_dir: Path) -> ClusterConfig | None:
    """Return the config that was last requested for `data_dir`, or None if there is none or it cannot be read."""
    try:
        path = last_config_path(data_dir)
        return msgspec.json.decode(path.read_bytes(), type=ClusterConfig) if path is not None else None
    except PermissionError, msgspec.MsgspecError:
        return None


def recorded_directory(data_dir: Path, run_dir: Path) -> Directory:
    """Return the actors of the recorded config. With several machines, the result follows the record's changes."""
    seen = file_fingerprint(data_dir / CONFIG_RECORD)
    config = config_if_started(data_dir)
    if config is None:
        return Directory(run_dir, [])
    local = actor_names(config, recorded_local_nodes(data_dir))
    elsewhere = {name: sockets for name, sockets in bus_endpoints(config).items() if name not in local}
    more_kubelets = [
        name for name in possible_kubelet_processes(config) if path_exists(run_dir / socket_file_name(name, "control"))
    ]
    directory = Directory(run_dir, [*actor_names(config), *more_kubelets], elsewhere)

    def read_if_changed() -> Directory | None:
        nonlocal seen
        earlier, seen = seen, file_fingerprint(data_dir / CONFIG_RECORD)
        is_newer = seen != earlier and recorded_config_if_readable(data_dir) is not None
        return recorded_directory(data_dir, run_dir) if is_newer else None

    directory.source = read_if_changed if is_multi_machine(config) else None
    return directory
