"""Linux system calls through the C library. Each raises an OSError that names the action, also on other systems."""

import ctypes
import functools
import os
import signal
import struct
import sys
from pathlib import Path

from kubus.runtime.linux import unavailable

# <linux/mount.h>
MS_RDONLY, MS_NOSUID, MS_NODEV, MS_NOEXEC, MS_REMOUNT, MS_BIND, MS_REC = 1, 2, 4, 8, 32, 4096, 16384
MS_NOSYMFOLLOW, MS_NOATIME, MS_NODIRATIME = 256, 1024, 2048
MS_UNBINDABLE, MS_SLAVE, MS_SHARED = 1 << 17, 1 << 19, 1 << 20
MNT_DETACH, UMOUNT_NOFOLLOW = 2, 8
MOUNT_ATTR_RDONLY = 1
SYS_OPEN_TREE, SYS_MOVE_MOUNT, SYS_MOUNT_SETATTR = 428, 429, 442  # the same on all architectures
SYS_FSOPEN, SYS_FSCONFIG, SYS_FSMOUNT, SYS_PIDFD_OPEN = 430, 431, 432, 434
FSOPEN_CLOEXEC, FSMOUNT_CLOEXEC, FSCONFIG_SET_FLAG, FSCONFIG_SET_STRING, FSCONFIG_CMD_CREATE = 1, 1, 0, 1, 6
OPEN_TREE_CLONE, MOVE_MOUNT_F_EMPTY_PATH = 1, 4
AT_FDCWD, AT_RECURSIVE = -100, 0x8000  # <linux/fcntl.h>
CLONE_FS, CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWNET = 0x200, 0x20000, 0x10000000, 0x40000000  # <linux/sched.h>
CLONE_NEWUTS, CLONE_NEWPID = 0x4000000, 0x20000000
PR_SET_PDEATHSIG, PR_SET_KEEPCAPS, PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS = 1, 8, 22, 38  # <linux/prctl.h>
PR_SET_CHILD_SUBREAPER = 36
SECCOMP_MODE_FILTER, BPF_INSTRUCTION_BYTES = 2, 8
CAPABILITY_VERSION_3 = 0x20080522  # <linux/capability.h>
IN_MODIFY, IN_ATTRIB, IN_DELETE_SELF, IN_MOVE_SELF = 0x2, 0x4, 0x400, 0x800  # <linux/inotify.h>
IN_MOVED_FROM, IN_MOVED_TO, IN_CREATE, IN_DELETE = 0x40, 0x80, 0x100, 0x200
IN_ISDIR = 0x4000_0000


class _SockFprog(ctypes.Structure):
    """The C `struct sock_fprog`, which passes a BPF program to the kernel."""

    _fields_ = (("length", ctypes.c_ushort), ("filter", ctypes.c_char_p))


@functools.cache
def _load_library() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def _call(function: str, *arguments: object, action: str = "") -> int:
    if sys.platform != "linux":
        raise unavailable(function)
    # ctypes would pass an integer as a C int, which leaves half of a long argument undefined.
    words = [ctypes.c_long(argument) if isinstance(argument, int) else argument for argument in arguments]
    result: int = getattr(_load_library(), function)(*words)
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, f"{action or function}: {os.strerror(code)}")
    return result


# -- mounts


def mount(source: Path | str, target: Path | str, flags: int, file_system: str = "", options: str = "") -> None:
    """Mount `source` on `target`. With an empty source, change the flags or the propagation of the mount."""
    action = f"mount {source} on {target}" if source else f"remount {target}"
    paths = os.fsencode(source) or None, os.fsencode(target)
    _call("mount", *paths, file_system.encode() or None, flags, os.fsencode(options) or None, action=action)


def umount2(target: Path, flags: int) -> None:
    """Unmount without checking who owns the mount. Only `deletion` may call this."""
    _call("umount2", os.fsencode(target), flags, action=f"unmount {target}")


def set_mount_attributes_recursively(path: Path | str, attributes: int) -> None:
    mount_attr = struct.pack("=4Q", attributes, 0, 0, 0)  # set, clear, propagation, user namespace
    arguments = AT_FDCWD, os.fsencode(path), AT_RECURSIVE, mount_attr, len(mount_attr)
    _call("syscall", SYS_MOUNT_SETATTR, *arguments, action=f"change the mount attributes of {path}")


def clone_mount_tree(path: Path) -> int:
    """Return a descriptor of an unattached recursive bind mount, which can be attached in another mount namespace."""
    flags = OPEN_TREE_CLONE | AT_RECURSIVE | os.O_CLOEXEC
    return _call("syscall", SYS_OPEN_TREE, AT_FDCWD, os.fsencode(path), flags, action=f"bind-mount {path}")


