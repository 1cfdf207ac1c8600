"""Waiting for a CSI volume to be attached to this node.

The attach/detach controller detaches a volume when no Pod uses it and it is not in the Node's `volumesInUse`. The
kubelet therefore first adds the volume to `volumesInUse`, then waits until the Node object shows it both there and in
`volumesAttached`.
"""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from kubus.actors.kubelet.resources import VOLUME_ATTACHMENTS
from kubus.actors.kubelet.volumes.csi.csi_volume import CsiVolume
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import is_terminating
from kubus.api.objects.attachments import attachment_name
from kubus.bus import BusError

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node

ATTACH_TIMEOUT_S = 123.0  # the attach timeout, after which an Event is recorded, as in Kubernetes
RESOURCE_EXHAUSTED = 8  # the gRPC code with which a driver reports that the node can take no more volumes


class NotAttachedError(Exception):
    """An error for a volume that is not attached to the node. The message is used in an Event."""


class VolumeAttachmentWaiter:
    def __init__(self, api: ApiClient, name: str, node: Callable[[], Node | None]):
        """Track the volume attachments of the node `name`. `node` returns its Node object."""
        self._api, self._name, self._node = api, name, node
        self._changed = asyncio.Event()

    def node_changed(self) -> None:
        self._changed.set()
        self._changed.clear()

    async def wait_until_attached(self, volume: CsiVolume) -> dict[str, str]:
        """Wait until a volume is attached, and return its publish context. Raises `NotAttachedError` on failure."""
        try:
            async with asyncio.timeout(ATTACH_TIMEOUT_S):
                while not self._is_attached(volume.unique_name):
                    await self._changed.wait()
        except TimeoutError as error:
            reason = f"unattached volumes=[{volume.name}]: timed out waiting for the condition"
            raise NotAttachedError(reason) from error
        return await self._publish_context(volume)

    async def has_exceeded_limit(self, volume: CsiVolume) -> bool:
        """Return whether attaching a volume has failed for the node's limit. Raises `ApiError` or `BusError`."""
        try:
            found = await self._api.get(VOLUME_ATTACHMENTS, attachment_name(volume.source, self._name))
        except ApiError as error:
            if error.reason not in ("NotFound", "Forbidden"):  # a node may read only its attachments that exist
                raise
            return False
        return ((found.get("status") or {}).get("attachError") or {}).get("errorCode") == RESOURCE_EXHAUSTED

    def _is_attached(self, name: str) -> bool:
        status = (self._node() or {}).get("status") or {}
        attached = [item["name"] for item in status.get("volumesAttached") or ()]
        return name in (status.get("volumesInUse") or ()) and name in attached

    async def _publish_context(self, volume: CsiVolume) -> dict[str, str]:
        """Return a volume's CSI publish context from its VolumeAttachment, after checking that it is attached."""
        name = attachment_name(volume.source, self._name)
        try:
            found = await self._api.get(VOLUME_ATTACHMENTS, name)
        except (ApiError, BusError) as error:
            raise NotAttachedError(
                f"volume {volume.name} has GET error for volume attachment {name}: {error}"
            ) from error
        if is_terminating(found):
            raise NotAttachedError("volume attachment is being deleted")
        status = found.get("status") or {}
        if not status.get("attached"):
            raise NotAttachedError(
                (status.get("attachError") or {}).get("message") or "volume attachment is not attached"
            )
        return dict(status.get("attachmentMetadata") or {})
