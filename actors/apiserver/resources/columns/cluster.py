"""Table columns for Nodes, Namespaces, Events, ConfigMaps, Secrets, RBAC objects, Leases, metrics and similar kinds."""

from typing import Any, TypedDict

import msgspec

from kubus.actors.apiserver.resources.columns.cells import (
    AGE_COLUMN,
    CREATED_AT_COLUMN,
    NAME_COLUMN,
    NONE,
    WIDE_PRIORITY,
    computed_column,
    integer_column,
    read_path,
    string_column,
)
from kubus.actors.apiserver.resources.columns.durations import UNKNOWN, Elapsed
from kubus.actors.apiserver.resources.resource import Column
from kubus.api.meta import condition_of, has_true_condition
from kubus.api.quantity import bytes_of, cpu_millis, format_quantity


def _format_total_usage(obj: dict, name: str) -> str:
    parts = [part["usage"] for part in obj.get("containers") or (obj,)]
    if name == "cpu":
        return f"{sum(cpu_millis(part['cpu']) for part in parts)}m"
    return format_quantity(sum(bytes_of(part["memory"]) for part in parts), binary=True)


_CPU_COLUMN = computed_column("CPU", lambda obj: _format_total_usage(obj, "cpu"))
_MEMORY_COLUMN = computed_column("Memory", lambda obj: _format_total_usage(obj, "memory"))
_WINDOW_COLUMN = computed_column("Window", lambda obj: obj["window"])

NODE_METRICS_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, _CPU_COLUMN, _MEMORY_COLUMN, _WINDOW_COLUMN)
POD_METRICS_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, _CPU_COLUMN, _MEMORY_COLUMN, _WINDOW_COLUMN)


_ROLE_PREFIX, _ROLE_LABEL = "node-role.kubernetes.io/", "kubernetes.io/role"


def _node_status(node: dict) -> str:
    ready = condition_of(node, "Ready")
    shown = "Unknown" if ready is None else "Ready" if ready.get("status") == "True" else "NotReady"
    return shown + (",SchedulingDisabled" if read_path(node, "spec.unschedulable") else "")


def _node_roles(node: dict) -> str:
    labels = node["metadata"].get("labels") or {}
    roles = {key.removeprefix(_ROLE_PREFIX) for key in labels if key.startswith(_ROLE_PREFIX)} - {""}
    if labels.get(_ROLE_LABEL):
        roles.add(labels[_ROLE_LABEL])
    return ",".join(sorted(roles)) or NONE


def _node_address_column(kind: str) -> Column:
    def find_address(node: dict) -> str:
        return next((a["address"] for a in read_path(node, "status.addresses", []) if a.get("type") == kind), NONE)

    return computed_column(kind.replace("IP", "-IP"), find_address, WIDE_PRIORITY)


def _kernel_and_architecture(node: dict) -> str:
    kernel = read_path(node, "status.nodeInfo.kernelVersion") or UNKNOWN
    architecture = read_path(node, "status.nodeInfo.architecture")
    return f"{kernel} ({architecture})" if architecture else kernel


NODE_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    computed_column("Status", _node_status),
    computed_column("Roles", _node_roles),
    AGE_COLUMN,
    string_column("Version", "status.nodeInfo.kubeletVersion", ""),
    _node_address_column("InternalIP"),
    _node_address_column("ExternalIP"),
    string_column("OS-Image", "status.nodeInfo.osImage", UNKNOWN, WIDE_PRIORITY),
    computed_column("Kernel-Version", _kernel_and_architecture, WIDE_PRIORITY),
    string_column("Container-Runtime", "status.nodeInfo.containerRuntimeVersion", UNKNOWN, WIDE_PRIORITY),
)
EARLIER_NODE_COLUMNS = (
    *NODE_COLUMNS[:-2],
    string_column("Kernel-Version", "status.nodeInfo.kernelVersion", UNKNOWN, WIDE_PRIORITY),
    NODE_COLUMNS[-1],
)


def _healthy_condition(obj: dict) -> dict:
    return next((one for one in obj.get("conditions") or () if one.get("type") == "Healthy"), {})


_HEALTH_BY_STATUS = {"True": "Healthy", "False": "Unhealthy"}

COMPONENT_STATUS_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    computed_column("Status", lambda obj: _HEALTH_BY_STATUS.get(_healthy_condition(obj).get("status", ""), UNKNOWN)),
    computed_column("Message", lambda obj: _healthy_condition(obj).get("message", "")),
    computed_column("Error", lambda obj: _healthy_condition(obj).get("error", "")),
)

NAMESPACE_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, string_column("Status", "status.phase", ""), AGE_COLUMN)


def _count_data_keys(obj: dict) -> int:
    return len(obj.get("data") or ()) + len(obj.get("binaryData") or ())


