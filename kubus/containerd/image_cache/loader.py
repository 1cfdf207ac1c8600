"""Copies blobs from the cache to containerd.

A blob reaches containerd only after the registry has granted that very blob to the credentials of the pull, because
containerd gives its content to any manifest that names the digest.
"""

import asyncio
import contextlib
import time
import weakref
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Self
from urllib.parse import urlsplit

from kubus.containerd.content import write_blob
from kubus.containerd.image_cache.registry import Repository
from kubus.containerd.image_cache.store import POLL_INTERVAL_S, CacheError, Claim, ImageEntries
from kubus.containerd.leases import ABANDON_TIMEOUT_S, create_lease, delete_lease
from kubus.containerd.registries import PARALLEL_DOWNLOADS
from kubus.containerd.snapshots import Snapshots
from kubus.containerd.snapshotter import recorded_snapshotter
from kubus.node.errors import ContainerRuntimeError, RuntimeRejectedError
from kubus.node.images import manifests
from kubus.node.images.archive import Blob
from kubus.node.images.image_names import full_repository_of

if TYPE_CHECKING:
    from kubus.containerd.rpc import Connection

STALL_TIMEOUT_S = 10.0  # after which another pull's download counts as paused, and is no longer waited for
SOURCE_LABEL = "containerd.io/distribution.source"  # tells mirrors that run on nodes where a blob came from

# Replicas that have a pull Secret pull at the same time, and only the first should unpack the layers.
_image_locks = weakref.WeakValueDictionary[tuple[Path, Blob], asyncio.Lock]()


async def wait_for_release(claim: Claim) -> None:
    """Wait until no other pull holds a claim. Raises CacheError if the holder makes no progress."""
    previous, changed_s = None, time.monotonic()
    while (progress := await asyncio.to_thread(claim.progress_of_holder)) is not None:
        if progress != previous:
            previous, changed_s = progress, time.monotonic()
        elif time.monotonic() - changed_s > STALL_TIMEOUT_S:
            raise CacheError(f"another process makes no progress with {claim.path}")
        await asyncio.sleep(POLL_INTERVAL_S)


class _PackedLayer(NamedTuple):
    blob: Blob
    diff_id: str
    parent: str


class Loader:
    """containerd keeps what was loaded until the end of the loader's block, and deletes it at once after an error."""

    def __init__(self, connection: Connection, entries: ImageEntries, repository: Repository) -> None:
        self._connection, self._entries, self._repository = connection, entries, repository
        self._has_lease, self._upload_slots = False, asyncio.Semaphore(PARALLEL_DOWNLOADS)
        source = urlsplit(f"//{full_repository_of(entries.image)}")
        self._labels = {f"{SOURCE_LABEL}.{source.hostname}": source.path.removeprefix("/")}

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        await self._release(has_garbage=error_type is not None)

    async def load(
        self, image: manifests.ImageBlobs, blobs: Sequence[Blob], on_uploaded: Callable[[int], None]
    ) -> set[Blob]:
        """Load some blobs of an image, and wait for those that others download. Return the ones that are done.

        Once containerd has all of them, `on_uploaded` repeatedly gets the size of the layers that are still packed.
        """
        await self._repository.authorize(blobs)
        try:
            if not self._has_lease:
                self._has_lease = True
                await create_lease(self._connection)
            async with _image_locks.setdefault((self._connection.socket, image.config), asyncio.Lock()):
                return await self._upload_and_unpack(image, blobs, on_uploaded)
        except ContainerRuntimeError:
            await self._release(has_garbage=True)  # a partly written layer may have filled the disk
            raise

    async def _upload_and_unpack(
        self, image: manifests.ImageBlobs, blobs: Sequence[Blob], on_uploaded: Callable[[int], None]
    ) -> set[Blob]:
        """As containerd does, skip the layers that the node has, and unpack each one while the next ones arrive."""

        async def upload(blob: Blob) -> None:
            if await self._upload(blob):
                remaining.remove(blob)
                report()

        def report() -> None:
            if not remaining:
                on_uploaded(sum(layer.blob.size for layer in packed))

        snapshots = Snapshots(self._connection, recorded_snapshotter(self._connection.socket))
        packed, unneeded = await self._find_packed_layers(image, snapshots)
        remaining = set(blobs) - unneeded
        uploads = {blob: asyncio.create_task(upload(blob)) for blob in blobs if blob in remaining}
        try:
            while packed and (layer := packed[0]).blob in uploads:
                await uploads[layer.blob]
                if layer.blob in remaining:
                    break
                await snapshots.unpack(*layer)
                del packed[0]
                report()
            await asyncio.gather(*uploads.values())
        finally:
            for task in uploads.values():
                task.cancel()
            await asyncio.gather(*uploads.values(), return_exceptions=True)
        return {*blobs, *unneeded} - remaining

    async def _find_packed_layers(
        self, image: manifests.ImageBlobs, snapshots: Snapshots
    ) -> tuple[list[_PackedLayer], set[Blob]]:
        """Return the layers whose files the node lacks, and the others. Both are empty without a cached config."""
        await wait_for_release(self._entries.claim_on(image.config))
        if (content := await asyncio.to_thread(self._entries.read_document, image.config)) is None:
            return [], set()
        config = manifests.decode_document(content, manifests.ImageConfig, "the image", "config")
        packed, top = list[_PackedLayer](), ""
        for layer, diff_id in zip(image.file_system_layers, config.rootfs.diff_ids or (), strict=True):
            parent, top = top, manifests.chain_id(top, diff_id)
            if packed or not await snapshots.retain(top):
                packed.append(_PackedLayer(layer, diff_id, parent))
        return packed, set(image.file_system_layers) - {layer.blob for layer in packed}

    async def _upload(self, blob: Blob) -> bool:
        """Return False if the entry is damaged, was removed, or has not arrived. containerd checks the digest."""
        async with self._upload_slots:
            await wait_for_release(self._entries.claim_on(blob))
            if (file := await asyncio.to_thread(self._entries.open_unverified, blob)) is None:
                return False
            try:
                with file:
                    await write_blob(self._connection, blob, file, self._labels)
            except RuntimeRejectedError:
                if await asyncio.to_thread(self._entries.verify, blob):
                    raise
                return False
        return True

    async def _release(self, *, has_garbage: bool) -> None:
        if self._has_lease:
            self._has_lease, lease = False, self._connection.lease
            with contextlib.suppress(ContainerRuntimeError):  # the lease expires, and must not decide the pull's result
                await delete_lease(self._connection, lease, collect_garbage=has_garbage, timeout_s=ABANDON_TIMEOUT_S)
