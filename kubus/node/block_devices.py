"""File systems on the block devices that `local` PersistentVolumes name. Functions block, and raise OSError.

Each Pod has its own mount in its directory, and the kernel shares one file system among them. The mount table is thus
the only state, and the device is free when its last Pod is gone. A device is written only if it is blank or has the
expected file system. No program has a deadline, because interrupting `mkfs` or `fsck` can leave a damaged file system.

If the first Pod mounts the file system read-only, a Pod that needs to write waits for as long as that mount exists.
`fsck` is skipped for a read-only volume and for a device that is already mounted. The type ext4 also accepts ext2 and
ext3.
"""

import contextlib
import errno
import fcntl
import os
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from kubus.node import mounting
from kubus.path_checks import is_directory, path_exists
from kubus.runtime.system import command, deletion
from kubus.runtime.system.mountinfo import own_mounts
from kubus.runtime.system.user_namespace import is_in_user_namespace

DEV, SYS_BLOCK_DEVICES = Path("/dev"), Path("/sys/dev/block")
DEFAULT_FS_TYPE = "ext4"
EXT_TYPES = ("ext2", "ext3", "ext4")  # the driver of the last one mounts them all
BLANK_BYTES = 1 << 20  # at each end of a device, where file systems and volume managers keep their headers
BLKID_NOTHING_FOUND, BLKID_AMBIGUOUS = 2, 8  # exit statuses
FSCK_UNCORRECTED = 4  # a bit of the exit status
LOCK_TIMEOUT_S, LOCK_POLL_S = 10.0, 0.05  # after this, the Pod gets an Event, and the mount is retried


@dataclass(frozen=True, slots=True)
class DeviceFileSystem:
    device: Path
    fs_type: str = DEFAULT_FS_TYPE
    options: tuple[str, ...] = ()
    if_blank: str = ""  # for a device that should have data, the error that replaces formatting


def mount(wanted: DeviceFileSystem, target: Path, readonly: bool, on_format: Callable[[], object]) -> None:
    """Mount a device unless it is mounted. For a writer, first format it if it is blank, or else check it.

    `on_format` is called once the device has been formatted, because the mount can still fail after that.
    """
    if deletion.is_mount_point(target):
        return
    if not re.fullmatch(r"[a-z][a-z0-9_]*", wanted.fs_type):  # it becomes part of a program's name
        raise OSError(f"fsType {wanted.fs_type!r} is not the name of a file system")
    if not _may_mount():
        raise OSError("only root can mount a block device; run Kubus as root, or use a directory as the volume's path")
    with _locked(wanted.device.resolve()) as (device, lock):
        if deletion.is_mount_point(target):  # the program of an earlier kubelet has finished meanwhile
            return
        is_in_use = _is_in_use(device)
        if not _has_file_system(device, wanted.fs_type):
            if wanted.if_blank and _is_blank(device):
                raise OSError(wanted.if_blank)
            _format(device, lock, wanted.fs_type, readonly, is_in_use)
            on_format()
        elif not readonly and not is_in_use:
            _repair(device, lock)
        target.mkdir(mode=0o750, parents=True, exist_ok=True)
        options = ",".join(wanted.options) or "defaults"
        words = ("mount", device.name, str(target), "-n", "-t", wanted.fs_type, "-o", options)
        result = _run(*words, "-r" if readonly else "-w")  # without -w, the program falls back to read-only
        if result.returncode and readonly and is_in_use:
            # The kernel refuses a read-only mount of a file system that another Pod has mounted for writing.
            result = _run(*words, "-w")
            if not result.returncode:
                mounting.make_tree_readonly(target)
        if result.returncode and not readonly and _is_mounted_readonly(device):
            raise OSError(f"another Pod or program has the file system on {device.name} mounted read-only")
        if result.returncode:
            raise OSError(f"mount failed with fsType {wanted.fs_type} and options {options}: {_output(result)}")
    if not deletion.is_mount_point(target):  # some options make the program succeed without a mount
        raise OSError(f"{wanted.device} is not mounted")


def grow(wanted: DeviceFileSystem, target: Path) -> None:
    """Enlarge a mounted file system to the size of its device."""
    if wanted.fs_type not in (*EXT_TYPES, "xfs"):
        raise OSError(f"the kubelet cannot expand a file system of type {wanted.fs_type}")
    with _locked(wanted.device.resolve()) as (device, lock):
        if os.fstat(device.fileno()).st_rdev != target.stat().st_dev:  # a link can lead to another device by now
            raise OSError(f"{wanted.device} is not the device that is mounted for the Pod")
        words = ("xfs_growfs", "-d", str(target)) if wanted.fs_type == "xfs" else ("resize2fs", device.name)
        _check_success(_run(*words, lock=lock))


def remove_mount_points(directory: Path) -> None:
    """Remove the empty mount points of a Pod's local volumes, for the same reason as `nfs.remove_mount_points`."""
    for point in directory.iterdir() if is_directory(directory) else ():
        try:
            point.rmdir()
        except OSError as error:
            if error.errno != errno.ENOTEMPTY:  # stray files on the node's own disk must not keep the Pod
                raise


def _may_mount() -> bool:
    return os.geteuid() == 0 and not is_in_user_namespace()


