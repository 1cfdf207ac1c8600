"""Validation for Pod volumes, volume mounts and volume devices. `volume_sources` validates each volume type."""

from kubus.actors.apiserver.resources.kinds.access.pod_certificates import (
    PATH_FIELDS,
    validate_pod_certificate_projection,
)
from kubus.actors.apiserver.resources.kinds.access.trust_bundles import validate_trust_bundle_projection
from kubus.actors.apiserver.resources.kinds.pods.resource_lists import validate_non_negative_quantity
from kubus.actors.apiserver.resources.kinds.storage.volume_sources import (
    validate_iscsi_interface,
    validate_path_no_backsteps,
    validate_relative_path,
)
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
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
_RECURSIVE_READ_ONLY = ("Disabled", "IfPossible", "Enabled")
_MOUNT_PROPAGATION_MODES = ("None", "HostToContainer", "Bidirectional")


def validate_volumes(volumes: list[dict] | None, path: str) -> list[Cause]:
    causes: list[Cause] = []
    seen: set[str] = set()
    for i, volume in enumerate(volumes or ()):
        at, name = f"{path}[{i}]", volume.get("name", "")
        if not name:
            causes.append(field.required(f"{at}.name"))
        else:
            causes += field.to_causes(f"{at}.name", name, names.dns_label(name))
        if name in seen:
            causes.append(field.duplicate(f"{at}.name", name))
        seen.add(name)
        causes += _validate_source(volume, at)
    return causes


def _validate_source(volume: Object, at: str) -> list[Cause]:
    sources = [name for name in volume if name != "name"]
    if not sources:
        return [field.required(at, "must specify a volume type")]
    causes = [field.forbidden(f"{at}.{name}", "may not specify more than 1 volume type") for name in sources[1:]]
    name = sources[0]
    source, where = volume[name], f"{at}.{name}"
    if name == "emptyDir" and source.get("sizeLimit") is not None:
        causes += validate_non_negative_quantity(source["sizeLimit"], f"{where}.sizeLimit")
    elif name == "downwardAPI":
        causes += _validate_downward_api_files(source, where)
    elif name == "projected":
        causes += _validate_projected_sources(source.get("sources"), where)
    elif name == "iscsi":
        causes += validate_iscsi_interface(volume.get("name", ""), source, f"{at}.name")
    return causes


def validate_image_and_ephemeral_volumes(pod_name: str, volumes: list[dict]) -> list[Cause]:
    """Validate image references and generated PVC names, which are checked in Pods but not in Pod templates."""
    causes: list[Cause] = []
    generated = {f"{pod_name}-{volume.get('name', '')}" for volume in volumes if "ephemeral" in volume}
    for i, volume in enumerate(volumes):
        at, name = f"spec.volumes[{i}]", volume.get("name", "")
        if "image" in volume and not volume["image"].get("reference"):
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
        if len(source) > 1:
            causes.append(field.forbidden(at, "may not specify more than 1 volume type per source"))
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
    return causes


def _validate_downward_api_files(source: Object, path: str) -> list[Cause]:
    causes = []
    for i, item in enumerate(source.get("items") or ()):
        at = f"{path}.items[{i}]"
        if ("fieldRef" in item) == ("resourceFieldRef" in item):
            causes.append(field.required(at, "one of fieldRef and resourceFieldRef is required"))
        elif "fieldRef" in item:
            causes += validate_field_selector(item["fieldRef"], f"{at}.fieldRef", _DOWNWARD_API_FIELDS)
        elif not item["resourceFieldRef"].get("containerName"):
            causes.append(field.required(f"{at}.resourceFieldRef.containerName"))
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
    return field.one_of(f"{at}.fieldPath", "spec.nodeName" if path == "spec.host" else path, supported)


def validate_mounts(container: Object, volumes: dict[str, dict], path: str) -> list[Cause]:
    """Validate the volume mounts and devices of a container. `volumes` holds the Pod's volumes by name."""
    causes: list[Cause] = []
    seen: set[str] = set()
    devices = {device.get("name") for device in container.get("volumeDevices") or ()}
    for i, mount in enumerate(container.get("volumeMounts") or ()):
        at, name, where = f"{path}.volumeMounts[{i}]", mount.get("name", ""), mount.get("mountPath", "")
        if not name:
            causes.append(field.required(f"{at}.name"))
        elif name not in volumes:
            causes.append(field.not_found(f"{at}.name", name))
        elif name in devices:
            causes.append(field.invalid(f"{at}.name", name, "must not already exist in volumeDevices"))
        if not where:
            causes.append(field.required(f"{at}.mountPath"))
        elif where in seen:
            causes.append(field.invalid(f"{at}.mountPath", where, "must be unique"))
        seen.add(where)
        causes += _validate_mount_options(mount, at)
        privileged = (container.get("securityContext") or {}).get("privileged")
        if mount.get("mountPropagation") == "Bidirectional" and not privileged:
            detail = "Bidirectional mount propagation is available only to privileged containers"
            causes.append(field.forbidden(f"{at}.mountPropagation", detail))
    return causes + _validate_volume_devices(container, volumes, path, seen)


def _validate_mount_options(mount: Object, at: str) -> list[Cause]:
    causes = validate_relative_path(mount.get("subPath", ""), f"{at}.subPath")
    causes += validate_relative_path(mount.get("subPathExpr", ""), f"{at}.subPathExpr")
    if mount.get("subPath") and mount.get("subPathExpr"):
        detail = "subPathExpr and subPath are mutually exclusive"
        causes.append(field.invalid(f"{at}.subPathExpr", mount["subPathExpr"], detail))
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
        elif name not in volumes:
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
            causes.append(field.invalid(f"{at}.devicePath", where, "must not already exist in volumeMounts"))
        causes += validate_path_no_backsteps(where, f"{at}.devicePath")
        taken.add(where)
    return causes
