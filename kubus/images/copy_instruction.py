"""Implement COPY and ADD, which add files from the build context or from another image.

The rules are BuildKit's. The content of a source directory is copied, not the directory itself. A file is copied into
the destination if that is a directory or ends with a slash. Missing directories are created with `--chown` and
`--chmod`. ADD extracts tar archives.
"""

import posixpath
import tarfile
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from e2b_dockerfile_utils import PatternMatcher

from kubus.images.context import BuildContext
from kubus.images.errors import BuildError
from kubus.images.files import SUPPORTED_TAR_TYPES, Entry, FileTree, entry_from_tar_member
from kubus.images.layers import extract_tar_member
from kubus.images.permissions import ChmodMode
from kubus.images.sources import CopySource, MatchedSource, match_sources
from kubus.node.images.tar_reader import TarReader, is_archive, normalize_member_path


@dataclass(frozen=True)
class InlineSourceFile:
    """A source that is not in the build context: a here-document or a download."""

    name: str
    entry: Entry
    unpacks: bool = False


@dataclass(frozen=True)
class CopyInstruction:
    """A COPY or ADD instruction. `origin` overrides the build context; `excluded` is relative to the destination."""

    sources: Sequence[str | InlineSourceFile]
    place: str
    into: bool  # the destination is a directory, whether or not it exists
    owner: tuple[int, int] | None = None
    mode: ChmodMode = ChmodMode()
    unpacks: bool = False
    excluded: PatternMatcher = field(default_factory=lambda: PatternMatcher([]))
    keeps_parents: bool = False
    origin: CopySource | None = None