@contextlib.contextmanager
def _locked(path: Path) -> Iterator[tuple[BinaryIO, BinaryIO]]:
    """Yield a device, and its whole disk with the lock that udev and all kubelets of the machine respect."""
    deadline_s = time.monotonic() + LOCK_TIMEOUT_S
    with open(str(path), "rb") as device, open(_whole_disk(device), "rb") as lock:
        while True:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            except BlockingIOError:
                if time.monotonic() > deadline_s:
                    raise OSError(f"{path} is locked, for example because it is being formatted or checked") from None
                time.sleep(LOCK_POLL_S)
        yield device, lock


def _whole_disk(device: BinaryIO) -> str:
    """Return the path of a partition's disk. For any other device, or if /dev lacks the disk, return its own."""
    number = os.fstat(device.fileno()).st_rdev
    entry = SYS_BLOCK_DEVICES / f"{os.major(number)}:{os.minor(number)}"
    disk = DEV / entry.resolve().parent.name.replace("!", "/")  # sysfs writes cciss/c0d0 as cciss!c0d0
    return str(disk) if path_exists(entry / "partition") and path_exists(disk) else device.name


def _is_in_use(device: BinaryIO) -> bool:
    """Return whether a device is mounted in any namespace, or is part of a RAID array or a mapped device."""
    try:
        os.close(os.open(device.name, os.O_RDONLY | os.O_EXCL))
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        return True
    return False


def _is_mounted_readonly(device: BinaryIO) -> bool:
    """Return whether the file system itself is read-only. A read-only mount of a writable one does not count."""
    number = os.fstat(device.fileno()).st_rdev
    wanted = f"{os.major(number)}:{os.minor(number)}"
    return any(mount.device == wanted and mount.file_system_options.split(",")[0] == "ro" for mount in own_mounts())


def _has_file_system(device: BinaryIO, fs_type: str) -> bool:
    """Return False if a device has no signature, and raise OSError if it has any other than the expected one."""
    result = _run("blkid", "-p", "-o", "export", device.name)
    if result.returncode == BLKID_AMBIGUOUS:
        raise _refusal(device, "has the signatures of several file systems")
    if result.returncode != BLKID_NOTHING_FOUND or result.stderr:  # a device that cannot be read has this status too
        _check_success(result)
    tags = {name: value for name, _, value in (line.partition("=") for line in result.stdout.splitlines())}
    if "PTTYPE" in tags:
        raise _refusal(device, f"has a partition table ({tags['PTTYPE']})")
    if "TYPE" not in tags:
        return False
    if tags.get("USAGE") != "filesystem":
        raise _refusal(device, f"contains {tags['TYPE']}, which is not a file system")
    if tags["TYPE"] not in (EXT_TYPES if fs_type == "ext4" else (fs_type,)):
        raise _refusal(device, f"has a file system of type {tags['TYPE']}, but the volume's fsType is {fs_type}")
    return True


def _format(device: BinaryIO, lock: BinaryIO, fs_type: str, readonly: bool, is_in_use: bool) -> None:
    if readonly:
        raise _refusal(device, "has no file system, and the volume is read-only")
    if is_in_use:
        raise _refusal(device, "has no file system, and is in use")
    if not _is_blank(device):  # encrypted data and a file system with a damaged header have no signature either
        raise _refusal(device, f"has data of an unknown format. If you do not need the data, run mkfs.{fs_type} on it")
    options = ("-m0",) if fs_type in EXT_TYPES else ()  # no blocks are reserved for root, as in Kubernetes
    _check_success(_run(f"mkfs.{fs_type}", *options, device.name, lock=lock))


def _is_blank(device: BinaryIO) -> bool:
    size_bytes = device.seek(0, os.SEEK_END)
    if not size_bytes:
        raise _refusal(device, "has a size of 0")
    zeros = bytes(min(BLANK_BYTES, size_bytes))
    return all(os.pread(device.fileno(), len(zeros), start) == zeros for start in (0, size_bytes - len(zeros)))


def _repair(device: BinaryIO, lock: BinaryIO) -> None:
    """Make the repairs that need no decision. As in Kubernetes, a check that cannot run does not prevent the mount."""
    if command.find_program("fsck") is not None:
        result = _run("fsck", "-a", device.name, lock=lock)
        if result.returncode < 0 or result.returncode & FSCK_UNCORRECTED:
            raise OSError(f"the file system on {device.name} needs a manual repair with fsck: {_output(result)}")


def _refusal(device: BinaryIO, reason: str) -> OSError:
    return OSError(f"refusing to format or mount {device.name}, which {reason}")


def _run(program: str, *words: str, lock: BinaryIO | None = None) -> subprocess.CompletedProcess[str]:
    """Run a program. It keeps the device's `lock` even if the kubelet dies."""
    if (path := command.find_program(program)) is None:
        raise OSError(f"{program} is not installed on the node")
    search_path = os.pathsep.join((os.path.dirname(path), *command.SYSTEM_DIRS))  # fsck runs other programs
    return subprocess.run(
        [path, *words],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        errors="replace",
        env=os.environ | {"PATH": search_path},
        pass_fds=[lock.fileno()] if lock else [],
        restore_signals=False,  # SIGPIPE stays ignored, so the program completes its work without the kubelet
    )


def _check_success(result: subprocess.CompletedProcess[str]) -> None:
    if result.returncode:
        raise OSError(f"{os.path.basename(result.args[0])} failed: {_output(result)}")


def _output(result: subprocess.CompletedProcess[str]) -> str:
    text = " ".join(f"{result.stderr} {result.stdout}".split())
    return text[: command.MAX_STDERR_CHARS] or f"exit status {result.returncode}"
