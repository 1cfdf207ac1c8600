"""The images of virtual disks: sparse files with an ext4 file system. Every function can block, and raises OSError.

An image has at most one loop device, which all of its mounts share, in whichever namespace they are. The kernel frees
the device with the last mount, so there is nothing to record, and nothing to clean up after a crash or a reboot.
The kubelets of a machine lock the directory of an image while they create, grow, repair or mount it.
"""

import contextlib
import errno
import os
import shlex
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from kubus.path_checks import is_directory, is_symlink
from kubus.runtime.linux import ext4, libc, loop
from kubus.runtime.linux.ext4 import BLOCK_BYTES
from kubus.runtime.linux.loop import Failure, LoopFileSystem
from kubus.runtime.system.command import find_program
from kubus.runtime.system.files import locked_directory, non_hole_ranges, sync_directory
from kubus.runtime.system.full_disk import DiskFullError, full_disk_message
from kubus.runtime.system.user_namespace import is_in_user_namespace

GROUP_BYTES = 128 << 20  # of ext4
MIN_GROUP_BYTES = 8 << 20  # ext4 omits the journal of a smaller file system, and can omit a smaller last group
MAX_IMAGE_BYTES = 15 << 40  # a file on ext4 must be smaller than 16 TiB
# No blocks are reserved for root. A new sparse file reads as zeros, so the journal needs no initialization.
MKFS_OPTIONS = f"-q -F -t ext4 -b {BLOCK_BYTES} -I 256 -i 16384 -m 0 -E lazy_journal_init=1"
E2FSCK_CORRECTED = 1  # an exit status
# Accepts a missing lost+found, which e2fsck cannot create without a free inode. Only manual repairs need it.
E2FSCK_CONFIG = "[problems]\n0x030004 = {\nforce_no = true\nno_ok = true\n}\n"
CORRUPTION_ERRNOS = (errno.EBADMSG, 117)  # a wrong checksum, and EUCLEAN, which only Linux defines
RELEASE_TIMEOUT_S, RELEASE_POLL_S = 10.0, 0.02  # for killed processes to exit; after that, the mount fails
MIN_REPAIR_BYTES = 4 << 20  # with less free space on the machine, a repair waits, because the disk would fail again
# The kernel discards deleted blocks just after a sync. After the timeout, a copy notices that the image still changes.
DISCARD_QUIET_S, DISCARD_TIMEOUT_S = 0.02, 10.0


class DamagedImageError(OSError):
    """The content of an image keeps it from being mounted."""


class SyncError(OSError):
    """Some writes to a file system may not have reached its image."""


def check_supported() -> None:
    """Raise OSError with the reason if this process cannot provide virtual disks."""
    if os.geteuid() != 0 or is_in_user_namespace():
        raise OSError(errno.EPERM, "virtual disks need root, because a rootless node cannot mount loop devices")
    try:
        loop.LOOP_CONTROL.open("rb").close()
    except OSError as error:
        reason = f"virtual disks need loop devices, but {loop.LOOP_CONTROL} cannot be opened: {error.strerror}"
        raise OSError(errno.ENODEV, reason) from error


def can_create(directory: Path) -> bool:
    """Return whether this process can create virtual disks in a directory. A container may refuse only the devices."""
    if not all(map(find_program, ("mke2fs", "tune2fs", "e2fsck"))):
        return False
    try:
        check_supported()
        with tempfile.NamedTemporaryFile(dir=directory) as file:
            file.truncate(MIN_GROUP_BYTES)
            loop.attach(Path(file.name)).close()
    except OSError:
        return False
    return True


def image_bytes(capacity_bytes: int) -> int:
    """Round a capacity up to a size that a file system fills exactly."""
    if not 0 < capacity_bytes <= MAX_IMAGE_BYTES:
        raise OSError(errno.EFBIG, f"the capacity of a virtual disk must be at most {MAX_IMAGE_BYTES >> 40}Ti")
    groups, rest = divmod(capacity_bytes + -capacity_bytes % BLOCK_BYTES, GROUP_BYTES)
    return groups * GROUP_BYTES + (rest and max(rest, MIN_GROUP_BYTES))


def create(image: Path, capacity_bytes: int, root_mode: int) -> None:
    """Create an image with an empty file system, unless the image exists."""
    with locked_directory(image.parent):
        if not os.path.lexists(image):
            with _replacing(image) as partial:
                os.truncate(partial, image_bytes(capacity_bytes))
                _run("mke2fs", *MKFS_OPTIONS.split(), partial)
                _run("tune2fs", "-E", f"mount_opts={loop.UNSYNCED_RENAMES}", partial)
                with loop.attach(partial) as device:
                    _prepare_root(device, partial, root_mode)