class CopyExecutor:
    """An executor of COPY and ADD instructions for one image.

    `scratch` holds extracted files until the image is saved. Directories without a source get the time `mtime`.
    """

    def __init__(
        self, files: FileTree, context: BuildContext, scratch: Path, mtime: float, warn: Callable[[str], None]
    ) -> None:
        self._files, self._context, self._scratch, self._mtime, self._warn = files, context, scratch, mtime, warn
        self._instruction = 0
        self._times_copied = Counter[str]()

    def execute(self, copy: CopyInstruction) -> None:
        """Execute one COPY or ADD. Raises BuildError, ArchiveError or OSError on failure."""
        self._instruction += 1
        self._times_copied.clear()
        origin = copy.origin or self._context
        wanted: list[MatchedSource | InlineSourceFile] = []
        for source in copy.sources:
            wanted += match_sources(source, origin, copy.keeps_parents) if isinstance(source, str) else [source]
        copy = replace(copy, into=copy.into or copy.keeps_parents or self._files.is_folder(copy.place))
        if len(wanted) > 1 and not copy.into:
            raise BuildError("with more than one source file, the destination must be a directory and end with a /")
        for each in wanted:
            if isinstance(each, InlineSourceFile):
                self._copy_file(copy, each.name, each.entry, each.unpacks)
            elif not (each.below and copy.excluded.matches(each.below)):
                self._copy_parents(copy, origin, each.folders)
                if origin.is_folder(each.path):
                    self._copy_directory(copy, origin, each)
                else:
                    self._copy_file(copy, each.below, self._source_entry(origin, each.path), copy.unpacks)

    def _source_entry(self, origin: CopySource, path: str) -> Entry:
        """Return the metadata and content of a source file. Hard links stay linked within one instruction.

        A path that is copied twice becomes two separate files.
        """
        self._times_copied[path] += 1
        return replace(origin.entry(path), link_group=(self._instruction, self._times_copied[path]))

    def _create_directories(self, copy: CopyInstruction, path: str) -> bool:
        """Create the missing directories of a path, and return whether any was missing. Only octal modes apply."""
        mode = Entry().mode if copy.mode.octal is None else copy.mode.octal
        created = self._files.make_directories(
            path, Entry(tarfile.DIRTYPE, mode, *copy.owner or (0, 0), mtime=self._mtime)
        )
        if created and mode >> 2 & ~mode & 0o111:  # readable, but not searchable
            advice = "create it first, or use a symbolic mode such as u=rwX,go=rX"
            self._warn(f"--chmod={mode:o} also applies to the new directory {path}, which blocks access; {advice}")
        return created

    def _copy_parents(self, copy: CopyInstruction, origin: CopySource, directories: Mapping[str, str]) -> None:
        """Copy the parent directories of a source, for `--parents`. Existing directories are not changed."""
        for below, directory in directories.items():
            path = f"{copy.place}/{below}"
            if not self._files.is_folder(path):
                self._create_directories(copy, posixpath.dirname(path))
                self._files.add(path, _with_owner_and_mode(origin.entry(origin.resolve_links(directory)), copy))

    def _copy_file(self, copy: CopyInstruction, name: str, entry: Entry, unpacks: bool) -> None:
        if unpacks and isinstance(entry.content, Path):
            with entry.content.open("rb") as file:
                if is_archive(file, name):
                    self._extract_archive(copy, TarReader(file, name))
                    return
        if copy.into and posixpath.basename(name) in ("", ".", ".."):
            raise BuildError("the source has no file name, so the destination must include one")
        path = f"/{self._files.resolve(copy.place)}" + (f"/{name}" if copy.into else "")
        self._create_directories(copy, posixpath.dirname(path))
        self._files.add(path, _with_owner_and_mode(entry, copy))

    def _copy_directory(self, copy: CopyInstruction, origin: CopySource, source: MatchedSource) -> None:
        """Copy a directory's contents.

        An existing destination keeps its owner and mode, but its mtime advances to reflect added or removed files.
        """
        created = self._create_directories(copy, copy.place)
        if not source.below:
            place = self._files.resolve(copy.place)
            before, mtime = self._files.entry(place), origin.entry(source.path).mtime
            after = _with_owner_and_mode(replace(before, mtime=mtime), copy)
            self._files.add(place, after if created else replace(before, mtime=max(before.mtime, mtime)))
        top = 0 if source.path in ("", ".") else len(source.path) + 1
        paths = {posixpath.join(source.below, path[top:]): path for path in origin.walk(source.path)}
        for below in _filter_excluded(paths, copy.excluded):
            self._add_to_image(copy, below, _with_owner_and_mode(self._source_entry(origin, paths[below]), copy))

    def _extract_archive(self, copy: CopyInstruction, archive: TarReader) -> None:
        self._create_directories(copy, copy.place)
        entries: dict[str, Entry] = {}
        for member in archive:
            name = normalize_member_path(member.name)
            if not member.islnk():
                entry = entry_from_tar_member(
                    member, extract_tar_member(archive, member, self._scratch) if member.isreg() else None
                )
            elif (entry := entries.get(normalize_member_path(member.linkname), Entry())).is_directory:
                raise BuildError(f"{archive.label}: the target of the hard link {member.name} is not an earlier file")
            if entry.kind not in SUPPORTED_TAR_TYPES:
                raise BuildError(f"{archive.label}: {member.name} has the unsupported type {member.type!r}")
            entries[name] = entry
            if name and not copy.excluded.matches(name):
                self._add_to_image(copy, name, _with_owner_and_mode(entry, copy))

    def _add_to_image(self, copy: CopyInstruction, below: str, entry: Entry) -> None:
        """Add a file or directory to the image. A directory is merged into an existing one, even through a symlink."""
        path = f"{copy.place}/{below}"
        self._create_directories(copy, posixpath.dirname(path))
        is_merged = entry.is_directory and self._files.is_folder(path)
        self._files.add(self._files.resolve(path) if is_merged else path, entry)


def _filter_excluded(paths: Iterable[str], excluded: PatternMatcher) -> list[str]:
    """Return the paths that are not excluded, and their parent directories."""
    if not excluded.patterns:
        return list(paths)
    needed = set[str]()
    for path in paths:
        directory = "" if excluded.matches(path) else path
        while directory and directory not in needed:
            needed.add(directory)
            directory = posixpath.dirname(directory)
    return [path for path in paths if path in needed]


def compile_exclude_patterns(patterns: Iterable[str]) -> PatternMatcher:
    """Return a matcher for `--exclude`, whose patterns are those of `.dockerignore`. Raises BuildError."""
    try:
        return PatternMatcher(list(patterns))
    except ValueError as error:
        raise BuildError(f"--exclude: {error}") from error


def _with_owner_and_mode(entry: Entry, copy: CopyInstruction) -> Entry:
    """Return a file's metadata with `--chown` and `--chmod` applied. `--chmod` does not affect symbolic links."""
    uid, gid = copy.owner or (entry.uid, entry.gid)
    is_link = entry.kind == tarfile.SYMTYPE
    mode = entry.mode if is_link else copy.mode.apply(entry.mode, is_directory=entry.is_directory)
    return replace(entry, uid=uid, gid=gid, mode=mode)
