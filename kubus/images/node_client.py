"""What a build asks of one node's containerd: base images, snapshots for RUN, and storing the finished image.

All resources belong to a lease and are garbage-collected with it, unless an image refers to them by then. A blob or a
snapshot that the node has is neither read nor sent again.
"""

import asyncio
import contextlib
import io
import itertools
import secrets
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from kubus import progress
from kubus.containerd import content, exporter, importer, leases, linked_images
from kubus.containerd.call import CONNECT_TIMEOUT_S
from kubus.containerd.image_store import ImageStore
from kubus.containerd.paths import CONTENT_STORE_DIR, ContainerdPaths
from kubus.containerd.rpc import Connection
from kubus.containerd.snapshots import Snapshot, Snapshots
from kubus.containerd.snapshotter import recorded_snapshotter
from kubus.images import stale_builds
from kubus.images.image import FinishedImage, Image, read_base_image
from kubus.images.layers import Layer
from kubus.images.listings import UnpackedLayer
from kubus.node.errors import ContainerRuntimeError
from kubus.node.images.manifests import chain_id


class NodeClient:
    """A build's connection to one node. Its methods raise ContainerRuntimeError and OSError."""

    def __init__(self, paths: ContainerdPaths) -> None:
        self.paths = paths
        self._connection = Connection(paths.socket, f"{stale_builds.current_build_name()}-{secrets.token_hex(4)}")
        self._snapshots = Snapshots(self._connection, recorded_snapshotter(paths.socket))
        self._images = ImageStore(self._connection.call)
        self._has_lease = False
        self._held_blobs, self._held_snapshots = set[str](), set[str]()
        self._run_parents: list[str] = []

    async def close(self, *, has_failed: bool) -> None:
        """Release the build's resources. After a failure, wait until their disk space is free."""
        try:
            # After a failure, the first error is the cause, and the next build deletes the lease.
            with contextlib.suppress(*[ContainerRuntimeError] if has_failed else []):
                if self._has_lease:
                    await leases.delete_lease(self._connection, self._connection.lease, collect_garbage=has_failed)
        finally:
            await self._connection.close()

    async def find_base(self, reference: str) -> Image | None:
        """Return an image of the node, whose file tree shows the directories into which containerd has unpacked it."""
        if (found := await self._images.status(reference)) is None:
            return None
        await self._create_lease()
        blobs = await exporter.find_blobs(self._connection, (found.tags or found.digests or [found.id])[0])
        await leases.add_to_lease(self._connection, "content", blobs.manifests[-1].digest)
        self._held_blobs |= {blob.digest for blob in blobs.layers}  # the manifest refers to them
        store = self.paths.root / CONTENT_STORE_DIR
        image = read_base_image(blobs.config, blobs.file_system_layers, lambda blob: store / blob.path)
        if image.layers:
            view = await self._snapshots.view(await self._unpack(image.layers))
            opaque_xattr = f"{'user' if 'userxattr' in view.mounts[0].options else 'trusted'}.overlay.opaque"
            for directory in reversed(view.lower_directories):
                image.files.apply_layer(UnpackedLayer(directory, opaque_xattr))
        return image

    @asynccontextmanager
    async def writable_snapshot(self, layers: Sequence[Layer]) -> AsyncIterator[Snapshot]:
        """Yield a temporary writable snapshot on top of `layers`."""
        await self._create_lease()
        snapshot = await self._snapshots.prepare(await self._unpack(layers))
        self._run_parents.append(snapshot.parent)
        try:
            yield snapshot
        finally:
            await self._snapshots.remove(snapshot.key)

    async def write_diff(self, snapshot: Snapshot, output: Path) -> None:
        """Write the snapshot's changes to `output` as a layer."""
        diff = await self._snapshots.store_diff(snapshot)
        with output.open("wb") as file:
            async for chunk in content.read_blob(self._connection, diff):
                file.write(chunk)

    async def store_image(self, image: FinishedImage) -> None:
        """Give the node an image, and return when it is on disk and Pods can use it. Its name is recorded last."""
        await self._connection.connect(CONNECT_TIMEOUT_S)
        if (before := await self._images.status(image.name)) is not None and before.id == image.id:
            return
        await self._create_lease()
        labels = importer.snapshot_labels(self._snapshots.snapshotter, await self._unpack(image.layers))
        # The image also keeps the snapshots of earlier stages, so that the next build need not unpack them again.
        labels |= {f"{key}/{number}": name for key in labels for number, name in enumerate(self._run_parents)}
        for layer in image.layers:  # an export needs the blob even if the layer is already unpacked
            await self._store_layer(layer)
        for blob, references in importer.blobs_with_labels(image.blobs):
            if blob.path in image.documents:
                own = labels if blob == image.blobs.config else references
                await content.write_blob(self._connection, blob, io.BytesIO(image.documents[blob.path]), own)
        await importer.name_image(self._connection, image.name, image.blobs.manifests[0])
        await importer.wait_until_listed(self._images, image.name, image.id)

    async def _create_lease(self) -> None:
        """Create the build's lease on the first call, and delete those of killed builds."""
        if not self._has_lease:
            for name in stale_builds.stale_build_names(await leases.list_leases(self._connection)):
                await leases.delete_lease(self._connection, name)
            self._has_lease = True
            await leases.create_lease(self._connection)

    async def _unpack(self, layers: Sequence[Layer]) -> str:
        """Unpack the layers that containerd lacks, and return the name of the topmost snapshot."""
        names = list(itertools.accumulate((layer.diff_id for layer in layers), chain_id, initial=""))
        present = len(layers)  # a snapshot keeps its parents, so only the topmost one needs a lease
        while present and not (names[present] in self._held_snapshots or await self._snapshots.retain(names[present])):
            present -= 1
        for layer, parent in zip(layers[present:], names[present:], strict=False):
            await self._store_layer(layer)
            with progress.waiting(f"Unpacking a layer of {layer.blob.size / 1e6:.0f} MB on {self.paths.node}"):
                await self._snapshots.unpack(layer.blob, layer.diff_id, parent, syncs=True)
        self._held_snapshots.update(names)
        return names[-1]

    async def _store_layer(self, layer: Layer) -> None:
        if layer.blob.digest not in self._held_blobs:
            await asyncio.to_thread(linked_images.link_into_store, layer.path, layer.blob, self.paths.root)
            with layer.path.open("rb") as file:
                await content.write_blob(self._connection, layer.blob, file)
            self._held_blobs.add(layer.blob.digest)
