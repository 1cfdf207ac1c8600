"""Provide the root file system for RUN as a containerd snapshot, and compute its diff.

All resources belong to a lease and are garbage-collected with it, unless an image refers to them by then. The node
reuses the unpacked layers when it imports the image.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from kubus.containerd import content, leases
from kubus.containerd.rpc import Connection
from kubus.containerd.snapshots import Snapshot, Snapshots
from kubus.containerd.snapshotter import recorded_snapshotter
from kubus.images import stale_builds
from kubus.images.layers import Layer
from kubus.node.images.manifests import chain_id


class SnapshotClient:
    def __init__(self, socket: Path, lease: str) -> None:
        self._connection = Connection(socket, lease)
        self._snapshots = Snapshots(self._connection, recorded_snapshotter(socket))

    async def open(self) -> None:
        """Create the containerd lease that holds this build's resources, and delete those of killed builds."""
        for name in stale_builds.stale_build_names(await leases.list_leases(self._connection)):
            await leases.delete_lease(self._connection, name)
        await leases.create_lease(self._connection)

    async def close(self) -> None:
        """Delete the containerd lease that holds this build's resources, and disconnect from containerd."""
        try:
            await leases.delete_lease(self._connection, self._connection.lease, collect_garbage=True)
        finally:
            await self._connection.close()

    @asynccontextmanager
    async def writable_snapshot(self, layers: Sequence[Layer]) -> AsyncIterator[Snapshot]:
        """Yield a temporary writable snapshot on top of `layers`."""
        snapshot = await self._snapshots.prepare(await self._ensure_layers_unpacked(layers))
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

    async def _ensure_layers_unpacked(self, layers: Sequence[Layer]) -> str:
        """Unpack the layers that containerd lacks into snapshots, and return the name of the topmost snapshot."""
        parent = ""
        for layer in layers:
            name = chain_id(parent, layer.diff_id)
            if not await self._snapshots.retain(name):
                with layer.open_file() as file:
                    await content.write_blob(self._connection, layer.blob, file)
                await self._snapshots.unpack(layer.blob, layer.diff_id, parent)
            parent = name
        return parent
