"""Protection of the cluster's keys and data from Pods that mount host directories.

A node can share its machine with the control plane, whose keys and objects are then reachable through hostPath. A
container that mounts a parent directory sees empty directories in their place, under every path that leads to them. A
container that mounts them directly does not start. Privileged containers are exempt, because they are root on the
machine anyway. The kubelet setting `hide_cluster_keys` controls this protection.
"""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.runtime.runtime import Mount
from kubus.containerd.paths import containerd_paths
from kubus.node.images.cache_location import cache_directory
from kubus.node.standard_paths import CONTAINERD_RUN_DIR
from kubus.path_checks import path_exists
from kubus.runtime.supervisor.rundir import find_run_dir
from kubus.runtime.system.mountinfo import MountEntry, own_mounts


def create_cluster_key_masker(
    data_dir: Path, nodes: Iterable[str], empty_dir: Path, own_socket: Path
) -> ClusterKeyMasker:
    """Return the directories to hide for a cluster's data directory and nodes."""
    secret = (*(data_dir / name for name in ("pki", "actors", "admin")), find_run_dir(data_dir))
    if (images := cache_directory()) and os.path.exists(images):  # it has the private images of other clusters
        secret += (images,)
    sockets = {containerd_paths(data_dir, name).socket_dir for name in nodes}
    return ClusterKeyMasker(secret, sockets, empty_dir, own_socket.parent)


class ClusterKeyMasker:
    def __init__(
        self,
        secret: Iterable[Path],
        sockets: Iterable[Path],
        empty_dir: Path,
        own_socket_dir: Path = CONTAINERD_RUN_DIR,
    ):
        """Configure which host directories are hidden from containers.

        The directories in `secret` can never be mounted. The parameter `empty_dir` is the empty directory that masks
        hidden ones. The directories in `sockets` are masked too, but can be mounted directly, because some tools need
        the runtime socket. For the same reason, a node that has its socket in `own_socket_dir` keeps it there.
        """
        self._secret = tuple(secret)
        self._hidden = (*self._secret, *sockets)
        self._empty_dir, self._own_socket_dir = empty_dir, own_socket_dir

    def mounts_hiding_cluster_keys(self, source: Path, target: str) -> list[Mount]:
        """Return the mounts that hide the cluster's keys below a hostPath. Raises ConfigError for a key directory."""
        real = os.path.realpath(source)
        table = own_mounts()
        for path in _host_paths_exposing(self._secret, table):
            if is_within_directory(real, path):
                raise ConfigError(f"hostPath {source} would expose the cluster's keys or images; see hide_cluster_keys")
        inside = {
            path
            for path in _host_paths_exposing(self._hidden, table)
            if is_within_directory(path, real) and path not in (real, str(self._own_socket_dir))
        }
        outermost = [
            path for path in inside if not any(is_within_directory(path, other) for other in inside if other != path)
        ]
        self._empty_dir.mkdir(parents=True, exist_ok=True)
        relative = (os.path.relpath(path, real) for path in sorted(outermost))
        return [Mount(str(self._empty_dir), f"{target.rstrip('/')}/{path}", readonly=True) for path in relative]


def _host_paths_exposing(paths: Iterable[Path], table: list[MountEntry]) -> Iterator[str]:
    for path in paths:
        if path_exists(path):
            yield from paths_exposing_directory(os.path.realpath(path), table)


def paths_exposing_directory(path: str, table: list[MountEntry]) -> set[str]:
    """Return every path that exposes a directory or part of it, including repeated mounts and bind mounts."""
    holder = max(
        (each for each in table if is_within_directory(path, each.point)),
        key=lambda each: len(each.point),
        default=None,
    )
    if holder is None:
        return {path}
    on_disk = _join_normalized(holder.root, os.path.relpath(path, holder.point))
    found = {path}
    for other in (each for each in table if each.device == holder.device):
        if is_within_directory(on_disk, other.root):
            found.add(_join_normalized(other.point, os.path.relpath(on_disk, other.root)))
        elif is_within_directory(other.root, on_disk):
            found.add(other.point)
    return found


def is_within_directory(path: str, folder: str) -> bool:
    """Return whether `path` is equal to or inside `folder`."""
    return path == folder or path.startswith(folder.rstrip("/") + "/")


def _join_normalized(folder: str, rest: str) -> str:
    return os.path.normpath(os.path.join(folder, rest))
