"""Table columns for volumes, CSI and DRA objects, quotas, PodDisruptionBudgets and HorizontalPodAutoscalers."""

from typing import Any

from kubus.actors.apiserver.resources.columns.cells import (
    AGE_COLUMN,
    CREATED_AT_COLUMN,
    NAME_COLUMN,
    UNSET,
    WIDE_PRIORITY,
    class_name_column,
    computed_column,
    integer_column,
    read_path,
    string_column,
)
from kubus.actors.apiserver.resources.columns.durations import Elapsed
from kubus.actors.apiserver.resources.resource import Column

MAX_SHOWN_METRICS = 2  # of a HorizontalPodAutoscaler; the rest appear as "+ N more..."


def _boolean_column(name: str, path: str, default: bool = False) -> Column:
    return computed_column(name, lambda obj: read_path(obj, path, default), type="boolean")


CSI_DRIVER_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    _boolean_column("AttachRequired", "spec.attachRequired", default=True),
    _boolean_column("PodInfoOnMount", "spec.podInfoOnMount"),
    _boolean_column("StorageCapacity", "spec.storageCapacity"),
    computed_column(
        "TokenRequests",
        lambda obj: ",".join(
            item.get("audience", "") for item in read_path(obj, "spec.tokenRequests") or [{"audience": UNSET}]
        ),
    ),
    _boolean_column("RequiresRepublish", "spec.requiresRepublish"),
    computed_column("Modes", lambda obj: ",".join(read_path(obj, "spec.volumeLifecycleModes", []))),
    AGE_COLUMN,
)
CSI_NODE_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    computed_column("Drivers", lambda obj: len(read_path(obj, "spec.drivers", [])), type="integer"),
    AGE_COLUMN,
)
CSI_STORAGE_CAPACITY_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, CREATED_AT_COLUMN)
VOLUME_ATTACHMENT_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    Column("Attacher", lambda obj, now: read_path(obj, "spec.attacher", ""), format="name"),
    string_column("PV", "spec.source.persistentVolumeName", ""),
    string_column("Node", "spec.nodeName", ""),
    _boolean_column("Attached", "status.attached"),
    AGE_COLUMN,
)
VOLUME_ATTRIBUTES_CLASS_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    string_column("DriverName", "driverName", ""),
    AGE_COLUMN,
)


def _resource_claim_state(obj: dict) -> str:
    paths = {
        "deleted": "metadata.deletionTimestamp",
        "allocated": "status.allocation",
        "reserved": "status.reservedFor",
    }
    return ",".join(state for state, path in paths.items() if read_path(obj, path)) or "pending"


RESOURCE_CLAIM_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, computed_column("State", _resource_claim_state), AGE_COLUMN)
RESOURCE_SLICE_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    string_column("Node", "spec.nodeName", UNSET),
    string_column("Driver", "spec.driver", ""),
    string_column("Pool", "spec.pool.name", ""),
    AGE_COLUMN,
)


_ACCESS_MODE_ABBREVIATIONS = {
    "ReadWriteOnce": "RWO", "ReadOnlyMany": "ROX", "ReadWriteMany": "RWX", "ReadWriteOncePod": "RWOP"
}  # fmt: skip
NOT_AVAILABLE = "N/A"


def _access_modes_column(path: str) -> Column:
    return computed_column(
        "Access Modes",
        lambda obj: ",".join(
            short for mode, short in _ACCESS_MODE_ABBREVIATIONS.items() if mode in read_path(obj, path, [])
        ),
    )


def _format_phase(obj: dict) -> str:
    return "Terminating" if obj["metadata"].get("deletionTimestamp") else read_path(obj, "status.phase", "")


def _format_claim_ref(volume: dict) -> str:
    claim = read_path(volume, "spec.claimRef")
    return f"{claim.get('namespace', '')}/{claim.get('name', '')}" if claim else ""


PERSISTENT_VOLUME_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    string_column("Capacity", "spec.capacity.storage", ""),
    _access_modes_column("spec.accessModes"),
    string_column("Reclaim Policy", "spec.persistentVolumeReclaimPolicy", ""),
    computed_column("Status", _format_phase),
    computed_column("Claim", _format_claim_ref),
    string_column("StorageClass", "spec.storageClassName", ""),
    string_column("VolumeAttributesClass", "spec.volumeAttributesClassName", UNSET),
    string_column("Reason", "status.reason", ""),
    AGE_COLUMN,
    string_column("VolumeMode", "spec.volumeMode", UNSET, WIDE_PRIORITY),
)

