"""Validation and conversion for Events. events.k8s.io/v1 Events are stored as core/v1."""

from typing import Any

from kubus.actors.apiserver.resources.resource import Conversion, Strategy
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause

MAX_NOTE_BYTES = 1024
MAX_FIELD_CHARS = 128  # of reason, action and reportingInstance

_EVENT_TYPES = ("Normal", "Warning")
_CORE_FIELD_NAMES = {  # events.k8s.io/v1 field -> core/v1 field
    "regarding": "involvedObject", "note": "message", "reportingController": "reportingComponent",
    "deprecatedSource": "source", "deprecatedFirstTimestamp": "firstTimestamp",
    "deprecatedLastTimestamp": "lastTimestamp", "deprecatedCount": "count",
}  # fmt: skip
_IMMUTABLE_FIELDS = (  # excludes `note`, which a conformance test patches
    "action", "deprecatedCount", "deprecatedFirstTimestamp", "deprecatedLastTimestamp", "deprecatedSource", "eventTime",
    "reason", "regarding", "related", "reportingController", "reportingInstance", "type",
)  # fmt: skip
_EVENTS_V1_FIELD_NAMES = {core: new for new, core in _CORE_FIELD_NAMES.items()}
_ALWAYS_SERIALIZED_FIELDS = {"reportingComponent": "", "reportingInstance": ""}  # Go writes them even when empty


def _to_core_event(event: dict[str, Any]) -> dict[str, Any]:
    core = {_CORE_FIELD_NAMES.get(name, name): value for name, value in event.items()}
    return {**core, "apiVersion": "v1"}


def _from_core_event(event: dict[str, Any]) -> dict[str, Any]:
    new = {_EVENTS_V1_FIELD_NAMES.get(name, name): value for name, value in event.items()}
    return {**new, "apiVersion": "events.k8s.io/v1"}


CORE_EVENT_CONVERSION = Conversion("", "v1", _to_core_event, _from_core_event)


def _validate_namespace(obj: dict[str, Any], regarding: str) -> list[Cause]:
    namespace, other = obj["metadata"].get("namespace", ""), (obj.get(regarding) or {}).get("namespace", "")
    if namespace == other or (not other and namespace == "default"):
        return []
    return [field.invalid(f"{regarding}.namespace", other, "does not match event.namespace")]


class EventStrategy(Strategy):
    """The strategy for core/v1 Events. Strict validation applies only to Events that set eventTime."""

    allow_create_on_update = True
    regarding, controller, note = "involvedObject", "reportingComponent", "message"

    def default(self, obj: dict[str, Any]) -> None:
        for name, value in _ALWAYS_SERIALIZED_FIELDS.items():
            obj.setdefault(name, value)

    def validate(self, obj: dict[str, Any]) -> list[Cause]:
        causes = _validate_namespace(obj, self.regarding)
        if obj.get("eventTime") is None and self.note == "message":
            return causes
        return causes + self._validate_strict(obj)

    def _validate_strict(self, obj: dict[str, Any]) -> list[Cause]:
        causes = [] if obj.get("eventTime") else [field.required("eventTime")]
        controller = obj.get(self.controller, "")
        if not controller:
            causes.append(field.required(self.controller))
        else:
            causes += field.to_causes(self.controller, controller, names.qualified_name(controller))
        for name in ("reportingInstance", "action", "reason"):
            value = obj.get(name, "")
            if not value:
                causes.append(field.required(name))
            elif len(value) > MAX_FIELD_CHARS:
                causes.append(field.invalid(name, value, f"can have at most {MAX_FIELD_CHARS} characters"))
        causes += field.one_of("type", obj.get("type", ""), _EVENT_TYPES)
        if len(obj.get(self.note, "").encode()) > MAX_NOTE_BYTES:
            causes.append(field.invalid(self.note, "", f"can have at most {MAX_NOTE_BYTES} bytes"))
        return causes


class EventsV1Strategy(EventStrategy):
    """The strategy for events.k8s.io/v1 Events."""

    regarding, controller, note = "regarding", "reportingController", "note"

    def default(self, obj: dict[str, Any]) -> None:
        pass

    def validate_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        """Reject changes to any field other than the series, the note and the metadata."""
        return [field.immutable(name, obj.get(name)) for name in _IMMUTABLE_FIELDS if obj.get(name) != old.get(name)]