CONFIG_MAP_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, computed_column("Data", _count_data_keys), AGE_COLUMN)
SECRET_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    string_column("Type", "type", ""),
    computed_column("Data", _count_data_keys),
    AGE_COLUMN,
)
EARLIER_SERVICE_ACCOUNT_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    computed_column("Secrets", lambda obj: len(obj.get("secrets") or ())),
    AGE_COLUMN,
)
LEASE_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, string_column("Holder", "spec.holderIdentity", ""), AGE_COLUMN)


def _event_last_seen(event: dict) -> Elapsed:
    last = read_path(event, "series.lastObservedTime") or event.get("lastTimestamp") or event.get("eventTime")
    return Elapsed(last or event["metadata"].get("creationTimestamp"))


def _event_first_seen(event: dict) -> Elapsed:
    first = event.get("firstTimestamp") or event.get("eventTime") or event["metadata"].get("creationTimestamp")
    return Elapsed(first)


def _format_involved_object(event: dict) -> str:
    regarding = event.get("involvedObject") or {}
    kind, name = regarding.get("kind", "").lower(), regarding.get("name", "")
    return f"{kind}/{name}" if name else kind


def _format_event_source(event: dict) -> str:
    source = event.get("source") or {}
    component = source.get("component") or event.get("reportingComponent", "")
    host = source.get("host") or event.get("reportingInstance", "")
    return f"{component}, {host}" if host else component


EVENT_COLUMNS: tuple[Column, ...] = (
    computed_column("Last Seen", _event_last_seen),
    string_column("Type", "type", ""),
    string_column("Reason", "reason", ""),
    computed_column("Object", _format_involved_object),
    string_column("Subobject", "involvedObject.fieldPath", "", WIDE_PRIORITY),
    computed_column("Source", _format_event_source, WIDE_PRIORITY),
    computed_column("Message", lambda event: event.get("message", "").strip()),
    computed_column("First Seen", _event_first_seen, priority=WIDE_PRIORITY),
    computed_column("Count", lambda e: read_path(e, "series.count") or e.get("count") or 1, WIDE_PRIORITY),
    Column("Name", NAME_COLUMN.value, format="name", priority=WIDE_PRIORITY, description=NAME_COLUMN.description),
)

ROLE_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, CREATED_AT_COLUMN)


def _subjects_column(kind: str) -> Column:
    def format_subject_names(binding: dict) -> str:
        found = [s for s in binding.get("subjects") or () if s.get("kind") == kind]
        return ", ".join(
            f"{s.get('namespace', '')}/{s.get('name')}" if kind == "ServiceAccount" else s.get("name", "")
            for s in found
        )

    return computed_column(f"{kind}s", format_subject_names, WIDE_PRIORITY)


def _format_role_ref(binding: dict) -> str:
    role = binding.get("roleRef") or {}
    return f"{role.get('kind')}/{role.get('name')}"


BINDING_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    computed_column("Role", _format_role_ref),
    AGE_COLUMN,
    _subjects_column("User"),
    _subjects_column("Group"),
    _subjects_column("ServiceAccount"),
)

PRIORITY_CLASS_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    integer_column("Value", "value"),
    computed_column("Global-Default", lambda obj: bool(obj.get("globalDefault")), type="boolean"),
    AGE_COLUMN,
    string_column("PreemptionPolicy", "preemptionPolicy", ""),
)


class _ShownVersion(TypedDict, total=False):
    name: Any
    served: Any
    storage: Any


class _ShownDefinitionSpec(TypedDict, total=False):
    group: Any
    names: Any
    scope: Any
    versions: list[_ShownVersion]


class ShownDefinition(TypedDict, total=False):
    """The fields that DEFINITION_COLUMNS read. Nearly all of a CustomResourceDefinition is schemas."""

    metadata: msgspec.Raw
    spec: _ShownDefinitionSpec
    status: Any


def _served_versions(definition: dict) -> str:
    served = (version for version in definition["spec"]["versions"] if version.get("served"))
    return ",".join(sorted(version["name"] + ("(storage)" if version.get("storage") else "") for version in served))


DEFINITION_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    string_column("Scope", "spec.scope"),
    computed_column("Versions", _served_versions),
    CREATED_AT_COLUMN,
    string_column("Group", "spec.group", priority=WIDE_PRIORITY),
    string_column("Kind", "spec.names.kind", priority=WIDE_PRIORITY),
    computed_column("ShortNames", lambda obj: ",".join(read_path(obj, "spec.names.shortNames", ())), WIDE_PRIORITY),
    computed_column("Established", lambda obj: has_true_condition(obj, "Established"), WIDE_PRIORITY, "boolean"),
)
