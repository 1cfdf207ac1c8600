"""Reads the kernel's mount tables. See proc_pid_mountinfo(5)."""

import errno
import re
from pathlib import Path
from typing import NamedTuple

OWN_TABLE = Path("/proc/thread-self/mountinfo")  # a thread of the image builder has its own mount namespace
EXITED_ERRNOS = (errno.ENOENT, errno.ESRCH, errno.EINVAL)  # a zombie's table gives the last one
# The file systems whose server or daemon can hang, and with it every process that accesses them.
SHARE_TYPES = frozenset({"nfs", "nfs4", "cifs", "smb3", "ceph", "fuse"})


class MountEntry(NamedTuple):
    """One mount: the directory `root` of the file system on `device` is visible at the path `point`."""

    device: str
    root: str
    point: str
    is_writable: bool
    has_shared_propagation: bool
    file_system_type: str
    source: str  # such as /dev/sda1
    file_system_options: str  # separated by commas

    @property
    def is_share(self) -> bool:
        return self.file_system_type.partition(".")[0] in SHARE_TYPES


def own_mounts() -> list[MountEntry]:
    """Return the mounts that this thread sees. Raises OSError."""
    return parse_mountinfo(OWN_TABLE.read_text("utf-8", "surrogateescape"))


def mounts_of_process(pid: int, *, containing: str = "") -> list[MountEntry]:
    """Return a process's mounts, or none if it has exited. Raises OSError."""
    try:
        table = Path(f"/proc/{pid}/mountinfo").read_text("utf-8", "surrogateescape")
    except OSError as error:
        if error.errno not in EXITED_ERRNOS:
            raise
        return []
    return parse_mountinfo(table, containing=containing)


def parse_mountinfo(table: str, *, containing: str = "") -> list[MountEntry]:
    """Return the mounts in the order in which they were mounted.

    Only the lines with the text `containing` are parsed, which keeps a search through all processes fast.
    """
    return [_parse_line(line) for line in table.split("\n") if line and containing in line]


def _parse_line(line: str) -> MountEntry:
    mount, _, file_system = line.partition(" - ")
    _, _, device, root, point, options, *tags = mount.split(" ")
    file_system_type, source, file_system_options = file_system.split(" ", 2)
    return MountEntry(
        device=device,
        root=_unescape(root),
        point=_unescape(point),
        is_writable=options.startswith("rw"),
        has_shared_propagation=any(tag.startswith("shared:") for tag in tags),
        file_system_type=file_system_type,
        source=_unescape(source),
        file_system_options=_unescape(file_system_options),
    )


def _unescape(text: str) -> str:
    """Decode the octal escapes that the kernel writes for characters such as spaces."""
    return re.sub(r"\\([0-7]{3})", lambda octal: chr(int(octal[1], 8)), text) if "\\" in text else text
