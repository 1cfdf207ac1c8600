"""The attach/detach control loop. Its keys are PersistentVolume names, and "node/NAME" for a Node's status."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from kubus.actors.controller_manager.control_loop.actions import Action, Failure
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import namespace_of
from kubus.actors.controller_manager.volumes.attach_detach.reconcile import (
    CSI_DRIVERS,
    reconcile,
    update_volumes_attached,
)
from kubus.actors.controller_manager.volumes.persistent_volume.controller import BY_CLAIM, index_pods_by_claim
from kubus.api.meta import condition_of
from kubus.api.objects.attachments import ATTACHMENTS
from kubus.api.objects.pods import is_terminal
from kubus.api.objects.volume_matching import CLAIMS, VOLUMES, claim_key, claims_of_pod
from kubus.runtime.informer import Informer
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, PersistentVolume, PersistentVolumeClaim, Pod
    from kubus.api_types.storage_v1 import CSIDriver, VolumeAttachment

BY_VOLUME, BY_ATTACHED_NODE = "volume", "attached node"
NODE_KEY_PREFIX = "node/"  # key prefix; volume names never contain a slash


class AttachDetachController(Controller):
    name = "attachdetach"

    def register_watches(self) -> None:
        self.volumes = self.watch(ResourceName["PersistentVolume"](VOLUMES))
        self.claims: Informer[PersistentVolumeClaim] = self.cache(CLAIMS)
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod)
        self.attachments = self.watch(ResourceName["VolumeAttachment"](ATTACHMENTS), self._keys_affected_by_attachment)
        self.drivers = self.watch(ResourceName["CSIDriver"](CSI_DRIVERS), self._keys_affected_by_driver)
        self.nodes = self.watch(ResourceName["Node"]("nodes"), self._keys_affected_by_node)
        index_pods_by_claim(self, self.pods)
        self.caches.index(self.attachments, BY_VOLUME, _attachment_volume_names)
        self.caches.index(self.attachments, BY_ATTACHED_NODE, lambda found: (found["spec"]["nodeName"],))

    def object_of_key(self, key: str) -> Node | PersistentVolume | None:
        if key.startswith(NODE_KEY_PREFIX):
            return self.nodes.get(key.removeprefix(NODE_KEY_PREFIX))
        return self.volumes.get(key)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        if key.startswith(NODE_KEY_PREFIX):
            return self._actions_for_node(key.removeprefix(NODE_KEY_PREFIX))
        volume = self.volumes.get(key)
        source = volume["spec"].get("csi") if volume is not None else None
        if volume is None or source is None:
            return []
        attachments = self.attachments.by_index(BY_VOLUME, key)
        driver = self.drivers.get(source["driver"])
        return reconcile(
            volume, driver, self._pods_using_volume(volume), attachments, self.nodes.get, self.clock.wall()
        )

    def _actions_for_node(self, name: str) -> list[Action]:
        node = self.nodes.get(name)
        attachments = self.attachments.by_index(BY_ATTACHED_NODE, name)
        return [] if node is None else update_volumes_attached(node, attachments, self.volumes.get)

    def _pods_using_volume(self, volume: PersistentVolume) -> list[Pod]:
        pods = self.pods.by_index(BY_CLAIM, claim_key(volume))
        running = [pod for pod in pods if pod["spec"].get("nodeName") and not is_terminal(pod)]
        return sorted(running, key=lambda pod: pod["metadata"]["name"])

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        """Return the PersistentVolume names of a Pod that was just scheduled, has finished or was deleted."""
        pod = new or old
        if pod is None or _active_node_name(old) == _active_node_name(new):
            return ()
        claims = [self.claims.get(f"{namespace_of(pod)}/{name}") for name in claims_of_pod(pod)]
        return [name for claim in claims if claim is not None and (name := claim["spec"].get("volumeName"))]

    def _keys_affected_by_attachment(
        self, key: str, old: VolumeAttachment | None, new: VolumeAttachment | None
    ) -> Iterable[str]:
        found = new or old
        return (
            (*_attachment_volume_names(found), NODE_KEY_PREFIX + found["spec"]["nodeName"]) if found is not None else ()
        )

    def _keys_affected_by_driver(self, key: str, old: CSIDriver | None, new: CSIDriver | None) -> Iterable[str]:
        """Return the volumes that a new CSIDriver's `attachRequired` can concern. That field is immutable."""
        if new is None or (old is not None and old["metadata"]["uid"] == new["metadata"]["uid"]):
            return ()
        volumes = (volume for volume in self.volumes.list() if (volume["spec"].get("csi") or {}).get("driver") == key)
        return [volume["metadata"]["name"] for volume in volumes]

    def _keys_affected_by_node(self, key: str, old: Node | None, new: Node | None) -> Iterable[str]:
        """Return the keys of a Node and its attached volumes if the Node changed in a way that affects detaching."""
        if old is not None and new is not None and _relevant_fields(old) == _relevant_fields(new):
            return ()
        attachments = self.attachments.by_index(BY_ATTACHED_NODE, key)
        return {NODE_KEY_PREFIX + key, *(name for found in attachments for name in _attachment_volume_names(found))}


def _active_node_name(pod: Pod | None) -> str | None:
    return pod["spec"].get("nodeName") if pod is not None and not is_terminal(pod) else None


def _attachment_volume_names(attachment: VolumeAttachment) -> tuple[str, ...]:
    name = attachment["spec"]["source"].get("persistentVolumeName")
    return (name,) if name else ()


def _relevant_fields(node: Node) -> tuple[Any, ...]:
    status = node.get("status") or {}
    ready = condition_of(node, "Ready") or {}
    readiness = ready.get("status"), ready.get("lastTransitionTime")
    return status.get("volumesInUse"), status.get("volumesAttached"), readiness, node["spec"].get("taints")
