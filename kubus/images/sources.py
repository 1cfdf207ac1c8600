"""Resolve the sources of a COPY to paths, each with its location relative to the destination.

With `--parents`, a file keeps its parent directories: all of them, or only those after `/./`.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from kubus.images.entries import Entry
from kubus.images.errors import BuildError
from kubus.node.images.tar_reader import normalize_member_path

WILDCARDS = frozenset("*?[")
ANY_DEPTH = "**"
CLASS_CHARACTER_PATTERN = r"(?:\\.|[^\\\]-])"  # in a class
RANGE_PATTERN = re.compile(rf"({CLASS_CHARACTER_PATTERN})(?:-({CLASS_CHARACTER_PATTERN}))?", re.S)
TOKEN_PATTERN = re.compile(rf"\[\^?+(?:{CLASS_CHARACTER_PATTERN}(?:-{CLASS_CHARACTER_PATTERN})?)++\]|\\.|[^\[\\]", re.S)


class ListableTree(Protocol):
    def exists(self, path: str) -> bool: ...

    def list_directory(self, folder: str) -> list[str]:
        """Return the sorted file names in a directory ("" is the root), or [] if the path is no directory."""

    def is_link(self, path: str) -> bool: ...


def has_wildcards(path: str) -> bool:
    return not WILDCARDS.isdisjoint(path)


def expand_wildcards(pattern: str, tree: ListableTree) -> list[str]:
    """Return the paths that match a pattern without `.` and `..`. Raises BuildError.

    Each component follows the rules of Go's filepath.Match, which differ from fnmatch: `[^a]` negates a class, `[!a]`
    does not, and a backslash escapes a character. With `--parents`, `**` matches any number of directories.
    """
    found = [""]
    for part in filter(None, pattern.split("/")):
        found = list(dict.fromkeys(path for directory in found for path in _expand_component(directory, part, tree)))
    return found


def _expand_component(folder: str, part: str, tree: ListableTree) -> Iterator[str]:
    prefix = f"{folder}/" if folder else ""
    if part == ANY_DEPTH:
        yield folder
        for name in tree.list_directory(folder):
            if not tree.is_link(prefix + name):
                yield from _expand_component(prefix + name, part, tree)
    elif not has_wildcards(part) or ("[" in part and tree.exists(prefix + part)):  # such as Next.js' [id].js
        yield from [prefix + part] if tree.exists(prefix + part) else []
    else:
        tokens = TOKEN_PATTERN.findall(part)
        if "".join(tokens) != part:
            raise BuildError(f"{part}: syntax error in pattern")
        yield from (prefix + name for name in tree.list_directory(folder) if _matches_glob(tokens, name))


def _matches_glob(tokens: list[str], name: str) -> bool:
    reached = {0}  # the lengths of the prefixes of `name` that the tokens so far can match
    for token in tokens:
        if token == "*":
            reached = set(range(min(reached), len(name) + 1))
        else:
            reached = {end + 1 for end in reached if end < len(name) and _matches_character(token, name[end])}
        if not reached:
            return False
    return len(name) in reached


def _matches_character(token: str, character: str) -> bool:
    if not token.startswith("["):
        return token == "?" or token[-1] == character
    ranges = RANGE_PATTERN.findall(token[1:-1].removeprefix("^"))
    return any(low[-1] <= character <= (high or low)[-1] for low, high in ranges) != token.startswith("[^")


STARS_PATTERN = re.compile(r"\*+")
PARENTS_MARKER = "/./"


class CopySource(Protocol):
    """The interface of a file tree from which COPY reads: the build context, another build stage or an image."""

    def match_source(self, source: str) -> list[tuple[str, str]]: ...

    def resolve_links(self, path: str) -> str: ...

    def is_folder(self, path: str) -> bool: ...

    def entry(self, path: str) -> Entry: ...

    def walk(self, top: str) -> Iterator[str]: ...

    def fingerprint(self, trees: Iterable[str], directories: Iterable[str]) -> str | None:
        """Return a value that changes with these files, or None if a change could go unnoticed."""


@dataclass(frozen=True)
class MatchedSource:
    """A matched source path.

    `below` is its path relative to the destination. It is empty for a directory whose contents are copied directly into
    the destination. For `--parents`, `folders` maps the relative destination of each parent directory to its source.
    """

    path: str
    below: str
    folders: Mapping[str, str] = field(default_factory=dict)


def match_sources(source: str, origin: CopySource, keeps_parents: bool) -> Iterator[MatchedSource]:
    """Yield the paths that a source matches. Raises BuildError if a source without wildcards is missing."""
    if not keeps_parents:
        for found_by, path in origin.match_source(STARS_PATTERN.sub("*", source)):
            yield MatchedSource(path, "" if origin.is_folder(path) else posixpath.basename(found_by))
        return
    pattern, depth = _split_parents_pattern(source)
    for found_by, path in origin.match_source(pattern):
        names = [name for name in found_by.split("/") if name not in ("", ".")]
        ends = range(depth + 1, len(names) + origin.is_folder(path))
        directories = {"/".join(names[depth:end]): "/".join(names[:end]) for end in ends}
        yield MatchedSource(path, "/".join(names[depth:]), directories)


def _split_parents_pattern(source: str) -> tuple[str, int]:
    """Return the pattern of a `--parents` source and the number of leading directories to strip.

    A trailing `**` is dropped, because it selects the whole directory.
    """
    before, pivot, after = source.partition(PARENTS_MARKER)
    if not pivot:
        before, after = "", source
    before, after = normalize_member_path(STARS_PATTERN.sub("*", before)), normalize_member_path(after)
    while after.split("/")[-1] == ANY_DEPTH:
        after = after.removesuffix(ANY_DEPTH).rstrip("/")
    return f"{before}/{after}", len(before.split("/")) if before else 0
