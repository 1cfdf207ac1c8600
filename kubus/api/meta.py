"""Helpers for object metadata: keys, owner references, timestamps and conditions."""

import functools
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, cast, overload

import orjson

from kubus.runtime.objects import Object, ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, NodeCondition, ObjectReference, Pod, PodCondition
    from kubus.api_types.meta_v1 import OwnerReference
    from kubus.runtime.clock import Clock

LAST_TIME_S = 253_402_300_799  # 9999-12-31T23:59:59Z


def deep_copy(part: Any) -> Any:
    """Return a deep copy of JSON-compatible data. This is about ten times faster than `copy.deepcopy`."""
    return orjson.loads(orjson.dumps(part))


def key_of(obj: ReadOnlyObject) -> str:
    """Return the key of `obj`: `namespace/name`, or only `name` for a cluster-scoped object."""
    metadata = obj["metadata"]
    namespace = metadata.get("namespace")
    return f"{namespace}/{metadata['name']}" if namespace else metadata["name"]


def split_key(key: str) -> tuple[str, str]:
    """Split a key into (namespace, name). The namespace is empty for a cluster-scoped object."""
    namespace, slash, name = key.rpartition("/")
    return (namespace, name) if slash else ("", key)


def is_terminating(obj: ReadOnlyObject) -> bool:
    """Return whether an object's deletion has been requested."""
    return "deletionTimestamp" in obj["metadata"] and obj["metadata"]["deletionTimestamp"] is not None


def rfc3339(wall_s: float) -> str:
    """Format a Unix time as a `metav1.Time` (UTC, second precision). A time beyond the format becomes its limit."""
    return _format_rfc3339(int(min(wall_s, LAST_TIME_S)))


@functools.lru_cache(maxsize=64)
def _format_rfc3339(wall_s: int) -> str:
    return datetime.fromtimestamp(wall_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def rfc3339_micro(wall_s: float) -> str:
    """Format a Unix time as a `metav1.MicroTime`."""
    return datetime.fromtimestamp(wall_s, UTC).isoformat(timespec="microseconds").replace("+00:00", "Z")


def go_duration(seconds: float) -> str:
    """Format seconds as a Go duration, such as 1m30s."""
    if 0 < seconds < 1:
        return f"{seconds * 1000:g}ms"
    whole, rest = divmod(seconds, 60)
    hours, minutes = divmod(int(whole), 60)
    text = f"{hours}h{minutes}m" if hours else f"{minutes}m" if minutes else ""
    return f"{text}{rest:g}s"


def parse_time(text: str) -> float:
    """Convert an RFC 3339 timestamp to Unix time. Raises ValueError if the timestamp is invalid."""
    moment = datetime.fromisoformat(text)
    if moment.tzinfo is None:
        raise ValueError(f"timestamp {text!r} has no time zone")
    return moment.timestamp()


def now_rfc3339(clock: Clock) -> str:
    """Return the wall time of a clock as a timestamp."""
    return rfc3339(clock.wall())


def owner_reference(owner: ReadOnlyObject, *, controller: bool = True) -> OwnerReference:
    """Return an OwnerReference to `owner`. If `controller` is true, also set `controller` and `blockOwnerDeletion`."""
    metadata = owner["metadata"]
    reference: OwnerReference = {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": metadata["name"],
        "uid": metadata["uid"],
    }
    if controller:
        reference |= {"controller": True, "blockOwnerDeletion": True}
    return reference


def controller_of(obj: ReadOnlyObject) -> OwnerReference | None:
    """Return the OwnerReference of an object's controller, or None."""
    for reference in obj["metadata"].get("ownerReferences") or ():
        if reference.get("controller"):
            return reference
    return None


def is_controlled_by(obj: ReadOnlyObject, owner: ReadOnlyObject) -> bool:
    reference = controller_of(obj)
    return reference is not None and reference["uid"] == owner["metadata"]["uid"]


def object_reference(obj: ReadOnlyObject) -> ObjectReference:
    """Return an ObjectReference to an object, for example for an Event's `involvedObject`."""
    metadata = obj["metadata"]
    fields = {
        "apiVersion": obj.get("apiVersion"),
        "kind": obj.get("kind"),
        "namespace": metadata.get("namespace"),
        "name": metadata.get("name"),
        "uid": metadata.get("uid"),
        "resourceVersion": metadata.get("resourceVersion"),
    }
    return cast("ObjectReference", {name: value for name, value in fields.items() if value})


def get_condition[ObjectT: ReadOnlyObject](conditions: Iterable[ObjectT] | None, kind: str) -> ObjectT | None:
    """Return the condition whose type is `kind`, or None."""
    for condition in conditions or ():
        if condition["type"] == kind:
            return condition
    return None


@overload
def condition_of(obj: Pod, kind: str) -> PodCondition | None: ...  # type: ignore[overload-overlap]  # no Pod is a Node
@overload
def condition_of(obj: Node, kind: str) -> NodeCondition | None: ...
@overload
def condition_of(obj: ReadOnlyObject, kind: str) -> Object | None: ...
def condition_of(obj: ReadOnlyObject, kind: str) -> ReadOnlyObject | None:
    """Return the condition of type `kind` in an object's status, or None."""
    for condition in (obj.get("status") or {}).get("conditions") or ():
        if condition.get("type") == kind:
            return condition
    return None


def has_true_condition(obj: ReadOnlyObject, kind: str) -> bool:
    condition = condition_of(obj, kind)
    return condition is not None and condition.get("status") == "True"


def true_conditions(obj: ReadOnlyObject) -> set[str]:
    """Return the types of an object's conditions whose status is True."""
    conditions = (obj.get("status") or {}).get("conditions") or ()
    return {condition.get("type", "") for condition in conditions if condition.get("status") == "True"}


def set_condition[ObjectT: ReadOnlyObject](
    conditions: list[ObjectT] | None, kind: str, status: str, reason: str, message: str, now: str
) -> list[ObjectT]:
    """Return a copy of `conditions` with one condition set. `lastTransitionTime` changes only if the status changes."""
    before = get_condition(conditions, kind)
    moved_at = (before.get("lastTransitionTime") or now) if before and before.get("status") == status else now
    # Every type of condition has these fields, which the bound of a type variable cannot express.
    condition: Any = {**(before or {}), "type": kind, "status": status, "lastTransitionTime": moved_at}
    for field, value in (("reason", reason), ("message", message)):
        if value:
            condition[field] = value
        else:
            condition.pop(field, None)
    rest = list(conditions or ())
    if before is None:
        return [*rest, condition]
    return [condition if old is before else old for old in rest]
