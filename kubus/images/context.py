"""The build context: the files of one directory, without those that the ignore file excludes.

Symbolic links inside a copied directory are copied as links. A source that is itself a link is followed, but never out
of the context or to an excluded file.
"""

import hashlib
import os
import re
import stat
import struct
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from e2b_dockerfile_utils import PatternMatcher

from kubus.images.entries import CAPABILITY_XATTR, DiskEntries, Entry
from kubus.images.errors import BuildError
from kubus.images.files import MAX_DEPTH
from kubus.images.sources import expand_wildcards, has_wildcards
from kubus.node.images.tar_reader import normalize_member_path
from kubus.path_checks import is_directory, is_regular_file, is_symlink
from kubus.runtime.user_files.files import UserFileError, read_bytes

IGNORE_FILE = ".dockerignore"
PODMAN_IGNORE_FILE = ".containerignore"
SUPPORTED_FILE_TYPES = (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK)
# Two edits can get the same timestamp if they are this close. The kernel's clock for files advances every 10 ms at the
# latest. A file system that keeps only whole seconds may round to two.
SECOND_NS = 1_000_000_000
FINE_GRANULARITY_NS, COARSE_GRANULARITY_NS = 50_000_000, 3 * SECOND_NS
_pack_status = struct.Struct("=4Qdq").pack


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
        self._could_be_ignored = _quick_filter(self._ignored.patterns).match
        self._entries = DiskEntries(keeps_owners=False, keeps_xattr=lambda name: name == CAPABILITY_XATTR)
        self._prefix, self._began_ns = os.path.join(self.folder, ""), time.time_ns()
        self._listings: dict[str, dict[str, os.stat_result]] = {}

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
        status = self._status(path)
        if stat.S_IFMT(status.st_mode) not in SUPPORTED_FILE_TYPES:
            problem = f"is not a regular file, a directory or a link; exclude it in {IGNORE_FILE}"
            raise BuildError(f"{self.folder / path} {problem}")
        return self._entries.entry(self._prefix + path, status)

    def walk(self, top: str) -> Iterator[str]:
        """Yield the paths below a directory, sorted by name, each directory before its content."""
        for path, status in self._scan(top).items():
            yield path
            if stat.S_ISDIR(status.st_mode):
                yield from self.walk(path)

    def fingerprint(self, trees: Iterable[str], directories: Iterable[str]) -> str | None:
        """Return a digest that changes with any of the files in `trees`, or with the `directories` themselves.

        No file is read. Every change of a file's content, mode, links or attributes advances its ctime, which programs
        cannot set. The result is None if a ctime is so recent that a further change could leave it the same.
        """
        listings = [{path: self._status(path) for path in directories}]
        listings.append(tops := {path: self._status(path) for path in trees})
        unvisited = [path for path, status in tops.items() if stat.S_ISDIR(status.st_mode)]
        while unvisited:
            listings.append(listing := self._scan(unvisited.pop()))
            unvisited += [path for path, status in listing.items() if stat.S_ISDIR(status.st_mode)]
        statuses = [status for listing in listings for status in listing.values()]
        for ctime_ns in [s.st_ctime_ns for s in statuses if s.st_ctime_ns > self._began_ns - COARSE_GRANULARITY_NS]:
            if ctime_ns > self._began_ns - FINE_GRANULARITY_NS or not ctime_ns % SECOND_NS:
                return None
        numbers = [_pack_status(s.st_dev, s.st_ino, s.st_mode, s.st_size, s.st_mtime, s.st_ctime_ns) for s in statuses]
        paths = os.fsencode("\0".join([path for listing in listings for path in listing]))
        return hashlib.sha256(b"%d\0%b%b" % (len(numbers), b"".join(numbers), paths)).hexdigest()

    def _status(self, path: str) -> os.stat_result:
        return self._listings.get(path.rpartition("/")[0] or ".", {}).get(path) or os.lstat(self._prefix + path)

    def _scan(self, folder: str) -> dict[str, os.stat_result]:
        """Return the files of a directory that are not ignored, sorted by path. A build examines each only once."""
        if folder not in self._listings:
            prefix, top = "" if folder == "." else f"{folder}/", self._prefix
            paths = [prefix + name for name in self.list_directory(folder)]
            if self._ignored.patterns:
                paths = [path for path in paths if not (self._could_be_ignored(path) and self._is_excluded(path))]
            self._listings[folder] = {path: os.lstat(top + path) for path in paths}
        return self._listings[folder]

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


def _quick_filter(patterns: Iterable[str]) -> re.Pattern[str]:
    """Return an expression that matches every ignored path and few others, because PatternMatcher is slow."""
    starts = [re.split(r"[][\\]", pattern)[0] for pattern in patterns if not pattern.startswith("!")]
    literals = [map(re.escape, re.split(r"/?[*?][*?/]*", start)) for start in starts]
    return re.compile("|".join(".*".join(each) for each in literals), re.DOTALL)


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
