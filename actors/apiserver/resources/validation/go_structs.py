"""Format API objects for error messages as kube-apiserver formats its internal Go structs.

The internal types have no JSON tags. A message therefore shows their Go field names in the order of declaration,
including the fields that are not set. The Protobuf definitions give the fields and their zero values, and the tables
below list where the internal types deviate from them. Types are named as in `protobuf.catalog`.
"""

import re
from collections.abc import Iterator
from itertools import islice
from typing import Any

import orjson

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.serializer.protobuf import catalog
from kubus.api.errors import Cause
from kubus.api.meta import Object

MAX_PARTS = 2000  # fields and list items of a value that are shown; a Pod with ten containers has about 1,000
MAX_TEXT_CHARS = 16_384  # of a formatted struct or a diff; the smallest Pod template needs 2,000
MAX_DIFF_LINES = 400  # between the first and the last change, because matching lines takes more than quadratic time
_CONTEXT_LINES = 3

_TAGGED_PACKAGE = "meta_v1."  # these types have no internal form, and keep their JSON names
_TYPES_WITHOUT_VERSIONS = (_TAGGED_PACKAGE, "apiextensions_v1.", "core_v1.PersistentVolumeSource")
_ZERO_VALUES = {"string": "", "bool": False, "int32": 0, "int64": 0, "double": 0, "Quantity": "0", "IntOrString": 0}
_INITIALISM_PATTERN = re.compile(
    r"(api|aws|cel|csi|dns|fc|fs|gce|gmsa|grpc|http|ip|iqn|iscsi|nfs|os|pd|rbd|se|ssl|tcp|tls|tty|uid|url)(?![a-z])|."
)
_GO_NAMES = {  # by JSON name, or by the start of the type name and the JSON name
    "cephfs": "CephFS", "chapAuthDiscovery": "DiscoveryCHAPAuth", "chapAuthSession": "SessionCHAPAuth",
    "diskURI": "DataDiskURI", "storageos": "StorageOS", "wwids": "WWIDs", "Glusterfs.endpoints": "EndpointsName",
    "PhotonPersistentDisk.pdID": "PdID",
    "RBD.image": "RBDImage", "RBD.monitors": "CephMonitors", "RBD.pool": "RBDPool", "RBD.user": "RadosUser",
    "DeviceAttribute.bool": "BoolValue", "DeviceAttribute.int": "IntValue", "DeviceAttribute.string": "StringValue",
    "DeviceAttribute.version": "VersionValue",
}  # fmt: skip
# The internal PodSpec keeps these fields in its security context.
_HOST_NAMESPACE_FIELDS = ("HostNetwork", "HostPID", "HostIPC", "ShareProcessNamespace", "HostUsers")
# The first fields of the types that do not declare them in the order of their Protobuf numbers.
_FIELD_ORDERS = {
    "ClusterTrustBundleProjection": "name signerName labelSelector optional",
    "Container": """name image command args workingDir ports envFrom env resources resizePolicy restartPolicy
        restartPolicyRules volumeMounts volumeDevices livenessProbe readinessProbe startupProbe lifecycle
        terminationMessagePath terminationMessagePolicy""",
    "ISCSIVolumeSource": """targetPortal iqn lun iscsiInterface fsType readOnly portals chapAuthDiscovery
        chapAuthSession""",
    "meta_v1.OwnerReference": "apiVersion",
    "PersistentVolumeClaimSpec": "accessModes selector",
    "PersistentVolumeSource": """gcePersistentDisk awsElasticBlockStore hostPath glusterfs nfs rbd quobyte iscsi
        flexVolume""",
    "PodSecurityContext": """seLinuxOptions windowsOptions runAsUser runAsGroup runAsNonRoot supplementalGroups
        supplementalGroupsPolicy fsGroup fsGroupChangePolicy""",
    "PodSpec": """volumes initContainers containers ephemeralContainers restartPolicy terminationGracePeriodSeconds
        activeDeadlineSeconds dnsPolicy nodeSelector serviceAccountName automountServiceAccountToken nodeName
        securityContext imagePullSecrets hostname subdomain setHostnameAsFQDN affinity schedulerName tolerations
        hostAliases priorityClassName priority preemptionPolicy dnsConfig readinessGates runtimeClassName overhead""",
    "SecurityContext": "capabilities privileged seLinuxOptions windowsOptions runAsUser runAsGroup",
    "ServicePort": "name protocol appProtocol",
    "VolumeMount": "name readOnly recursiveReadOnly",
    "VolumeSource": """hostPath emptyDir gcePersistentDisk awsElasticBlockStore gitRepo secret nfs iscsi glusterfs
        persistentVolumeClaim rbd quobyte flexVolume cinder cephfs flocker downwardAPI fc azureFile configMap
        vsphereVolume azureDisk photonPersistentDisk projected""",
}
_FIELD_ORDERS["EphemeralContainerCommon"] = _FIELD_ORDERS["Container"]
_FIELD_ORDERS["ISCSIPersistentVolumeSource"] = _FIELD_ORDERS["ISCSIVolumeSource"]


def format_struct(value: Any, type_name: str) -> field.Formatted:
    """Format a struct, a list of structs or None as the value of a field error."""
    return field.Formatted(_truncate(_to_json(value, type_name)))


