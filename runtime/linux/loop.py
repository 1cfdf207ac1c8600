"""Loop devices, and the ext4 file systems on them. Every function can block, and raises OSError.

The ioctls that shut down and freeze a file system accept any file system, including the machine's root. Only
`LoopFileSystem` issues them, after checking on the same descriptor that the file system is stored in its image file.
"""

import contextlib
import enum
import errno
import fcntl
import os
import stat
import struct
import sys
from pathlib import Path
from typing import BinaryIO, Self

from kubus.path_checks import path_exists
from kubus.runtime.linux import ext4, libc, unavailable
from kubus.runtime.linux.files import get_xattr

LOOP_CONTROL = Path("/dev/loop-control")
SYS_BLOCK, SYS_DEVICE_NUMBERS = Path("/sys/block"), Path("/sys/dev/block")
SYS_EXT4, PROC_EXT4 = Path("/sys/fs/ext4"), Path("/proc/fs/ext4")
MOUNT_OPTIONS = (
    "discard",  # deleted files become holes in the image, but only after the journal has committed their deletion
    "noinit_itable",  # holes already read as zeros, and the background writes would disturb a copy of the image
    "errors=remount-ro",  # damage does not spread before it is repaired
)
# Without this option, ext4 flushes a file that replaces another, which hides a missing fsync. It must apply from the
# first write, because nothing announces an injected power loss. It also applies in a real one, so only new images get
# it, in their superblocks, and existing data keeps its protection.
UNSYNCED_RENAMES = "noauto_da_alloc"
MAX_ATTACH_ATTEMPTS = 100  # another process can take the free device first

# <linux/loop.h>
LOOP_MAJOR, LO_FLAGS_AUTOCLEAR = 7, 4
LOOP_GET_STATUS64, LOOP_SET_CAPACITY, LOOP_CONFIGURE, LOOP_CTL_GET_FREE = 0x4C05, 0x4C07, 0x4C0A, 0x4C82
LOOP_INFO = struct.Struct("=QQ216x")  # lo_device, lo_inode
LOOP_CONFIG = struct.Struct("=I56xI240x")  # fd, info.lo_flags
# <linux/fs.h> and <linux/ext4.h>
FIFREEZE, FITHAW, FITRIM = 0xC0045877, 0xC0045878, 0xC0185879
EXT4_IOC_SHUTDOWN, EXT4_IOC_RESIZE_FS, EXT4_GOING_FLAGS_NOLOGFLUSH = 0x8004587D, 0x40086610, 2


class Failure(enum.Enum):
    """Why a file system needs a new mount. Each value completes the sentence "The file system ..."."""

    ERRORS = "has had an error, for example because the machine's disk was full"
    READ_ONLY = "has become read-only"
    SHUT_DOWN = "was shut down"


class ForeignFileSystemError(PermissionError):
    """A directory is not on the loop device of the expected image. Nothing was changed."""

    def __init__(self, image: Path) -> None:
        super().__init__(errno.EPERM, f"refusing to use a file system that is not stored in {image}")


def lock_image(image: Path) -> BinaryIO:
    """Open an image for exclusive use. Raises BlockingIOError while a device from `attach` has it."""
    with contextlib.ExitStack() as on_error:
        file = on_error.enter_context(open(os.open(image, os.O_RDWR | os.O_NOFOLLOW), "r+b", buffering=0))
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        on_error.pop_all()
    return file


def attach(image: Path) -> BinaryIO:
    """Open a new loop device for an image. The kernel frees it when it is neither open nor mounted.

    The device keeps the image's lock, so two devices can never write to one image.
    """
    with lock_image(image) as file, LOOP_CONTROL.open("rb") as control:
        for _ in range(MAX_ATTACH_ATTEMPTS):
            try:
                with contextlib.ExitStack() as on_error:
                    device = on_error.enter_context(
                        _open_device(f"loop{fcntl.ioctl(control, LOOP_CTL_GET_FREE)}", True)
                    )
                    fcntl.ioctl(device, LOOP_CONFIGURE, LOOP_CONFIG.pack(file.fileno(), LO_FLAGS_AUTOCLEAR))
                    on_error.pop_all()
                return device
            except OSError as error:
                if error.errno not in (errno.EBUSY, errno.ENXIO):
                    raise
    raise OSError(errno.EBUSY, "no loop device is free")


def find_device(image: Path) -> BinaryIO | None:
    """Open the loop device of an image, if it has one. Inodes are compared, because paths differ among namespaces."""
    wanted = image.lstat()
    for name in os.listdir(SYS_BLOCK):
        try:
            if (SYS_BLOCK / name / "loop/backing_file").read_bytes().endswith(os.fsencode(f"/{image.name}\n")):
                with contextlib.ExitStack() as unless_found:
                    if _is_backed_by(device := unless_found.enter_context(_open_device(name)), wanted):
                        unless_found.pop_all()
                        return device
        except OSError as error:
            if error.errno not in (errno.ENOENT, errno.ENODEV, errno.ENXIO):  # not an attached loop device
                raise
    return None


def _open_device(name: str, is_writable: bool = False) -> BinaryIO:
    path = Path("/dev", name)
    if not path_exists(path):  # a container's /dev lacks the devices that were added after its start
        major, minor = map(int, (SYS_BLOCK / name / "dev").read_text().split(":"))
        with contextlib.suppress(FileExistsError):
            os.mknod(path, stat.S_IFBLK | 0o600, os.makedev(major, minor))
    return path.open("r+b" if is_writable else "rb", buffering=0)


def _is_backed_by(device: BinaryIO, image: os.stat_result) -> bool:
    info = fcntl.ioctl(device, LOOP_GET_STATUS64, bytes(LOOP_INFO.size))
    return LOOP_INFO.unpack(info) == (image.st_dev, image.st_ino)


