"""Validation for Pod volumes, volume mounts and volume devices. `volume_sources` validates each volume type."""

import re
from dataclasses import replace

from kubus.actors.apiserver.resources.kinds.access.pod_certificates import (
    PATH_FIELDS,
    validate_pod_certificate_projection,
)
from kubus.actors.apiserver.resources.kinds.access.trust_bundles import validate_trust_bundle_projection
from kubus.actors.apiserver.resources.kinds.storage.volume_sources import (
    POD_VOLUME_TYPES,
    validate_iscsi_interface,
    validate_relative_path,
    validate_single_type,
)
from kubus.actors.apiserver.resources.schema import quantities
from kubus.actors.apiserver.resources.schema.shapes import VALIDATED_CONSTANTS
from kubus.actors.apiserver.resources.validation import field
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object

_DOWNWARD_API_FIELDS = (
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
)
_CERTIFICATE_SOURCE_RULES = {
    "clusterTrustBundle": validate_trust_bundle_projection,
    "podCertificate": validate_pod_certificate_projection,
}
_RESOURCE_FIELDS = tuple(
    f"{kind}.{name}" for kind in ("limits", "requests") for name in ("cpu", "memory", "ephemeral-storage")
)
_CPU_DIVISORS = ("1m", "1")
_BYTE_DIVISORS = ("1", *(f"1{unit}" for unit in "kMGTPE"), *(f"1{unit}i" for unit in "KMGTPE"))
_PLAIN_MOUNT_FIELDS = frozenset({"name", "mountPath", "readOnly"})
_RECURSIVE_READ_ONLY = ("Disabled", "IfPossible", "Enabled")
_MOUNT_PROPAGATION_MODES = ("None", "HostToContainer", "Bidirectional")


_DOWNWARD_API_ITEM_PATTERN = re.compile(r"(?<=\.downwardAPI)\.items\[\d+]")  # Kubernetes omits it from paths
_SELECTABLE_POD_FIELDS = frozenset({
    *_DOWNWARD_API_FIELDS, "spec.nodeName", "spec.restartPolicy", "spec.schedulerName", "spec.serviceAccountName",
    "status.hostIP", "status.hostIPs", "status.phase", "status.podIP", "status.podIPs",
})  # fmt: skip


def validate_volumes(
    volumes: list[dict] | None, path: str, validate_fields: field.ValidationRule
) -> tuple[dict[str, Object], list[Cause]]:
    """Return the valid volumes by name, and the errors of the others. Containers can mount only the valid ones."""
    causes: list[Cause] = []
    valid: dict[str, Object] = {}
    for i, volume in enumerate(volumes or ()):
        at, name = f"{path}[{i}]", volume.get("name", "")
        types = [kind for kind in POD_VOLUME_TYPES if kind in volume]
        wrong = validate_fields(volume, at) + (_validate_source(volume, types[0], at) if types else [])
        wrong += validate_single_type(types, at) + field.validate_required_name(f"{at}.name", name, names.dns_label)
        if name in valid:
            wrong.append(field.duplicate(f"{at}.name", name))
        if not wrong:
            valid[name] = volume
        causes += [replace(cause, field=_DOWNWARD_API_ITEM_PATTERN.sub("", cause.field)) for cause in wrong]
    return valid, causes


def _validate_source(volume: Object, name: str, at: str) -> list[Cause]:
    causes: list[Cause] = []
    source, where = volume[name], f"{at}.{name}"
    if name == "emptyDir" and (source.get("sizeLimit") or "").startswith("-"):
        causes.append(field.forbidden(f"{where}.sizeLimit", "SizeLimit field must be a valid resource quantity"))
    elif name == "downwardAPI":
        causes += _validate_downward_api_files(source, where)
    elif name == "projected" and id(source) not in VALIDATED_CONSTANTS:
        causes += _validate_projected_sources(source.get("sources"), where)
    elif name == "image" and not source.get("reference") and features.enabled("TemplateImageVolumeValidation"):
        causes.append(field.required(f"{where}.reference"))
    elif name == "iscsi":
        causes += validate_iscsi_interface(volume.get("name", ""), source, f"{at}.name")
    return causes


