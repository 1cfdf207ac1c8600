"""Validation rules for volume sources, most of which Pod volumes and PersistentVolumes share.

The OpenAPI schemas already specify most required fields. This module adds the constraints that the schemas cannot
express.
"""

import re

from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

MAX_FILE_MODE = 0o777
MAX_DRIVER_NAME_CHARS = 63
MAX_UNIT_NUMBER = 255  # of a LUN or a partition
MAX_ISCSI_INTERFACE_CHARS = 64  # the volume name and the portal form an iSCSI interface name
MAX_QUOBYTE_TENANT_CHARS = 64
MIN_TOKEN_LIFETIME_S, MAX_TOKEN_LIFETIME_S = 600, 2**32

# If a volume has several types, the first one in this order counts, and the others are forbidden.
POD_VOLUME_TYPES = (
    "emptyDir", "hostPath", "gitRepo", "gcePersistentDisk", "awsElasticBlockStore", "secret", "nfs", "iscsi",
    "glusterfs", "flocker", "persistentVolumeClaim", "rbd", "cinder", "cephfs", "quobyte", "downwardAPI", "fc",
    "flexVolume", "configMap", "azureFile", "vsphereVolume", "photonPersistentDisk", "portworxVolume", "azureDisk",
    "storageos", "projected", "scaleIO", "csi", "ephemeral", "image",
)  # fmt: skip
PERSISTENT_VOLUME_TYPES = (
    "hostPath", "gcePersistentDisk", "awsElasticBlockStore", "glusterfs", "flocker", "nfs", "rbd", "quobyte", "cephfs",
    "iscsi", "cinder", "fc", "flexVolume", "azureFile", "vsphereVolume", "photonPersistentDisk", "portworxVolume",
    "azureDisk", "scaleIO", "local", "storageos", "csi",
)  # fmt: skip
_TYPE_NAMES_IN_ERRORS = {"cephfs": "cephFS", "downwardAPI": "downwarAPI"}  # as Kubernetes spells them
_AZURE_BLOB_URI = "https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd"
_AZURE_MANAGED_URI = "/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}"
_HOST_PATH_TYPES = ("", "DirectoryOrCreate", "Directory", "FileOrCreate", "File", "Socket", "CharDevice", "BlockDevice")
_ISCSI_NAME_PATTERNS = {
    "iqn": re.compile(r"iqn\.\d{4}-\d\d\.[A-Za-z0-9.-]+:[^,;*&$|\s]+\Z").match,
    "eui": re.compile(r"eui.[A-Za-z0-9]{16}").fullmatch,
    "naa": re.compile(r"naa.[A-Za-z0-9]{32}").fullmatch,
}
_is_host_and_port = re.compile(r"(\[[^][]*]|[^][:]*):[^][:]*").fullmatch


def validate_single_type(types: list[str], path: str) -> list[Cause]:
    """Validate that a volume sets exactly one type. `types` lists those that it sets."""
    if not types:
        return [field.required(path, "must specify a volume type")]
    surplus = (_TYPE_NAMES_IN_ERRORS.get(name, name) for name in types[1:])
    return [field.forbidden(f"{path}.{name}", "may not specify more than 1 volume type") for name in surplus]


def validate_driver_name(name: str, path: str) -> list[Cause]:
    """Validate the name of a CSI or DRA driver."""
    causes = [] if name else [field.required(path)]
    if len(name) > MAX_DRIVER_NAME_CHARS:
        causes.append(field.too_long(path, MAX_DRIVER_NAME_CHARS))
    return causes + field.to_causes(path, name, names.dns_subdomain(name.lower()))


def validate_file_path(path: str, at: str) -> list[Cause]:
    """Validate the path of a file in a volume. Names that start with ".." are reserved for atomic updates."""
    causes = validate_relative_path(path, at)
    if not causes and path.startswith(".."):
        return [field.invalid(at, path, "must not start with '..'")]
    return causes


def validate_relative_path(path: str, at: str) -> list[Cause]:
    causes = [field.invalid(at, path, "must be a relative path")] if path.startswith("/") else []
    return causes + validate_path_no_backsteps(path, at)


def validate_path_no_backsteps(path: str, at: str) -> list[Cause]:
    """Validate that an absolute or relative path has no ".." element."""
    return [field.invalid(at, path, "must not contain '..'")] if ".." in path.split("/") else []


def validate_token_lifetime(seconds: int, at: str) -> list[Cause]:
    if seconds < MIN_TOKEN_LIFETIME_S:
        return [field.invalid(at, seconds, "may not specify a duration less than 10 minutes")]
    if seconds > MAX_TOKEN_LIFETIME_S:
        return [field.invalid(at, seconds, "may not specify a duration larger than 2^32 seconds")]
    return []


def validate_iscsi_interface(name: str, source: Object | None, at: str) -> list[Cause]:
    """Validate the combined length of the volume name and targetPortal of an iSCSI volume that sets initiatorName."""
    if source is None or "initiatorName" not in source:
        return []
    if len(f"{name}:{source.get('targetPortal', '')}") <= MAX_ISCSI_INTERFACE_CHARS:
        return []
    detail = (
        "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is "
        "specified."
    )
    return [field.invalid(at, name, detail)]


def _validate_file_mode(mode: int, at: str) -> list[Cause]:
    if 0 <= mode <= MAX_FILE_MODE:
        return []
    return [field.invalid(at, mode, "must be a number between 0 and 0777 (octal), both inclusive")]


def _validate_absolute_path(path: str, at: str) -> list[Cause]:
    return [] if path.startswith("/") else [field.invalid(at, path, "must be an absolute path")]


def _validate_secret_reference(reference: Object, at: str) -> list[Cause]:
    causes = field.validate_required_name(f"{at}.name", reference.get("name"), names.dns_subdomain)
    return causes + field.validate_required_name(f"{at}.namespace", reference.get("namespace"), names.dns_label)


def _validate_iscsi(source: Object, at: str) -> list[Cause]:
    causes = field.validate_range(f"{at}.lun", source.get("lun", 0), 0, MAX_UNIT_NUMBER)
    if (source.get("chapAuthDiscovery") or source.get("chapAuthSession")) and source.get("secretRef") is None:
        causes.append(field.required(f"{at}.secretRef"))
    return causes


def _validate_iscsi_name(name: str, at: str, hint: str = " starting with iqn, eui, or naa") -> list[Cause]:
    matches = _ISCSI_NAME_PATTERNS.get(name[:3])
    if matches is None:
        return [field.invalid(at, name, f"must be valid format{hint}")]
    return [] if matches(name) else [field.invalid(at, name, "must be valid format")]


def _validate_fibre_channel(source: Object, at: str) -> list[Cause]:
    targets, lun = source.get("targetWWNs"), source.get("lun")
    if not targets:
        detail = "must specify either targetWWNs or wwids, but not both"
        return [] if source.get("wwids") else [field.required(f"{at}.targetWWNs", detail)]
    if source.get("wwids"):
        return [field.invalid(f"{at}.targetWWNs", targets, "targetWWNs and wwids can not be specified simultaneously")]
    if lun is None:
        return [field.required(f"{at}.lun", "lun is required if targetWWNs is specified")]
    return field.validate_range(f"{at}.lun", lun, 0, MAX_UNIT_NUMBER)


def _validate_flocker(source: Object, at: str) -> list[Cause]:
    name, uuid = source.get("datasetName", ""), source.get("datasetUUID")
    if not name and not uuid:
        return [field.required(at, "one of datasetName and datasetUUID is required")]
    detail = "datasetName and datasetUUID can not be specified simultaneously"
    causes = [field.invalid(at, "resource", detail)] if name and uuid else []
    return causes + ([field.invalid(f"{at}.datasetName", name, "must not contain '/'")] if "/" in name else [])


def _validate_flex_options(options: dict[str, str], at: str) -> list[Cause]:
    return [
        field.invalid(f"{at}[{key}]", key, "kubernetes.io and k8s.io namespaces are reserved")
        for key in options
        if f".{key.partition('/')[0].lower()}".endswith((".kubernetes.io", ".k8s.io"))
    ]


def _validate_quobyte_registry(registry: str, at: str) -> list[Cause]:
    if all(map(_is_host_and_port, registry.split(","))):
        return []
    return [field.invalid(at, registry, "must be a host:port pair or multiple pairs separated by commas")]


def _validate_quobyte_tenant(tenant: str, at: str) -> list[Cause]:
    return [field.too_long(at, MAX_QUOBYTE_TENANT_CHARS)] if len(tenant) > MAX_QUOBYTE_TENANT_CHARS else []


def _validate_azure_disk(source: Object, at: str) -> list[Cause]:
    uri, form = source.get("diskURI", ""), _AZURE_MANAGED_URI if source.get("kind") == "Managed" else _AZURE_BLOB_URI
    return [] if uri.startswith(form.partition("{")[0]) else [field.not_supported(f"{at}.diskURI", uri, (form,))]


_NAME_REQUIRED = field.required_fields_rule("name")
_NAME_AND_NAMESPACE_REQUIRED = field.required_fields_rule("name", "namespace")

