"""Resolve the sources of a COPY to paths, each with its location relative to the destination.

With `--parents`, a file keeps its parent directories: all of them, or only those after `/./`.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from kubus.actors.kubelet.containerd.images.tar_reader import normalize_member_path
from kubus.images.files import Entry
from kubus.images.wildcards import ANY_DEPTH

STARS = re.compile(r"\*+")
PIVOT = "/./"


class Source(Protocol):
    """A file tree that COPY reads from. `Context` documents the methods."""

    def find(self, source: str) -> list[tuple[str, str]]: ...

    def follow(self, path: str) -> str: ...

    def is_folder(self, path: str) -> bool: ...

    def entry(self, path: str) -> Entry: ...

    def below(self, top: str) -> Iterator[str]: ...


@dataclass(frozen=True)
class Found:
    """A matched source path.

    `below` is its path relative to the destination. It is empty for a directory whose contents are copied directly into
    the destination. For `--parents`, `folders` maps the relative destination of each parent directory to its source.
    """

    path: str
    below: str
    folders: Mapping[str, str] = field(default_factory=dict)


def found(source: str, origin: Source, keeps_parents: bool) -> Iterator[Found]:
    """Yield the paths that a source matches. Raises BuildError if a source without wildcards is missing."""
    if not keeps_parents:
        for found_by, path in origin.find(STARS.sub("*", source)):
            yield Found(path, "" if origin.is_folder(path) else posixpath.basename(found_by))
        return
    pattern, depth = _split_at_pivot(source)
    for found_by, path in origin.find(pattern):
        names = [name for name in found_by.split("/") if name not in ("", ".")]
        ends = range(depth + 1, len(names) + origin.is_folder(path))
        folders = {"/".join(names[depth:end]): "/".join(names[:end]) for end in ends}
        yield Found(path, "/".join(names[depth:]), folders)


def _split_at_pivot(source: str) -> tuple[str, int]:
    """Return the pattern of a `--parents` source and the number of leading directories to strip.

    A trailing `**` is dropped, because it selects the whole directory.
    """
    before, pivot, after = source.partition(PIVOT)
    if not pivot:
        before, after = "", source
    before, after = normalize_member_path(STARS.sub("*", before)), normalize_member_path(after)
    while after.split("/")[-1] == ANY_DEPTH:
        after = after.removesuffix(ANY_DEPTH).rstrip("/")
    return f"{before}/{after}", len(before.split("/")) if before else 0
