"""Imports image archives into containerd, including the built-in pause and toolbox images.

An import stores the blobs and unpacks the layers under a lease, and records the names last. An import that fails or is
killed therefore never replaces a working image with one that cannot start. containerd's transfer service is not used,
because 1.6 lacks it, and by default it unpacks only for overlayfs.
"""

import asyncio
import contextlib
import secrets
import tarfile
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.containerd.call import METADATA_TIMEOUT_S, connect
from kubus.containerd.content import add_labels, to_descriptor, write_blob
from kubus.containerd.errors import AlreadyExistsError
from kubus.containerd.image_store import ImageStore
from kubus.containerd.leases import hold_lease
from kubus.containerd.proto import images_pb2
from kubus.containerd.snapshots import Snapshots
from kubus.containerd.snapshotter import recorded_snapshotter
from kubus.node.errors import ContainerRuntimeError, RuntimeRejectedError
from kubus.node.images.archive import TOOLBOX_IMAGE, ArchiveError, Blob
from kubus.node.images.archive_reader import ArchivedImage, ArchiveReader
from kubus.node.images.builtin import archive_path, build_pause_archive, build_toolbox_archive
from kubus.node.images.image_names import PAUSE_IMAGE, is_valid_reference
from kubus.node.images.manifests import ImageBlobs, native_platform
from kubus.path_checks import path_exists

if TYPE_CHECKING:
    from kubus.containerd.rpc import Connection

IMAGE_LISTED_POLL_INTERVAL_S = 0.01
REFERENCE_LABEL = "containerd.io/gc.ref"  # the garbage collector follows the labels with this prefix, not manifests

TrackImageWrite = Callable[[str], AbstractAsyncContextManager[None]]


class ImageImportError(RuntimeRejectedError):
    """An archive could not be imported."""


async def import_archive(socket: Path, archive: Path, *, snapshotter: str = "", has_cri: bool = True) -> list[str]:
    """Call `import_images`, and return only the names."""
    return list(await import_images(socket, archive, snapshotter=snapshotter, has_cri=has_cri))


async def import_images(socket: Path, archive: Path, *, snapshotter: str = "", has_cri: bool = True) -> dict[str, str]:
    """Import an uncompressed OCI or Docker archive, and return its image IDs by name. Raises ImageImportError.

    `snapshotter` defaults to the one that is recorded for the socket. If containerd has its CRI plugin, the call
    returns only when Pods can use the images.
    """
    try:
        with archive.open("rb") as file:
            reader = await asyncio.to_thread(ArchiveReader, file, "the archive")
            images = await asyncio.to_thread(_native_images, reader)
            async with connect(socket, f"kubus-import-{secrets.token_hex(8)}") as connection, hold_lease(connection):
                snapshots = Snapshots(connection, snapshotter or recorded_snapshotter(socket))
                for image in dict.fromkeys(images.values()):
                    await _store_image(connection, snapshots, reader, image)
                for name, image in images.items():
                    await name_image(connection, name, image.blobs.manifests[0])
                for name in filter(is_valid_reference, images) if has_cri else ():
                    await wait_until_listed(ImageStore(connection.call), name, images[name].blobs.config.digest)
    except (ArchiveError, ContainerRuntimeError, OSError, tarfile.TarError) as error:
        raise ImageImportError(f"can't import {archive}: {error}") from error
    return {name: image.blobs.config.digest for name, image in images.items()}


def _native_images(reader: ArchiveReader) -> dict[str, ArchivedImage]:
    images = {}
    for name, image in reader.images().items():
        if image is None:
            raise ArchiveError(f"{reader.label} has no image for {native_platform()} under the name {name}")
        images[name] = image
    return images


async def _store_image(
    connection: Connection, snapshots: Snapshots, reader: ArchiveReader, image: ArchivedImage
) -> None:
    for blob, labels in blobs_with_labels(image.blobs):  # an export needs a layer even if it is already unpacked
        with reader.open(blob.path) as file:
            await write_blob(connection, blob, file, labels)
    top = await snapshots.unpack_all(zip(image.blobs.file_system_layers, image.diff_ids, strict=True))
    await add_labels(connection, image.blobs.config, snapshot_labels(snapshots.snapshotter, top))


def blobs_with_labels(image: ImageBlobs) -> Iterator[tuple[Blob, dict[str, str]]]:
    """Yield each blob after everything that it refers to, with the labels that record those references."""
    children = [*image.layers, image.config]
    yield from ((child, {}) for child in children)
    for manifest in reversed(image.manifests):
        yield manifest, {f"{REFERENCE_LABEL}.content.{child.digest}": child.digest for child in children}
        children = [manifest]


def snapshot_labels(snapshotter: str, top: str) -> dict[str, str]:
    """Return the labels with which an image's config keeps its unpacked layers."""
    return {f"{REFERENCE_LABEL}.snapshot.{snapshotter}": top} if top else {}


async def name_image(connection: Connection, name: str, target: Blob) -> None:
    record = images_pb2.Image(name=name, target=to_descriptor(target))
    try:
        await connection.call("Images.Create", images_pb2.CreateImageRequest(image=record), METADATA_TIMEOUT_S)
    except AlreadyExistsError:
        update = images_pb2.UpdateImageRequest(image=record, update_mask={"paths": ["target"]})
        await connection.call("Images.Update", update, METADATA_TIMEOUT_S)


async def wait_until_listed(store: ImageStore, name: str, image_id: str) -> None:
    """Wait for the CRI plugin, which learns of an image through an event and sends none of its own."""
    try:
        async with asyncio.timeout(METADATA_TIMEOUT_S):
            while (image := await store.status(name)) is None or image.id != image_id:  # noqa: ASYNC110
                await asyncio.sleep(IMAGE_LISTED_POLL_INTERVAL_S)
    except TimeoutError as error:
        raise RuntimeRejectedError(f"{name} was stored, but containerd's CRI does not list it") from error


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
                await _import_builtin_image(image, build, socket, folder)

    await asyncio.gather(
        import_if_missing(PAUSE_IMAGE, build_pause_archive), import_if_missing(TOOLBOX_IMAGE, build_toolbox_archive)
    )


async def _import_builtin_image(image: str, build: Callable[[Path], Path | None], socket: Path, folder: Path) -> None:
    cached = archive_path(folder, image)
    if path_exists(cached):  # built by `kubus up`; rebuilding would allocate 6 MB, of which malloc keeps a part
        with contextlib.suppress(ImageImportError):  # rebuild a damaged archive
            await import_archive(socket, cached)
            return
    try:
        path = await asyncio.to_thread(build, folder)
    except ArchiveError as error:
        raise ImageImportError(str(error)) from error
    if path is not None:
        await import_archive(socket, path)
