"""Defaulting and validation for PersistentVolumes, PersistentVolumeClaims and StorageClasses."""

from typing import Any

from kubus.actors.apiserver.resources.kinds.pods.placement import validate_label_selector, validate_node_selector
from kubus.actors.apiserver.resources.kinds.pods.pod_warnings import (
    DEPRECATED_VOLUMES,
    claim_spec_warnings,
    node_selector_warnings,
)
from kubus.actors.apiserver.resources.kinds.pods.resource_lists import validate_non_negative_quantity
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.schema import quantities
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause

_ACCESS_MODES = ("ReadWriteOnce", "ReadOnlyMany", "ReadWriteMany", "ReadWriteOncePod")
_VOLUME_MODES = ("Filesystem", "Block")
_RECLAIM_POLICIES = ("Retain", "Delete", "Recycle")
_NON_SOURCE_FIELDS = (
    "accessModes", "capacity", "claimRef", "mountOptions", "nodeAffinity", "persistentVolumeReclaimPolicy",
    "storageClassName", "volumeAttributesClassName", "volumeMode",
)  # fmt: skip
_LEGACY_DATA_SOURCE_KINDS = (("", "PersistentVolumeClaim"), ("snapshot.storage.k8s.io", "VolumeSnapshot"))
_MAX_PARAMETERS_BYTES = 256 << 10  # total size of the keys and values in a StorageClass
_IMMUTABLE_STORAGE_CLASS_FIELDS = ("parameters", "provisioner", "reclaimPolicy", "volumeBindingMode")


def _validate_access_mode(spec: dict[str, Any], at: str = "spec") -> list[Cause]:
    modes, path = spec.get("accessModes") or [], f"{at}.accessModes"
    if not modes:
        return [field.required(path, "at least 1 access mode is required")]
    causes: list[Cause] = []
    for mode in modes:
        causes += field.one_of(path, mode, _ACCESS_MODES)
    if "ReadWriteOncePod" in modes and len(modes) > 1:
        causes.append(field.forbidden(path, "may not use ReadWriteOncePod with other access modes"))
    return causes


def normalize_data_sources(spec: dict[str, Any], before: dict[str, Any] | None = None) -> None:
    """Synchronize dataSource and dataSourceRef in a PVC spec where both can express the source.

    A cross-namespace dataSourceRef (CrossNamespaceVolumeDataSource) is dropped unless `before` has a dataSourceRef.
    """
    if (spec.get("dataSourceRef") or {}).get("namespace") and "dataSourceRef" not in (before or {}):
        del spec["dataSourceRef"]
    source, reference = spec.get("dataSource"), spec.get("dataSourceRef")
    if source is not None and _group_and_kind(source) not in _LEGACY_DATA_SOURCE_KINDS:
        del spec["dataSource"]
        source = None
    if source is not None and reference is None:
        spec["dataSourceRef"] = dict(source)
    elif (
        source is None
        and reference
        and not reference.get("namespace")
        and _group_and_kind(reference) in _LEGACY_DATA_SOURCE_KINDS
    ):
        spec["dataSource"] = {name: value for name, value in reference.items() if name != "namespace"}


def _group_and_kind(source: dict[str, Any]) -> tuple[str, str]:
    return source.get("apiGroup") or "", source.get("kind", "")


def validate_data_source(spec: dict[str, Any], path: str = "spec") -> list[Cause]:
    source, reference = spec.get("dataSource"), spec.get("dataSourceRef")
    causes = []
    for name, one in (("dataSource", source), ("dataSourceRef", reference)):
        if one is None:
            continue
        causes += [field.required(f"{path}.{name}.{part}") for part in ("name", "kind") if not one.get(part)]
        if not one.get("apiGroup") and one.get("kind") != "PersistentVolumeClaim":
            detail = "must be 'PersistentVolumeClaim' when referencing the default apiGroup"
            causes.append(field.invalid(f"{path}.{name}", one.get("kind", ""), detail))
    if source is None or reference is None:
        return causes
    if reference.get("namespace"):
        detail = "may not be specified when dataSourceRef.namespace is specified"
        causes.append(field.invalid(path, f"{path}.dataSource", detail))
    elif (*_group_and_kind(source), source.get("name")) != (*_group_and_kind(reference), reference.get("name")):
        causes.append(field.invalid(path, f"{path}.dataSource", "must match dataSourceRef"))
    return causes


def _validate_csi_source(source: dict[str, Any], at: str) -> list[Cause]:
    driver = source.get("driver", "")
    causes = (
        field.to_causes(f"{at}.driver", driver, names.dns_subdomain(driver.lower()))
        if driver
        else [field.required(f"{at}.driver")]
    )
    return causes if source.get("volumeHandle") else [*causes, field.required(f"{at}.volumeHandle")]


