"""The fields that field selectors support for each kind, and functions that read them as strings.

`metadata.name` and `metadata.namespace` are selectable for all kinds and are not listed here. An unset field reads as
"" unless it has a default, a boolean as true or false, and a number in decimal.
"""

from collections.abc import Callable, Mapping
from typing import Any

FieldReader = Callable[[dict], str]


def field_reader(path: str, default: str = "") -> FieldReader:
    """Return a function that reads the field at a dotted path."""
    steps = tuple(path.split("."))

    def read_field(obj: dict) -> str:
        value: Any = obj
        for step in steps:
            value = value.get(step) if type(value) is dict else None
        return default if value is None else format_field_value(value)

    return read_field


def format_field_value(value: Any) -> str:
    if value is True:
        return "true"
    if value is False:
        return "false"
    return str(value)


def field_readers(*paths: str) -> dict[str, FieldReader]:
    """Return a reader for each dotted path, keyed by that path."""
    return {path: field_reader(path) for path in paths}


POD_FIELDS: Mapping[str, FieldReader] = {
    **field_readers(
        "spec.nodeName", "spec.restartPolicy", "spec.schedulerName", "spec.serviceAccountName", "status.phase",
        "status.podIP", "status.nominatedNodeName",
    ),
    "status.podIPs": lambda obj: "",  # selectable but always empty, as in Kubernetes
    "spec.hostNetwork": field_reader("spec.hostNetwork", "false"),
}  # fmt: skip
NODE_FIELDS: Mapping[str, FieldReader] = {"spec.unschedulable": field_reader("spec.unschedulable", "false")}
SECRET_FIELDS: Mapping[str, FieldReader] = field_readers("type")
NAMESPACE_FIELDS: Mapping[str, FieldReader] = field_readers("status.phase")
SERVICE_FIELDS: Mapping[str, FieldReader] = field_readers("spec.clusterIP", "spec.type")
REPLICAS_FIELDS: Mapping[str, FieldReader] = {"status.replicas": field_reader("status.replicas", "0")}
JOB_FIELDS: Mapping[str, FieldReader] = {"status.successful": field_reader("status.succeeded", "0")}


def _event_source(obj: dict) -> str:
    return (obj.get("source") or {}).get("component") or obj.get("reportingComponent", "")


EVENT_FIELDS: Mapping[str, FieldReader] = {
    **field_readers(
        "involvedObject.kind", "involvedObject.namespace", "involvedObject.name", "involvedObject.uid",
        "involvedObject.apiVersion", "involvedObject.resourceVersion", "involvedObject.fieldPath", "reason",
        "reportingComponent", "type",
    ),
    "source": _event_source,
}  # fmt: skip
# Selectors read the stored object, which is a core/v1 Event.
EVENTS_V1_FIELDS: Mapping[str, FieldReader] = {
    name.replace("involvedObject.", "regarding.").replace("reportingComponent", "reportingController"): read
    for name, read in EVENT_FIELDS.items()
    if name != "source"
}
