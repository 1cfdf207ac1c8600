"""Attaches a CSI volume to the nodes of the Pods that use it, like the Kubernetes attach/detach controller.

A volume is detached when no Pod on the node uses it and the node has unmounted it. An unresponsive node cannot confirm
that, so its volumes are force-detached after a timeout, or immediately if it has the out-of-service taint.
VolumeAttachments that other clients created under different names are ignored.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    ERROR_PLACEHOLDER,
    Action,
    Create,
    Delete,
    EmitEvent,
    RequeueAfter,
    uid_patch,
)
from kubus.actors.controller_manager.nodes.pod_gc import is_out_of_service
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.api.meta import condition_of, is_terminating
from kubus.api.objects.attachments import ATTACHMENTS, attachment_name, unique_name

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, PersistentVolume, Pod
    from kubus.api_types.storage_v1 import CSIDriver, VolumeAttachment, VolumeAttachmentSpec

CSI_DRIVERS = "csidrivers.storage.k8s.io"
MULTI_NODE_ACCESS_MODES = frozenset({"ReadOnlyMany", "ReadWriteMany"})
FORCE_DETACH_TIMEOUT_S = 360.0  # time from a node becoming NotReady to a forced detach, as in Kubernetes


def reconcile(
    volume: PersistentVolume,
    driver: CSIDriver | None,
    users: Sequence[Pod],
    attachments: Sequence[VolumeAttachment],
    node_of: Callable[[str], Node | None],
    now: float,
) -> list[Action]:
    """Return the actions that attach and detach a volume. `users` are the scheduled, unfinished Pods that use it."""
    source = volume["spec"]["csi"]
    own = [one for one in attachments if one["metadata"]["name"] == attachment_name(source, one["spec"]["nodeName"])]
    by_node: dict[str, list[Pod]] = {}
    for pod in users:
        by_node.setdefault(pod["spec"]["nodeName"], []).append(pod)
    actions: list[Action] = []
    is_required = driver is None or driver["spec"].get("attachRequired") is not False
    for found in own:
        node = found["spec"]["nodeName"]
        if not (is_required or is_terminating(found) or (found.get("status") or {}).get("attached")):
            actions.append(Delete.of(ATTACHMENTS, found))  # it predates the CSIDriver, and no attacher will serve it
        elif node in by_node:
            actions += _attach_error_events(found, by_node[node])
        elif not is_terminating(found):
            actions += _detach_actions(found, volume, node_of(node), now)
    if not is_required:
        return actions
    attached = {found["spec"]["nodeName"] for found in own}
    for node in sorted(by_node.keys() - attached):
        if node_of(node) is None:
            continue
        if attached and MULTI_NODE_ACCESS_MODES.isdisjoint(volume["spec"].get("accessModes") or ()):
            actions += _multi_attach_events(volume, by_node, node, attached)
            continue
        attached.add(node)
        actions.append(_create_attachment(volume, node, by_node[node][0]))
    return actions


def update_volumes_attached(
    node: Node, attachments: Sequence[VolumeAttachment], volume_of: Callable[[str], PersistentVolume | None]
) -> list[Action]:
    """Return the patch for a Node's `status.volumesAttached`, which its kubelet waits for before mounting."""
    volumes = [
        volume_of(found["spec"]["source"].get("persistentVolumeName") or "")
        for found in attachments
        if (found.get("status") or {}).get("attached") and not is_terminating(found)
    ]
    names = sorted({unique_name(source) for volume in volumes if volume and (source := volume["spec"].get("csi"))})
    status = node.get("status") or {}
    if names == sorted(item["name"] for item in status.get("volumesAttached") or ()):
        return []
    attached = [{"name": name, "devicePath": ""} for name in names]
    return [uid_patch("nodes", node, {"status": {"volumesAttached": attached or None}}, "status")]


def _create_attachment(volume: PersistentVolume, node: str, pod: Pod) -> Create:
    source, name = volume["spec"]["csi"], volume["metadata"]["name"]
    spec: VolumeAttachmentSpec = {
        "attacher": source["driver"],
        "nodeName": node,
        "source": {"persistentVolumeName": name},
    }
    obj: VolumeAttachment = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "VolumeAttachment",
        "metadata": {"name": attachment_name(source, node)},
        "spec": spec,
    }
    reason = f'AttachVolume.Attach failed for volume "{name}" : {ERROR_PLACEHOLDER}'
    return Create(ATTACHMENTS, obj, failed=EmitEvent(pod, "Warning", "FailedAttachVolume", reason))


def _detach_actions(
    attachment: VolumeAttachment, volume: PersistentVolume, node: Node | None, now: float
) -> list[Action]:
    """Return the deletion of a VolumeAttachment, unless the volume is mounted and a forced detach is not yet due."""
    if node is not None and _is_mounted(volume, node) and not is_out_of_service(node):
        ready = condition_of(node, "Ready") or {}
        if ready.get("status") == "True":
            return []
        left_s = to_epoch_seconds(ready.get("lastTransitionTime"), now) + FORCE_DETACH_TIMEOUT_S - now
        if left_s > 0:
            return [RequeueAfter(left_s)]
    return [Delete.of(ATTACHMENTS, attachment)]


def _is_mounted(volume: PersistentVolume, node: Node) -> bool:
    return unique_name(volume["spec"]["csi"]) in ((node.get("status") or {}).get("volumesInUse") or ())


def _attach_error_events(attachment: VolumeAttachment, pods: Sequence[Pod]) -> list[Action]:
    error = (attachment.get("status") or {}).get("attachError")
    if not error:
        return []
    name = attachment["spec"]["source"].get("persistentVolumeName")
    reason = f'AttachVolume.Attach failed for volume "{name}" : {error.get("message", "")}'
    return [EmitEvent(pod, "Warning", "FailedAttachVolume", reason) for pod in pods]


def _multi_attach_events(
    volume: PersistentVolume, by_node: dict[str, list[Pod]], node: str, attached: set[str]
) -> list[Action]:
    """Return Multi-Attach error Events for Pods whose single-node volume is attached to another node."""
    holders = sorted(pod["metadata"]["name"] for other in attached for pod in by_node.get(other, ()))
    reason = "Volume is already exclusively attached to one node and can't be attached to another"
    if holders:
        reason = f"Volume is already used by pod(s) {', '.join(holders)}"
    message = f'Multi-Attach error for volume "{volume["metadata"]["name"]}" {reason}'
    return [EmitEvent(pod, "Warning", "FailedAttachVolume", message) for pod in by_node[node]]
