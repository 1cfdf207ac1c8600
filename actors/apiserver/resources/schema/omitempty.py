"""Determine which fields are dropped when empty, which matches the `omitempty` tags of the upstream Go types.

Optional lists, maps and scalars are dropped, except those in ALWAYS_SERIALIZED_FIELDS.
Structs and Go pointers are always kept,
as in `emptyDir: {}` and `optional: false`. OpenAPI schemas do not show which scalars are pointers, so the Protobuf
definitions supply that.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from kubus.actors.apiserver.serializer.protobuf import catalog

_SCALAR_TYPES = frozenset({"string", "bool", "int32", "int64", "double", "bytes"})

ALWAYS_SERIALIZED_FIELDS: Mapping[str, frozenset[str]] = {
    name: frozenset(fields)
    for name, fields in {
        "io.k8s.api.apps.v1.StatefulSetOrdinals": ("start",),
        "io.k8s.api.apps.v1.StatefulSetStatus": ("availableReplicas",),
        "io.k8s.api.authentication.v1.TokenRequestSpec": ("audiences",),
        "io.k8s.api.autoscaling.v2.HorizontalPodAutoscalerStatus": ("currentMetrics",),
        "io.k8s.api.core.v1.ContainerImage": ("names",),
        "io.k8s.api.core.v1.Event": ("reportingComponent", "reportingInstance"),
        "io.k8s.api.discovery.v1.EndpointSlice": ("endpoints", "ports"),
        "io.k8s.api.flowcontrol.v1.FlowSchemaSpec": ("matchingPrecedence",),
        "io.k8s.api.flowcontrol.v1.QueuingConfiguration": ("handSize", "queueLengthLimit", "queues"),
        "io.k8s.api.flowcontrol.v1.ResourcePolicyRule": ("namespaces",),
        "io.k8s.api.policy.v1.PodDisruptionBudgetStatus": (
            "currentHealthy",
            "desiredHealthy",
            "disruptionsAllowed",
            "expectedPods",
        ),
        "io.k8s.api.rbac.v1.ClusterRole": ("rules",),
        "io.k8s.api.rbac.v1.Role": ("rules",),
        "io.k8s.api.rbac.v1.RoleRef": ("apiGroup",),
        "io.k8s.api.scheduling.v1.PriorityClass": ("value",),
        "io.k8s.api.storage.v1.CSINodeDriver": ("topologyKeys",),
        "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinitionStatus": (
            "conditions",
            "storedVersions",
        ),
    }.items()
}

MAY_BE_EMPTY: Mapping[str, frozenset[str]] = {  # required strings that may be empty
    "io.k8s.api.core.v1.HTTPHeader": frozenset({"value"}),
    "io.k8s.api.core.v1.Sysctl": frozenset({"value"}),
    "io.k8s.api.storage.v1.TokenRequest": frozenset({"audience"}),
}


def omitempty_fields(definition: str, fields: Mapping[str, Any], required: Sequence[str]) -> list[str]:
    """Return the names of a definition's fields that are left out when empty. `fields` are compact types."""
    written = ALWAYS_SERIALIZED_FIELDS.get(definition, frozenset()) | frozenset(required)
    plain = {field.name for field in _protobuf_fields(_protobuf_message_name(definition)) if not field.is_pointer}
    return [
        name
        for name, kind in fields.items()
        if name not in written
        and (kind in _SCALAR_TYPES and name in plain if isinstance(kind, str) else "ref" not in kind)
    ]


def _protobuf_message_name(definition: str) -> str:
    """Return the Protobuf message name for a definition, such as `rbac_v1.Role` for `io.k8s.api.rbac.v1.Role`."""
    *_, group, version, name = definition.rsplit(".", 3)
    return f"{group}_{version}.{name}"


def _protobuf_fields(name: str) -> Iterator[catalog.Field]:
    """Yield the fields of a Protobuf message, including those of inline messages."""
    message = catalog.find_message(name)
    for field in message.fields.values() if message is not None else ():
        if field.is_inline:
            yield from _protobuf_fields(field.kind)
        else:
            yield field