def _validate_topology(terms: list[dict] | None, path: str) -> list[Cause]:
    causes = []
    for i, term in enumerate(terms or ()):
        key, values = term.get("key", ""), term.get("values") or ()
        causes += field.to_causes(f"{path}[{i}].key", key, names.qualified_name(key))
        if not values:
            causes.append(field.required(f"{path}[{i}].values"))
        causes += [field.duplicate(f"{path}[{i}].values[{j}]", values[j]) for j in field.duplicate_indexes(values)]
    return causes


_BETA_CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"
_DEPRECATED_ANNOTATIONS = {
    _BETA_CLASS_ANNOTATION: 'deprecated since v1.8; use "storageClassName" attribute instead',
    "volume.beta.kubernetes.io/mount-options": 'deprecated since v1.31; use "mountOptions" attribute instead',
}


def validate_pvc_spec(spec: dict[str, Any], path: str) -> list[Cause]:
    """Validate the spec of a PersistentVolumeClaim or of a PVC template."""
    causes = _validate_access_mode(spec, path) + validate_label_selector(spec.get("selector"), f"{path}.selector")
    storage, at = ((spec.get("resources") or {}).get("requests") or {}).get("storage"), f"{path}.resources[storage]"
    if storage is None:
        causes.append(field.required(at))
    elif quantities.amount(storage) <= 0:
        causes.append(field.invalid(at, storage, "must be greater than zero"))
    causes += field.one_of(f"{path}.volumeMode", spec.get("volumeMode", "Filesystem"), _VOLUME_MODES)
    for part in ("storageClassName", "volumeAttributesClassName"):
        if name := spec.get(part):
            causes += field.to_causes(f"{path}.{part}", name, names.dns_subdomain(name))
    return causes + validate_data_source(spec, path)


class PersistentVolumeClaimStrategy(StatusSubresourceStrategy):
    tracks_generation = False

    def warnings(self, obj: dict[str, Any]) -> list[str]:
        found = []
        if _BETA_CLASS_ANNOTATION in (obj["metadata"].get("annotations") or {}):
            found.append(
                f"metadata.annotations[{_BETA_CLASS_ANNOTATION}]: {_DEPRECATED_ANNOTATIONS[_BETA_CLASS_ANNOTATION]}"
            )
        return found + claim_spec_warnings(obj["spec"], "spec")

    def default(self, obj: dict[str, Any]) -> None:
        obj.setdefault("spec", {}).setdefault("volumeMode", "Filesystem")

    def prepare_for_create(self, obj: dict[str, Any]) -> None:
        super().prepare_for_create(obj)
        normalize_data_sources(obj["spec"])

    def prepare_for_update(self, obj: dict[str, Any], old: dict[str, Any]) -> None:
        super().prepare_for_update(obj, old)
        normalize_data_sources(obj["spec"], old["spec"])

    def initial_status(self, obj: dict[str, Any]) -> dict[str, Any]:
        return {"phase": "Pending"}

    def validate(self, obj: dict[str, Any]) -> list[Cause]:
        return validate_pvc_spec(obj["spec"], "spec")

    def validate_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        spec, before = dict(obj["spec"]), dict(old["spec"])
        normalize_data_sources(before, before)
        if not before.get("volumeName"):
            spec.pop("volumeName", None)
        if before.get("storageClassName") is None:
            spec.pop("storageClassName", None)
        wanted, had = spec.pop("resources", {}), before.pop("resources", {})
        for kept in (spec, before):
            kept.pop("volumeAttributesClassName", None)
        if not old["spec"].get("volumeName"):
            before.pop("volumeName", None)
        if spec != before:
            detail = "spec is immutable after creation except resources.requests and volumeAttributesClassName"
            return [field.forbidden("spec", f"{detail} for bound claims")]
        after, was = ((part.get("requests") or {}).get("storage", "0") for part in (wanted, had))
        if quantities.amount(after) < quantities.amount(was):
            detail = "field can not be less than previous value"
            return [field.forbidden("spec.resources.requests.storage", detail)]
        return []