def validate_image_and_ephemeral_volumes(pod_name: str, volumes: list[dict]) -> list[Cause]:
    """Validate what is checked in Pods but not in Pod templates."""
    causes: list[Cause] = []
    checks_images = not features.enabled("TemplateImageVolumeValidation")
    generated = {f"{pod_name}-{volume.get('name', '')}" for volume in volumes if "ephemeral" in volume}
    for i, volume in enumerate(volumes):
        at, name = f"spec.volumes[{i}]", volume.get("name", "")
        if checks_images and "image" in volume and not volume["image"].get("reference"):
            causes.append(field.required(f"{at}.image.reference"))
        if "ephemeral" in volume:
            generated_name = f"{pod_name}-{name}"
            details = (f'PVC name "{generated_name}": {detail}' for detail in names.dns_subdomain(generated_name))
            causes += field.to_causes(f"{at}.name", name, details)
        if (claim := (volume.get("persistentVolumeClaim") or {}).get("claimName")) in generated:
            detail = "must not reference a PVC that gets created for an ephemeral volume"
            causes.append(field.invalid(f"{at}.persistentVolumeClaim.claimName", claim, detail))
    return causes


def _validate_projected_sources(sources: list[dict] | None, path: str) -> list[Cause]:
    """Validate the sources of a projected volume. A path conflict with a ServiceAccount token is only a warning."""
    causes: list[Cause] = []
    taken: set[str] = set()
    for i, source in enumerate(sources or ()):
        at = f"{path}.sources[{i}]"

        for name, part in source.items():
            if name == "downwardAPI":
                causes += _validate_downward_api_files(part, f"{at}.{name}")
            elif name in _CERTIFICATE_SOURCE_RULES:
                causes += _CERTIFICATE_SOURCE_RULES[name](part, f"{at}.{name}")
                for file in filter(None, map(part.get, ("path", *PATH_FIELDS))):
                    causes += [field.invalid(path, file, "conflicting duplicate paths")] if file in taken else []
                    taken.add(file)
            for item in part.get("items") or ():
                file = item.get("path", "")
                if file and file in taken:
                    causes.append(field.invalid(path, part.get("name", file), "conflicting duplicate paths"))
                taken.add(file)
        if len(source) > 1:
            causes.append(field.forbidden(at, "may not specify more than 1 volume type per source"))
    return causes


def _validate_downward_api_files(source: Object, path: str) -> list[Cause]:
    causes = []
    for i, item in enumerate(source.get("items") or ()):
        at = f"{path}.items[{i}]"
        if "fieldRef" not in item and "resourceFieldRef" not in item:
            causes.append(field.required(at, "one of fieldRef and resourceFieldRef is required"))
        elif "fieldRef" in item:
            causes += validate_field_selector(item["fieldRef"], f"{at}.fieldRef", _DOWNWARD_API_FIELDS)
            if "resourceFieldRef" in item:
                detail = "fieldRef and resourceFieldRef can not be specified simultaneously"
                causes.append(field.invalid(at, "resource", detail))
        elif not item["resourceFieldRef"].get("containerName"):
            causes.append(field.required(f"{at}.resourceFieldRef.containerName"))
        else:
            causes += validate_resource_field(item["resourceFieldRef"], f"{at}.resourceFieldRef")
    return causes


def validate_field_selector(selector: Object, at: str, supported: tuple[str, ...]) -> list[Cause]:
    """Validate the fieldRef of a downward API environment variable or file."""
    path, version = selector.get("fieldPath", ""), selector.get("apiVersion", "v1")
    if not path:
        return [field.required(f"{at}.fieldPath")]
    if version != "v1":
        detail = f"error converting fieldPath: unsupported pod version: {version}"
        return [field.invalid(f"{at}.fieldPath", path, detail)]
    name, _, subscript = path.partition("['")
    if name in ("metadata.annotations", "metadata.labels") and subscript.endswith("']"):
        key = subscript[:-2].lower() if name == "metadata.annotations" else subscript[:-2]
        return field.to_causes(at, key, names.qualified_name(key))
    if path != "spec.host" and path not in _SELECTABLE_POD_FIELDS:
        detail = f"error converting fieldPath: field label not supported: {path[: field.MAX_VALUE_CHARS]}"
        return [field.invalid(f"{at}.fieldPath", path, detail)]
    return field.one_of(f"{at}.fieldPath", "spec.nodeName" if path == "spec.host" else path, supported)


def validate_resource_field(reference: Object, at: str) -> list[Cause]:
    resource, divisor = reference.get("resource", ""), reference.get("divisor") or "0"
    if not resource:
        return [field.required(f"{at}.resource")]
    if not resource.startswith(("limits.hugepages-", "requests.hugepages-")) and resource not in _RESOURCE_FIELDS:
        return [field.not_supported(f"{at}.resource", resource, _RESOURCE_FIELDS)]
    name = resource.partition(".")[2]
    supported = _CPU_DIVISORS if name == "cpu" else _BYTE_DIVISORS
    if divisor == "0" or quantities.canonicalize(divisor) in supported:
        return []
    listed = (" and " if name == "cpu" else ", ").join(supported)
    detail = f"only divisor's values {listed} are supported with the {name} resource"
    return [field.invalid(f"{at}.divisor", resource, detail)]


