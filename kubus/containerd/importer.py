"""Importing image archives into containerd, including the built-in pause and toolbox images.

`ctr` performs the import into the k8s.io namespace. containerd's CRI plugin learns of the image through an event, so it
lists the image slightly later.
"""

import asyncio
import contextlib
import platform
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path

from kubus.containerd.paths import CONTAINERD_NAMESPACE
from kubus.containerd.snapshotter import import_options, recorded_snapshotter
from kubus.node.errors import RuntimeRejectedError
from kubus.node.images.archive import (
    TOOLBOX_IMAGE,
    ArchiveError,
    go_architecture,
)
from kubus.node.images.builtin import archive_path, build_pause_archive, build_toolbox_archive
from kubus.node.images.image_names import PAUSE_IMAGE
from kubus.runtime.system import command

IMPORT_TIMEOUT_S = 300.0  # an archive of some GiB on a slow disk
IMAGE_LISTED_TIMEOUT_S = 5.0  # for the CRI to list an imported image, which normally takes milliseconds
IMAGE_LISTED_POLL_INTERVAL_S = 0.01


TrackImageWrite = Callable[[str], AbstractAsyncContextManager[None]]


class ImageImportError(RuntimeRejectedError):
    """An archive could not be imported."""


class ImageExportError(RuntimeRejectedError):
    """An image could not be written to an archive."""


async def run_ctr_images(socket: Path, *arguments: str, timeout_s: float = IMPORT_TIMEOUT_S) -> str:
    """Run a subcommand of `ctr images` and return its output. Raises CommandError."""
    options = ("--address", str(socket), "--namespace", CONTAINERD_NAMESPACE)
    return await command.run("ctr", *options, "images", *arguments, deadline_s=timeout_s)


async def import_archive(socket: Path, archive: Path) -> list[str]:
    """Import an OCI or Docker archive into containerd and return its image names. Raises ImageImportError."""
    try:
        version = await command.run("ctr", "--version", deadline_s=IMPORT_TIMEOUT_S)
        options = import_options(recorded_snapshotter(socket), version)
        output = await run_ctr_images(socket, "import", *options, str(archive))
        return parse_imported_names(output)
    except command.CommandError as error:
        is_foreign = "filtered out" in str(error)  # ctr found no manifest for this platform
        reason = f"the archive has no image for linux/{go_architecture(platform.machine())}" if is_foreign else error
        raise ImageImportError(f"can't import {archive}: {reason}") from error


async def export_archive(socket: Path, image: str, archive: Path) -> None:
    """Export an image from containerd to an archive. Raises ImageExportError."""
    try:
        await run_ctr_images(socket, "export", str(archive), image)
    except command.CommandError as error:
        raise ImageExportError(f"can't export {image}: {error}") from error


def parse_imported_names(output: str) -> list[str]:
    """Parse the image names from the output of `ctr images import`."""
    return [words[1] for words in map(str.split, output.splitlines()) if len(words) > 1 and words[0] == "unpacking"]


async def ensure_built_in_images(
    socket: Path, folder: Path, is_present: Callable[[str], Awaitable[bool]], track_write: TrackImageWrite
) -> None:
    """Import the pause and toolbox images into containerd if they are missing.

    `is_present` checks whether an image exists, and `track_write` returns a context manager that wraps each import. The
    toolbox image is skipped if there is no static busybox.
    """

    async def import_if_missing(image: str, build: Callable[[Path], Path | None]) -> None:
        if not await is_present(image):
            async with track_write(image):
                await _import_builtin_image(image, build, socket, folder, is_present)

    await asyncio.gather(
        import_if_missing(PAUSE_IMAGE, build_pause_archive), import_if_missing(TOOLBOX_IMAGE, build_toolbox_archive)
    )


async def _import_builtin_image(
    image: str,
    build: Callable[[Path], Path | None],
    socket: Path,
    folder: Path,
    is_present: Callable[[str], Awaitable[bool]],
) -> None:
    cached = archive_path(folder, image)
    if cached.exists():  # built by `kubus up`; rebuilding would allocate 6 MB, of which malloc keeps a part
        with contextlib.suppress(ImageImportError):  # rebuild a damaged archive
            await import_archive(socket, cached)
            await _wait_until_image_is_listed(image, is_present)
            return
    try:
        path = await asyncio.to_thread(build, folder)
    except ArchiveError as error:
        raise ImageImportError(str(error)) from error
    if path is not None:
        await import_archive(socket, path)
        await _wait_until_image_is_listed(image, is_present)


async def _wait_until_image_is_listed(image: str, is_present: Callable[[str], Awaitable[bool]]) -> None:
    try:
        async with asyncio.timeout(IMAGE_LISTED_TIMEOUT_S):
            while not await is_present(image):  # noqa: ASYNC110 - containerd has no event for it
                await asyncio.sleep(IMAGE_LISTED_POLL_INTERVAL_S)
    except TimeoutError as error:
        raise ImageImportError(f"{image} was imported, but containerd's CRI does not list it") from error
