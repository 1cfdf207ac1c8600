"""Finds the files of the machine that the kubelet and containerd need inside a node, under the same paths.

The list is as narrow as it can be, because a hostPath below one of these paths does not name a file of the node. In
particular, it omits the directories of other projects on Python's module search path.
"""

import contextlib
import os
import sys
import sysconfig
from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec

import kubus
from kubus.api.config import NodeConfig
from kubus.api.machine.resolver import RESOLV_CONF, SYSTEMD_UPSTREAM_RESOLV_CONF
from kubus.cluster.node_namespaces.layout import Link, MachineFiles
from kubus.containerd.handlers import RUNC
from kubus.containerd.installed_runtimes import find_installed_runtimes
from kubus.containerd.paths import ContainerdPaths
from kubus.node import verified_runtimes
from kubus.node.images.cache_location import prepare_cache
from kubus.node.machine import find_busybox, find_cni_dir
from kubus.node.standard_paths import RUN
from kubus.path_checks import is_symlink
from kubus.runtime.supervisor.rundir import find_run_dir
from kubus.runtime.system.command import find_program
from kubus.runtime.system.user_namespace import ROOTLESS_LINK

MAX_SYMLINKS = 40  # in one path, as in Linux
# What the kubelet, containerd and the wrapper scripts of the OCI runtimes execute.
PROGRAMS = (
    *verified_runtimes.PROGRAMS, "apparmor_parser", "cat", "conntrack", "ctr", "ip", "ip6tables", "iptables",
    "modprobe", "mount", "nsenter", "rm", "sed", "sh", "sleep", "tc", "unshare",
    "cp", "dd", "e2fsck", "env", "mke2fs", "resize2fs", "tune2fs", "mount.nfs", "stat", "grep", "mv",
    "blkid", "fsck", "fsck.ext4", "mkfs.ext4", "mkfs.xfs", "xfs_growfs",
)  # fmt: skip
LIBRARY_DIRECTORIES = ("lib", "lib64")  # beside the directory of a program
SYSTEM_DIRECTORIES = ("/bin", "/sbin", "/lib", "/lib32", "/lib64", "/nix/store")
PATH_VARIABLES = ("LD_LIBRARY_PATH", "SSL_CERT_FILE", "SSL_CERT_DIR")


def find_machine_files(paths: ContainerdPaths, node: NodeConfig, data_dir: Path) -> MachineFiles:
    """`data_dir` is the path that the actors use, which can contain symbolic links. Raises OSError."""
    paths.fallback_socket_dir.mkdir(exist_ok=True)  # a node that is added later may need it
    records = verified_runtimes.record_path(node, data_dir).parent
    with contextlib.suppress(OSError):  # the kubelet reports that it cannot write a record
        records.mkdir(parents=True, exist_ok=True)
    writable = [data_dir, *_links_to_disks(paths), find_run_dir(data_dir), paths.fallback_socket_dir, records]
    writable += prepare_cache()
    configured = [
        path
        for path in (node.kubelet.resolv_conf, node.kubelet.pod_manifests)
        if path and not any(Path(mount.node_path).is_relative_to(path) for mount in node.mounts or ())
    ]  # a path that `mounts` fills is the node's own
    variables = [path for name in PATH_VARIABLES for path in os.environ.get(name, "").split(os.pathsep) if path]
    read_only = [
        *map(Path, (*SYSTEM_DIRECTORIES, *configured, *variables)),
        *_python_files(),
        *_program_files(),
        *_resolver_directories(),
    ]
    rootless = [Link(ROOTLESS_LINK, os.readlink(ROOTLESS_LINK))] if is_symlink(ROOTLESS_LINK) else []
    links = [link for path in (*writable, *read_only) if os.path.exists(path) for link in links_along(path.absolute())]
    return MachineFiles(
        writable=_real_paths(writable),
        read_only=_real_paths(read_only),
        links=list(dict.fromkeys([*links, *rootless])),
        cni_dir=Path(find_cni_dir() or "/"),
    )


def links_along(path: Path) -> Iterator[Link]:
    """Yield the symbolic links that the kernel follows to resolve an absolute path."""
    current, remaining, count = "/", str(path).split("/")[::-1], 0
    while remaining and count < MAX_SYMLINKS:
        child = os.path.normpath(os.path.join(current, remaining.pop()))
        if not os.path.islink(child):
            current = child
            continue
        target, count = os.readlink(child), count + 1
        yield Link(Path(child), target)
        current = "/" if target.startswith("/") else current
        remaining += target.split("/")[::-1]


def _real_paths(paths: Iterable[Path]) -> list[Path]:
    """Return the outermost of the paths that exist."""
    real = {Path(os.path.realpath(path)) for path in paths if os.path.exists(path)} - {Path("/")}
    return sorted(path for path in real if real.isdisjoint(path.parents))


def _links_to_disks(paths: ContainerdPaths) -> list[Path]:
    """Return the symbolic links with which a user can move parts of the data directory to other disks."""
    patterns = ("*", "actors/*", "volumes/*", "nodes/*", f"nodes/{paths.node}/*", f"nodes/{paths.node}/containerd/root")
    return [path for pattern in patterns for path in paths.data_dir.glob(pattern) if is_symlink(path)]


def _python_files() -> Iterator[Path]:
    yield Path(sys.executable)
    yield Path(sys.prefix, "pyvenv.cfg")
    yield from (Path(sysconfig.get_path(name)) for name in ("stdlib", "platstdlib"))
    yield from (Path(entry) for entry in sys.path if entry.endswith(("-packages", "/lib-dynload")))
    yield Path(msgspec.__file__).parents[1]  # the dependencies can be on PYTHONPATH
    package = Path(kubus.__file__).parent
    yield from (package, *(entry for entry in package.iterdir() if is_symlink(entry)))


def _program_files() -> Iterator[Path]:
    for program in filter(None, (*map(find_program, PROGRAMS), find_busybox(), sys.executable)):
        yield Path(program)
        yield from (Path(os.path.realpath(program)).parent.parent / name for name in LIBRARY_DIRECTORIES)
    for runtime in find_installed_runtimes():  # each runs other programs of its directory
        yield from (Path(runtime.program).parent, Path(os.path.realpath(runtime.program)).parent)
    if runc := find_program(RUNC):  # it executes itself through an overlay of its directory, which shows no mounts
        yield Path(os.path.realpath(runc)).parent


def _resolver_directories() -> Iterator[Path]:
    """Yield the directories in /run in which a daemon replaces the resolver's configuration."""
    yield SYSTEMD_UPSTREAM_RESOLV_CONF.parent
    file = Path(os.path.realpath(RESOLV_CONF))
    if RUN in file.parents:
        yield file if file.parent == RUN else file.parent
        yield from (link.path for link in links_along(RESOLV_CONF) if RUN in link.path.parents)
