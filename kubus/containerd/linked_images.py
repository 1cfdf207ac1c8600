"""Gives images to another node of this machine without copying their content, and unpacks them when they are needed.

containerd never changes the file of a blob, so two content stores can share it through hard links, and either can
delete its own. Unpacked layers are not shared, because containers would see the link counts of their files change.

The images pass through a folder that has their blobs in the layout of a content store, and an index.
"""

import asyncio
import contextlib
import errno
import os
import secrets
import shutil
from collections.abc import AsyncIterator, Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from kubus.containerd import content, exporter, importer
from kubus.containerd.call import connect
from kubus.containerd.leases import hold_lease
from kubus.containerd.paths import CONTENT_STORE_DIR
from kubus.containerd.snapshots import Snapshots
from kubus.node.errors import ContainerRuntimeError, NotInRuntimeError, RuntimeRejectedError, RuntimeUnreachableError
from kubus.node.images.archive import ArchiveError, Blob
from kubus.node.images.manifests import ImageBlobs, ImageConfig, decode_document
from kubus.path_checks import path_exists
from kubus.runtime.system.files import sync_directory, sync_trees

if TYPE_CHECKING:
    from kubus.containerd.rpc import Connection

INDEX_FILE = "images.json"
CANNOT_LINK = (errno.EXDEV, errno.EPERM, errno.EMLINK, errno.EOPNOTSUPP)  # another mount, or one without hard links


async def offer_images(socket: Path, root: Path, names: Iterable[str], folder: Path) -> None:
    """Add images of the containerd with this root directory to a folder. Raises ContainerRuntimeError."""
    async with connect(socket) as connection:
        images = _read_index(folder)
        for name in names:
            with _failing_to(f"export {name}"):
                images[name] = await exporter.find_blobs(connection, name)
                for blob in images[name].all:
                    if await content.creation_time_ns(connection, blob) is None:
                        raise NotInRuntimeError(f"containerd does not have its blob {blob.digest}")
                    await asyncio.to_thread(_link_or_copy, blob, root / CONTENT_STORE_DIR, folder)
    with _failing_to("export images"):
        (folder / INDEX_FILE).write_bytes(msgspec.json.encode(images))


async def accept_images(socket: Path, root: Path, folder: Path) -> None:
    """Add the images of a folder to a containerd, without unpacking them. Raises ContainerRuntimeError."""
    async with _leased_connection(socket) as connection:
        for name, image in _read_index(folder).items():
            with _failing_to(f"import {name}"):
                for blob, labels in importer.blobs_with_labels(image):
                    await asyncio.to_thread(_link_or_copy, blob, folder, root / CONTENT_STORE_DIR)
                    await content.register_blob(connection, blob, labels)
                await asyncio.to_thread(sync_trees, [root / CONTENT_STORE_DIR])
                await importer.name_image(connection, name, image.manifests[0])


async def unpack_image(socket: Path, snapshotter: str, name: str) -> None:
    """Unpack the layers of an image that are not unpacked yet. Raises ContainerRuntimeError.

    containerd would do this when it creates a container, but a power loss could then leave the image with empty files.
    """
    async with _leased_connection(socket) as connection:
        with _failing_to(f"unpack {name}"):
            image = await exporter.find_blobs(connection, name)
            config = b"".join([chunk async for chunk in content.read_blob(connection, image.config)])
            diff_ids = decode_document(config, ImageConfig, "the image", "config").rootfs.diff_ids or ()
            snapshots = Snapshots(connection, snapshotter)
            top = await snapshots.unpack_all(zip(image.file_system_layers, diff_ids, strict=True), syncs=True)
            await content.add_labels(connection, image.config, importer.snapshot_labels(snapshotter, top))


def link_into_store(path: Path, blob: Blob, root: Path) -> None:
    """Spare containerd the copy of a file that has this blob's digest and never changes. Raises OSError.

    Call `write_blob` next. It sends the content if no link is possible, or if the garbage collector has removed it.
    """
    if path_exists(target := root / CONTENT_STORE_DIR / blob.path):
        return
    with path.open("rb") as file:
        os.fsync(file.fileno())  # containerd trusts every file that is named by a digest
    try:
        target.hardlink_to(path)
    except OSError as error:
        if error.errno not in (*CANNOT_LINK, errno.EEXIST, errno.ENOENT):  # a new store has no directory yet
            raise
    else:
        sync_directory(target.parent)


def _read_index(folder: Path) -> dict[str, ImageBlobs]:
    index = folder / INDEX_FILE
    return msgspec.json.decode(index.read_bytes(), type=dict[str, ImageBlobs]) if path_exists(index) else {}


def _link_or_copy(blob: Blob, source: Path, target: Path) -> None:
    if path_exists(path := target / blob.path):
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    try:
        path.hardlink_to(source / blob.path)
    except OSError as error:
        if error.errno not in CANNOT_LINK:
            raise
        partial = target / f"partial-{path.name}"  # containerd trusts every file that is named by a digest
        shutil.copy(source / blob.path, partial)
        partial.rename(path)


@contextlib.asynccontextmanager
async def _leased_connection(socket: Path) -> AsyncIterator[Connection]:
    async with connect(socket, f"kubus-import-{secrets.token_hex(8)}") as connection, hold_lease(connection):
        yield connection


@contextlib.contextmanager
def _failing_to(action: str) -> Iterator[None]:
    try:
        yield
    except RuntimeUnreachableError:
        raise
    except (ContainerRuntimeError, ArchiveError, OSError, ValueError) as error:
        raise RuntimeRejectedError(f"cannot {action}: {error}") from error