PERSISTENT_VOLUME_CLAIM_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    computed_column("Status", _format_phase),
    string_column("Volume", "spec.volumeName", ""),
    computed_column(
        "Capacity",
        lambda obj: read_path(obj, "status.capacity.storage", "") if read_path(obj, "spec.volumeName") else "",
    ),
    _access_modes_column("status.accessModes"),
    string_column("StorageClass", "spec.storageClassName", ""),
    string_column("VolumeAttributesClass", "spec.volumeAttributesClassName", UNSET),
    AGE_COLUMN,
    string_column("VolumeMode", "spec.volumeMode", UNSET, WIDE_PRIORITY),
)


STORAGE_CLASS_COLUMNS: tuple[Column, ...] = (
    class_name_column("StorageClass"),
    string_column("Provisioner", "provisioner", ""),
    string_column("ReclaimPolicy", "reclaimPolicy", "Delete"),
    string_column("VolumeBindingMode", "volumeBindingMode", "Immediate"),
    computed_column("AllowVolumeExpansion", lambda obj: bool(obj.get("allowVolumeExpansion"))),
    AGE_COLUMN,
)


def _quota_usage_column(prefix: str, limits: bool) -> Column:
    def format_usage(obj: dict) -> str:
        used, hard = read_path(obj, "status.used", {}), read_path(obj, "status.hard", {})
        chosen = [name for name in sorted(hard) if name.startswith("limits.") == limits]
        return ", ".join(f"{name}: {used.get(name, '0')}/{hard[name]}" for name in chosen)

    return computed_column(prefix, format_usage)


RESOURCE_QUOTA_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    _quota_usage_column("Request", False),
    _quota_usage_column("Limit", True),
    AGE_COLUMN,
)
LIMIT_RANGE_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, CREATED_AT_COLUMN)

POD_DISRUPTION_BUDGET_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    computed_column("Min Available", lambda obj: str(read_path(obj, "spec.minAvailable", NOT_AVAILABLE))),
    computed_column("Max Unavailable", lambda obj: str(read_path(obj, "spec.maxUnavailable", NOT_AVAILABLE))),
    integer_column("Allowed Disruptions", "status.disruptionsAllowed"),
    AGE_COLUMN,
)


def _format_metric_value(target: dict[str, Any] | None) -> str:
    target = target or {}
    if target.get("averageUtilization") is not None:
        return f"{target['averageUtilization']}%"
    return target.get("averageValue") or target.get("value") or "<auto>"


def _format_hpa_targets(obj: dict) -> str:
    """Return the TARGETS cell of a HorizontalPodAutoscaler, such as `cpu: 42%/80%` or `cpu: <unknown>/80%`."""
    current, metrics = read_path(obj, "status.currentMetrics", []), read_path(obj, "spec.metrics", [])
    shown = []
    for i, metric in enumerate(metrics[:MAX_SHOWN_METRICS]):
        kind = metric.get("type", "")
        source = kind[:1].lower() + kind[1:]
        part, now = metric.get(source) or {}, (current[i] if i < len(current) else {}).get(source) or {}
        target = part.get("target") or {}
        if "name" not in part or "averageValue" in target:  # only a resource has a utilization
            target = {name: value for name, value in target.items() if name != "averageUtilization"}
        # The current value is shown in the same form as the target.
        form = next((name for name in ("averageValue", "averageUtilization", "value") if name in target), "")
        value = read_path(now, f"current.{form}")
        measured = "<unknown>" if value is None else _format_metric_value({form: value})
        prefix = f"{part['name']}: " if "name" in part else ""
        suffix = " (avg)" if form == "averageValue" and kind in ("External", "Object") else ""
        shown.append(f"{prefix}{measured}/{_format_metric_value(target)}{suffix}")
    more = f" + {len(metrics) - MAX_SHOWN_METRICS} more..." if len(metrics) > MAX_SHOWN_METRICS else ""
    return ", ".join(shown) + more or "<none>"


def _format_scale_target_ref(obj: dict) -> str:
    target = read_path(obj, "spec.scaleTargetRef", {})
    return f"{target.get('kind')}/{target.get('name')}"


HORIZONTAL_POD_AUTOSCALER_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    computed_column("Reference", _format_scale_target_ref),
    computed_column("Targets", _format_hpa_targets),
    computed_column("MinPods", lambda obj: str(read_path(obj, "spec.minReplicas", UNSET))),
    integer_column("MaxPods", "spec.maxReplicas", type="string"),
    integer_column("Replicas", "status.currentReplicas", type="string"),
    AGE_COLUMN,
)

DEVICE_TAINT_RULE_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    *(string_column(name.title(), f"spec.taint.{name}", "") for name in ("key", "value", "effect")),
    computed_column("TimeAdded", lambda obj: Elapsed(read_path(obj, "spec.taint.timeAdded"))),
    AGE_COLUMN,
)


def _format_migrated_resource(obj: dict) -> str:
    return ".".join(filter(None, (read_path(obj, "spec.resource.resource"), read_path(obj, "spec.resource.group"))))


STORAGE_MIGRATION_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, computed_column("Resource", _format_migrated_resource))
