"""Finds the clusters that `kubus kind` created, and exports their logs."""

import contextlib
import fcntl
import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

from kubus.api.machine.state_inventory import EMPTY_KIND_NAME
from kubus.cluster import named_clusters
from kubus.cluster.up import pool_nodes
from kubus.cluster.up.records import (
    CONFIG_RECORD,
    FORK_IN_PROGRESS_DIR,
    RESTORE_IN_PROGRESS_DIR,
    recorded_config_if_readable,
)
from kubus.kind import KindError, suite
from kubus.path_checks import find_paths, is_regular_file, is_symlink, path_exists
from kubus.runtime.supervisor import datadir
from kubus.runtime.system.output_files import open_output_file
from kubus.runtime.system.ownership import is_data_dir

EXPORT_MARKER = "kind-version.txt"  # kind writes this file too
# A start writes the record before any actor runs, so a directory without these has never had objects or volumes.
SIGNS_OF_USE = (CONFIG_RECORD, FORK_IN_PROGRESS_DIR, RESTORE_IN_PROGRESS_DIR, "actors", "volumes")


def check_name(name: str) -> None:
    if not re.fullmatch(r"[a-z0-9.-]+", name):
        raise KindError(f"{name!r} is not a valid cluster name; use lower-case letters, digits, '.' and '-'")


def data_dir_of(name: str) -> Path:
    """Return the data directory for a cluster name. Raises KindError."""
    check_name(name)
    return named_clusters.data_dir_for(named_clusters.name_for_kind(name))


def is_temporary(name: str) -> bool:
    """Return whether the name selects the temporary cluster of the suite that this process belongs to."""
    temporary = suite.temporary_data_dir()
    return temporary is not None and suite.creator_of(data_dir_of(name)) != temporary


def selected_data_dir(name: str) -> Path | None:
    """Return the cluster that `get`, `export` and `load` address, or None if there is none. Raises KindError."""
    if is_temporary(name):
        return suite.temporary_data_dir()
    return data_dir_of(name) if exists(name) else None


def cluster_names() -> list[str]:
    """Return the names that select different clusters. The temporary cluster has the default name."""
    records = find_paths(named_clusters.clusters_directory(), f"kind-*/{CONFIG_RECORD}")
    names = set(filter(None, (_kind_name(record.parent) for record in records)))
    if suite.temporary_data_dir():
        names = {name for name in names if not is_temporary(name)} | {os.environ.get("KIND_CLUSTER_NAME") or "kind"}
    return sorted(names)


def names_created_by(temporary: Path) -> list[str]:
    """Return the clusters that the suite on a temporary cluster has created, and not deleted."""
    found = named_clusters.find_clusters().values()
    return sorted(filter(None, (_kind_name(each) for each in found if suite.creator_of(each) == temporary)))


def _kind_name(data_dir: Path) -> str:
    config = recorded_config_if_readable(data_dir)
    return named_clusters.kind_name(data_dir, config.kind_name or "") if config else ""


def exists(name: str) -> bool:
    """Return whether there is a cluster, or the remains of a failed start. Raises KindError for a foreign cluster."""
    data_dir = data_dir_of(name)
    if path_exists(data_dir / CONFIG_RECORD) and _kind_name(data_dir) != name:
        raise KindError(f"{data_dir} contains a cluster that this command did not create; use another name")
    return path_exists(data_dir)


def record_empty_name(name: str) -> None:
    """Note that a cluster was created with an empty name, so that the same script can delete it with one."""
    (data_dir_of(name) / EMPTY_KIND_NAME.pattern).touch()


def has_empty_name(name: str) -> bool:
    return path_exists(data_dir_of(name) / EMPTY_KIND_NAME.pattern)


@contextlib.contextmanager
def claim(name: str) -> Iterator[int]:
    """Reserve a name for a new cluster, and yield the descriptor of the lock. Raises KindError if the name is taken.

    Of two concurrent commands, only one gets the name and may delete its directory. The directory of a command that
    was killed before its cluster started is used again. The lock is on `logs`, because the start locks the directory
    itself, and accepts no file in a new one.
    """
    data_dir = data_dir_of(name)
    taken = KindError(f'node(s) already exist for a cluster with the name "{name}"')
    if _is_used(data_dir):
        raise taken
    named_clusters.create_clusters_directory(data_dir)
    for directory in (data_dir, data_dir / "logs"):
        directory.mkdir(datadir.DIRECTORY_MODE, exist_ok=True)
    descriptor = os.open(data_dir / "logs", os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise taken from None
        if _is_used(data_dir):
            raise taken
        yield descriptor
    finally:
        os.close(descriptor)


def _is_used(data_dir: Path) -> bool:
    if not is_data_dir(data_dir):
        return os.path.lexists(data_dir) and (is_symlink(data_dir) or not datadir.is_empty_data_dir(data_dir))
    return bool(datadir.lock_holder_pid(data_dir)) or any(os.path.lexists(data_dir / name) for name in SIGNS_OF_USE)


def node_names(name: str) -> list[str]:
    """Return the names of a cluster's Nodes, or [] if there is no such cluster."""
    return nodes_in(selected_data_dir(name))


def nodes_in(data_dir: Path | None) -> list[str]:
    config = recorded_config_if_readable(data_dir) if data_dir else None
    return pool_nodes.node_names(config) if config else []


def export_logs(name: str, data_dir: Path, directory: Path, version: str) -> None:
    """Copy the logs into one directory per node. Only an earlier export is overwritten. Raises OSError."""
    is_export = is_regular_file(directory / EXPORT_MARKER)
    directory.mkdir(parents=True, exist_ok=True)
    for source, target in _log_files(name, data_dir):
        (directory / target).parent.mkdir(parents=True, exist_ok=True)
        with (
            contextlib.suppress(FileNotFoundError),  # the log was rotated, or its Pod was deleted
            source.open("rb") as log,
            open_output_file(directory / target, lambda _: is_export, 0o644) as copy,
        ):
            shutil.copyfileobj(log, copy)
    with open_output_file(directory / EXPORT_MARKER, lambda _: True, 0o644) as marker:
        marker.write(f"{version}\n".encode())


def _log_files(name: str, data_dir: Path) -> Iterator[tuple[Path, Path]]:
    """Yield each log file with its path in the export."""
    for path in filter(is_regular_file, sorted(data_dir.glob("logs/*"))):
        actor = re.fullmatch(r"(.+)@(.+?)(\.log(?:\.\d+)?)", path.name)
        yield path, Path(actor[2], actor[1] + actor[3]) if actor else Path(path.name)
    for node in node_names(name):
        logs = data_dir / "nodes" / node / "logs"
        for path in sorted(logs.glob("pods/*/*/*")):
            if is_regular_file(path) and not is_symlink(path):
                yield path, node / path.relative_to(logs)