def format_field(holder: Object, type_name: str, name: str) -> Any:
    """Return a field of a struct, or the field's zero value, as the value of a field error."""
    declared = next(member for member in _declared_fields(type_name) if member.name == name)
    value = _value_or_zero(holder, declared)
    return format_struct(value, declared.kind) if "." in declared.kind and not declared.is_map else value


def validate_immutable_fields(
    holder: Object, old: Object, type_name: str, names: tuple[str, ...], prefix: str = ""
) -> list[Cause]:
    """Return an error for each of a struct's fields in `names` that changed. `prefix` starts their paths."""
    changed = (name for name in names if holder.get(name) != old.get(name))
    return [field.immutable(prefix + name, format_field(holder, type_name, name)) for name in changed]


def format_diff(old: Object, new: Object, type_name: str) -> str:
    """Return the unified diff of two structs. If the changes are far apart, return only the first ones."""
    import difflib  # imported lazily, because few requests fail in this way

    before, after = (_indented_lines(value, type_name) for value in (old, new))
    start = _common_prefix_length(before, after)
    end = _common_prefix_length(before[::-1], after[::-1])
    if max(len(before), len(after)) - start - end > MAX_DIFF_LINES:
        before, after = before[: start + MAX_DIFF_LINES], after[: start + MAX_DIFF_LINES]
    hunks = islice(difflib.unified_diff(before, after, n=_CONTEXT_LINES), 2, None)  # without the two file names
    return _truncate("".join(hunks))


def _common_prefix_length(left: list[str], right: list[str]) -> int:
    shortest = min(len(left), len(right))
    return next((i for i in range(shortest) if left[i] != right[i]), shortest)


def _indented_lines(value: Object, type_name: str) -> list[str]:
    """Return the lines of a struct in JSON, indented by one space for each level."""
    lines = _to_json(value, type_name, orjson.OPT_INDENT_2).split("\n")[: 2 * MAX_PARTS]
    return [line[(len(line) - len(line.lstrip(" "))) // 2 :] + "\n" for line in lines]


def _truncate(text: str) -> str:
    return text if len(text) <= MAX_TEXT_CHARS else text[:MAX_TEXT_CHARS] + "..."


def _to_json(value: Any, type_name: str, option: int = 0) -> str:
    return field.go_json(_to_internal(field.truncate_value(value, iter(range(MAX_PARTS))), type_name), option)


def _to_internal(value: Any, type_name: str) -> Any:
    if type(value) is list:
        return [_to_internal(item, type_name) for item in value]
    if type_name == "FieldsV1":
        return orjson.loads(orjson.dumps(value, option=orjson.OPT_SORT_KEYS))
    if type_name == "Time" and value == "0001-01-01T00:00:00Z":
        return None
    if type(value) is not dict or "." not in type_name:
        return value
    is_tagged, struct = type_name.startswith(_TAGGED_PACKAGE), dict[str, Any]()
    for declared in _fields_in_current_version(type_name):
        part = _value_or_zero(value, declared)
        if declared.is_map and part:
            part = {key: _to_internal(part[key], declared.kind) for key in sorted(part)}
        else:
            part = _to_internal(part, declared.kind)
        if declared.kind == "meta_v1.ObjectMeta":  # embedded
            struct |= part or {}
        elif not is_tagged:
            struct[go_name(declared.name, type_name)] = part
        elif declared.name in value or declared.name in ("key", "operator"):
            struct[declared.name] = part
    if type_name == "core_v1.PodSpec":
        del struct["ServiceAccount"]
        namespaces = {name: struct.pop(name) for name in _HOST_NAMESPACE_FIELDS}
        struct["SecurityContext"] = namespaces | (struct["SecurityContext"] or {})
    return struct


def _value_or_zero(holder: Object, declared: catalog.Field) -> Any:
    value = holder.get(declared.name)
    if value is not None or declared.is_pointer or declared.is_repeated or declared.is_map:
        return value
    return {} if "." in declared.kind else _ZERO_VALUES.get(declared.kind)


def _fields_in_current_version(type_name: str) -> list[catalog.Field]:
    """Return the fields of a type in the cluster's version. The Protobuf definitions have those of all versions."""
    if type_name.startswith(_TYPES_WITHOUT_VERSIONS):
        return [*_declared_fields(type_name)]
    shape = schema.current().schema_for_definition("io.k8s.api." + type_name.replace("_", ".")).resolve_fields()
    return [declared for declared in _declared_fields(type_name) if declared.name in shape.fields]


def _declared_fields(type_name: str) -> Iterator[catalog.Field]:
    """Yield the fields of a type in the order of their declaration, including those of embedded types."""
    message = catalog.find_message(type_name)
    assert message is not None, type_name
    by_name = {message.fields[number].name: message.fields[number] for number in sorted(message.fields)}
    order = _FIELD_ORDERS.get(type_name.removeprefix("core_v1."), "").split()
    first = [by_name.pop(name) for name in order if name in by_name]
    for declared in (*first, *by_name.values()):
        yield from _declared_fields(declared.kind) if declared.is_inline else (declared,)


def go_name(name: str, type_name: str = "") -> str:
    """Return the Go name of a field, such as HTTPGet for httpGet."""
    family = type_name.partition(".")[2].removesuffix("VolumeSource").removesuffix("Persistent")
    irregular = _GO_NAMES.get(f"{family}.{name}") or _GO_NAMES.get(name)
    return irregular or _INITIALISM_PATTERN.sub(lambda start: start[0].upper(), name, count=1)
