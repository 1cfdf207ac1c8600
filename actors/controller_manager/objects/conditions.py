"""Updates status conditions in place. The caller must own the status dictionary.

`lastTransitionTime` changes only when the condition's status changes. An identical condition is left untouched, so a
converged object causes no write.
"""

from typing import TypedDict, cast

from kubus.api import meta
from kubus.runtime.objects import Object, ReadOnlyObject


class HasConditions[ObjectT: ReadOnlyObject = Object](TypedDict, total=False):
    """The status of any kind that has conditions. The parameter is the kind's condition type."""

    conditions: list[ObjectT]


def set_condition[ObjectT: ReadOnlyObject](
    status: HasConditions[ObjectT], type_: str, value: str, reason: str, message: str, now: float
) -> None:
    conditions = status.get("conditions")
    status["conditions"] = meta.set_condition(conditions, type_, value, reason, message, meta.rfc3339(now))


def with_observed_condition(
    obj: ReadOnlyObject, type_: str, value: str, reason: str, message: str, now: float
) -> Object:
    """Return a copy of an object's status with a metav1.Condition, which has a message and the object's generation."""
    status = dict(obj.get("status") or {})
    status["conditions"] = meta.set_condition(
        status.get("conditions"), type_, value, reason, message, meta.rfc3339(now)
    )
    condition = next(entry for entry in status["conditions"] if entry["type"] == type_)
    condition["message"] = message
    set_or_remove_fields(condition, {"observedGeneration": obj["metadata"].get("generation", 0)})
    return status


def remove_condition[ObjectT: ReadOnlyObject](status: HasConditions[ObjectT], type_: str) -> None:
    conditions = status.get("conditions")
    if not conditions:
        return
    kept = [entry for entry in conditions if entry.get("type") != type_]
    if kept:
        status["conditions"] = kept
    else:
        del status["conditions"]


def set_or_remove_fields[ObjectT: ReadOnlyObject](status: ObjectT, fields: ObjectT) -> None:
    """Copy fields to a status, and remove those whose value is zero or empty, as Kubernetes does."""
    target = cast(Object, status)  # a TypedDict cannot be written by a computed key
    for name, value in fields.items():
        if value:
            target[name] = value
        else:
            target.pop(name, None)
