"""Cluster events that can make an unschedulable Pod schedulable. Each filter lists the events that affect it."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node

NODE_ADDED = "NodeAdded"
NODE_DELETED = "NodeDeleted"
NODE_ALLOCATABLE_CHANGED = "NodeAllocatableChanged"
NODE_FEATURES_CHANGED = "NodeDeclaredFeaturesChanged"
NODE_LABEL_CHANGED = "NodeLabelChanged"
NODE_TAINT_CHANGED = "NodeTaintChanged"  # taints or spec.unschedulable
POD_ADDED = "AssignedPodAdded"
POD_UPDATED = "AssignedPodUpdated"
POD_DELETED = "AssignedPodDeleted"
VOLUMES_CHANGED = "VolumesChanged"  # a claim, volume, StorageClass, CSIDriver or CSIStorageCapacity changed
VOLUME_LIMITS_CHANGED = "VolumeLimitsChanged"  # the drivers or limits in a CSINode changed
VOLUME_DETACHED = "VolumeDetached"  # a VolumeAttachment was deleted
RESOURCE_SLICE_CHANGED = "DevicesOffered"  # a ResourceSlice changed
DEVICE_CLASS_CHANGED = "DeviceClassChanged"
DEVICES_FREED = "DevicesFreed"  # a ResourceClaim was deallocated
NAMESPACE_CHANGED = "NamespaceChanged"
OBJECT_CHANGED = "NodeOrAssignedPodChanged"  # in any field; only while custom plugins are in use

POD_EVENTS = frozenset({POD_ADDED, POD_UPDATED, POD_DELETED})
CUSTOM_FILTER_EVENTS = frozenset({OBJECT_CHANGED, POD_DELETED})  # the latter also reports a withdrawn reservation


def events_for_node_change(old: Node | None, new: Node) -> list[str]:
    """Return the cluster events for a Node that was added (`old` is None) or updated."""
    if old is None:
        return [NODE_ADDED]
    old_spec, new_spec = old.get("spec") or {}, new.get("spec") or {}
    events = []
    if (old.get("status") or {}).get("allocatable") != (new.get("status") or {}).get("allocatable"):
        events.append(NODE_ALLOCATABLE_CHANGED)
    if (old.get("status") or {}).get("declaredFeatures") != (new.get("status") or {}).get("declaredFeatures"):
        events.append(NODE_FEATURES_CHANGED)
    if old["metadata"].get("labels") != new["metadata"].get("labels"):
        events.append(NODE_LABEL_CHANGED)
    if any(old_spec.get(field) != new_spec.get(field) for field in ("taints", "unschedulable")):
        events.append(NODE_TAINT_CHANGED)
    return events
