"""Strategies for CSIDriver, CSINode, CSIStorageCapacity, VolumeAttachment and VolumeAttributesClass."""

from kubus.actors.apiserver.resources.kinds.pods.pod_defaults import set_volume_source_defaults
from kubus.actors.apiserver.resources.kinds.pods.resource_lists import validate_non_negative_quantity
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.kinds.storage.storage import validate_parameters, validate_pv_spec
from kubus.actors.apiserver.resources.kinds.storage.volume_sources import validate_driver_name, validate_token_lifetime
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object

_FS_GROUP_POLICIES = ("ReadWriteOnceWithFSType", "File", "None")
_LIFECYCLE_MODES = ("Persistent", "Ephemeral")
_MAX_NODE_ID = 256
# with the paths that Kubernetes reports
_IMMUTABLE_DRIVER_FIELDS = {
    "attachRequired": "spec.attachedRequired",
    "volumeLifecycleModes": "spec.volumeLifecycleModes",
}
_MIN_ALLOCATABLE_UPDATE_PERIOD_S = 10
_MAX_ERROR_MESSAGE_BYTES = 1024
_FORBIDDEN_INLINE_VOLUME_FIELDS = ("capacity", "claimRef", "nodeAffinity", "storageClassName")


class CSIDriverStrategy(Strategy):
    allow_unconditional_update = False

    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        spec.setdefault("attachRequired", True)
        for name in ("podInfoOnMount", "requiresRepublish", "seLinuxMount", "storageCapacity"):
            spec.setdefault(name, False)
        if features.enabled("VolumeLimitScaling"):
            spec.setdefault("preventPodSchedulingIfMissing", False)
        spec.setdefault("fsGroupPolicy", "ReadWriteOnceWithFSType")
        if not spec.get("volumeLifecycleModes"):
            spec["volumeLifecycleModes"] = ["Persistent"]

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        causes = field.one_of("spec.fsGroupPolicy", spec["fsGroupPolicy"], _FS_GROUP_POLICIES)
        for mode in spec["volumeLifecycleModes"]:
            causes += field.one_of("spec.volumeLifecycleModes", mode, _LIFECYCLE_MODES, keep_order=True)
        period = spec.get("nodeAllocatableUpdatePeriodSeconds")
        if period is not None and period < _MIN_ALLOCATABLE_UPDATE_PERIOD_S:
            detail = f"must be greater than or equal to {_MIN_ALLOCATABLE_UPDATE_PERIOD_S} seconds"
            causes.append(field.invalid("spec.nodeAllocatableUpdatePeriodSeconds", period, detail))
        requests, at = spec.get("tokenRequests") or (), "spec.tokenRequests"
        for i, request in enumerate(requests):
            if "expirationSeconds" in request:
                causes += validate_token_lifetime(request["expirationSeconds"], f"{at}[{i}].expirationSeconds")
        audiences = [request.get("audience", "") for request in requests]
        return causes + [
            field.duplicate(f"{at}[{i}].audience", audiences[i]) for i in field.duplicate_indexes(audiences)
        ]

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        spec, before = obj["spec"], old["spec"]
        return [
            field.immutable(path, spec[name])
            for name, path in _IMMUTABLE_DRIVER_FIELDS.items()
            if spec[name] != before.get(name)
        ]

    def prepare_for_update(self, obj: Object, old: Object) -> None:
        if obj["spec"] != old["spec"]:
            obj["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1


class CSINodeStrategy(Strategy):
    allow_unconditional_update = False

    def default(self, obj: Object) -> None:
        obj.setdefault("spec", {})

    def validate(self, obj: Object) -> list[Cause]:
        causes: list[Cause] = []
        seen: set[str] = set()
        for i, driver in enumerate(obj["spec"].get("drivers") or ()):
            at, name, node_id = f"spec.drivers[{i}]", driver.get("name", ""), driver.get("nodeID", "")
            causes += validate_driver_name(name, f"{at}.name")
            if name in seen:
                causes.append(field.duplicate(f"{at}.name", name))
            seen.add(name)
            if not node_id:
                causes.append(field.required(f"{at}.nodeID"))
            elif len(node_id) > _MAX_NODE_ID:
                causes.append(field.too_long(f"{at}.nodeID", _MAX_NODE_ID))
            causes += field.non_negative(f"{at}.allocatable.count", (driver.get("allocatable") or {}).get("count"))
            causes += _validate_topology_keys(driver.get("topologyKeys") or [], at)
        return causes

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        """Reject changes to a driver's nodeID and topologyKeys. Drivers may be added and removed."""
        before = {item["name"]: item for item in old["spec"].get("drivers") or ()}
        fixed = ["nodeID", "topologyKeys"] + (
            [] if features.enabled("MutableCSINodeAllocatableCount") else ["allocatable"]
        )
        causes = []
        for driver in obj["spec"].get("drivers") or ():
            known = before.get(driver.get("name", ""), driver)
            if any(driver.get(name) != known.get(name) for name in fixed):
                causes.append(
                    field.immutable("spec.drivers", go_structs.format_struct(driver, "storage_v1.CSINodeDriver"))
                )
        return causes


class CSIStorageCapacityStrategy(Strategy):
    allow_unconditional_update = False

    def validate(self, obj: Object) -> list[Cause]:
        causes = field.validate_name("storageClassName", obj.get("storageClassName"), names.dns_subdomain)
        return causes + validate_non_negative_quantity(obj.get("capacity") or "0", "capacity")

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        return go_structs.validate_immutable_fields(
            obj, old, "storage_v1.CSIStorageCapacity", ("nodeTopology", "storageClassName")
        )


class VolumeAttachmentStrategy(StatusSubresourceStrategy):
    allow_unconditional_update = False
    tracks_generation = False

    def default(self, obj: Object) -> None:
        source = obj.setdefault("spec", {}).get("source") or {}
        set_volume_source_defaults(source.get("inlineVolumeSpec") or {})

    def initial_status(self, obj: Object) -> Object:
        return {"attached": False}

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        causes = [] if spec.get("attacher") else [field.required("spec.attacher")]
        name, inline = ((spec.get("source") or {}).get(part) for part in ("persistentVolumeName", "inlineVolumeSpec"))
        if (name is None) == (inline is None):
            error = field.required if name is None else field.forbidden
            causes.append(error("spec.source", "must specify exactly one of inlineVolumeSpec and persistentVolumeName"))
        elif inline is not None:
            causes += _validate_inline_volume(inline, "spec.source.inlineVolumeSpec")
        elif not name:
            causes.append(
                field.required("spec.source.persistentVolumeName", "must specify non empty persistentVolumeName")
            )
        return causes + field.validate_name("spec.nodeName", spec.get("nodeName"), names.dns_subdomain)

    def validate_create(self, obj: Object) -> list[Cause]:
        causes = validate_driver_name(obj["spec"].get("attacher", ""), "spec.attacher")
        if (name := (obj["spec"].get("source") or {}).get("persistentVolumeName")) is not None:
            causes += field.validate_name("spec.source.persistentVolumeName", name, names.dns_subdomain)
        return causes

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        causes = []
        for name in ("attachError", "detachError"):
            error = obj["status"].get(name) or {}
            causes += field.non_negative(f"status.{name}.errorCode", error.get("errorCode"))
            if len(error.get("message", "").encode()) > _MAX_ERROR_MESSAGE_BYTES:
                causes.append(field.too_long(f"status.{name}.message", _MAX_ERROR_MESSAGE_BYTES))
        return causes

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        return go_structs.validate_immutable_fields(obj, old, "storage_v1.VolumeAttachment", ("spec",))


class VolumeAttributesClassStrategy(Strategy):
    def validate(self, obj: Object) -> list[Cause]:
        causes = field.validate_required_name("driverName", obj.get("driverName", "").lower(), names.qualified_name)
        if not obj.get("parameters"):
            causes.append(field.required("parameters", "must contain at least one key/value pair"))
        return causes + validate_parameters(obj.get("parameters") or {})

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        changed = (name for name in ("driverName", "parameters") if obj.get(name) != old.get(name))
        return [field.forbidden(name, f"updates to {name} are forbidden.") for name in changed]


def _validate_topology_keys(keys: list[str], at: str) -> list[Cause]:
    causes = [field.duplicate(at, keys[i]) for i in field.duplicate_indexes(keys)]
    for key in keys:
        causes += [] if key else [field.required(at)]
        causes += field.to_causes(at, key, names.qualified_name(key))
    return causes


def _validate_inline_volume(spec: Object, path: str) -> list[Cause]:
    context = "in the context of inline volumes"
    causes = [
        field.forbidden(f"{path}.{name}", f"may not be specified {context}")
        for name in _FORBIDDEN_INLINE_VOLUME_FIELDS
        if name in spec
    ]
    missing = [] if "csi" in spec else [field.required(f"{path}.csi", f"has to be specified {context}")]
    for name, only in (("persistentVolumeReclaimPolicy", "Retain"), ("volumeMode", "Filesystem")):
        if spec.get(name, only) != only:
            causes.append(field.forbidden(f"{path}.{name}", f"may only be {only} {context}"))
    return missing + validate_pv_spec(spec, path, causes)