class LoopFileSystem:
    """The open root directory of the file system in an image. It keeps the file system and its device alive."""

    def __init__(self, directory: Path, image: Path) -> None:
        """Open a mount of an image. Raises ForeignFileSystemError if the directory is anything else."""
        self.image, self._image_status = image, image.lstat()
        self._descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        try:
            self.open_device().close()
        except OSError:
            self.close()
            raise

    @classmethod
    def if_mounted(cls, mount_point: Path, image: Path) -> Self | None:
        """Open a mount of an image, or return None if there is no mount. Another thread may be replacing it."""
        try:
            descriptor = os.open(mount_point, os.O_RDONLY | os.O_DIRECTORY)
        except FileNotFoundError:
            return None
        try:
            is_mount = os.fstat(descriptor).st_dev != mount_point.parent.stat().st_dev
            return cls(Path(f"/proc/self/fd/{descriptor}"), image) if is_mount else None
        finally:
            os.close(descriptor)

    @classmethod
    def of_device(cls, device: BinaryIO, image: Path) -> Self:
        """Open a device's file system without a mount point. All mounts of a device share one file system."""
        try:
            mount = libc.create_unattached_mount("ext4", device.name, *MOUNT_OPTIONS)
        except OSError as error:
            if error.errno != errno.EBUSY:  # a file system that has become read-only refuses a writable mount
                raise
            mount = libc.create_unattached_mount("ext4", device.name, "ro")
        try:
            return cls(Path(f"/proc/self/fd/{mount}"), image)
        finally:
            os.close(mount)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def close(self) -> None:
        descriptor, self._descriptor = self._descriptor, -1
        os.close(descriptor)

    @property
    def root(self) -> Path:
        """A path to the root directory that only this process can use."""
        return Path(f"/proc/self/fd/{self._descriptor}")

    @property
    def device_number(self) -> str:
        """MAJOR:MINOR, as in mount tables and cgroups."""
        return f"{LOOP_MAJOR}:{os.minor(os.fstat(self._descriptor).st_dev)}"

    @property
    def _device_name(self) -> str:
        return (SYS_DEVICE_NUMBERS / self.device_number).readlink().name

    def open_device(self) -> BinaryIO:
        """Open the device below the descriptor. Raises ForeignFileSystemError unless it is the image's."""
        number = os.fstat(self._descriptor).st_dev
        if os.major(number) == LOOP_MAJOR:
            device = _open_device(self._device_name)
            if os.fstat(device.fileno()).st_rdev == number and _is_backed_by(device, self._image_status):
                return device
            device.close()
        raise ForeignFileSystemError(self.image)

    def create_unnamed_file(self) -> BinaryIO:
        """Create a file that applications cannot see, and that is deleted when this process closes it or dies."""
        if sys.platform != "linux":
            raise unavailable("O_TMPFILE")
        return open(os.open(self.root, os.O_TMPFILE | os.O_WRONLY, 0o600), "wb", buffering=0)

    def options(self) -> list[str]:
        return (PROC_EXT4 / self._device_name / "options").read_text().split()

    def failure(self) -> Failure | None:
        """Return how the file system has failed, if it has. One that is frozen, slow or full has not."""
        if int((SYS_EXT4 / self._device_name / "errors_count").read_text()) or self._is_journal_aborted():
            return Failure.ERRORS
        if self.is_shut_down():
            return Failure.SHUT_DOWN
        return Failure.READ_ONLY if {"ro", "emergency_ro"}.intersection(self.options()) else None

    def _is_journal_aborted(self) -> bool:
        """ext4 counts a failed commit only at the next write, but the journal's superblock shows it at once.

        The kernel pins that block in the device's page cache, so it is current even if it could not be written.
        """
        with self.open_device() as device:
            return ext4.is_journal_aborted(lambda length, offset: os.pread(device.fileno(), length, offset))

    def is_shut_down(self) -> bool:
        """Read an attribute, because that fails after a shutdown, and does not block on a frozen file system."""
        try:
            get_xattr(os.fsencode(f"{self.root}/."), "user.kubus")
        except OSError as error:
            if error.errno not in (errno.ENODATA, errno.EIO):
                raise
            return error.errno == errno.EIO
        return False

    def shut_down(self) -> None:
        """Discard the data and the journal entries that are not on the device, and fail all further operations."""
        self._control(EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH, unit="I")

    def freeze(self) -> None:
        """Sync the file system, and block all writes. Not even SIGKILL ends a blocked process before `thaw`."""
        self._control(FIFREEZE)

    def thaw(self) -> None:
        try:
            self._control(FITHAW)
        except OSError as error:
            if error.errno != errno.EINVAL:  # it is not frozen
                raise

    def resize(self, blocks: int) -> None:
        """Grow into an image that has become longer. Raises PermissionError without CAP_SYS_RESOURCE."""
        with self.open_device() as device:
            fcntl.ioctl(device, LOOP_SET_CAPACITY)
        self._control(EXT4_IOC_RESIZE_FS, blocks)

    def trim(self, start_bytes: int, length_bytes: int) -> None:
        """Turn the free blocks of a range into holes in the image, if the machine's file system supports holes."""
        try:
            self._control(FITRIM, start_bytes, length_bytes, 0)
        except OSError as error:
            if error.errno != errno.EOPNOTSUPP:
                raise

    def _control(self, request: int, *arguments: int, unit: str = "Q") -> None:
        with self.open_device():
            fcntl.ioctl(self._descriptor, request, struct.pack(f"={len(arguments)}{unit}", *arguments))
