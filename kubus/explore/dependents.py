"""Chooses the objects that another client deletes or edits, and the edits. The operator should restore them."""

from collections.abc import Iterable

from kubus.api.meta import Object
from kubus.explore.states import conditions_of

EDITED_VALUE = "edited"
# An operator cannot restore a volume's data, and should not repeat finished work.
_IRREPLACEABLE_RESOURCES = ("persistentvolumeclaims", "jobs.batch", "controllerrevisions.apps")
# "Succeeded" and "Failed" are missing, because many operators use them for the result of the last reconcile.
_FINAL_CONDITIONS = ("Complete", "Completed", "Finished")


def is_restorable(resource: str, obj: Object) -> bool:
    metadata = obj["metadata"]
    is_over = metadata.get("deletionTimestamp") or (resource == "pods" and obj["spec"].get("restartPolicy") != "Always")
    return bool(metadata.get("ownerReferences")) and resource not in _IRREPLACEABLE_RESOURCES and not is_over


def has_finished_owner(obj: Object, objects: Iterable[Object]) -> bool:
    """Return whether an owner has run to completion, and so no longer needs the object."""
    uids = {owner.get("uid") for owner in obj["metadata"].get("ownerReferences") or ()}
    return any(is_finished(owner) for owner in objects if owner["metadata"].get("uid") in uids)


def is_finished(obj: Object) -> bool:
    status = obj.get("status")
    return (isinstance(status, dict) and bool(status.get("completionTime"))) or any(
        condition.get("type") in _FINAL_CONDITIONS and condition.get("status") == "True"
        for condition in conditions_of(obj)
    )


def edit_of(resource: str, obj: Object) -> Object | None:
    """Return a merge patch that changes a field which the object's author has set, or None."""
    if resource in ("deployments.apps", "statefulsets.apps"):
        return {"spec": {"replicas": obj["spec"]["replicas"] + 1}}
    if resource == "services" and obj["spec"].get("selector"):
        return {"spec": {"selector": {min(obj["spec"]["selector"]): EDITED_VALUE}}}
    if resource == "configmaps" and obj.get("data") and not obj.get("immutable"):
        return {"data": {min(obj["data"]): EDITED_VALUE}}
    return None
