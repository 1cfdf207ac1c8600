"""Resolves hostPath and local volumes for a node with `private_host_paths` that has no mount namespace of its own.

Three kinds of node need this: those on Docker and those with a `containerd_socket`, whose daemon resolves the sources
of mounts on the machine, and those that release 0.6.0 created, whose running containers use the translated paths.

The tree is a directory of the node, with a table of mounts on top. The mounts exist only in this table and in
containers, so deleting the node's directory never reaches their files. Symbolic links and `..` are resolved as under
chroot. This prevents accidents. It does not confine a Pod that replaces a link while another container starts.

A volume with `Bidirectional` propagation does not show the mounts below its path. `kubus shell --node` cannot enter
such a node.
"""

import errno
import os
from collections.abc import Iterable, Iterator
from pathlib import Path, PurePosixPath
from typing import Literal, NamedTuple

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.api.config import MountConfig
from kubus.api.machine.data_dir_location import MACHINE_ID
from kubus.node.standard_paths import KERNEL_PATHS, KUBELET_ROOT, without_run_link
from kubus.path_checks import is_directory, is_symlink, path_exists

ROOT = PurePosixPath("/")
MAX_SYMLINKS = 40  # in one path, as in Linux
# Manifests expect every node to have these.
SYSTEM_PATHS = (
    "/lib/modules", "/etc/localtime", str(MACHINE_ID), "/etc/os-release", "/etc/ssl/certs", "/usr/share/zoneinfo",
)  # fmt: skip
DIRECTORIES = ("etc", "home", "mnt", "opt", "root", "run", "srv", "usr/local/bin", "var/lib", "var/local", "var/log")
TEMPORARY_DIRECTORIES = ("tmp", "var/tmp", "dev/shm")


class NodeMount(NamedTuple):
    source: Path  # on the machine
    writers: Literal["all", "privileged", "none"] = "all"  # the containers that may write


class NodeFile(NamedTuple):
    """A path of the node without symbolic links. The file need not exist."""

    node_path: PurePosixPath
    path: Path  # on the machine
    mount: NodeMount

    def is_readonly(self, *, is_privileged: bool = False) -> bool:
        return self.mount.writers == "none" or (self.mount.writers == "privileged" and not is_privileged)

    def check_creatable(self) -> None:
        """Raise OSError if the file is missing from a read-only mount, where the runtime would create it."""
        if self.is_readonly() and not path_exists(self.path):
            raise OSError(errno.EROFS, f"{self.node_path} does not exist, and is in a read-only mount of the node")


class NodeFilesystem:
    """Methods raise OSError."""

    def __init__(self, paths: KubeletPaths, mounts: Iterable[MountConfig]) -> None:
        self.root = paths.root / "rootfs"
        built_in = {
            "/": NodeMount(self.root),
            "/dev/shm": NodeMount(self.root / "dev/shm"),
            "/var/log/pods": NodeMount(paths.logs),
            str(KUBELET_ROOT): NodeMount(paths.root),
            **{path: NodeMount(Path(path), "privileged") for path in KERNEL_PATHS},
            **{path: NodeMount(Path(path).resolve(), "none") for path in SYSTEM_PATHS if os.path.exists(path)},
        }
        self._mounts = {PurePosixPath(point): mount for point, mount in built_in.items()}
        for mount in mounts:
            self._mounts[PurePosixPath(without_run_link(mount.node_path))] = NodeMount(
                Path(os.path.realpath(mount.host_path)), "none" if mount.read_only else "all"
            )
        self._fixed_paths = {path for point in self._mounts for path in (point, *point.parents)}

    def resolve(self, path: str | PurePosixPath) -> NodeFile:
        """Return the file that a path of the node names."""
        if not path_exists(self.root):
            self._create_tree()
        current, remaining, links = ROOT, str(path).split("/")[::-1], 0
        while remaining:
            name = remaining.pop()
            current = current.parent if name == ".." else current / name
            file = self._locate(current)
            if current not in self._mounts and is_symlink(file.path):
                if (links := links + 1) > MAX_SYMLINKS:
                    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), str(path))
                target = os.readlink(file.path)
                current = ROOT if target.startswith("/") else current.parent
                remaining += target.split("/")[::-1]
        file = self._locate(current)
        if not path_exists(file.mount.source):
            file.mount.source.mkdir(parents=True, exist_ok=True)
        if current in self._fixed_paths and not file.is_readonly() and not path_exists(file.path):
            file.path.mkdir(parents=True, exist_ok=True)
        return file

    def resolve_subpath(self, volume: NodeFile, subpath: str) -> NodeFile:
        file = self.resolve(volume.node_path / subpath)
        if not file.node_path.is_relative_to(volume.node_path):
            raise OSError(errno.EACCES, f"path '{subpath}' resolves to a location outside its volume")
        return file

    def mounts_below(self, directory: NodeFile) -> Iterator[NodeFile]:
        """Yield the node's mounts inside a directory, outermost first, and create their mount points."""
        for point in sorted(self._mounts):
            if directory.node_path not in point.parents or (file := self.resolve(point)).node_path != point:
                continue
            parent = self.resolve(point.parent)
            covered = parent.path / point.name
            if not os.path.lexists(covered):
                NodeFile(point, covered, parent.mount).check_creatable()
                (covered.mkdir if is_directory(file.path) else covered.touch)()
            yield file

    def _locate(self, path: PurePosixPath) -> NodeFile:
        point = next(parent for parent in (path, *path.parents) if parent in self._mounts)
        return NodeFile(path, self._mounts[point].source / path.relative_to(point), self._mounts[point])

    def _create_tree(self) -> None:
        staging = self.root.with_suffix(".new")
        for name in (*DIRECTORIES, *TEMPORARY_DIRECTORIES):
            (staging / name).mkdir(parents=True, exist_ok=True)
            (staging / name).chmod(0o1777 if name in TEMPORARY_DIRECTORIES else 0o755)
        (staging / "var/run").unlink(missing_ok=True)
        (staging / "var/run").symlink_to("../run")
        staging.rename(self.root)
