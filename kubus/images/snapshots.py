"""Create containerd snapshots from an image's layers for RUN, and compute their diffs.

All resources belong to a lease and are garbage-collected with it, unless an image refers to them by then. Unpacked
layers are named by chain ID, as in containerd, so the node reuses them when it imports the image.
"""

import contextlib
import hashlib
import secrets
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

from kubus.containerd.proto import content_pb2, diff_pb2, leases_pb2
from kubus.containerd.proto import snapshots_pb2 as snapshots
from kubus.containerd.rpc import Connection
from kubus.containerd.snapshotter import recorded_snapshotter
from kubus.images import stale_builds
from kubus.images.layers import Layer
from kubus.node.errors import NotInRuntimeError, RuntimeRejectedError
from kubus.node.images.archive import LAYER_MEDIA_TYPE

METADATA_TIMEOUT_S = 60.0  # timeout for metadata calls, allowing for a slow disk
LAYER_TIMEOUT_S = 3600.0  # timeout for calls that process a layer of many GiB
UPLOAD_CHUNK_BYTES = 1024 * 1024  # chunk size; containerd accepts at most 16 MiB
GRPC_SERVICES = ((content_pb2, "Content"), (diff_pb2, "Diff"))
GC_EXPIRE_LABEL = "containerd.io/gc.expire"

Mounts = Sequence[snapshots.Mount]


@dataclass(frozen=True)
class Snapshot:
    """A writable containerd snapshot."""

    key: str
    parent: str
    mounts: Mounts


class SnapshotClient:
    def __init__(self, socket: Path, lease: str) -> None:
        self._connection, self._lease = Connection(socket, lease, GRPC_SERVICES), lease
        self._snapshotter = recorded_snapshotter(socket)

    async def open(self, expires: datetime) -> None:
        """Create the containerd lease that holds this build's resources, and delete those of killed builds."""
        found = await self._call("List", leases_pb2.ListRequest())
        for name in stale_builds.stale_build_names(lease.id for lease in found.leases):
            with contextlib.suppress(NotInRuntimeError):  # it expired, or another build deleted it
                await self._call("Delete", leases_pb2.DeleteRequest(id=name))
        labels = {GC_EXPIRE_LABEL: expires.strftime("%Y-%m-%dT%H:%M:%SZ")}
        await self._call("Create", leases_pb2.CreateRequest(id=self._lease, labels=labels))

    async def close(self) -> None:
        """Delete the containerd lease that holds this build's resources, and disconnect from containerd."""
        try:
            await self._connection.call("Delete", leases_pb2.DeleteRequest(id=self._lease, sync=True), LAYER_TIMEOUT_S)
        finally:
            await self._connection.close()

    @asynccontextmanager
    async def writable_snapshot(self, layers: Sequence[Layer]) -> AsyncIterator[Snapshot]:
        """Yield a temporary writable snapshot on top of `layers`."""
        parent = await self._ensure_layers_unpacked(layers)
        key = f"{self._lease}-{secrets.token_hex(8)}"
        try:
            yield Snapshot(key, parent, await self._prepare_snapshot(key, parent))
        finally:
            await self._remove_snapshot(key)

    async def write_diff(self, snapshot: Snapshot, output: Path) -> None:
        """Write the snapshot's changes to `output` as a layer."""
        key = f"{snapshot.key}-view"
        view = snapshots.ViewSnapshotRequest(snapshotter=self._snapshotter, key=key, parent=snapshot.parent)
        before = (await self._call("View", view)).mounts
        try:
            request = diff_pb2.DiffRequest(left=before, right=snapshot.mounts, media_type=LAYER_MEDIA_TYPE, ref=key)
            found = (await self._call("Diff", request, LAYER_TIMEOUT_S)).diff
        finally:
            await self._remove_snapshot(key)
        with output.open("wb") as file:
            async for piece in self._connection.stream("Read", content_pb2.ReadContentRequest(digest=found.digest)):
                file.write(piece.data)

    async def _ensure_layers_unpacked(self, layers: Sequence[Layer]) -> str:
        """Unpack the layers that containerd lacks into snapshots, and return the name of the topmost snapshot."""
        parent = ""
        for layer in layers:
            name = chain_id(parent, layer.diff_id)
            if not await self._snapshot_exists(name):
                await self._unpack_layer(layer, parent, name)
            parent = name
        return parent

    async def _unpack_layer(self, layer: Layer, parent: str, name: str) -> None:
        key = f"{self._lease}-{secrets.token_hex(8)}"
        await self._upload_layer(layer)
        mounts = await self._prepare_snapshot(key, parent)
        blob = diff_pb2.Descriptor(media_type=layer.blob.media_type, digest=layer.blob.digest, size=layer.blob.size)
        try:
            await self._call("Apply", diff_pb2.ApplyRequest(diff=blob, mounts=mounts), LAYER_TIMEOUT_S)
            await self._call(
                "Commit", snapshots.CommitSnapshotRequest(snapshotter=self._snapshotter, name=name, key=key)
            )
        except RuntimeRejectedError:
            await self._remove_snapshot(key)
            if not await self._snapshot_exists(name):  # if it exists, another client committed it concurrently
                raise

    async def _upload_layer(self, layer: Layer) -> None:
        def write_requests() -> Iterator[Any]:
            offset, blob = 0, layer.blob
            write_request = partial(
                content_pb2.WriteContentRequest,
                ref=f"{self._lease}-{blob.digest}",
                total=blob.size,
                expected=blob.digest,
            )
            yield write_request(action=content_pb2.STAT)  # fails if containerd has the blob
            with layer.open_file() as file:
                while data := file.read(UPLOAD_CHUNK_BYTES):
                    yield write_request(action=content_pb2.WRITE, offset=offset, data=data)
                    offset += len(data)
            yield write_request(action=content_pb2.COMMIT, offset=offset)

        try:
            await self._connection.send_all("Write", write_requests())
        except RuntimeRejectedError as fault:
            if "already exists" not in str(fault):
                raise

    async def _prepare_snapshot(self, key: str, parent: str) -> Mounts:
        request = snapshots.PrepareSnapshotRequest(snapshotter=self._snapshotter, key=key, parent=parent)
        mounts: Mounts = (await self._call("Prepare", request)).mounts
        return mounts

    async def _snapshot_exists(self, name: str) -> bool:
        try:
            await self._call("Stat", snapshots.StatSnapshotRequest(snapshotter=self._snapshotter, key=name))
        except NotInRuntimeError:
            return False
        return True

    async def _remove_snapshot(self, key: str) -> None:
        await self._call("Remove", snapshots.RemoveSnapshotRequest(snapshotter=self._snapshotter, key=key))

    async def _call(self, method: str, request: Any, limit_s: float = METADATA_TIMEOUT_S) -> Any:
        return await self._connection.call(method, request, limit_s)


def chain_id(parent: str, diff_id: str) -> str:
    """Return the OCI chain ID of a layer on top of `parent`."""
    return f"sha256:{hashlib.sha256(f'{parent} {diff_id}'.encode()).hexdigest()}" if parent else diff_id
