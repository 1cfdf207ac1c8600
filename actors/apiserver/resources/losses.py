"""Finds the stored data that a cluster would hide or drop after a downgrade of its Kubernetes version.

The status of most objects is not data, because their controllers compute it again.
"""

from collections.abc import Iterator, Mapping
from typing import Any

import orjson

from kubus.actors.apiserver.resources import schema
from kubus.actors.apiserver.resources.registry import REGISTRY, build_registry
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema.gated_fields import drop_disabled_fields
from kubus.actors.apiserver.resources.schema.shapes import DecodeReport
from kubus.api import features
from kubus.api.config import ClusterConfig
from kubus.api.features.fields import drop_disabled
from kubus.api.meta import Object, deep_copy

# Fields that a newer version sets by default, with values that describe the behaviour of the older versions.
_NEUTRAL_DEFAULTS = (
    ("spec.updateStrategy.rollingUpdate.maxUnavailable", 1),
    ("spec.preventPodSchedulingIfMissing", False),
)


def find_losses(objects: Mapping[bytes, bytes], config: ClusterConfig) -> list[str]:
    """Describe each stored object that a cluster with this config would not serve, or would serve only in part."""
    losses = []
    with features.using(config.feature_set):
        served = {resource.storage_prefix for resource in build_registry(config.network)}
        stored_resources = [resource for resource in REGISTRY if resource.conversion is None]
        for key, value in sorted(objects.items()):
            resource = next(
                (resource for resource in stored_resources if key.startswith(resource.storage_prefix)), None
            )
            if resource is None:  # a custom resource
                continue
            obj, name = orjson.loads(value), f"{resource.kind} {key.removeprefix(resource.storage_prefix).decode()}"
            if resource.storage_prefix not in served:
                losses += [] if _is_maintained_by_cluster(obj) else [name]
            elif fields := _lost_fields(resource, obj):
                losses.append(f"{name}: {', '.join(fields)}")
    return losses


def _is_maintained_by_cluster(obj: Object) -> bool:
    kind, spec = obj["kind"], obj.get("spec") or {}
    return (
        (kind == "IPAddress" and (spec.get("parentRef") or {}).get("resource") == "services")
        or (kind == "ServiceCIDR" and obj["metadata"]["name"] == "kubernetes")
        or (kind == "ClusterTrustBundle" and spec.get("signerName") == "kubernetes.io/kube-apiserver-serving")
    )


def _lost_fields(resource: Resource, obj: Object) -> list[str]:
    if resource.kind != "ResourceClaim":  # whose status records the allocation
        obj.pop("status", None)
    shape, report = schema.schema_for_kind(resource.api_version, resource.kind), DecodeReport()
    known = shape.check_and_normalize(obj, "", resource.kind, report) if shape else obj
    kept = deep_copy(known)
    drop_disabled_fields(resource.group_resource, kept, None)
    drop_disabled(resource.group_resource, kept)
    return [*report.unknown, *_changed_paths(known, kept, "")]


def _changed_paths(before: Any, after: Any, path: str) -> Iterator[str]:
    if before == after or (path, before) in _NEUTRAL_DEFAULTS:
        return
    if isinstance(before, dict) and isinstance(after, dict):
        for name, value in before.items():
            yield from _changed_paths(value, after.get(name), f"{path}.{name}".removeprefix("."))
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for index, item in enumerate(before):
            yield from _changed_paths(item, after[index], f"{path}[{index}]")
    else:
        yield path
