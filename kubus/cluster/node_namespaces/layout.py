"""The directories, links, mounts and copies that make up a node's file tree. This module only reads the machine.

Every node has its own version of the standard paths, which are under DATA/nodes/NODE. The rest of a *shared*
tree is the machine's. The rest of a *private* tree is DATA/nodes/NODE/rootfs, with the machine's programs read-only.

The machine's /usr is mounted in a hidden directory and reached through links, so that Pods can create directories such
as /usr/lib/modules. An overlay would allow that too, but would not follow upgrades of the machine's packages.
"""

import os
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from kubus.api.config import MountConfig
from kubus.api.machine.data_dir_location import MACHINE_ID
from kubus.containerd.paths import ContainerdPaths
from kubus.node import standard_paths as standard
from kubus.node.machine import CGROUP_ROOT, CNI_PLUGINS
from kubus.path_checks import path_exists
from kubus.runtime.system.ownership import NODE_LINK

USR, MACHINE_USR = Path("/usr"), Path("/usr/.machine")
EXTENSIBLE_DIRECTORIES = ("/usr", "/usr/lib", "/usr/libexec", "/usr/share")
DIRECTORIES = ("/etc", "/home", "/mnt", "/opt", "/root", "/srv", "/usr/local/bin", "/var/lib", "/var/local")
TEMPORARY_DIRECTORIES = ("/tmp", "/var/tmp")
SHARED_ETC_DIRECTORIES = (
    "alternatives",
    "apparmor.d",
    "ca-certificates",
    "crypto-policies",
    "pki/ca-trust",
    "pki/tls/certs",
    "ssl/certs",
)
COPIED_ETC_FILES = (
    "group", "hosts", "ld.so.cache", "localtime", "nsswitch.conf", "os-release", "passwd", "protocols", "resolv.conf",
    "services", "netconfig", "nfsmount.conf",
)  # fmt: skip
# Copies, because installers of CNI plugins overwrite them in place.
COPIED_CNI_PLUGINS = (*CNI_PLUGINS, "portmap", "ptp")
KERNEL_FILE_SYSTEMS = ("/sys/fs/selinux", "/sys/kernel/debug", "/sys/kernel/security", "/sys/kernel/tracing")
STANDARD_SOCKET = standard.runtime_socket()
RESERVED_PATHS = (Path("/proc"), standard.RUN, USR)  # the kubelet and containerd cannot do without the node's own


class LayoutError(Exception):
    """The config asks for a file tree in which the node cannot run. The message is for the user."""


@dataclass(frozen=True, slots=True)
class Directory:
    path: Path
    mode: int = 0o755


@dataclass(frozen=True, slots=True)
class Link:
    path: Path
    target: str


@dataclass(frozen=True, slots=True)
class Mount:
    path: Path
    source: Path  # on the machine
    read_only: bool = False


@dataclass(frozen=True, slots=True)
class Copy:
    """A file that the node may change. It is copied again when the machine's file becomes the newer one."""

    path: Path
    source: Path  # on the machine


Step = Directory | Link | Mount | Copy


@dataclass(frozen=True, slots=True)
class MachineFiles:
    """The real paths that a node needs from the machine, and the links through which it reaches them."""

    writable: Sequence[Path] = ()
    read_only: Sequence[Path] = ()
    links: Sequence[Link] = ()
    cni_dir: Path = Path("/")


def own_directories(paths: ContainerdPaths, socket: Path = STANDARD_SOCKET) -> dict[Path, Path]:
    """Return the machine's path of each standard directory of a node."""
    return {
        standard.KUBELET_ROOT: paths.node_dir,
        standard.LOG_DIR: paths.node_dir / "logs",
        standard.CNI_CONF_DIR: paths.cni_conf,
        standard.CNI_BIN_DIR: paths.node_dir / "cni" / "bin",
        standard.CNI_STATE_DIR: paths.node_dir / "cni" / "state",
        socket.parent: paths.socket_dir,
    }


def shared_layout(paths: ContainerdPaths, machine: MachineFiles) -> list[Step]:
    """Return the steps that turn a copy of the machine's tree, with a new /run and /sys, into a node's."""

    def is_covered(path: Path) -> bool:
        return any(directory in path.parents for directory in standard.NODE_DIRECTORIES)

    identity = [mount for mount in _identity_mounts(paths) if path_exists(mount.path)]  # nothing is added to /etc
    needed = [mount for mount in _machine_mounts(machine) if is_covered(mount.path)]
    return [
        *_outermost_first([*needed, *_standard_mounts(paths, STANDARD_SOCKET), *identity]),
        *(link for link in machine.links if is_covered(link.path)),
        *_standard_files(paths, machine, STANDARD_SOCKET),
    ]


