"""Implement COPY and ADD, which add files from the build context or from another image.

The rules are BuildKit's. The content of a source directory is copied, not the directory itself. A file is copied into
the destination if that is a directory or ends with a slash. Missing directories are created with `--chown` and
`--chmod`. ADD extracts tar archives.
"""

import itertools
import posixpath
import tarfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from e2b_dockerfile_utils import PatternMatcher
from msgspec.structs import replace

from kubus.images.entries import SUPPORTED_TAR_TYPES, Entry, FileContent
from kubus.images.errors import BuildError
from kubus.images.files import FileTree
from kubus.images.layers import extract_entries
from kubus.images.permissions import ChmodMode
from kubus.images.sources import CopySource, MatchedSource, match_sources
from kubus.node.images.tar_reader import TarReader, is_archive


@dataclass(frozen=True)
class InlineSourceFile:
    """A source that is not in the build context: a here-document or a download."""

    name: str
    entry: Entry
    unpacks: bool = False


@dataclass(frozen=True)
class CopyInstruction:
    """A COPY or ADD instruction, or the source of a bind mount. `excluded` is relative to the destination."""

    origin: CopySource = field(repr=False)
    sources: Sequence[str | InlineSourceFile]
    place: str
    into: bool  # the destination is a directory, whether or not it exists
    owner: tuple[int, int] | None = None
    mode: ChmodMode = ChmodMode()
    unpacks: bool = False
    excluded: PatternMatcher = field(default_factory=lambda: PatternMatcher([]), repr=False)
    keeps_parents: bool = False
    keeps_directory: bool = False  # the destination gets the source directory's own mode and owner