def grow(image: Path, capacity_bytes: int) -> bool:
    """Enlarge a file system unless it is large enough. Return False if the kernel refuses because it is mounted."""
    size_bytes = image_bytes(capacity_bytes)
    with locked_directory(image.parent):
        if (device := loop.find_device(image)) is None:
            _grow_offline(image, size_bytes)
            return True
        with device:
            if _file_system_bytes(device) >= size_bytes:
                return True
            os.truncate(image, max(size_bytes, image.stat().st_size))
            file_system = LoopFileSystem.of_device(device, image)
    with file_system:
        try:
            file_system.resize(size_bytes // BLOCK_BYTES)
        except PermissionError:
            return False
    return True


def _grow_offline(image: Path, size_bytes: int) -> None:
    """Work on a copy, because an interrupted resize2fs can destroy a file system."""
    with image.open("rb") as file:
        if _file_system_bytes(file) >= size_bytes:
            return
    with loop.lock_image(image), _replacing(image) as partial:
        _run("cp", "--reflink=auto", "--sparse=always", image, partial)
        os.truncate(partial, max(size_bytes, partial.stat().st_size))
        _check_file_system(partial)
        _run("resize2fs", partial, str(size_bytes // BLOCK_BYTES))
        with loop.attach(partial) as device:
            _prepare_root(device, partial)


def _read_superblock(file: BinaryIO) -> ext4.Superblock | None:
    return ext4.parse_superblock(os.pread(file.fileno(), ext4.HEADER_BYTES, 0))


def _file_system_bytes(file: BinaryIO) -> int:
    return superblock.blocks * BLOCK_BYTES if (superblock := _read_superblock(file)) else 0


def _prepare_root(device: BinaryIO, image: Path, mode: int | None = None) -> None:
    """Remove an empty lost+found, because PostgreSQL and others refuse a data directory that is not empty."""
    with LoopFileSystem.of_device(device, image) as file_system:
        if is_directory(directory := file_system.root / "lost+found") and not any(directory.iterdir()):
            directory.rmdir()
        if mode is not None:
            file_system.root.chmod(mode)
        libc.sync_file_system(file_system.root)


def mount(image: Path, target: Path) -> None:
    """Mount an image. After a failure or a power loss, first wait until the old file system has no user left."""
    deadline_s = time.monotonic() + RELEASE_TIMEOUT_S
    while True:
        with locked_directory(image.parent):  # not while it waits, because the other users need it to let go
            if _try_mount(image, target):
                return
        if time.monotonic() > deadline_s:
            raise OSError(errno.EBUSY, f"a process still holds an earlier mount of {image}")
        time.sleep(RELEASE_POLL_S)


def _try_mount(image: Path, target: Path) -> bool:
    shared = loop.find_device(image)
    try:
        device = shared or loop.attach(image)
    except BlockingIOError:  # the kernel is freeing its device
        return False
    with device:
        if not shared and _needs_repair(device, image):
            _repair(device, image)
        with LoopFileSystem.of_device(device, image) as file_system:
            if not shared:
                _trim(file_system)  # a power loss drops pending discards, and release 0.8.0 made none
            if file_system.failure():
                file_system.thaw()  # a frozen file system outlives its mounts
                return False
            libc.mount(device.name, target, 0, "ext4")
    return True


def _needs_repair(device: BinaryIO, image: Path) -> bool:
    """Let the kernel replay the journal, which it keeps if a write fails. That can be the only copy of synced data."""
    try:
        LoopFileSystem.of_device(device, image).close()
    except OSError as error:
        check_space_for_repair(image)
        if error.errno not in CORRUPTION_ERRNOS:
            raise
        return True
    return (superblock := _read_superblock(device)) is not None and superblock.has_errors


def _repair(device: BinaryIO, image: Path) -> None:
    """Make only the repairs that lose no data. e2fsck holds the device, and so the image, even if the kubelet dies."""
    check_space_for_repair(image)
    try:
        _check_file_system(device.name)
    except OSError as error:
        advice = f"delete the volume's Pods, back up its image, and run `e2fsck -f {shlex.quote(str(image))}`"
        raise OSError(error.errno, f"the file system needs a manual repair: {advice}. {error.strerror}") from error
    _prepare_root(device, image)


def check_space_for_repair(image: Path) -> None:
    """Raise DiskFullError while the disk below an image is full."""
    if (disk := shutil.disk_usage(image)).free < min(MIN_REPAIR_BYTES, disk.total):  # some report no sizes
        raise DiskFullError(errno.ENOSPC, f"{full_disk_message(image)}; the volume recovers when you free up space")


def update_mount_options(image: Path, target: Path) -> None:
    """Give today's options to a file system that an earlier release has mounted."""
    with LoopFileSystem(target, image) as file_system:
        if "errors=continue" in file_system.options():
            libc.mount("", target, libc.MS_REMOUNT, options=",".join(loop.MOUNT_OPTIONS))
            _trim(file_system)


def trim(image: Path) -> None:
    """Remove deleted files from an image. This mounts it, so it must not be a file that a Pod could have written."""
    with locked_directory(image.parent):
        with image.open("rb") as file:
            if problem := ext4.image_problem(_read_superblock(file), image.stat().st_size):
                raise DamagedImageError(errno.EINVAL, f"{image} {problem}")
        with loop.find_device(image) or loop.attach(image) as device:
            try:
                file_system = LoopFileSystem.of_device(device, image)
            except OSError as error:
                if error.errno in (errno.EINVAL, *CORRUPTION_ERRNOS):
                    raise DamagedImageError(error.errno, f"{image} has a damaged file system") from error
                raise
            with file_system:
                _sync(file_system)
                _trim(file_system)


def _trim(file_system: LoopFileSystem) -> None:
    """Skip the groups without data, which are most of a large disk. The bitmaps of a failed one can be wrong."""
    with file_system.open_device() as device, file_system.image.open("rb") as file:
        ranges = non_hole_ranges(file.fileno(), _file_system_bytes(device))
        groups = {group for start, end in ranges for group in range(start // GROUP_BYTES, (end - 1) // GROUP_BYTES + 1)}
    try:
        for group in () if file_system.failure() else sorted(groups):
            file_system.trim(group * GROUP_BYTES, GROUP_BYTES)
    except OSError:
        if not file_system.failure():  # otherwise the trim has found damage, which the next mount repairs
            raise


@contextlib.contextmanager
def open_if_mounted(image: Path) -> Iterator[LoopFileSystem | None]:
    """Open the file system of an image if it is mounted in any namespace."""
    is_file = os.path.isfile(image) and not is_symlink(image)  # a Pod can use the name in a plain volume
    if not is_file or _is_unused(image) or (device := loop.find_device(image)) is None:
        yield None
        return
    with device, locked_directory(image.parent):  # a mount would disturb a repair
        file_system = LoopFileSystem.of_device(device, image)
    with file_system:
        yield file_system


def _is_unused(image: Path) -> bool:
    """Unlike a search of the loop devices, this needs no privileges."""
    try:
        loop.lock_image(image).close()
    except BlockingIOError:
        return False
    return True


def device_number(image: Path) -> str:
    """Return MAJOR:MINOR of the device that an image is mounted from, or ""."""
    with open_if_mounted(image) as file_system:
        return file_system.device_number if file_system else ""


def failure_of(image: Path) -> Failure | None:
    """Return how the file system of an image has failed, if it is mounted and has."""
    with open_if_mounted(image) as file_system:
        return file_system.failure() if file_system else None


def flush(image: Path) -> None:
    """Write everything that Pods have written to a mounted image into its file, and wait until the file is at rest."""
    with open_if_mounted(image) as file_system:
        if file_system is None:
            return
        _sync(file_system)
    deadline_s, before = time.monotonic() + DISCARD_TIMEOUT_S, -1
    while (blocks := image.stat().st_blocks) != before and time.monotonic() < deadline_s:
        before = blocks
        time.sleep(DISCARD_QUIET_S)


def _sync(file_system: LoopFileSystem) -> None:
    if failure := file_system.failure():
        raise SyncError(errno.EIO, f"its file system {failure.value}")
    try:
        libc.sync_file_system(file_system.root)
    except OSError as error:
        reason = os.strerror(error.errno or errno.EIO)
        raise SyncError(error.errno, f"a write to {file_system.image} has failed: {reason}") from error


def thaw(image: Path) -> None:
    """End a stall of an image's file system, if it has one."""
    with open_if_mounted(image) as file_system:
        if file_system:
            file_system.thaw()


@contextlib.contextmanager
def _replacing(image: Path) -> Iterator[Path]:
    """Yield an empty file that becomes the image if the block succeeds."""
    partial = image.with_suffix(".new")
    partial.unlink(missing_ok=True)
    partial.touch(0o600)
    try:
        yield partial
        with partial.open("rb") as file:
            os.fsync(file.fileno())
        partial.rename(image)
        sync_directory(image.parent)
    finally:
        partial.unlink(missing_ok=True)


def _check_file_system(path: str | Path) -> None:
    environment = os.environ | {"E2FSCK_CONFIG": "/proc/self/fd/0"}
    _run("e2fsck", "-f", "-p", path, highest_success=E2FSCK_CORRECTED, stdin=E2FSCK_CONFIG, environment=environment)


def _run(
    program: str,
    *words: str | Path,
    highest_success: int = 0,
    stdin: str = "",
    environment: dict[str, str] | None = None,
) -> None:
    if (path := find_program(program)) is None:
        raise OSError(errno.ENOENT, f"virtual disks need {program}; install e2fsprogs and coreutils on the node")
    result = subprocess.run([path, *words], input=stdin, env=environment, capture_output=True, errors="replace")
    if not 0 <= result.returncode <= highest_success:
        raise OSError(errno.EIO, f"{program} failed: {' '.join((result.stderr or result.stdout).split())}")
