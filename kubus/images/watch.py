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
    folder = folder.resolve()
    dockerfile = dockerfile and dockerfile.parent.resolve() / dockerfile.name
    # Editors replace a file when they save it, so only a watch of its directory lasts.
    outside = {path.parent for path in _build_files(folder, dockerfile) if not path.is_relative_to(folder)}
    batches = watchfiles.watch(
        folder,
        *outside,
        watch_filter=None,
        step=QUIET_MS,
        rust_timeout=IDLE_MS,
        yield_on_timeout=True,
        ignore_permission_denied=True,  # a build reports the unreadable files that it needs
    )
    with contextlib.closing(batches):
        next(batches)
        yield []
        for changes in filter(None, batches):
            if paths := _relevant(folder, dockerfile, {Path(path) for _, path in changes}):
                yield paths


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
