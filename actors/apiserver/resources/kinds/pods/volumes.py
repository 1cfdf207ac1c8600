"""Validation for Pod volumes, volume mounts and volume devices."""

from typing import Any

from kubus.actors.apiserver.resources.kinds.pods.resource_lists import validate_non_negative_quantity
from kubus.actors.apiserver.resources.kinds.storage.storage import validate_pvc_spec
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause

MAX_FILE_MODE = 0o777
_VALID_FILE_MODES = range(MAX_FILE_MODE + 1)
_HOST_PATH_TYPES = (
    "", "DirectoryOrCreate", "Directory", "FileOrCreate", "File", "Socket", "CharDevice", "BlockDevice"
)  # fmt: skip
_DOWNWARD_API_FIELDS = (
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
)
_REQUIRED_FIELDS_BY_SOURCE = {
    "hostPath": ("path",), "secret": ("secretName",), "configMap": ("name",), "nfs": ("server", "path"),
    "persistentVolumeClaim": ("claimName",), "csi": ("driver",), "gcePersistentDisk": ("pdName",),
    "awsElasticBlockStore": ("volumeID",), "iscsi": ("targetPortal", "iqn"), "ephemeral": ("volumeClaimTemplate",),
}  # fmt: skip
_RECURSIVE_READ_ONLY = ("Disabled", "IfPossible", "Enabled")
_PULL_POLICIES = ("Always", "IfNotPresent", "Never")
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


def _validate_source(volume: dict[str, Any], at: str) -> list[Cause]:
    sources = [name for name in volume if name != "name"]
    if not sources:
        return [field.required(at, "must specify a volume type")]
    causes = [field.forbidden(f"{at}.{name}", "may not specify more than 1 volume type") for name in sources[1:]]
    name = sources[0]
    source, where = volume[name], f"{at}.{name}"
    for needed in _REQUIRED_FIELDS_BY_SOURCE.get(name, ()):
        if not source.get(needed):
            causes.append(field.required(f"{where}.{needed}"))
    causes += _validate_file_mode(source, "defaultMode", where)
    causes += validate_file_items(source.get("items"), f"{where}.items", downward=name == "downwardAPI")
    if name == "hostPath":
        causes += field.one_of(f"{where}.type", source.get("type", ""), _HOST_PATH_TYPES)
        if ".." in source.get("path", "").split("/"):
            causes.append(field.invalid(f"{where}.path", source["path"], "must not contain '..'"))
    if name == "emptyDir" and "sizeLimit" in source:
        causes += validate_non_negative_quantity(source["sizeLimit"], f"{where}.sizeLimit")
    if name == "ephemeral" and source.get("volumeClaimTemplate"):
        causes += validate_pvc_spec(
            source["volumeClaimTemplate"].get("spec") or {}, f"{where}.volumeClaimTemplate.spec"
        )
    if name == "image":
        causes += _validate_image(source, where, of_pod=at.startswith("spec.volumes"))
    if name == "projected":
        causes += _validate_projected_sources(source.get("sources"), where)
    if name == "nfs" and not source.get("path", "/").startswith("/"):
        causes.append(field.invalid(f"{where}.path", source["path"], "must be an absolute path"))
    return causes


def _validate_image(source: dict[str, Any], where: str, *, of_pod: bool) -> list[Cause]:
    """Validate an image volume. Only Pods require the reference, because a controller may set it for a template."""
    causes = []
    if of_pod and not source.get("reference"):
        causes.append(field.required(f"{where}.reference"))
    if "pullPolicy" in source:
        causes += field.one_of(f"{where}.pullPolicy", source["pullPolicy"], _PULL_POLICIES)
    return causes


def _validate_projected_sources(sources: list[dict] | None, path: str) -> list[Cause]:
    causes: list[Cause] = []
    taken: set[str] = set()
    for i, source in enumerate(sources or ()):
        at = f"{path}.sources[{i}]"
        for more in list(source)[1:]:
            causes.append(field.forbidden(f"{at}.{more}", "may not specify more than 1 volume type"))
        for name, part in source.items():
            where = f"{at}.{name}"
            if name in ("secret", "configMap") and not part.get("name"):
                causes.append(field.required(f"{where}.name"))
            causes += validate_file_items(part.get("items"), f"{where}.items", downward=name == "downwardAPI")
            if name == "serviceAccountToken":
                causes += _validate_token_projection(part, where)
            paths = [item.get("path", "") for item in part.get("items") or ()]
            paths += [part["path"]] if part.get("path") else []
            if any(one in taken for one in paths):
                causes.append(field.invalid(path, part.get("name", ""), "conflicting duplicate paths"))
            taken.update(paths)
    return causes


