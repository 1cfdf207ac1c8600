"""Image management for one node: importing the built-in images, pulling, and recovering from a power loss."""

import asyncio
import contextlib
from contextlib import AbstractAsyncContextManager
from pathlib import Path

from kubus.actors.kubelet.runtime.runtime import ImageAuth
from kubus.containerd import exporter, image_sharing, imported_images, importer, linked_images
from kubus.containerd.image_store import ImageStore
from kubus.containerd.paths import ContainerdPaths
from kubus.containerd.unsynced_images import ImageFlushTracker
from kubus.node.images.image_names import PAUSE_IMAGE
from kubus.node.records import Image


class NodeImages:
    def __init__(self, store: ImageStore, paths: ContainerdPaths, socket: Path, is_external: bool):
        """Create a node's image manager. `is_external` means that Kubus does not manage the node's containerd."""
        self._store, self._paths, self._socket, self._is_external = store, paths, socket, is_external
        self._flushes = ImageFlushTracker(paths.unflushed_image_markers_dir, paths.root)
        self._importing, self._unpacking = asyncio.Lock(), asyncio.Lock()

    async def ensure_initial_images(self) -> None:
        """Import missing built-in images. On a new node, also copy the images that users imported into other nodes."""

        async def is_image_present(image: str) -> bool:
            return await self._store.status(image) is not None

        async with self._importing:
            # The pause image comes last, so that a new node that is interrupted here starts over.
            is_new = not self._is_external and not await is_image_present(PAUSE_IMAGE)
            if is_new or image_sharing.has_waiting_archives(self._paths):
                await image_sharing.copy_imported_images_to_node(self._paths)
            await importer.ensure_built_in_images(
                self._socket, self._paths.images, is_image_present, self._track_until_flushed
            )

    async def status(self, reference: str) -> Image | None:
        """Look up an image. Unlike the CRI, also find an imported or built image by the digest of its manifest."""
        image = await self._store.status(reference)
        if image is None and "@" in reference and (image_id := await exporter.find_image_id(self._socket, reference)):
            return await self._store.status(image_id)
        return image

    async def unpack(self, image_id: str, snapshotter: str) -> None:
        async with self._unpacking:  # images share layers, and Pods share images
            await linked_images.unpack_image(self._socket, snapshotter, image_id)

    async def pull(self, reference: str, auth: ImageAuth | None) -> str:
        if self._is_external:  # its mirrors and certificates are unknown
            return await self._store.pull(reference, auth)
        from kubus.containerd.image_cache.pull import pull_through_cache  # many nodes never pull

        def report(reason: str) -> None:
            image_sharing.LOG.warning("pulled an image without the image cache", image=reference, reason=reason)

        image = await self._store.status(reference)
        async with self._track_until_flushed(reference, image.id if image is not None else ""):
            return await pull_through_cache(self._store, self._paths, reference, auth, report=report)

    async def remove_possibly_corrupt_images(self) -> None:
        """Remove the images that were not yet flushed to disk at the last reboot. No container has used them."""
        records = imported_images.pull_records_of_node(self._paths)
        for path, marker in self._flushes.images_unflushed_before_reboot().items():
            image = await self._store.status(marker.reference)
            # A cancelled pull leaves its marker. An image that was imported since then was flushed by that command.
            is_flushed = records.was_imported_after(marker.reference, path.stat().st_mtime_ns)
            if image is not None and image.id != marker.before and not is_flushed:
                await self._store.remove(image.id)
            path.unlink()

    def _track_until_flushed(self, reference: str, previous_id: str = "") -> AbstractAsyncContextManager[None]:
        return (
            contextlib.nullcontext() if self._is_external else self._flushes.track_until_flushed(reference, previous_id)
        )
