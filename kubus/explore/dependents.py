"""Chooses the objects that another client deletes or edits, and the edits. The operator should restore them."""

from kubus.api.meta import Object

EDITED_VALUE = "edited"
# An operator cannot restore a volume's data, and should not repeat finished work.
_IRREPLACEABLE_RESOURCES = ("persistentvolumeclaims", "jobs.batch", "controllerrevisions.apps")


def is_restorable(resource: str, obj: Object) -> bool:
    metadata = obj["metadata"]
    is_over = metadata.get("deletionTimestamp") or (resource == "pods" and obj["spec"].get("restartPolicy") != "Always")
    return bool(metadata.get("ownerReferences")) and resource not in _IRREPLACEABLE_RESOURCES and not is_over


def edit_of(resource: str, obj: Object) -> Object | None:
    """Return a merge patch that changes a field which the object's author has set, or None."""
    if resource in ("deployments.apps", "statefulsets.apps"):
        return {"spec": {"replicas": obj["spec"]["replicas"] + 1}}
    if resource == "services" and obj["spec"].get("selector"):
        return {"spec": {"selector": {min(obj["spec"]["selector"]): EDITED_VALUE}}}
    if resource == "configmaps" and obj.get("data") and not obj.get("immutable"):
        return {"data": {min(obj["data"]): EDITED_VALUE}}
    return None