def private_layout(
    paths: ContainerdPaths, machine: MachineFiles, mounts: Iterable[MountConfig], socket: Path = STANDARD_SOCKET
) -> list[Step]:
    """Return the steps that fill a root directory that has only /dev, /proc, /run and /sys. Raises LayoutError."""
    configured = [_configured_mount(paths.node, mount) for mount in mounts]
    etc = Path("/etc")
    shared_etc = [Mount(etc / name, etc / name, True) for name in SHARED_ETC_DIRECTORIES if os.path.isdir(etc / name)]
    copies = [Copy(etc / name, etc / name) for name in COPIED_ETC_FILES if os.access(etc / name, os.R_OK)]
    needed = [mount for mount in _machine_mounts(machine) if not _is_reached_through_links(mount)]
    top_links = [link for link in machine.links if link.path.parent == link.path.parent.parent]
    parents = {parent for mount in configured for parent in _real_parents(mount.path) if parent.is_relative_to(USR)}
    files: list[Step] = [*machine.links, *copies, *_standard_files(paths, machine, socket)]
    own = [Mount(standard.CONTAINERD_ROOT, paths.root), *_standard_mounts(paths, socket), *_identity_mounts(paths)]
    steps: list[Step] = [
        *top_links,
        *(Directory(Path(name)) for name in DIRECTORIES if all(link.path != Path(name) for link in top_links)),
        *(Directory(Path(name), 0o1777) for name in TEMPORARY_DIRECTORIES),
        Link(Path("/var/run"), "../run"),
        Mount(MACHINE_USR, USR, read_only=True),
        *_links_to_machine_usr(USR, {*map(Path, EXTENSIBLE_DIRECTORIES), *parents}),
        *_outermost_first([*needed, *shared_etc, *own, *configured]),
        *(step for step in files if not any(step.path.is_relative_to(mount.path) for mount in configured)),
    ]
    if socket != STANDARD_SOCKET:
        _check_socket_directory(paths, socket, steps)
    return steps


def _check_socket_directory(paths: ContainerdPaths, socket: Path, steps: Iterable[Step]) -> None:
    """The whole directory is mounted, because containerd replaces the socket at each start."""
    own = (Mount(socket.parent, paths.socket_dir), Link(socket, paths.socket.name))
    others = {step.path for step in steps if step not in own} | set(own_directories(paths)) - {STANDARD_SOCKET.parent}
    if socket.is_relative_to(USR) or any(path.is_relative_to(socket.parent) for path in others):
        raise LayoutError(
            f"nodes.{paths.node}.kubelet.container_runtime_endpoint: {socket.parent} has other files of the node; "
            "choose a directory for the socket alone"
        )


def _configured_mount(node: str, mount: MountConfig) -> Mount:
    path = standard.without_run_link(mount.node_path)
    if path in RESERVED_PATHS:
        raise LayoutError(
            f"nodes.{node}.mounts: the node needs its own {mount.node_path}; mount a path below it, or choose another "
            "node_path"
        )
    return Mount(path, Path(os.path.realpath(mount.host_path)), mount.read_only)


def _real_parents(path: Path) -> Sequence[Path]:
    """Return the parents of a node's path, which can begin with a link such as /lib."""
    top, *rest = path.parts[1:]
    return Path(os.path.realpath(f"/{top}"), *rest).parents


def _is_reached_through_links(mount: Mount) -> bool:
    return mount.read_only and mount.path.is_relative_to(USR) and not mount.path.is_relative_to(USR / "local")


def _links_to_machine_usr(directory: Path, extensible: set[Path]) -> Iterator[Step]:
    """Yield a directory of the node, and a link for each entry of the machine's directory."""
    yield Directory(directory)
    hidden = os.path.relpath(MACHINE_USR / directory.relative_to(USR), directory)
    for entry in sorted(os.scandir(directory), key=lambda entry: entry.name):
        path = directory / entry.name
        if path in (USR / "local", MACHINE_USR):
            continue
        if entry.is_symlink():
            yield Link(path, os.readlink(path))
        elif path in extensible and entry.is_dir():
            yield from _links_to_machine_usr(path, extensible)
        else:
            yield Link(path, f"{hidden}/{entry.name}")


def _machine_mounts(machine: MachineFiles) -> list[Mount]:
    return [
        *(Mount(path, path, read_only=True) for path in machine.read_only),
        *(Mount(path, path) for path in machine.writable),
    ]


def _standard_mounts(paths: ContainerdPaths, socket: Path) -> list[Mount]:
    kernel = [CGROUP_ROOT, *map(Path, KERNEL_FILE_SYSTEMS)]
    return [
        *(Mount(path, source) for path, source in own_directories(paths, socket).items()),
        *(Mount(path, path) for path in kernel if os.path.ismount(path)),
        Mount(standard.MACHINE_NETWORK_NAMESPACE, Path("/proc/self/ns/net")),
    ]


def _identity_mounts(paths: ContainerdPaths) -> list[Mount]:
    return [Mount(MACHINE_ID, paths.machine_id_file), Mount(standard.HOSTNAME, paths.hostname_file)]


def _standard_files(paths: ContainerdPaths, machine: MachineFiles, socket: Path) -> list[Step]:
    plugins = [machine.cni_dir / name for name in COPIED_CNI_PLUGINS]
    return [
        *([Link(socket, paths.socket.name)] if paths.socket.name != socket.name else []),
        Link(NODE_LINK, str(paths.node_dir)),
        *map(Directory, (standard.POD_LOG_DIR, standard.CONTAINER_LOG_DIR, standard.NETWORK_NAMESPACES_DIR)),
        *(Copy(standard.CNI_BIN_DIR / plugin.name, plugin) for plugin in plugins if path_exists(plugin)),
    ]


def _outermost_first(mounts: Iterable[Mount]) -> list[Mount]:
    """Sort mounts so that none covers another. Of several mounts at one path, the last applies."""
    return sorted({mount.path: mount for mount in mounts}.values(), key=lambda mount: mount.path.parts)
