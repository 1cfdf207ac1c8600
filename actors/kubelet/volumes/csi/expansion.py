"""Pure helpers for the node side of volume expansion.

The external resizer grows the volume and sets FileSystemResizePending on the PVC. The kubelet then has the driver
expand the file system, and updates the PVC's status.
"""

from typing import Any

from kubus.api.quantity import parse_quantity

RESIZE_PENDING_CONDITION = "FileSystemResizePending"
RESIZE_CONDITIONS = frozenset(
    {RESIZE_PENDING_CONDITION, "Resizing", "ControllerResizeError", "NodeResizeError"}
)  # PVC conditions

Object = dict[str, Any]


def is_resize_pending(claim: Object | None) -> bool:
    status = (claim or {}).get("status") or {}
    return any(
        item["type"] == RESIZE_PENDING_CONDITION and item["status"] == "True" for item in status.get("conditions") or ()
    )


def pending_resize_capacity(claim: Object, volume: Object) -> str:
    """Return the PersistentVolume's capacity if it exceeds the PVC's, or else an empty string."""
    size = volume["spec"]["capacity"]["storage"]
    had = ((claim.get("status") or {}).get("capacity") or {}).get("storage") or "0"
    return str(size) if parse_quantity(had) < parse_quantity(size) else ""


def expansion_done_patch(claim: Object, size: str) -> Object:
    """Return the PVC status patch that marks the expansion as complete."""
    kept = [item for item in claim["status"].get("conditions") or () if item["type"] not in RESIZE_CONDITIONS]
    status = {
        "capacity": {"storage": size},
        "conditions": kept or None,
        "allocatedResourceStatuses": {"storage": None},
    }
    return {"metadata": {"uid": claim["metadata"]["uid"]}, "status": status}
