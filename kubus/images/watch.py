"""Waits for edits of a build's files, for `kubus image build --watch`."""

import contextlib
import os
from collections.abc import Generator, Iterable
from pathlib import Path

import watchfiles

from kubus.images.context import IGNORE_FILE, BuildContext
from kubus.images.dockerfile import DEFAULT_FILE_NAMES, find_default_dockerfile
from kubus.images.errors import BuildError

QUIET_MS = 50  # without a further event, which joins the several writes of an editor's save
IDLE_MS = 200  # the library reports that it is watching only when it first times out


def edits(folder: Path, dockerfile: Path | None) -> Generator[list[Path]]:
    """Yield [] as soon as the files are watched, and then the paths of each edit. Raises OSError.

    Edits that happen while the caller builds are collected, and yielded together afterwards.
    """
    paths: list[Path] = []
    while True:
        resolved = folder.resolve()
        yield from _watch(resolved, dockerfile and dockerfile.parent.resolve() / dockerfile.name, paths)
        paths = [resolved]  # a new watch cannot tell what has changed before it began


def _watch(folder: Path, dockerfile: Path | None, first: list[Path]) -> Generator[list[Path]]:
    """Yield `first` when the files are watched, and then the edits. Return if the watch no longer works."""
    # Editors replace a file when they save it, so only a watch of its directory lasts.
    roots = {folder, *(path.parent for path in _build_files(folder, dockerfile) if not path.is_relative_to(folder))}
    batches = watchfiles.watch(
        *roots,
        watch_filter=None,
        step=QUIET_MS,
        rust_timeout=IDLE_MS,
        yield_on_timeout=True,
        ignore_permission_denied=True,  # a build reports the unreadable files that it needs
    )
    with contextlib.ExitStack() as stack:
        stack.callback(batches.close)
        opened = {}  # the inode number of an open directory is not reused
        for root in roots:
            opened[root] = os.open(root, os.O_RDONLY)
            stack.callback(os.close, opened[root])
        next(batches)
        yield first
        while True:
            try:
                changes = next(batches)
            except RuntimeError:  # the library has lost events, as for a file whose name is not UTF-8
                return
            if any(_is_replaced(root, descriptor) for root, descriptor in opened.items()):
                return
            if changes and (paths := _relevant(folder, dockerfile, {Path(path) for _, path in changes})):
                yield paths


def _is_replaced(directory: Path, descriptor: int) -> bool:
    try:
        return not os.path.samestat(directory.stat(), os.fstat(descriptor))
    except FileNotFoundError:  # not yet
        return False


def _build_files(folder: Path, dockerfile: Path | None) -> set[Path]:
    """Return the possible Dockerfiles and ignore files, which affect a build even if they are ignored."""
    dockerfiles = [dockerfile] if dockerfile else [folder / name for name in DEFAULT_FILE_NAMES]
    paths = {folder / IGNORE_FILE, *dockerfiles, *(path.with_name(path.name + IGNORE_FILE) for path in dockerfiles)}
    return paths | {Path(os.path.realpath(path)) for path in paths}


def _relevant(folder: Path, dockerfile: Path | None, changed: Iterable[Path]) -> list[Path]:
    build_files = _build_files(folder, dockerfile)
    paths = sorted(path for path in changed if path in build_files or path.is_relative_to(folder))
    try:
        context = BuildContext(folder, dockerfile or find_default_dockerfile(folder))
    except BuildError, OSError:  # the build reports it
        return paths
    return [path for path in paths if path in build_files or context.may_include(path.relative_to(folder).as_posix())]