def _validate_token_projection(part: dict[str, Any], where: str) -> list[Cause]:
    causes = []
    if part.get("expirationSeconds", 3600) < 600:
        detail = "may not specify a duration less than 10 minutes"
        causes.append(field.invalid(f"{where}.expirationSeconds", part["expirationSeconds"], detail))
    if not part.get("path"):
        causes.append(field.required(f"{where}.path"))
    return causes + validate_file_path(part.get("path", ""), f"{where}.path")


def validate_file_items(items: list[dict] | None, path: str, downward: bool = False) -> list[Cause]:
    """Validate the file items of a ConfigMap, Secret, downward API or projected volume."""
    causes = []
    for i, item in enumerate(items or ()):
        at = f"{path}[{i}]"
        if not downward and not item.get("key"):
            causes.append(field.required(f"{at}.key"))
        if not item.get("path"):
            causes.append(field.required(f"{at}.path"))
        causes += validate_file_path(item.get("path", ""), f"{at}.path")
        causes += _validate_file_mode(item, "mode", at)
        if downward and not ("fieldRef" in item) ^ ("resourceFieldRef" in item):
            causes.append(field.required(at, "one of fieldRef and resourceFieldRef is required"))
        elif "resourceFieldRef" in item and not item["resourceFieldRef"].get("containerName"):
            causes.append(field.required(f"{at}.resourceFieldRef.containerName"))
        if "fieldRef" in item:
            causes += validate_field_path(
                item["fieldRef"].get("fieldPath", ""), f"{at}.fieldRef.fieldPath", _DOWNWARD_API_FIELDS
            )
    return causes


def validate_field_path(path: str, at: str, supported: tuple[str, ...]) -> list[Cause]:
    """Validate the fieldPath of a downward API environment variable or file."""
    if not path:
        return [field.required(at)]
    subscripted = path.startswith(("metadata.labels['", "metadata.annotations['")) and path.endswith("']")
    return [] if subscripted else field.one_of(at, path, supported)


def validate_file_path(path: str, at: str) -> list[Cause]:
    """Validate the path of a file in a volume. Names that start with ".." are reserved for atomic updates."""
    if path.startswith("..") and not path.startswith("../") and ".." not in path.split("/"):
        return [field.invalid(at, path, "must not start with '..'")]
    return validate_relative_path(path, at)


def validate_relative_path(path: str, at: str) -> list[Cause]:
    if path.startswith("/"):
        return [field.invalid(at, path, "must be a relative path")]
    if ".." in path.split("/"):
        return [field.invalid(at, path, "must not contain '..'")]
    return []


def validate_path_no_backsteps(path: str, at: str) -> list[Cause]:
    """Validate that an absolute or relative path has no ".." element."""
    return [field.invalid(at, path, "must not contain '..'")] if ".." in path.split("/") else []


def _validate_file_mode(source: dict[str, Any], name: str, where: str) -> list[Cause]:
    mode = source.get(name)
    if mode is None or mode in _VALID_FILE_MODES:
        return []
    return [field.invalid(f"{where}.{name}", mode, "must be a number between 0 and 0777 (octal), both inclusive")]


def validate_mounts(container: dict[str, Any], volumes: dict[str, dict], path: str) -> list[Cause]:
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


def _validate_mount_options(mount: dict[str, Any], at: str) -> list[Cause]:
    causes = validate_relative_path(mount.get("subPath", ""), f"{at}.subPath")
    causes += validate_relative_path(mount.get("subPathExpr", ""), f"{at}.subPathExpr")
    if mount.get("subPath") and mount.get("subPathExpr"):
        detail = "subPathExpr and subPath are mutually exclusive"
        causes.append(field.invalid(f"{at}.subPathExpr", mount["subPathExpr"], detail))
    if mount.get("mountPropagation"):
        causes += field.one_of(f"{at}.mountPropagation", mount["mountPropagation"], _MOUNT_PROPAGATION_MODES)
    if mount.get("recursiveReadOnly"):
        causes += _validate_recursive_read_only(mount, f"{at}.recursiveReadOnly")
    return causes


def _validate_recursive_read_only(mount: dict[str, Any], where: str) -> list[Cause]:
    mode = mount["recursiveReadOnly"]
    causes = field.one_of(where, mode, _RECURSIVE_READ_ONLY)
    if mode in ("Enabled", "IfPossible"):
        if not mount.get("readOnly"):
            causes.append(field.forbidden(where, "may only be specified when readOnly is true"))
        if mount.get("mountPropagation") not in (None, "None"):
            detail = "may only be specified when mountPropagation is None or not specified"
            causes.append(field.forbidden(where, detail))
    return causes


def _validate_volume_devices(
    container: dict[str, Any], volumes: dict[str, dict], path: str, mounted: set[str]
) -> list[Cause]:
    """Validate the volumeDevices of a container. `mounted` holds its mount paths."""
    causes = []
    taken: set[str] = set()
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