class CopyExecutor:
    """An executor of one COPY or ADD. Its methods raise BuildError, ArchiveError or OSError on failure.

    `scratch` holds extracted files until the layer is written. Directories without a source get the time `mtime`.
    """

    def __init__(self, copy: CopyInstruction, files: FileTree, scratch: Path, mtime: float) -> None:
        self._copy, self._files, self._scratch, self._mtime = copy, files, scratch, mtime
        self._into = copy.into or copy.keeps_parents or files.is_folder(copy.place)
        self._times_copied: dict[str, int] = {}
        self._warnings: list[str] = []
        self._wanted: list[MatchedSource | InlineSourceFile] = []
        for each in copy.sources:
            self._wanted += match_sources(each, copy.origin, copy.keeps_parents) if isinstance(each, str) else [each]
        if len(self._wanted) > 1 and not self._into:
            raise BuildError("with more than one source file, the destination must be a directory and end with a /")

    def describe_inputs(self) -> str | None:
        """Return all that the result depends on besides the image's layers, or None if that cannot be known."""
        copy, matched = self._copy, [each for each in self._wanted if isinstance(each, MatchedSource)]
        parents = sorted({directory for each in matched for directory in each.folders.values()})
        files = copy.origin.fingerprint([each.path for each in matched], map(copy.origin.resolve_links, parents))
        pending = list(self._files.pending_entries())
        return files and repr((copy, copy.excluded.patterns, self._wanted, files, pending, self._mtime))

    def execute(self) -> list[str]:
        """Add the files to the tree, and return the warnings."""
        copy, origin = self._copy, self._copy.origin
        for each in self._wanted:
            if isinstance(each, InlineSourceFile):
                self._copy_file(copy, each.name, each.entry, each.unpacks)
            elif not (each.below and copy.excluded.matches(each.below)):
                self._copy_parents(copy, origin, each.folders)
                if origin.is_folder(each.path):
                    self._copy_directory(copy, origin, each)
                else:
                    self._copy_file(copy, each.below, self._source_entry(origin, each.path), copy.unpacks)
        return self._warnings

    def _source_entry(self, origin: CopySource, path: str) -> Entry:
        """Return the metadata and content of a source file. A path that is copied twice becomes two separate files."""
        count = self._times_copied[path] = self._times_copied.get(path, 0) + 1
        return replace(origin.entry(path), link_group=count)

    def _create_directories(self, copy: CopyInstruction, path: str) -> bool:
        """Create the missing directories of a path, and return whether any was missing. Only octal modes apply."""
        mode = Entry().mode if copy.mode.octal is None else copy.mode.octal
        created = self._files.make_directories(
            path, Entry(tarfile.DIRTYPE, mode, *copy.owner or (0, 0), mtime=self._mtime)
        )
        if created and mode >> 2 & ~mode & 0o111:  # readable, but not searchable
            advice = "create it first, or use a symbolic mode such as u=rwX,go=rX"
            problem = f"--chmod={mode:o} also applies to the new directory {path}, which blocks access"
            self._warnings.append(f"{problem}; {advice}")
        return created

    def _copy_parents(self, copy: CopyInstruction, origin: CopySource, directories: Mapping[str, str]) -> None:
        """Copy the parent directories of a source, for `--parents`. Existing directories are not changed."""
        for below, directory in directories.items():
            path = f"{copy.place}/{below}"
            if not self._files.is_folder(path):
                self._create_directories(copy, posixpath.dirname(path))
                self._files.add(path, _with_owner_and_mode(origin.entry(origin.resolve_links(directory)), copy))

    def _copy_file(self, copy: CopyInstruction, name: str, entry: Entry, unpacks: bool) -> None:
        if unpacks and isinstance(entry.content, FileContent):
            with open(entry.content.path, "rb") as file:
                if is_archive(file, name):
                    self._extract_archive(copy, TarReader(file, name))
                    return
        if self._into and posixpath.basename(name) in ("", ".", ".."):
            raise BuildError("the source has no file name, so the destination must include one")
        path = f"/{self._files.resolve(copy.place)}" + (f"/{name}" if self._into else "")
        self._create_directories(copy, posixpath.dirname(path))
        self._files.add(path, _with_owner_and_mode(entry, copy))

    def _copy_directory(self, copy: CopyInstruction, origin: CopySource, source: MatchedSource) -> None:
        """Copy a directory's contents.

        An existing destination keeps its owner and mode, but its mtime advances to reflect added or removed files.
        """
        created = self._create_directories(copy, copy.place)
        if copy.keeps_directory:
            self._files.add(copy.place, origin.entry(source.path))
        elif not source.below:
            place = self._files.resolve(copy.place)
            before, mtime = self._files.entry(place), origin.entry(source.path).mtime
            after = _with_owner_and_mode(replace(before, mtime=mtime), copy)
            self._files.add(place, after if created else replace(before, mtime=max(before.mtime, mtime)))
        top = 0 if source.path in ("", ".") else len(source.path) + 1
        prefix = f"{source.below}/" if source.below else ""
        paths = {prefix + path[top:]: path for path in origin.walk(source.path)}
        entries = (
            (*below.rpartition("/")[::2], _with_owner_and_mode(self._source_entry(origin, paths[below]), copy))
            for below in _filter_excluded(paths, copy.excluded)
        )
        for (parent, are_directories), group in itertools.groupby(entries, lambda row: (row[0], row[2].is_directory)):
            if are_directories:
                for _, name, entry in group:
                    self._add_to_image(copy, posixpath.join(parent, name), entry)
            else:
                self._create_directories(copy, directory := posixpath.join(copy.place, parent).rstrip("/"))
                self._files.add_all(directory, {name: entry for _, name, entry in group})

    def _extract_archive(self, copy: CopyInstruction, archive: TarReader) -> None:
        self._create_directories(copy, copy.place)
        for name, entry in extract_entries(archive, self._scratch):
            if entry.kind not in SUPPORTED_TAR_TYPES:
                raise BuildError(f"{archive.label}: {name} has the unsupported type {entry.kind!r}")
            if not copy.excluded.matches(name):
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