def create_unattached_mount(file_system: str, device: str, *options: str) -> int:
    """Return a descriptor of a mount that has no mount point, and ends when its last file is closed."""
    action = f"mount the {file_system} file system on {device}"
    context = _call("syscall", SYS_FSOPEN, file_system.encode(), FSOPEN_CLOEXEC, action=action)
    try:
        for option in (f"source={device}", *options):
            key, _, value = os.fsencode(option).partition(b"=")
            command = FSCONFIG_SET_STRING if value else FSCONFIG_SET_FLAG
            _call("syscall", SYS_FSCONFIG, context, command, key, value or None, 0, action=action)
        _call("syscall", SYS_FSCONFIG, context, FSCONFIG_CMD_CREATE, None, None, 0, action=action)
        return _call("syscall", SYS_FSMOUNT, context, FSMOUNT_CLOEXEC, 0, action=action)
    finally:
        os.close(context)


def attach_mount_tree(tree: int, target: Path) -> None:
    arguments = tree, b"", AT_FDCWD, os.fsencode(target), MOVE_MOUNT_F_EMPTY_PATH
    _call("syscall", SYS_MOVE_MOUNT, *arguments, action=f"mount on {target}")


def pivot_root_to_working_directory() -> None:
    """Make the working directory the root of this mount namespace. The old root is then mounted on top of it."""
    _call("pivot_root", b".", b".", action="change the root directory")


# -- namespaces


def unshare_mounts() -> None:
    """Move the calling thread and its future children to a new mount namespace, which is freed when they exit.

    Mounts from the parent namespace still propagate into it.
    """
    _call("unshare", CLONE_NEWNS, action="create a mount namespace")
    mount("", "/", MS_REC | MS_SLAVE)


def unshare_user() -> None:
    """Move this single-threaded process to a new user namespace. It keeps its IDs, and has capabilities until exec."""
    user, group = os.geteuid(), os.getegid()
    _call("unshare", CLONE_NEWUSER, action="create a user namespace")
    for name, text in (("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1")):
        Path("/proc/self", name).write_text(text)


def unshare_network() -> None:
    _call("unshare", CLONE_NEWNET, action="create a network namespace")


def unshare_namespaces(types: int) -> None:
    _call("unshare", types, action="create namespaces")


def unshare_working_directory() -> None:
    _call("unshare", CLONE_FS, action="unshare the working directory")


def setns(descriptor: int, name: Path | str, required_type: int = 0) -> None:
    """Move the calling thread into an open namespace. `name` appears in the error."""
    _call("setns", descriptor, required_type, action=f"enter the namespace {name}")


# -- processes


def pidfd_open(pid: int) -> int:
    return _call("syscall", SYS_PIDFD_OPEN, pid, 0, action="pidfd_open")


def kill_on_parent_death() -> None:
    """Have the kernel kill this process when the thread that created it exits."""
    _call("prctl", PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0, action="prctl(PR_SET_PDEATHSIG)")


def set_child_subreaper(is_enabled: bool) -> None:
    """Choose whether this process adopts its descendants when their parents exit."""
    _call("prctl", PR_SET_CHILD_SUBREAPER, int(is_enabled), 0, 0, 0, action="prctl(PR_SET_CHILD_SUBREAPER)")


def set_process_flag(option: int) -> None:
    _call("prctl", option, 1, 0, 0, 0, action=f"prctl({option})")


def keep_only_capability(capability: int) -> None:
    """Make one capability effective for this process, and permanently drop all others."""
    mask = 1 << capability
    sets = struct.pack("=6I", mask, mask, 0, 0, 0, 0)  # effective, permitted, inheritable
    _call("capset", struct.pack("=Ii", CAPABILITY_VERSION_3, 0), sets)


def set_seccomp_filter(program: bytes) -> None:
    reference = ctypes.byref(_SockFprog(len(program) // BPF_INSTRUCTION_BYTES, program))
    _call("prctl", PR_SET_SECCOMP, SECCOMP_MODE_FILTER, reference, 0, 0, action="prctl(PR_SET_SECCOMP)")


def release_free_memory() -> None:
    """Return the free pages in the middle of the C heap to the kernel. This does nothing without glibc."""
    if sys.platform == "linux" and hasattr(_load_library(), "malloc_trim"):
        _call("malloc_trim", 0)


# -- files


def sync_file_system(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        _call("syncfs", descriptor, action=f"sync the file system of {path}")
    finally:
        os.close(descriptor)


def create_watcher() -> int:
    """Return a non-blocking inotify descriptor."""
    return _call("inotify_init1", os.O_NONBLOCK | os.O_CLOEXEC)


def watch_entries(watcher: int, directory: Path) -> int:
    """Make a watcher readable whenever an entry of a directory is created, renamed or removed. Idempotent.

    Returns the number by which its events name the directory.
    """
    return _call(
        "inotify_add_watch", watcher, os.fsencode(directory), IN_CREATE | IN_DELETE | IN_MOVED_FROM | IN_MOVED_TO
    )


def watch_file(path: Path) -> int:
    """Return a non-blocking inotify descriptor that becomes readable when a file is modified, renamed or removed."""
    descriptor = create_watcher()
    try:
        _call("inotify_add_watch", descriptor, os.fsencode(path), IN_MODIFY | IN_ATTRIB | IN_DELETE_SELF | IN_MOVE_SELF)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor
