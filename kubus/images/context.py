"""The build context: the files of one directory, without those that the ignore file excludes.

Symbolic links inside a copied directory are copied as links. A source that is itself a link is followed, but never out
of the context or to an excluded file.
"""

import os
import stat
import tarfile
from collections.abc import Iterator
from pathlib import Path

from e2b_dockerfile_utils import PatternMatcher

from kubus.images.errors import BuildError
from kubus.images.files import MAX_DEPTH, Entry
from kubus.images.layers import XATTR_HEADER_PREFIX
from kubus.images.sources import expand_wildcards, has_wildcards
from kubus.node.images.tar_reader import normalize_member_path
from kubus.path_checks import is_directory, is_regular_file, is_symlink
from kubus.runtime.linux.files import get_xattr, list_xattrs
from kubus.runtime.user_files.files import UserFileError, read_bytes

IGNORE_FILE = ".dockerignore"
PODMAN_IGNORE_FILE = ".containerignore"
TAR_TYPE_BY_FILE_TYPE = {stat.S_IFREG: tarfile.REGTYPE, stat.S_IFDIR: tarfile.DIRTYPE, stat.S_IFLNK: tarfile.SYMTYPE}
CAPABILITY_XATTR = "security.capability"  # the only extended attribute that containerd writes to layers


class BuildContext:
    def __init__(self, folder: Path, dockerfile: Path | None) -> None:
        """Load the context's .dockerignore, which excludes itself if there is no Dockerfile. Raises BuildError."""
        self.folder = folder.resolve()
        self.ignore_file = _find_ignore_file(folder, dockerfile)
        patterns = read_text(self.ignore_file).split("\n") if self.ignore_file else []
        try:
            self._ignored = PatternMatcher(patterns if dockerfile else [*patterns, IGNORE_FILE])
        except ValueError as error:
            raise BuildError(f"{self.ignore_file}: {error}") from error
        self._inodes: dict[tuple[int, int], Path] = {}

    def match_source(self, source: str) -> list[tuple[str, str]]:
        """Return each path that a source matches, with the path that it resolves to.

        Wildcards may match nothing. Raises BuildError.
        """
        wanted = normalize_member_path(source) or "."
        if has_wildcards(wanted):
            return [
                (path, self._follow_unless_excluded(path))
                for path in expand_wildcards(wanted, self)
                if not self._is_excluded(path)
            ]
        if not self.exists(wanted):
            raise BuildError(f'"/{wanted}": not found in {self.folder}')
        if self._is_excluded(wanted):
            raise BuildError(f'"/{wanted}": not found in {self.folder} ({self.ignore_file} excludes it)')
        return [(wanted, self._follow_unless_excluded(wanted))]

    def exists(self, path: str) -> bool:
        return os.path.lexists(self.folder / path)

    def list_directory(self, folder: str) -> list[str]:
        """Return the sorted file names in a directory of the build context, or [] if the path is no directory."""
        if folder.count("/") >= MAX_DEPTH:
            raise BuildError(f"the path /{folder[:60]}... is nested more than {MAX_DEPTH} levels deep")
        return sorted(os.listdir(self.folder / folder)) if self.is_folder(folder) else []

    def is_link(self, path: str) -> bool:
        return is_symlink(self.folder / path)

    def is_folder(self, path: str) -> bool:
        return is_directory(self.folder / path)

    def entry(self, path: str) -> Entry:
        """Return a context file's metadata and content for the image, with root as its owner. Raises BuildError."""
        file = self.folder / path
        status = file.lstat()
        kind = TAR_TYPE_BY_FILE_TYPE.get(stat.S_IFMT(status.st_mode))
        if kind is None:
            raise BuildError(f"{file} is not a regular file, a directory or a link; exclude it in {IGNORE_FILE}")
        mode, mtime = stat.S_IMODE(status.st_mode), status.st_mtime
        if kind != tarfile.REGTYPE:
            return Entry(kind, mode, target=os.readlink(file) if kind == tarfile.SYMTYPE else "", mtime=mtime)
        content = self._inodes.setdefault((status.st_dev, status.st_ino), file) if status.st_nlink > 1 else file
        return Entry(kind, mode, content=content, attributes=_read_xattrs(file), mtime=mtime)

    def walk(self, top: str) -> Iterator[str]:
        """Yield the paths below a directory, sorted by name, each directory before its content."""
        for name in self.list_directory(top):
            path = name if top == "." else f"{top}/{name}"
            if not self._is_excluded(path):
                yield path
                if self._is_real_directory(path):
                    yield from self.walk(path)

    def resolve_links(self, path: str) -> str:
        """Resolve the symbolic links in a path without leaving the build context. Raises BuildError."""
        try:
            real = (self.folder / path).resolve(strict=True)
        except (OSError, RuntimeError) as error:
            raise BuildError(f'"/{path}" is a broken symbolic link') from error
        if not real.is_relative_to(self.folder):
            raise BuildError(f'"/{path}" leads out of {self.folder}')
        return real.relative_to(self.folder).as_posix()

    def may_include(self, path: str) -> bool:
        """Return whether the ignore file leaves a path, or could leave something below it. The path need not exist."""
        if path == "." or not self._ignored.matches(path):
            return True
        return not is_regular_file(self.folder / path) and self._ignored.may_match_under(path)

    def _follow_unless_excluded(self, path: str) -> str:
        target = self.resolve_links(path)
        if self._is_excluded(target):
            raise BuildError(f'"/{path}" leads to "/{target}", which {self.ignore_file} excludes')
        return target

    def _is_real_directory(self, path: str) -> bool:
        return self.is_folder(path) and not self.is_link(path)

    def _is_excluded(self, path: str) -> bool:
        """Return whether a path is ignored. A directory is kept if a `!` pattern includes something in it."""
        if path == "." or not self._ignored.matches(path):
            return False
        may_have = self._is_real_directory(path) and self._ignored.may_match_under(path)
        return not may_have or next(self.walk(path), None) is None


def read_text(path: Path) -> str:
    """Return a Dockerfile or an ignore file, without a byte order mark and with Unix line endings."""
    try:
        text = read_bytes(path, allow_pipe=True).decode("utf-8-sig")
    except UserFileError as error:
        raise BuildError(str(error)) from error
    except OSError as error:
        raise BuildError(f"{path}: {error.strerror}") from error
    except UnicodeDecodeError:
        text = "\0"
    if "\0" in text:
        raise BuildError(f"{path} is not UTF-8 text; convert it to UTF-8")
    return text.replace("\r\n", "\n")


def _find_ignore_file(folder: Path, dockerfile: Path | None) -> Path | None:
    """Return the path of the ignore file, or None.

    An unreadable file is returned too and fails the build later. Skipping it would add the ignored files to the image.
    """
    specific = [dockerfile.with_name(dockerfile.name + IGNORE_FILE)] if dockerfile else []
    if dockerfile and dockerfile.name == "dockerfile":  # BuildKit uses the default spelling for its ignore file
        specific.append(dockerfile.with_name(f"Dockerfile{IGNORE_FILE}"))
    path = next((path for path in (*specific, folder / IGNORE_FILE) if os.path.lexists(path)), None)
    if path is None and os.path.lexists(folder / PODMAN_IGNORE_FILE):
        raise BuildError(f"{folder / PODMAN_IGNORE_FILE} is not supported; copy or link it to {IGNORE_FILE}")
    return path


def _read_xattrs(file: Path) -> tuple[tuple[str, str], ...]:
    if CAPABILITY_XATTR not in list_xattrs(file):
        return ()
    value = get_xattr(file, CAPABILITY_XATTR)
    return ((XATTR_HEADER_PREFIX + CAPABILITY_XATTR, value.decode(errors="surrogateescape")),)
