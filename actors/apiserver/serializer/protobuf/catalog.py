"""Protobuf message definitions, loaded from `protos/` on first use.

`tests/tools/apigen` generates the files, except `openapi_v2.proto`. They have the fields of all supported versions.

The files give each field's number, JSON name and type, like the `protobuf` tags of the Kubernetes Go types. `optional`
marks a Go pointer, whose zero value is kept. Other zero values mean that the field is absent. `(inline)` marks a
message whose fields belong to the enclosing object, and `(list)` one that only wraps a list. `(either)` marks a union,
in which the non-boolean field wins if both are set.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

_DIRECTORY = Path(__file__).with_name("protos")
_MESSAGE_PATTERN = re.compile(r"^message (\w+) \{$", re.MULTILINE)
_FIELD_PATTERN = re.compile(
    r"^  (optional |repeated )?(?:map<(?P<key>\w+), (?P<value>[\w.]+)>|(?P<type>[\w.]+)) "
    r"(?P<name>[\w$-]+) = (?P<number>\d+)(?: \[\((?P<mark>\w+)\) = true\])?;$"
)
SCALARS = frozenset({"string", "bool", "int32", "int64", "uint32", "double", "bytes"})
# Messages with a custom JSON form, which `wire` handles individually.
SPECIAL_MESSAGES = frozenset(
    {"Time", "MicroTime", "Quantity", "IntOrString", "RawExtension", "FieldsV1", "Duration", "JSON"}
)
# Messages whose values usually repeat in many objects, such as the Pods of a Deployment. The encoder and the decoder
# cache their results. A recursive message must be in this set.
SHARED_MESSAGES = frozenset(
    {"apiextensions_v1.JSONSchemaProps", "authorization_v1.ConditionsAwareDecision", "meta_v1.OwnerReference"}
    | {
        f"core_v1.{name}"
        for name in (
            "Affinity", "ConfigMapVolumeSource", "ContainerPort", "ContainerUser", "EnvFromSource", "EnvVar",
            "Lifecycle", "PodSecurityContext", "Probe", "ProjectedVolumeSource", "ResourceRequirements",
            "SecretVolumeSource", "SecurityContext", "Toleration", "TopologySpreadConstraint",
        )
    }
)  # fmt: skip
SHARED_CACHE_SIZE = 1024  # cached values of SHARED_MESSAGES; enough for the templates of about 100 workloads
MAX_SHARED_BYTES = 4096  # a longer value is not cached, which limits the size of those caches

_GROUPS = frozenset(
    {"", "apps", "autoscaling", "batch", "flowcontrol.apiserver.k8s.io", "policy", "rbac.authorization.k8s.io"}
) | {
    f"{name}.k8s.io"
    for name in (
        "admissionregistration", "apiextensions", "apiregistration", "authentication", "authorization", "certificates",
        "coordination", "discovery", "events", "meta", "networking", "node", "resource", "scheduling", "storage",
        "storagemigration",
    )
}  # fmt: skip
_META_KINDS = frozenset(
    {"APIGroup", "APIGroupList", "APIResourceList", "APIVersions", "DeleteOptions", "Status", "WatchEvent"}
)


@dataclass(frozen=True, slots=True)
class Field:
    """A field of a Protobuf message. `kind` is its type, or for a map the type of its values.

    The type is a scalar, one of SPECIAL_MESSAGES, or `package.Message`.
    """

    name: str
    kind: str
    is_pointer: bool = False
    is_repeated: bool = False
    is_map: bool = False
    is_inline: bool = False


@dataclass(frozen=True, slots=True)
class Message:
    fields: Mapping[int, Field]
    is_list: bool = False
    is_either: bool = False


def package_for_api_version(api_version: str) -> str:
    """Return the Protobuf package of an API version, such as core_v1 for `v1`.

    Return "" for groups that are not built in, because their kinds may reuse built-in names.
    """
    group, _, version = api_version.rpartition("/")
    first = group.partition(".")[0]
    if group not in _GROUPS:
        return ""
    return f"{first or 'core'}_{version}"


def message_name_for_kind(api_version: str, kind: str) -> str:
    """Return the full message name of a kind. Kinds from meta.k8s.io, such as Status, are valid in every API group."""
    return f"{'meta_v1' if kind in _META_KINDS else package_for_api_version(api_version)}.{kind}"


def find_message(name: str) -> Message | None:
    """Return the message named `package.Name`, or None if it does not exist."""
    package, _, message = name.rpartition(".")
    return _parse_message(package, message) if package in _known_packages() and message in _sources(package) else None


@cache
def _known_packages() -> frozenset[str]:
    return frozenset(file.stem for file in _DIRECTORY.glob("*.proto"))


@cache
def _sources(package: str) -> dict[str, str]:
    """Return the text that follows the first line of each message, by name."""
    _, *parts = _MESSAGE_PATTERN.split((_DIRECTORY / f"{package}.proto").read_text())
    return dict(zip(parts[::2], parts[1::2], strict=True))


@cache
def _parse_message(package: str, name: str) -> Message:
    matches = list(filter(None, map(_FIELD_PATTERN.match, _sources(package)[name].splitlines())))
    marks = {match["mark"] for match in matches}
    fields = {int(match["number"]): _parse_field(match, package) for match in matches}
    return Message(fields, "list" in marks, "either" in marks)


def _parse_field(match: re.Match[str], package: str) -> Field:
    kind = match["value"] or match["type"]
    if kind not in SCALARS and kind not in SPECIAL_MESSAGES and "." not in kind:
        kind = f"{package}.{kind}"
    return Field(
        name=match["name"],
        kind=kind,
        is_pointer=match[1] == "optional ",
        is_repeated=match[1] == "repeated ",
        is_map=match["key"] is not None,
        is_inline=match["mark"] == "inline",
    )
