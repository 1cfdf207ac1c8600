"""Lists one directory of a layer at a time, so that a build pays only for the directories that it looks into."""

import os
import stat
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Protocol

import msgpack

from kubus.images.entries import CAPABILITY_XATTR, OPAQUE, WHITEOUT, DiskEntries, Entry, FileContent
from kubus.runtime.linux.files import get_xattr, list_xattrs

# By name, with whiteouts as in a tar file. None is a directory for which the layer has content, but no entry.
type Listing = Mapping[str, Entry | None]


class LayerFiles(Protocol):
    def list_directory(self, path: str) -> Listing:
        """Return the content of one of the layer's directories. The root is "", and any other path ends with "/"."""


class UnpackedLayer:
    """A layer that containerd has unpacked into a directory, with the whiteouts of overlayfs."""

    def __init__(self, directory: str, opaque_xattr: str) -> None:
        self._directory, self._opaque_xattr = directory, opaque_xattr
        self._entries = DiskEntries(keeps_owners=True, keeps_xattr=_comes_from_layer)

    def list_directory(self, path: str) -> Listing:
        directory, found = os.fsencode(f"{self._directory}/{path}"), dict[str, Entry | None]()
        if self._opaque_xattr in list_xattrs(directory) and get_xattr(directory, self._opaque_xattr) == b"y":
            found[OPAQUE] = None
        with os.scandir(os.fsdecode(directory)) as files:
            for file in files:
                status = file.stat(follow_symlinks=False)
                if stat.S_ISCHR(status.st_mode) and not status.st_rdev:
                    found[WHITEOUT + file.name] = None
                else:
                    found[file.name] = self._entries.entry(file.path, status)
        return found


def _comes_from_layer(xattr: str) -> bool:
    """Other attributes come from this machine, such as those of SELinux and overlayfs."""
    return xattr == CAPABILITY_XATTR or (xattr.startswith("user.") and not xattr.startswith("user.overlay."))


@dataclass(frozen=True)
class LayerIndex:
    """The table of contents of the tar file at `path`. Each directory stays encoded until it is listed."""

    path: str
    directories: Mapping[str, bytes]

    def list_directory(self, path: str) -> Listing:
        rows = unpack(self.directories[path]) if path in self.directories else {}
        return {name: row and self._entry(*row) for name, row in rows.items()}

    def _entry(self, place: tuple[int, int] | None, *fields: Any) -> Entry:
        kind, mode, uid, gid, target, attributes, mtime, device = fields
        content = FileContent(self.path, *place) if place else None
        return Entry(kind, mode, uid, gid, target, content, attributes, mtime, device)


class IndexWriter:
    def __init__(self) -> None:
        self._directories: dict[str, dict[str, object]] = {"": {}}

    def add(self, path: str, entry: Entry, place: tuple[int, int] | None) -> None:
        """Record a member of a tar file. `place` is the offset and the size of its content."""
        fields = (entry.kind, entry.mode, entry.uid, entry.gid, entry.target, entry.attributes, entry.mtime)
        start = path.rfind("/") + 1
        self._rows(path[:start])[path[start:]] = (place, *fields, entry.device)

    def _rows(self, directory: str) -> dict[str, object]:
        if directory not in self._directories:
            start = directory.rfind("/", 0, -1) + 1
            self._rows(directory[:start]).setdefault(directory[start:-1], None)
            self._directories[directory] = {}
        return self._directories[directory]

    def finish(self, path: str) -> LayerIndex:
        return LayerIndex(path, {directory: pack(rows) for directory, rows in self._directories.items()})


def pack(value: object) -> bytes:
    """msgspec cannot encode file names that are not UTF-8."""
    return bytes(msgpack.packb(value, unicode_errors="surrogateescape"))


def unpack(data: bytes) -> Any:
    return msgpack.unpackb(data, use_list=False, unicode_errors="surrogateescape")