class PersistentVolumeStrategy(StatusSubresourceStrategy):
    tracks_generation = False

    def warnings(self, obj: dict[str, Any]) -> list[str]:
        spec, annotations = obj["spec"], obj["metadata"].get("annotations") or {}
        found = [
            f"metadata.annotations[{key}]: {text}"
            for key, text in _DEPRECATED_ANNOTATIONS.items()
            if key in annotations
        ]
        if spec.get("persistentVolumeReclaimPolicy") == "Recycle":
            detail = "Instead, the recommended approach is to use dynamic provisioning."
            found.append(f"spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. {detail}")
        found += [f"spec.{kind}: {text}" for kind, text in DEPRECATED_VOLUMES.items() if kind in spec]
        required = (spec.get("nodeAffinity") or {}).get("required")
        return found + node_selector_warnings(required, "spec.nodeAffinity.required")

    def default(self, obj: dict[str, Any]) -> None:
        spec = obj.setdefault("spec", {})
        spec.setdefault("persistentVolumeReclaimPolicy", "Retain")
        spec.setdefault("volumeMode", "Filesystem")
        if "hostPath" in spec:
            spec["hostPath"].setdefault("type", "")

    def initial_status(self, obj: dict[str, Any]) -> dict[str, Any]:
        return {"phase": "Pending"}

    def validate(self, obj: dict[str, Any]) -> list[Cause]:
        spec = obj["spec"]
        causes = _validate_access_mode(spec)
        storage, path = (spec.get("capacity") or {}).get("storage"), "spec.capacity[storage]"
        causes += (
            [field.required("spec.capacity")] if storage is None else validate_non_negative_quantity(storage, path)
        )
        policy = spec["persistentVolumeReclaimPolicy"]
        causes += field.one_of("spec.persistentVolumeReclaimPolicy", policy, _RECLAIM_POLICIES)
        causes += field.one_of("spec.volumeMode", spec["volumeMode"], _VOLUME_MODES)
        sources = [name for name in spec if name not in _NON_SOURCE_FIELDS]
        if not sources:
            causes.append(field.required("spec", "must specify a volume type"))
        for name in sources[1:]:
            causes.append(field.forbidden(f"spec.{name}", "may not specify more than 1 volume type"))
        if "hostPath" in spec and spec["hostPath"].get("path") == "/" and policy == "Recycle":
            detail = "may not be 'recycle' for a hostPath mount of '/'"
            causes.append(field.forbidden("spec.persistentVolumeReclaimPolicy", detail))
        for part in ("storageClassName", "volumeAttributesClassName"):
            if name := spec.get(part):
                causes += field.to_causes(f"spec.{part}", name, names.dns_subdomain(name))
        if "csi" in spec:
            causes += _validate_csi_source(spec["csi"], "spec.csi")
        affinity = (spec.get("nodeAffinity") or {}).get("required")
        if affinity is not None:
            causes += validate_node_selector(affinity, "spec.nodeAffinity.required")
        elif spec.get("nodeAffinity") is not None:
            causes.append(field.required("spec.nodeAffinity.required", "must specify required node constraints"))
        elif "local" in spec:
            causes.append(field.required("spec.nodeAffinity", "Local volume requires node affinity"))
        return causes

    def validate_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        causes = []
        if obj["spec"]["volumeMode"] != old["spec"].get("volumeMode", "Filesystem"):
            causes.append(field.immutable("volumeMode", obj["spec"]["volumeMode"]))
        affinity = obj["spec"].get("nodeAffinity")
        if old["spec"].get("nodeAffinity") not in (None, affinity):
            detail = "field is immutable, except for updating from beta label to GA"
            causes.append(field.invalid("spec.nodeAffinity", affinity, detail))
        after, before = (
            {name: part for name, part in o["spec"].items() if name not in _NON_SOURCE_FIELDS} for o in (obj, old)
        )
        if after != before:
            detail = "spec.persistentvolumesource is immutable after creation"
            causes.append(field.forbidden("spec.persistentvolumesource", detail))
        return causes


class StorageClassStrategy(Strategy):
    def default(self, obj: dict[str, Any]) -> None:
        obj.setdefault("reclaimPolicy", "Delete")
        obj.setdefault("volumeBindingMode", "Immediate")

    def validate(self, obj: dict[str, Any]) -> list[Cause]:
        provisioner = obj.get("provisioner", "").lower()
        causes = field.to_causes("provisioner", provisioner, names.qualified_name(provisioner)) if provisioner else []
        causes += [] if provisioner else [field.required("provisioner")]
        causes += field.one_of("reclaimPolicy", obj["reclaimPolicy"], ("Delete", "Retain"))
        modes = ("Immediate", "WaitForFirstConsumer")
        causes += field.one_of("volumeBindingMode", obj["volumeBindingMode"], modes)
        parameters = obj.get("parameters") or {}
        if "" in parameters:
            causes.append(field.invalid("parameters", "", "field can not be empty."))
        if sum(len(key.encode()) + len(value.encode()) for key, value in parameters.items()) > _MAX_PARAMETERS_BYTES:
            causes.append(field.too_long("parameters", _MAX_PARAMETERS_BYTES))
        for i, term in enumerate(obj.get("allowedTopologies") or ()):
            causes += _validate_topology(
                term.get("matchLabelExpressions"), f"allowedTopologies[{i}].matchLabelExpressions"
            )
        return causes

    def validate_update(self, obj: dict[str, Any], old: dict[str, Any]) -> list[Cause]:
        return [
            field.forbidden(name, f"updates to {name} are forbidden.")
            for name in _IMMUTABLE_STORAGE_CLASS_FIELDS
            if obj.get(name) != old.get(name)
        ]
