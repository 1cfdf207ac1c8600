"""Starts the process that creates a node's namespaces and keeps them alive.

It ends up as a busybox that sleeps and reaps orphans. Its command line names the node's directory, so that a purge
finds it even if the data directory is gone. In a private node it is process 1, and the node's processes die with it.

The process exits unless its creator confirms that it has been recorded, so that a crash leaves no unknown namespace.
"""

import contextlib
import errno
import os
import signal
import socket
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

from kubus.containerd.paths import SHIM_SOCKET_DIR, ContainerdPaths
from kubus.node import mounting
from kubus.node.machine import find_busybox
from kubus.node.standard_paths import RUN
from kubus.path_checks import is_symlink
from kubus.runtime.linux import libc
from kubus.runtime.linux.libc import MS_NODEV, MS_NOEXEC, MS_NOSUID, MS_RDONLY
from kubus.runtime.system import deletion, network_namespace

LONGEST_SLEEP_S = 2**31 - 1
MAX_HOSTNAME_BYTES = 64  # HOST_NAME_MAX
MAX_MESSAGE_BYTES = 4096
KERNEL_MOUNT_FLAGS = MS_NOSUID | MS_NODEV | MS_NOEXEC
READY, CONFIRMED = b"ready", b"confirmed"


@dataclass(frozen=True, slots=True)
class InitSpec:
    paths: ContainerdPaths
    is_private: bool
    network_namespace: Path | None  # None for that of the machine
    survivor: int = 0  # a process whose namespaces are adopted instead of creating new ones


@contextlib.contextmanager
def starting_init(spec: InitSpec) -> Iterator[int]:
    """Start an init process and yield its ID. It stays only if the block succeeds. Raises OSError."""
    if (busybox := find_busybox()) is None:
        raise OSError(errno.ENOENT, "no static busybox is installed")
    own_end, init_end = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with own_end:
        with init_end:
            if (intermediate := os.fork()) == 0:
                own_end.close()
                _run_in_child(spec, busybox, init_end)
        os.waitpid(intermediate, 0)
        replies = sorted(own_end.recv(MAX_MESSAGE_BYTES) for _ in range(2))  # two processes send them, in any order
        if not replies[0].isdigit() or replies[1] != READY:
            errors = [reply.decode(errors="replace") for reply in replies if not reply.isdigit()]
            raise OSError("".join(errors) or "the init process was killed")
        yield int(replies[0])
        own_end.send(CONFIRMED)
        if error := own_end.recv(MAX_MESSAGE_BYTES):  # a successful exec closes the socket
            raise OSError(error.decode(errors="replace"))


def _run_in_child(spec: InitSpec, busybox: Path, channel: socket.socket) -> NoReturn:
    try:
        program = os.open(busybox, os.O_RDONLY)
        _detach_from_caller()
        _enter_namespaces(spec)
        if pid := os.fork():  # the first child is process 1 of a new PID namespace
            channel.send(b"%d" % pid)
            os._exit(0)
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel then reaps the orphans, even after exec
        if not spec.survivor:
            socket.sethostname(spec.paths.node[:MAX_HOSTNAME_BYTES])
            (_create_private_root if spec.is_private else _cover_machine_state)(spec)
            mounting.make_all_mounts_shared()
        channel.send(READY)
        if channel.recv(MAX_MESSAGE_BYTES) == CONFIRMED:
            os.execve(program, [str(spec.paths.init_program), str(LONGEST_SLEEP_S)], {})
    except OSError as error:
        channel.send(str(error).encode()[:MAX_MESSAGE_BYTES])
    finally:
        os._exit(1)


def _detach_from_caller() -> None:
    """Keep nothing that the caller's user or its locks would wait for."""
    os.setsid()
    os.chdir("/")
    os.umask(0o022)
    nothing = os.open(os.devnull, os.O_RDWR)
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        if descriptor <= 2:
            os.dup2(nothing, descriptor)
        else:
            with contextlib.suppress(OSError):  # the descriptor of the listing is closed
                os.set_inheritable(descriptor, False)


def _enter_namespaces(spec: InitSpec) -> None:
    if spec.network_namespace is not None:
        network_namespace.enter_namespace(spec.network_namespace)
    if spec.survivor:
        for kind in ("uts", "mnt"):
            with open(f"/proc/{spec.survivor}/ns/{kind}", "rb") as file:
                libc.setns(file.fileno(), file.name)
    else:
        libc.unshare_mounts()
        libc.unshare_namespaces(libc.CLONE_NEWUTS | (libc.CLONE_NEWPID if spec.is_private else 0))


def _cover_machine_state(spec: InitSpec) -> None:
    if spec.network_namespace is not None:
        _mount_sysfs(Path("/sys"))
    _mount_tmpfs(RUN, 0o755)


def _create_private_root(spec: InitSpec) -> None:
    """Mount the kernel's file systems first: a user namespace allows that only while the machine's are visible."""
    root = Path(os.path.realpath(spec.paths.private_root))
    mounting.bind_recursively(root, root)
    for name in ("dev", "proc", "run", "sys"):
        if is_symlink(root / name):
            (root / name).unlink()
        (root / name).mkdir(exist_ok=True)
    libc.mount("proc", root / "proc", KERNEL_MOUNT_FLAGS, "proc")
    _mount_sysfs(root / "sys")
    mounting.bind_recursively(Path("/dev"), root / "dev")
    _mount_tmpfs(root / "run", 0o755)
    os.chdir(root)
    libc.pivot_root_to_working_directory()
    deletion.detach_in_own_namespace([Path(".")])  # the machine's tree, which is now on top of the node's
    os.chdir("/")
    _mount_tmpfs(Path("/dev/shm"), 0o1777)
    SHIM_SOCKET_DIR.mkdir(0o700, parents=True)  # containerd's mode, 0600, would lock out a rootless cluster's user


def _mount_sysfs(point: Path) -> None:
    """Mount a sysfs that describes this process's network namespace."""
    try:
        libc.mount("sysfs", point, KERNEL_MOUNT_FLAGS, "sysfs")
    except PermissionError:  # a user namespace cannot have more access than the machine's mount gives
        libc.mount("sysfs", point, KERNEL_MOUNT_FLAGS | MS_RDONLY, "sysfs")


def _mount_tmpfs(point: Path, mode: int) -> None:
    libc.mount("tmpfs", point, 0, "tmpfs", f"mode={mode:o}")