_SHARED_RULES: dict[str, field.ValidationRule] = {  # "{}" stands for the variants in Pods and in PersistentVolumes
    "CephFS{}VolumeSource": field.required_fields_rule("monitors"),
    "CSI{}VolumeSource": lambda source, at: validate_driver_name(source.get("driver", ""), f"{at}.driver"),
    "Flex{}VolumeSource.options": _validate_flex_options,
    "ISCSI{}VolumeSource": _validate_iscsi,
    "ISCSI{}VolumeSource.initiatorName": lambda name, at: _validate_iscsi_name(name, at.removesuffix("Name") + "name"),
    "ISCSI{}VolumeSource.iqn": _validate_iscsi_name,
    "RBD{}VolumeSource": field.required_fields_rule("monitors"),
    "ScaleIO{}VolumeSource": field.required_fields_rule("volumeName"),
    "StorageOS{}VolumeSource": field.required_fields_rule("volumeName"),
    "StorageOS{}VolumeSource.volumeName": field.rule_from_name_check(names.dns_label),
    "StorageOS{}VolumeSource.volumeNamespace": field.rule_from_name_check(names.dns_label),
}
_OTHER_RULES: dict[str, field.ValidationRule] = {
    "AWSElasticBlockStoreVolumeSource.partition": field.range_rule(0, MAX_UNIT_NUMBER),
    "AzureDiskVolumeSource": _validate_azure_disk,
    "AzureDiskVolumeSource.cachingMode": field.enum_rule("None", "ReadOnly", "ReadWrite"),
    "AzureDiskVolumeSource.kind": field.enum_rule("Dedicated", "Managed", "Shared"),
    "AzureFilePersistentVolumeSource.secretNamespace": lambda name, at: [] if name else [field.required(at)],
    "CinderPersistentVolumeSource.secretRef": _NAME_AND_NAMESPACE_REQUIRED,
    "CinderVolumeSource.secretRef": _NAME_REQUIRED,
    "ConfigMapProjection": _NAME_REQUIRED,
    "ConfigMapVolumeSource": _NAME_REQUIRED,
    "ConfigMapVolumeSource.defaultMode": _validate_file_mode,
    "CSIPersistentVolumeSource.controllerExpandSecretRef": _validate_secret_reference,
    "CSIPersistentVolumeSource.controllerPublishSecretRef": _validate_secret_reference,
    "CSIPersistentVolumeSource.nodeExpandSecretRef": _validate_secret_reference,
    "CSIPersistentVolumeSource.nodePublishSecretRef": _validate_secret_reference,
    "CSIVolumeSource.nodePublishSecretRef": lambda reference, at: field.validate_required_name(
        f"{at}.name", reference.get("name"), names.dns_subdomain
    ),
    "DownwardAPIVolumeFile.mode": _validate_file_mode,
    "DownwardAPIVolumeFile.path": validate_file_path,
    "DownwardAPIVolumeSource.defaultMode": _validate_file_mode,
    "EphemeralVolumeSource": field.required_fields_rule("volumeClaimTemplate"),
    "FCVolumeSource": _validate_fibre_channel,
    "FlockerVolumeSource": _validate_flocker,
    "GCEPersistentDiskVolumeSource.partition": field.range_rule(0, MAX_UNIT_NUMBER),
    "GitRepoVolumeSource.directory": validate_relative_path,
    "GlusterfsPersistentVolumeSource.endpointsNamespace": field.rule_from_name_check(names.dns_label),
    "HostPathVolumeSource.path": validate_path_no_backsteps,
    "HostPathVolumeSource.type": field.enum_rule(*_HOST_PATH_TYPES),
    "ImageVolumeSource.pullPolicy": field.enum_rule("Always", "IfNotPresent", "Never"),
    "ISCSIPersistentVolumeSource.iqn": lambda name, at: _validate_iscsi_name(name, at, hint=""),
    "ISCSIPersistentVolumeSource.secretRef": _NAME_REQUIRED,
    "KeyToPath.mode": _validate_file_mode,
    "KeyToPath.path": validate_file_path,
    "LocalVolumeSource.path": validate_path_no_backsteps,
    "NFSVolumeSource": lambda source, at: _validate_absolute_path(source.get("path", ""), f"{at}.path"),
    "ProjectedVolumeSource.defaultMode": _validate_file_mode,
    "QuobyteVolumeSource.registry": _validate_quobyte_registry,
    "QuobyteVolumeSource.tenant": _validate_quobyte_tenant,
    "SecretProjection": _NAME_REQUIRED,
    "SecretVolumeSource": field.required_fields_rule("secretName"),
    "SecretVolumeSource.defaultMode": _validate_file_mode,
    "ServiceAccountTokenProjection.expirationSeconds": validate_token_lifetime,
    "ServiceAccountTokenProjection.path": validate_file_path,
    "StorageOSPersistentVolumeSource.secretRef": _NAME_AND_NAMESPACE_REQUIRED,
    "StorageOSVolumeSource.secretRef": _NAME_REQUIRED,
}
VOLUME_SOURCE_RULES = {
    f"core.{key.format(variant)}": rule
    for key, rule in (_SHARED_RULES | _OTHER_RULES).items()
    for variant in ("", "Persistent")
}
