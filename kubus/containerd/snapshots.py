"""Unpacks layers into containerd snapshots, and computes the diff of a writable snapshot.

An unpacked layer is named by its chain ID, so builds, imports and containerd's own pulls share it.
"""

import asyncio
import secrets
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.containerd.call import LAYER_TIMEOUT_S, METADATA_TIMEOUT_S
from kubus.containerd.content import from_descriptor, to_descriptor
from kubus.containerd.errors import AlreadyExistsError
from kubus.containerd.leases import add_to_lease
from kubus.containerd.proto import diff_pb2, snapshots_pb2
from kubus.node.errors import NotInRuntimeError, RuntimeRejectedError
from kubus.node.images.archive import LAYER_MEDIA_TYPE, Blob
from kubus.node.images.manifests import chain_id
from kubus.runtime.system.files import sync_trees

if TYPE_CHECKING:
    from kubus.containerd.rpc import Connection


@dataclass(frozen=True)
class Snapshot:
    """A writable containerd snapshot, or a read-only view."""

    key: str
    parent: str
    mounts: Sequence[snapshots_pb2.Mount]

    @property
    def own_directory(self) -> Path:
        """The directory to which the snapshot's files are written. Its mount is an overlay or a bind mount."""
        (mount,) = self.mounts
        uppers = (option.removeprefix("upperdir=") for option in mount.options if option.startswith("upperdir="))
        return Path(next(uppers, mount.source))

    @property
    def lower_directories(self) -> list[str]:
        """The directories of a view, or those below a writable overlay, from the top layer down."""
        (mount,) = self.mounts
        lowers = (option.removeprefix("lowerdir=") for option in mount.options if option.startswith("lowerdir="))
        return next((each.split(":") for each in lowers), [mount.source])


class Snapshots:
    """The snapshots of one snapshotter, under the connection's lease. All methods raise ContainerRuntimeError.

    Most calls get the timeout of a layer, because the native snapshotter copies the parent's files for each snapshot.
    """

    def __init__(self, connection: Connection, snapshotter: str) -> None:
        self._connection, self.snapshotter = connection, snapshotter

    async def retain(self, name: str) -> bool:
        """Return whether a snapshot exists. If it does, it lasts at least as long as the lease."""
        await add_to_lease(self._connection, f"snapshots/{self.snapshotter}", name)
        request = snapshots_pb2.StatSnapshotRequest(snapshotter=self.snapshotter, key=name)
        try:
            await self._connection.call("Snapshots.Stat", request, METADATA_TIMEOUT_S)
        except NotInRuntimeError:
            return False
        return True

    async def unpack_all(self, layers: Iterable[tuple[Blob, str]], *, syncs: bool = False) -> str:
        """Unpack what is missing of a stack of layers with their diff IDs, and return the name of the top snapshot."""
        top = ""
        for layer, diff_id in layers:
            parent, top = top, chain_id(top, diff_id)
            if not await self.retain(top):
                await self.unpack(layer, diff_id, parent, syncs=syncs)
        return top

    async def unpack(self, layer: Blob, diff_id: str, parent: str, *, syncs: bool = False) -> None:
        """Unpack a layer from the content store on top of `parent`.

        With `syncs`, its files are on disk before containerd records the snapshot. That can also raise OSError.
        """
        snapshot = await self.prepare(parent)
        apply = diff_pb2.ApplyRequest(diff=to_descriptor(layer), mounts=snapshot.mounts)
        applied = (await self._connection.call("Diff.Apply", apply, LAYER_TIMEOUT_S)).applied
        if applied.digest != diff_id:  # other images with that diff ID would get this layer's files
            raise RuntimeRejectedError(f"layer {layer.digest} does not match the diff ID in the image's config")
        if syncs:
            await asyncio.to_thread(sync_trees, [snapshot.own_directory])
        commit = snapshots_pb2.CommitSnapshotRequest(
            snapshotter=self.snapshotter, name=chain_id(parent, diff_id), key=snapshot.key
        )
        try:
            await self._connection.call("Snapshots.Commit", commit, LAYER_TIMEOUT_S)
        except AlreadyExistsError:  # another client has unpacked the same layer
            await self.remove(snapshot.key)

    async def prepare(self, parent: str) -> Snapshot:
        key = f"{self._connection.lease}-{secrets.token_hex(8)}"
        request = snapshots_pb2.PrepareSnapshotRequest(snapshotter=self.snapshotter, key=key, parent=parent)
        response = await self._connection.call("Snapshots.Prepare", request, LAYER_TIMEOUT_S)
        return Snapshot(key, parent, response.mounts)

    async def view(self, parent: str) -> Snapshot:
        key = f"{self._connection.lease}-{secrets.token_hex(8)}"
        request = snapshots_pb2.ViewSnapshotRequest(snapshotter=self.snapshotter, key=key, parent=parent)
        return Snapshot(key, parent, (await self._connection.call("Snapshots.View", request, LAYER_TIMEOUT_S)).mounts)

    async def store_diff(self, snapshot: Snapshot) -> Blob:
        """Write a snapshot's changes to the content store as an uncompressed layer."""
        before = await self.view(snapshot.parent)
        try:
            request = diff_pb2.DiffRequest(
                left=before.mounts, right=snapshot.mounts, media_type=LAYER_MEDIA_TYPE, ref=before.key
            )
            return from_descriptor((await self._connection.call("Diff.Diff", request, LAYER_TIMEOUT_S)).diff)
        finally:
            await self.remove(before.key)

    async def remove(self, key: str) -> None:
        request = snapshots_pb2.RemoveSnapshotRequest(snapshotter=self.snapshotter, key=key)
        await self._connection.call("Snapshots.Remove", request, METADATA_TIMEOUT_S)
