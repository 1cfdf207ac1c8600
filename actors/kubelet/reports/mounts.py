"""Lists the top of a container's mounts, and what they hide of its image. No link of a Pod or image is followed."""

import asyncio
import os
import re
import stat
from collections.abc import Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path, PurePosixPath

from msgspec.structs import replace
from structlog.typing import FilteringBoundLogger

from kubus.actors.kubelet.reports.journal import CreatedContainer
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, RuntimeDriver
from kubus.api.pod_reports import FileEntry, MountReport
from kubus.path_checks import is_directory, is_symlink, path_exists
from kubus.runtime.linux.files import get_xattr, list_xattrs
from kubus.runtime.offload import run_in_thread, run_to_completion
from kubus.runtime.system.deletion import share_mount_points

MAX_ENTRIES = 512  # of one directory; a diagnosis claims nothing about the absence of others
MAX_SHEBANG_BYTES = 256  # as in Linux
MIN_FREE_BYTES = 64 * 1024  # a file system can refuse a write before its last block is used


class MountInspector:
    """Inspects one container at a time, so that a hanging volume blocks one thread, and a crash pins one image."""

    def __init__(self, node: str, driver: RuntimeDriver, log: FilteringBoundLogger) -> None:
        self._driver, self._layers_key, self._log = driver, f"kubus-inspection-{node}", log
        self._files_lock, self._image_lock = asyncio.Lock(), asyncio.Lock()

    async def inspect(self, container: CreatedContainer, *, with_hidden: bool) -> tuple[MountReport, ...]:
        if not container.mounts:
            return ()
        if with_hidden and container.hidden is None:
            async with self._image_lock:
                await run_to_completion(self._record_hidden(container))
        async with self._files_lock:
            reports = await run_in_thread(_with_local_content, container.mounts)
        return tuple(replace(each, hidden=(container.hidden or {}).get(each.path, ())) for each in reports)

    async def _record_hidden(self, container: CreatedContainer) -> None:
        try:
            container.hidden = await self._list_hidden(container)
        except (ContainerRuntimeError, OSError) as error:  # not every storage driver shows its layers
            self._log.info("cannot list the files that a mount hides", pod=container.pod_key, error=str(error))

    async def _list_hidden(self, container: CreatedContainer) -> dict[str, tuple[str, ...]]:
        await self._driver.release_image_layers(self._layers_key)  # a killed kubelet may have left another image
        try:
            layers = await self._driver.image_layers(container.image_id, self._layers_key)
            paths = [mount.path for mount, _ in container.mounts]
            return await asyncio.to_thread(lambda: {path: list_image_directory(layers, path) for path in paths})
        finally:
            await self._driver.release_image_layers(self._layers_key)


def _with_local_content(mounts: Sequence[tuple[MountReport, Path]]) -> list[MountReport]:
    """A share is not read, because a server that hangs would block the inspection of every other Pod."""
    shares = share_mount_points()

    def is_share(source: Path) -> bool:
        if not shares or "\0" in str(source):
            return False
        return source in shares or Path(os.path.realpath(source.parent), source.name) in shares

    return [mount if is_share(source) else with_content(mount, source) for mount, source in mounts]


def with_content(mount: MountReport, source: Path) -> MountReport:
    """Add the files of a mount. One that cannot be read keeps None as its `root`."""
    try:
        root, space = _describe_file("", source.stat()), os.statvfs(source)
        if mount.is_projected and path_exists(source / "..data"):  # the kubelet's own link to the current keys
            source /= "..data"
        entries = _list_directory(source) if stat.S_ISDIR(root.mode) else []
        if mount.kind == "configMap":  # no container can have replaced these files
            root = _with_interpreter(root, source)
            entries = [_with_interpreter(entry, source / entry.name) for entry in entries]
    except OSError, ValueError:  # the latter for a NUL in a hostPath
        return mount
    is_full = space.f_blocks > 0 and space.f_bavail * space.f_frsize < MIN_FREE_BYTES
    full_bytes = space.f_blocks * space.f_frsize if is_full else 0
    return replace(
        mount, root=root, entries=tuple(entries), has_more=len(entries) == MAX_ENTRIES, full_bytes=full_bytes
    )


def _with_interpreter(entry: FileEntry, path: Path) -> FileEntry:
    if not (stat.S_ISREG(entry.mode) and entry.mode & stat.S_IXUSR):
        return entry
    with path.open("rb") as script:
        match = re.match(rb"#! *([^ \t\n]+)", script.read(MAX_SHEBANG_BYTES))
    return replace(entry, interpreter=match[1].decode(errors="replace")) if match else entry


def list_image_directory(layers: Sequence[str], path: str) -> tuple[str, ...]:
    """Return the names in a directory of overlayfs layers, of which the topmost is first. Raises OSError."""
    modes: dict[str, int] = {}
    for layer in layers:
        directory, hides_lower = _find_in_layer(Path(layer), path)
        for entry in _list_directory(directory) if directory else ():
            modes.setdefault(entry.name, entry.mode)
        if hides_lower:
            break
    return tuple(sorted(name for name, mode in modes.items() if not stat.S_ISCHR(mode))[:MAX_ENTRIES])  # whiteouts


def _find_in_layer(directory: Path, path: str) -> tuple[Path | None, bool]:
    """Return a layer's directory at a normalized path, and whether the layer hides that path in lower ones."""
    is_opaque = False
    for part in PurePosixPath(path).parts[1:]:
        directory /= part
        if is_symlink(directory) or not is_directory(directory):
            return None, is_opaque or os.path.lexists(directory)
        is_opaque |= _is_opaque(os.fsencode(directory))
    return directory, is_opaque


def _is_opaque(path: bytes) -> bool:
    return any(name.endswith(".overlay.opaque") and get_xattr(path, name) == b"y" for name in list_xattrs(path))


def _list_directory(directory: Path) -> list[FileEntry]:
    entries = []
    with os.scandir(directory) as scan:
        for entry in islice(scan, MAX_ENTRIES):
            with suppress(FileNotFoundError):  # the program has just deleted it
                entries.append(_describe_file(entry.name, entry.stat(follow_symlinks=False)))
    return sorted(entries, key=lambda entry: entry.name)


def _describe_file(name: str, status: os.stat_result) -> FileEntry:
    printable = os.fsencode(name).decode(errors="replace")
    return FileEntry(printable, status.st_mode, status.st_uid, status.st_gid, status.st_mtime)
