"""Publication of a node's CSI drivers in its CSINode object, and in the Node's topology labels and annotations."""

import asyncio
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kubus.actors.kubelet.plugins.plugin import PluginRejectedError
from kubus.actors.kubelet.resources import CSI_NODES, NODES
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.bus import BusError
from kubus.runtime.objects import Object
from kubus.runtime.retry_log import RetryLog

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Node
    from kubus.api_types.meta_v1 import ObjectMeta, OwnerReference
    from kubus.api_types.storage_v1 import CSINode, CSINodeDriver

NODE_ID_ANNOTATION = "csi.volume.kubernetes.io/nodeid"  # a Node annotation with a JSON map from driver to node ID
CREATE_RETRY_DELAY_S = 5.0  # nothing waits for it, because a driver's registration also creates the CSINode
MAX_VOLUMES = 2**31 - 1


@dataclass(frozen=True, slots=True)
class NodeInfo:
    """A driver's NodeGetInfo result. A `max_volumes` of 0 means unlimited."""

    name: str
    node_id: str
    topology: Mapping[str, str]
    max_volumes: int = 0


def csi_node_with_driver(found: CSINode, info: NodeInfo) -> CSINode | None:
    """Return the CSINode with the driver's entry added or updated, or None if it is unchanged."""
    entry: CSINodeDriver = {"name": info.name, "nodeID": info.node_id}
    if info.topology:
        entry["topologyKeys"] = sorted(info.topology)
    if info.max_volumes > 0:
        entry["allocatable"] = {"count": min(info.max_volumes, MAX_VOLUMES)}
    drivers = found["spec"].get("drivers") or []
    before = next((item for item in drivers if item["name"] == info.name), None)
    if before is not None and all(
        before.get(key) == entry.get(key) for key in ("nodeID", "topologyKeys", "allocatable")
    ):
        return None
    others = [item for item in drivers if item["name"] != info.name]
    return {**found, "spec": {**found["spec"], "drivers": [*others, entry]}}


def csi_node_without_driver(found: CSINode, name: str) -> CSINode | None:
    """Return the CSINode without the driver's entry, or None if it is unchanged."""
    drivers = found["spec"].get("drivers") or []
    others = [item for item in drivers if item["name"] != name]
    return {**found, "spec": {**found["spec"], "drivers": others}} if len(others) < len(drivers) else None


def node_patch_adding_driver(node: Node, info: NodeInfo) -> Object | None:
    """Return the patch that adds a CSI driver to a Node, if needed. Raises PluginRejectedError for a label conflict."""
    labels = node["metadata"].get("labels") or {}
    for key, value in info.topology.items():
        if labels.get(key, value) != value:
            raise PluginRejectedError(
                f'detected topology value collision: driver reported "{key}":"{value}" but existing label is '
                f'"{key}":"{labels[key]}"'
            )
    ids = _node_ids(node)
    changed: Object = {}
    if any(key not in labels for key in info.topology):
        changed["labels"] = dict(info.topology)
    if ids.get(info.name) != info.node_id:
        changed["annotations"] = {NODE_ID_ANNOTATION: json.dumps({**ids, info.name: info.node_id})}
    return {"metadata": changed} if changed else None


def node_patch_removing_driver(node: Node, name: str) -> Object | None:
    """Return the Node patch that removes a driver's node ID. Topology labels stay, because volumes rely on them."""
    ids = _node_ids(node)
    if ids.pop(name, None) is None:
        return None
    return {"metadata": {"annotations": {NODE_ID_ANNOTATION: json.dumps(ids) if ids else None}}}


def _node_ids(node: Node) -> dict[str, str]:
    text = (node["metadata"].get("annotations") or {}).get(NODE_ID_ANNOTATION) or "{}"
    try:
        found = json.loads(text)
    except ValueError:
        return {}  # an invalid annotation is overwritten
    return found if isinstance(found, dict) else {}


class CsiNode:
    def __init__(self, api: ApiClient, name: str):
        self._api, self._name = api, name
        self._lock = asyncio.Lock()

    async def create(self, registered: asyncio.Event, log: FilteringBoundLogger) -> None:
        """Create the CSINode as soon as the Node exists. As in Kubernetes, a node without drivers has one too."""
        await registered.wait()
        retries = RetryLog(log, "could not create the CSINode")
        while True:
            try:
                async with self._lock:
                    await self._ensure_csi_node(await self._api.get(NODES, self._name))
            except (ApiError, BusError) as error:
                retries.record_failure(error, node=self._name)
                await asyncio.sleep(CREATE_RETRY_DELAY_S)
            else:
                retries.record_success()
                return

    async def install(self, info: NodeInfo) -> None:
        """Add a driver to the CSINode and Node objects. Raises `PluginRejectedError` on failure."""
        try:
            async with self._lock:
                node = await self._api.get(NODES, self._name)
                await self._patch_node(node_patch_adding_driver(node, info))
                await self._update_csi_node(csi_node_with_driver(await self._ensure_csi_node(node), info))
        except (ApiError, BusError) as error:
            raise PluginRejectedError(f"error updating CSINode object with CSI driver node info: {error}") from error

    async def uninstall(self, driver: str) -> None:
        """Remove a driver from the CSINode and Node objects. Raises `PluginRejectedError` on failure."""
        try:
            async with self._lock:
                node = await self._api.get(NODES, self._name)
                await self._update_csi_node(csi_node_without_driver(await self._ensure_csi_node(node), driver))
                await self._patch_node(node_patch_removing_driver(node, driver))
        except (ApiError, BusError) as error:
            raise PluginRejectedError(f"error uninstalling CSI driver from CSINode object {error}") from error

    async def _ensure_csi_node(self, node: Node) -> CSINode:
        """Return the CSINode, creating it if it is missing or belongs to an earlier Node with the same name."""
        owner: OwnerReference = {"apiVersion": "v1", "kind": "Node", "name": self._name, "uid": node["metadata"]["uid"]}
        try:
            found = await self._api.get(CSI_NODES, self._name)
        except ApiError as error:
            if error.reason != "NotFound":
                raise
        else:
            if any(item.get("uid") == owner["uid"] for item in found["metadata"].get("ownerReferences") or ()):
                return found
            await self._api.delete(CSI_NODES, self._name, uid=found["metadata"]["uid"])
        metadata: ObjectMeta = {"name": self._name, "ownerReferences": [owner]}
        csi_node: CSINode = {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "CSINode",
            "metadata": metadata,
            "spec": {"drivers": []},
        }
        return await self._api.create(CSI_NODES, csi_node)

    async def _patch_node(self, patch: Object | None) -> None:
        if patch is not None:
            await self._api.patch(NODES, self._name, patch)

    async def _update_csi_node(self, changed: CSINode | None) -> None:
        if changed is not None:
            await self._api.update(CSI_NODES, changed)
