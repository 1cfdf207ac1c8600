"""Access to an image's layers as directories, for image volumes.

containerd 1.6 cannot mount images through the CRI, so this creates a read-only view with the snapshots service. The
view is a garbage collection root, so the layers last as long as the volume even if the image is removed. The image must
be unpacked, and the snapshotter must provide directories and not, for example, a block device.
"""

import contextlib
import json
from collections.abc import Sequence

from kubus.actors.kubelet.runtime.runtime import NotInRuntimeError, RuntimeRejectedError
from kubus.containerd.call import Call
from kubus.containerd.proto import cri_pb2 as cri
from kubus.containerd.proto import snapshots_pb2 as snapshots
from kubus.containerd.snapshotter import OVERLAYFS

GC_ROOT_LABEL = "containerd.io/gc.root"
SNAPSHOT_CALL_TIMEOUT_S = 30.0  # creating a view writes only a record and a directory


class ImageLayers:
    def __init__(self, call: Call):
        self._call = call
        self.snapshotter = OVERLAYFS
        self._unpacked: set[str] = set()  # image IDs; if such an image is removed, a pull or import unpacks it again

    async def is_unpacked(self, image_id: str) -> bool:
        if image_id not in self._unpacked and (top := await self._fetch_chain_id(image_id)):
            request = snapshots.StatSnapshotRequest(snapshotter=self.snapshotter, key=top)
            try:
                await self._call("Snapshots.Stat", request, SNAPSHOT_CALL_TIMEOUT_S)
            except NotInRuntimeError:
                return False
        self._unpacked.add(image_id)
        return True

    async def create_view(self, image_id: str, key: str) -> Sequence[str]:
        """Pin an image's layers as the snapshot `key`, and return their directories, topmost first. Idempotent."""
        with contextlib.suppress(NotInRuntimeError):
            mounts_request = snapshots.MountsRequest(snapshotter=self.snapshotter, key=key)
            return layer_directories(
                (await self._call("Snapshots.Mounts", mounts_request, SNAPSHOT_CALL_TIMEOUT_S)).mounts
            )
        request = snapshots.ViewSnapshotRequest(
            snapshotter=self.snapshotter,
            key=key,
            parent=await self._fetch_chain_id(image_id),
            labels={GC_ROOT_LABEL: "kubus"},
        )
        return layer_directories((await self._call("Snapshots.View", request, SNAPSHOT_CALL_TIMEOUT_S)).mounts)

    async def release(self, key: str) -> None:
        """Remove the read-only image snapshot that `create_view` created under `key`. Idempotent."""
        with contextlib.suppress(NotInRuntimeError):
            await self._call(
                "Snapshots.Remove",
                snapshots.RemoveSnapshotRequest(snapshotter=self.snapshotter, key=key),
                SNAPSHOT_CALL_TIMEOUT_S,
            )

    async def _fetch_chain_id(self, image_id: str) -> str:
        """Return the name of the snapshot that the image's layers were unpacked to."""
        request = cri.ImageStatusRequest(image=cri.ImageSpec(image=image_id), verbose=True)
        reply = await self._call("ImageStatus", request, SNAPSHOT_CALL_TIMEOUT_S)
        if not reply.HasField("image"):
            raise NotInRuntimeError(f"image {image_id} was removed")
        return str(json.loads(reply.info["info"])["chainID"])


def layer_directories(mounts: Sequence[snapshots.Mount]) -> list[str]:
    """Return an image's layer directories, given the bind or overlay mount of its containerd snapshot."""
    if len(mounts) == 1 and mounts[0].type == "bind":
        return [mounts[0].source]
    if len(mounts) == 1 and mounts[0].type == "overlay":
        for option in mounts[0].options:
            if option.startswith("lowerdir="):
                return option.removeprefix("lowerdir=").split(":")
    kinds = ", ".join(mount.type for mount in mounts) or "nothing"
    raise RuntimeRejectedError(f"cannot mount the image as a volume: unsupported snapshot type {kinds}")
