"""The metadata and content of one file in an image."""

import os
import stat
import tarfile
from collections.abc import Callable, Iterator

import msgspec

from kubus.node.images.tar_reader import CHUNK_BYTES
from kubus.runtime.linux.files import get_xattr, list_xattrs

WHITEOUT, OPAQUE = ".wh.", ".wh..wh..opq"  # in a layer: a deleted file; a directory that hides the layers below
XATTR_HEADER_PREFIX = "SCHILY.xattr."  # the prefix of an extended attribute in a tar header
CAPABILITY_XATTR = "security.capability"  # the only extended attribute that containerd writes to layers
TAR_TYPE_BY_FILE_TYPE = {
    stat.S_IFREG: tarfile.REGTYPE,
    stat.S_IFDIR: tarfile.DIRTYPE,
    stat.S_IFLNK: tarfile.SYMTYPE,
    stat.S_IFIFO: tarfile.FIFOTYPE,
    stat.S_IFCHR: tarfile.CHRTYPE,
    stat.S_IFBLK: tarfile.BLKTYPE,
}
SUPPORTED_TAR_TYPES = tuple(TAR_TYPE_BY_FILE_TYPE.values())


class FileContent(msgspec.Struct, frozen=True):
    """Content on this machine's disk: a whole file, or `size` bytes of a tar file."""

    path: str
    offset: int = 0
    size: int | None = None

    def read(self) -> tuple[int, Iterator[bytes]]:
        """Return the size and the chunks. The file may grow while it is read, but raises OSError if it shrinks."""
        size = os.stat(self.path).st_size if self.size is None else self.size
        return size, self._chunks(self.offset, self.offset + size)

    def _chunks(self, position: int, end: int) -> Iterator[bytes]:
        descriptor = os.open(self.path, os.O_RDONLY)
        try:
            while position < end:
                if not (chunk := os.pread(descriptor, min(end - position, CHUNK_BYTES), position)):
                    raise OSError(f"{self.path} became shorter while it was read")
                position += len(chunk)
                yield chunk
        finally:
            os.close(descriptor)


class Entry(msgspec.Struct, frozen=True):
    """A file, link or directory (the default) in an image.

    Equal entries whose content is a FileContent become hard links to one file. `link_group` keeps separate copies of
    the same source apart.
    """

    kind: bytes = tarfile.DIRTYPE
    mode: int = 0o755
    uid: int = 0
    gid: int = 0
    target: str = ""  # of a symbolic link
    content: FileContent | bytes | None = None
    attributes: tuple[tuple[str, str], ...] = ()
    mtime: float = 0
    device: tuple[int, int] = (0, 0)
    link_group: int = 0

    @property
    def is_directory(self) -> bool:
        return self.kind == tarfile.DIRTYPE

    def read(self) -> tuple[int, Iterator[bytes]]:
        """Return the size and the chunks of the content."""
        if isinstance(self.content, FileContent):
            return self.content.read()
        return len(self.content or b""), iter([self.content or b""])


def entry_from_tar_member(member: tarfile.TarInfo, content: FileContent | None) -> Entry:
    """Convert a tar header, which must not be a hard link."""
    return Entry(
        tarfile.REGTYPE if member.isreg() else member.type,
        member.mode & 0o7777,
        member.uid,
        member.gid,
        member.linkname if member.issym() else "",
        content,
        tuple((name, value) for name, value in member.pax_headers.items() if name.startswith(XATTR_HEADER_PREFIX)),
        member.mtime,
        (member.devmajor, member.devminor) if member.ischr() or member.isblk() else (0, 0),
    )


class DiskEntries:
    """Converts files of this machine to entries. Files that are hard links to each other get equal entries."""

    def __init__(self, *, keeps_owners: bool, keeps_xattr: Callable[[str], bool]) -> None:
        self._keeps_owners, self._keeps_xattr = keeps_owners, keeps_xattr
        self._first_paths: dict[tuple[int, int], str] = {}

    def entry(self, path: str, status: os.stat_result) -> Entry:
        kind, mode = TAR_TYPE_BY_FILE_TYPE[stat.S_IFMT(status.st_mode)], stat.S_IMODE(status.st_mode)
        uid, gid = (status.st_uid, status.st_gid) if self._keeps_owners else (0, 0)
        if kind != tarfile.REGTYPE:
            target = os.readlink(path) if kind == tarfile.SYMTYPE else ""
            device = (os.major(status.st_rdev), os.minor(status.st_rdev))
            return Entry(kind, mode, uid, gid, target, mtime=status.st_mtime, device=device)
        if status.st_nlink > 1:
            path = self._first_paths.setdefault((status.st_dev, status.st_ino), path)
        return Entry(kind, mode, uid, gid, "", FileContent(path), self._attributes(os.fsencode(path)), status.st_mtime)

    def _attributes(self, path: bytes) -> tuple[tuple[str, str], ...]:
        names = filter(self._keeps_xattr, list_xattrs(path))
        return tuple(
            [(XATTR_HEADER_PREFIX + name, get_xattr(path, name).decode(errors="surrogateescape")) for name in names]
        )