def validate_mounts(container: Object, volumes: dict[str, dict], path: str) -> list[Cause]:
    """Validate the volume mounts and devices of a container. `volumes` holds the Pod's volumes by name."""
    causes: list[Cause] = []
    seen: set[str] = set()
    devices = {device.get("name") for device in container.get("volumeDevices") or ()}
    for i, mount in enumerate(container.get("volumeMounts") or ()):
        at, name, where = f"{path}.volumeMounts[{i}]", mount.get("name", ""), mount.get("mountPath", "")
        if not name:
            causes.append(field.required(f"{at}.name"))
        if name not in volumes:
            causes.append(field.not_found(f"{at}.name", name))
        if name in devices:
            causes.append(field.invalid(f"{at}.name", name, "must not already exist in volumeDevices"))
        if not where:
            causes.append(field.required(f"{at}.mountPath"))
        elif where in seen:
            causes.append(field.invalid(f"{at}.mountPath", where, "must be unique"))
        seen.add(where)
        if mount.keys() <= _PLAIN_MOUNT_FIELDS:
            continue
        causes += _validate_mount_options(mount, f"{path}.volumeMounts", i)
        privileged = (container.get("securityContext") or {}).get("privileged")
        if mount.get("mountPropagation") == "Bidirectional" and not privileged:
            detail = "Bidirectional mount propagation is available only to privileged containers"
            causes.append(field.forbidden(f"{path}.volumeMounts.mountPropagation", detail))
    return causes + _validate_volume_devices(container, volumes, path, seen) if devices else causes


def _validate_mount_options(mount: Object, at: str, index: int) -> list[Cause]:
    """Validate the options of a mount. As in Kubernetes, most paths lack the mount's index."""
    causes = validate_relative_path(mount.get("subPath", ""), f"{at}.subPath")
    causes += validate_relative_path(mount.get("subPathExpr", ""), f"{at}.subPathExpr")
    if mount.get("subPath") and mount.get("subPathExpr"):
        detail = "subPathExpr and subPath are mutually exclusive"
        causes.append(field.invalid(f"{at}[{index}].subPathExpr", mount["subPathExpr"], detail))
    if "mountPropagation" in mount:
        causes += field.one_of(f"{at}.mountPropagation", mount["mountPropagation"], _MOUNT_PROPAGATION_MODES)
    if "recursiveReadOnly" in mount:
        causes += _validate_recursive_read_only(mount, f"{at}.recursiveReadOnly")
    return causes


def _validate_recursive_read_only(mount: Object, where: str) -> list[Cause]:
    mode = mount["recursiveReadOnly"]
    causes = field.one_of(where, mode, _RECURSIVE_READ_ONLY)
    if mode in ("Enabled", "IfPossible"):
        if not mount.get("readOnly"):
            causes.append(field.forbidden(where, "may only be specified when readOnly is true"))
        if mount.get("mountPropagation") not in (None, "None"):
            detail = "may only be specified when mountPropagation is None or not specified"
            causes.append(field.forbidden(where, detail))
    return causes


def _validate_volume_devices(container: Object, volumes: dict[str, dict], path: str, mounted: set[str]) -> list[Cause]:
    """Validate the volumeDevices of a container. `mounted` holds its mount paths."""
    causes = []
    taken: set[str] = set()
    devices = [device.get("name", "") for device in container.get("volumeDevices") or ()]
    for i in field.duplicate_indexes(devices):
        causes.append(field.invalid(f"{path}.volumeDevices[{i}].name", devices[i], "must be unique"))
    for i, device in enumerate(container.get("volumeDevices") or ()):
        at, name = f"{path}.volumeDevices[{i}]", device.get("name", "")
        if not name:
            causes.append(field.required(f"{at}.name"))
        if name not in volumes:
            causes.append(field.not_found(f"{at}.name", name))
        elif not volumes[name].keys() & {"persistentVolumeClaim", "ephemeral"}:
            detail = "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode"
            causes.append(field.invalid(f"{at}.name", name, detail))
        where = device.get("devicePath")
        if not where:
            causes.append(field.required(f"{at}.devicePath"))
            continue
        if where in taken:
            causes.append(field.invalid(f"{at}.devicePath", where, "must be unique"))
        if where in mounted:
            causes.append(field.invalid(f"{at}.devicePath", where, "must not already exist as a path in volumeMounts"))
        if ".." in where.split("/"):
            causes.append(field.invalid(f"{at}.devicePath", where, "can not contain backsteps ('..')"))
        taken.add(where)
    return causes
