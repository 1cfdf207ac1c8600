"""Validation and conversion for Events. events.k8s.io/v1 Events are stored as core/v1."""

from kubus.actors.apiserver.resources.resource import Conversion, Strategy
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

MAX_NOTE_BYTES = 1024
MAX_FIELD_CHARS = 128  # of reason, action and reportingInstance

_EVENT_TYPES = ("Normal", "Warning")
_CORE_FIELD_NAMES = {  # events.k8s.io/v1 field -> core/v1 field
    "regarding": "involvedObject", "note": "message", "reportingController": "reportingComponent",
    "deprecatedSource": "source", "deprecatedFirstTimestamp": "firstTimestamp",
    "deprecatedLastTimestamp": "lastTimestamp", "deprecatedCount": "count",
}  # fmt: skip
_IMMUTABLE_FIELDS = (  # in events.k8s.io/v1, by their core/v1 names
    "involvedObject", "reason", "message", "source", "firstTimestamp", "lastTimestamp", "count", "type", "eventTime",
    "action", "related", "reportingComponent", "reportingInstance",
)  # fmt: skip
_DEPRECATED_FIELDS = ("count", "firstTimestamp", "lastTimestamp", "source")
_EVENTS_V1_FIELD_NAMES = {core: new for new, core in _CORE_FIELD_NAMES.items()}
_ALWAYS_SERIALIZED_FIELDS = {"reportingComponent": "", "reportingInstance": ""}  # Go writes them even when empty


def _to_core_event(event: Object) -> Object:
    core = {_CORE_FIELD_NAMES.get(name, name): value for name, value in event.items()}
    return {**core, "apiVersion": "v1"}


def _from_core_event(event: Object) -> Object:
    new = {_EVENTS_V1_FIELD_NAMES.get(name, name): value for name, value in event.items()}
    return {**new, "apiVersion": "events.k8s.io/v1"}


CORE_EVENT_CONVERSION = Conversion("", "v1", _to_core_event, _from_core_event)


class EventStrategy(Strategy):
    """The strategy for core/v1 Events. Most rules apply only to Events that set eventTime."""

    requires_qualified_finalizers = False
    allow_create_on_update = True

    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        return names.path_segment(name, prefix)

    def default(self, obj: Object) -> None:
        for name, value in _ALWAYS_SERIALIZED_FIELDS.items():
            obj.setdefault(name, value)

    def validate(self, obj: Object) -> list[Cause]:
        return _validate_core_event(obj, "reportingComponent")


class EventsV1Strategy(Strategy):
    """The strategy for events.k8s.io/v1 Events. As in Kubernetes, most errors use the field names of core/v1."""

    allow_create_on_update = True
    kind_in_errors = ("", "Event")

    def prune_update(self, obj: Object, stored: Object) -> list[str]:
        for name in ("deprecatedFirstTimestamp", "deprecatedLastTimestamp"):
            if obj.get(name) == "0001-01-01T00:00:00Z":  # unlike on create, it equals an absent time
                del obj[name]
        return []

    def validate(self, obj: Object) -> list[Cause]:
        causes, series = _validate_core_event(_to_core_event(obj), "reportingController"), obj.get("series")
        if series is not None and series.get("count", 0) < 2:
            causes.append(field.invalid("series.count", "", "should be at least 2"))
        if series is not None and not series.get("lastObservedTime"):
            causes.append(field.required("series.lastObservedTime"))
        return causes

    def validate_create(self, obj: Object) -> list[Cause]:
        event = _to_core_event(obj)
        causes = [field.invalid(name, "", "needs to be unset") for name in _DEPRECATED_FIELDS if event.get(name)]
        if (kind := event.get("type", "")) not in _EVENT_TYPES:
            causes.insert(0, field.invalid("type", "", f"has invalid value: {kind[: field.MAX_VALUE_CHARS]}"))
        return causes if obj.get("eventTime") else [field.required("eventTime"), *causes]

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        """Reject changes to any field other than the series and the metadata."""
        event, before = _to_core_event(obj), _to_core_event(old)
        changed = (name for name in _IMMUTABLE_FIELDS if (event.get(name) or None) != (before.get(name) or None))
        paths = {"reportingComponent": "reportingController"}
        return [
            field.immutable(paths.get(name, name), go_structs.format_field(event, "core_v1.Event", name))
            for name in changed
        ]


def _validate_core_event(event: Object, controller_path: str) -> list[Cause]:
    namespace, other = event["metadata"].get("namespace", ""), (event.get("involvedObject") or {}).get("namespace", "")
    if event.get("eventTime"):
        is_allowed = other or namespace in ("default", "kube-system")
    else:
        is_allowed = namespace == (other or "default")
    causes = [] if is_allowed else [field.invalid("involvedObject.namespace", other, "does not match event.namespace")]
    if not event.get("eventTime"):
        return causes
    if not event.get("reportingComponent"):
        causes.append(field.required(controller_path))
    causes += field.validate_name(controller_path, event.get("reportingComponent"), names.qualified_name)
    for name in ("reportingInstance", "action", "reason"):
        if not event.get(name):
            causes.append(field.required(name))
        elif len(event[name].encode()) > MAX_FIELD_CHARS:
            causes.append(field.invalid(name, "", f"can have at most {MAX_FIELD_CHARS} characters"))
    if len(event.get("message", "").encode()) > MAX_NOTE_BYTES:
        causes.append(field.invalid("message", "", f"can have at most {MAX_NOTE_BYTES} characters"))
    return causes
