"""Leaves the last write of a Pod that loses power incomplete.

A careful store syncs each write within microseconds, so a power loss at a random moment finds nothing to tear. The Pod,
which is frozen and disconnected, therefore runs once more until it changes a file. Nobody can receive what it
acknowledges meanwhile. If it has only appended to one file, each prefix of the new bytes is a state that a real power
loss could have left, whichever syncs it has made. Any other change is left alone, because its order is unknown.
"""

import asyncio
import hashlib
import os
import stat
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from typing import NamedTuple

from kubus.runtime import environment

BACKLOG_S = 0.3  # the frozen Pod stays connected for this long, so that it has requests to work on afterwards
CHANGE_WAIT_S, CHANGE_POLL_S = 0.5, 0.001
HALT_WAIT_S, HALT_POLL_S = 2.0, 0.01  # a process finishes its sync before it freezes
MAX_FILES = 10_000  # more would keep the Pod waiting for too long; nothing is torn then
# The content of this many of the most recently changed files is compared, if they have at most this size.
MAX_COMPARED_FILES, MAX_COMPARED_BYTES = 8, 2**26


class FileState(NamedTuple):
    changed_ns: int
    inode: int
    size: int


Files = dict[Path, FileState]


async def tear_next_write(
    roots: Sequence[Path], is_halted: Callable[[], bool], running: Callable[[], AbstractContextManager[object]]
) -> str:
    """Return the evidence, or "" if no write could be torn. The Pod runs only inside `running`. Raises OSError."""
    if not await _halts(is_halted) or len(before := await asyncio.to_thread(list_files, roots)) > MAX_FILES:
        return ""
    digests = await asyncio.to_thread(digest_recent_files, before)
    with running():
        deadline_s = environment.monotonic() + CHANGE_WAIT_S
        while environment.monotonic() < deadline_s and not _has_any_grown(before, digests):  # noqa: ASYNC110
            await asyncio.sleep(CHANGE_POLL_S)
    return await asyncio.to_thread(cut_appended_bytes, roots, before, digests) if await _halts(is_halted) else ""


async def _halts(is_halted: Callable[[], bool]) -> bool:
    deadline_s = environment.monotonic() + HALT_WAIT_S
    while not is_halted():
        if environment.monotonic() > deadline_s:
            return False
        await asyncio.sleep(HALT_POLL_S)
    return True


def list_files(roots: Sequence[Path]) -> Files:
    """Return the regular files, without following links. The list ends when it has become too long."""
    files: Files = {}
    for directory, _, names in (entry for root in roots for entry in os.walk(root)):
        for path in (Path(directory, name) for name in names):
            if stat.S_ISREG((status := path.lstat()).st_mode):
                files[path] = FileState(status.st_ctime_ns, status.st_ino, status.st_size)
            if len(files) > MAX_FILES:
                return files
    return files


def digest_recent_files(files: Files) -> dict[Path, bytes]:
    recent = sorted(files, key=files.__getitem__)[-MAX_COMPARED_FILES:]
    return {path: _digest(path, files[path].size) for path in recent if files[path].size <= MAX_COMPARED_BYTES}


def _digest(path: Path, size: int) -> bytes:
    with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        return hashlib.sha256(file.read(size)).digest()


def _has_any_grown(before: Files, paths: dict[Path, bytes]) -> bool:
    with suppress(FileNotFoundError):
        return any(path.lstat().st_size > before[path].size for path in paths)
    return True  # nothing can be torn any more


def cut_appended_bytes(roots: Sequence[Path], before: Files, digests: dict[Path, bytes]) -> str:
    """If the only change since `before` is an append, make a part of it durable, and return the evidence."""
    after = list_files(roots)
    changed = [path for path in before.keys() | after.keys() if before.get(path) != after.get(path)]
    if len(changed) != 1 or (path := changed[0]) not in digests or path not in after:
        return ""
    old, new = before[path], after[path]
    appended = new.size - old.size
    if new.inode != old.inode or appended < 2 or _digest(path, old.size) != digests[path]:
        return ""
    kept = (appended - 1) * 2 // 3 or 1  # half would end between two records of equal length
    descriptor = os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        os.ftruncate(descriptor, old.size + kept)
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
    return f"the last write was torn in {path.name!r} after {kept} of {appended} bytes"
