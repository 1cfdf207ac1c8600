"""Admission plugins that control how a Pod's containers are run.

RuntimeClass applies the overhead and scheduling constraints of a Pod's RuntimeClass. AlwaysPullImages (disabled by
default) stops Pods from using cached images without credentials. NodeDeclaredFeatureValidator denies a resize that
the Pod's kubelet would ignore, and PodResizeValidator one that it would report as infeasible.
"""

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.plugins.tolerations import merge_tolerations
from kubus.actors.apiserver.admission.pod_security.findings import iter_containers
from kubus.api import features
from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.api.objects import declared_features
from kubus.api.objects.effective_resources import effective_requests, integer_amounts
from kubus.api.objects.qos import COMPUTE


def force_image_pulls(attrs: AdmissionAttributes, pod: Object, old: Object | None) -> None:
    """Set imagePullPolicy to Always on each container of a Pod, unless the old Pod already used its image."""
    spec = pod["spec"]
    known = {one.get("image") for one in iter_containers(old["spec"] if old else {})}
    for container in iter_containers(spec):
        if container.get("image") not in known:
            container["imagePullPolicy"] = "Always"
    for volume in spec.get("volumes") or () if old is None else ():
        if volume.get("image"):
            volume["image"]["pullPolicy"] = "Always"


def check_node_supports_resize(attrs: AdmissionAttributes, pod: Object, old: Object) -> None:
    name, required = pod["spec"].get("nodeName"), declared_features.required_for_resize(pod["spec"], old["spec"])
    if not name or not required:
        return
    declared = (_get_node(attrs, name).get("status") or {}).get("declaredFeatures") or ()
    if missing := ", ".join(feature for feature in required if feature not in declared):
        raise attrs.forbidden(f'pod update requires features {missing} which are not available on node "{name}"')


def check_resize_is_feasible(attrs: AdmissionAttributes, pod: Object, old: Object) -> None:
    name = pod["spec"].get("nodeName")
    if not name or pod["spec"] == old["spec"] or not features.enabled("PodResizeValidator"):
        return
    node = _get_node(attrs, name)
    if (system := (node["metadata"].get("labels") or {}).get("kubernetes.io/os", "linux")) != "linux":
        reason = f'pod resize is only supported on linux nodes, node "{name}" is "{system}"'
        raise _infeasible_resize_error(attrs, "UnsupportedPlatform", reason)
    requests = effective_requests(pod["spec"], integer_amounts)
    allocatable = integer_amounts((node.get("status") or {}).get("allocatable"))
    exceeded = "; ".join(
        f"{resource}, requested: {requests[resource]}, allocatable: {allocatable.get(resource, 0)}"
        for resource in COMPUTE
        if requests.get(resource, 0) > allocatable.get(resource, 0)
    )
    if exceeded and requests != effective_requests(old["spec"], integer_amounts):
        reason = f"node didn't have enough allocatable resources: {exceeded}"
        raise _infeasible_resize_error(attrs, "NodeCapacity", reason)


def _infeasible_resize_error(attrs: AdmissionAttributes, cause: str, reason: str) -> ApiError:
    error = attrs.forbidden(reason)
    error.details["causes"] = [{"reason": cause}]
    return error


def _get_node(attrs: AdmissionAttributes, name: str) -> Object:
    node = attrs.deps.cache.get_content(b"/registry/nodes/", name)
    if not node:
        raise attrs.forbidden(f'node "{name}" not found')
    return node


RUNTIME_CLASSES_PREFIX = b"/registry/node.k8s.io/runtimeclasses/"


def apply_runtime_class(attrs: AdmissionAttributes, pod: Object, _: None) -> None:
    """Copy the overhead, node selector and tolerations from the Pod's RuntimeClass."""
    spec = pod["spec"]
    name = spec.get("runtimeClassName")
    if not name:
        if spec.get("overhead"):
            raise attrs.forbidden("pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead")
        return
    entry = attrs.deps.cache.get(RUNTIME_CLASSES_PREFIX, name)
    if entry is None:
        raise attrs.forbidden(f'pod rejected: RuntimeClass "{name}" not found')
    found = entry.content()
    _set_overhead(attrs, spec, (found.get("overhead") or {}).get("podFixed") or {})
    if "scheduling" in found:
        _apply_scheduling_constraints(attrs, spec, found["scheduling"])


def _set_overhead(attrs: AdmissionAttributes, spec: Object, fixed: Object) -> None:
    given = spec.get("overhead")
    if given and given != fixed:
        reason = "Pod's Overhead doesn't match RuntimeClass's defined Overhead"
        if not fixed:
            reason = "Pod Overhead set without corresponding RuntimeClass defined Overhead"
        raise attrs.forbidden(f"pod rejected: {reason}")
    if fixed:
        spec["overhead"] = dict(fixed)


def _apply_scheduling_constraints(attrs: AdmissionAttributes, spec: Object, scheduling: Object) -> None:
    wanted = scheduling.get("nodeSelector") or {}
    present = spec.get("nodeSelector") or {}
    for key, value in wanted.items():
        if present.get(key, value) != value:
            raise attrs.forbidden(f"conflict: runtimeClass.scheduling.nodeSelector[{key}] = {value}; pod.spec."
                                  f"nodeSelector[{key}] = {present[key]}")  # fmt: skip
    if wanted:
        spec["nodeSelector"] = present | wanted
    if tolerations := merge_tolerations(spec.get("tolerations") or (), scheduling.get("tolerations") or ()):
        spec["tolerations"] = tolerations
