"""The scale subresource of Deployments, ReplicaSets, ReplicationControllers, StatefulSets and custom resources."""

from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.validation import field
from kubus.api import errors
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.selectors import format_selector

UNSET_REPLICAS = -(2**31)  # what a patch of the Scale sees in Kubernetes if a custom object has no replica count


def to_scale(resource: Resource, obj: Object, default_replicas: int | None = None) -> Object:
    """Return the autoscaling/v1 Scale of an object. Only a custom object can lack its replica count."""
    if resource.custom is not None and resource.custom.scale is not None:
        return resource.custom.scale.to_scale(obj, default_replicas)
    metadata, spec, status = obj["metadata"], obj.get("spec") or {}, obj.get("status") or {}
    kept = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")
    return {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {name: metadata[name] for name in kept if name in metadata},
        "spec": {"replicas": spec.get("replicas", 0)},
        "status": {"replicas": status.get("replicas", 0), "selector": format_selector(spec.get("selector"))},
    }


def apply_scale(resource: Resource, obj: Object, scale: Object) -> Object:
    """Return a shallow copy of a workload object with the replica count of a Scale. Raises ApiError (Invalid)."""
    if resource.custom is not None and resource.custom.scale is not None:
        return resource.custom.scale.apply_scale(obj, scale)
    metadata, replicas = scale.get("metadata") or {}, (scale.get("spec") or {}).get("replicas", 0)
    causes: list[Cause] = field.non_negative("spec.replicas", replicas)
    if causes:
        raise errors.invalid("Scale", obj["metadata"]["name"], causes, group="autoscaling")
    changed = {**obj, "spec": {**obj["spec"], "replicas": replicas}, "metadata": dict(obj["metadata"])}
    for name in ("resourceVersion", "uid"):
        if metadata.get(name):
            changed["metadata"][name] = metadata[name]
    return changed
