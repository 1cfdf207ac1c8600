"""Defaulting and validation for Pod-level resources (`spec.resources`, KEP-2837)."""

from kubus.actors.apiserver.resources.kinds.pods import resource_lists
from kubus.actors.apiserver.resources.validation import field
from kubus.api import features
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.objects.quota.amounts import Amounts, amounts, to_resource_list
from kubus.api.objects.quota.pod_resources import pod_limits, pod_requests
from kubus.api.quantity import parse_quantity

_CONTAINER_LISTS = ("initContainers", "containers")


def default_pod_level_resources(spec: Object) -> None:
    """Set missing Pod-level requests and huge page limits from the containers' totals, or requests from Pod limits."""
    resources = spec.get("resources") or {}
    if not resources.get("limits") and not resources.get("requests"):
        return
    requests = resources.get("requests") or {}
    try:
        total_requests, total_limits = to_resource_list(_container_requests(spec)), _container_huge_pages(spec)
    except ValueError:
        return  # validation reports the invalid quantity
    limits = {name: str(total) for name, total in total_limits.items() if name not in requests}
    if limits := limits | (resources.get("limits") or {}):
        totals = {name: total for name, total in total_requests.items() if name in ("cpu", "memory")}
        supported = {name: limit for name, limit in limits.items() if _is_pod_level_resource(name)}
        resources["limits"], resources["requests"] = limits, supported | totals | requests


def complete_pod_level_resources(spec: Object) -> None:
    """Default the resources of an admitted Pod. It also gets each limit that all of its containers have."""
    resources = spec.get("resources") or {}
    if not resources.get("limits") and not resources.get("requests"):
        return
    default_pod_level_resources(spec)
    containers = [container for kind in _CONTAINER_LISTS for container in spec.get(kind) or ()]
    own_limits = [(container.get("resources") or {}).get("limits") or {} for container in containers]
    try:
        totals = to_resource_list(_container_requests(spec))
        requests = {name: totals[name] for name in ("cpu", "memory") if name in totals} | resources.get("requests", {})
        total_limits = to_resource_list(pod_limits({"spec": {kind: spec.get(kind) for kind in _CONTAINER_LISTS}}))
        limits = {
            name: max(total, requests[name], key=parse_quantity)
            for name, total in total_limits.items()
            if name in requests and all(name in own for own in own_limits)
        }
    except ValueError:
        return  # validation reports the invalid quantity
    resources["requests"] = requests
    if limits:
        resources["limits"] = limits | resources.get("limits", {})


def _container_huge_pages(spec: Object) -> Amounts:
    limits = pod_limits({"spec": {kind: spec.get(kind) for kind in _CONTAINER_LISTS}})
    return {name: total for name, total in limits.items() if name.startswith(resource_lists.HUGE_PAGES_PREFIX)}


def validate_pod_level_resources(spec: Object, path: str) -> list[Cause]:
    resources = spec.get("resources")
    if not resources:
        return []
    causes = []
    if resources.get("claims"):
        causes.append(field.forbidden(f"{path}.claims", "claims may not be set for Resources at pod-level"))
    claims = [claim.get("name", "") for claim in spec.get("resourceClaims") or ()]
    causes += resource_lists.validate_requirements(resources, path, claims, _validate_resource_name)
    try:
        return causes + _validate_container_sums_fit_pod_resources(spec, resources, path)
    except ValueError:
        return causes  # container validation reports the invalid quantity


def _validate_container_sums_fit_pod_resources(spec: Object, resources: Object, path: str) -> list[Cause]:
    causes = []
    requested = _container_requests(spec)
    missing = {} if features.enabled("OptionalPodLevelRequests") else dict.fromkeys(requested, "0")
    for name, whole in amounts(missing | (resources.get("requests") or {})).items():
        if name in requested and requested[name].value > whole.value:
            detail = f"must be greater than or equal to aggregate container requests of {requested[name]}"
            causes.append(field.invalid(f"{path}.requests[{name}]", str(whole), detail))
    bounds = amounts(resources.get("limits"))
    for name, total in _container_huge_pages(spec).items():
        if name in bounds and total.value > bounds[name].value:
            detail = f"must be greater than or equal to aggregate container limits of {total}"
            causes.append(field.invalid(f"{path}.limits[{name}]", str(bounds[name]), detail))
    for i, container in enumerate(spec.get("containers") or ()):
        for name, own in amounts((container.get("resources") or {}).get("limits")).items():
            if name in bounds and own.value > bounds[name].value:
                at = f"{path}.containers[{i}][{name}].limits"
                causes.append(
                    field.invalid(at, str(own), f"must be less than or equal to pod limits of {bounds[name]}")
                )
    return causes


def _container_requests(spec: Object) -> Amounts:
    """Return the effective requests of the containers, excluding Pod overhead."""
    return pod_requests({"spec": {kind: spec.get(kind) for kind in _CONTAINER_LISTS}})


def _is_pod_level_resource(name: str) -> bool:
    return name in ("cpu", "memory") or name.startswith("hugepages-")


def _validate_resource_name(name: str, path: str) -> list[Cause]:
    causes = resource_lists.validate_resource_name(name, path)
    if causes or _is_pod_level_resource(name):
        return causes
    return [field.not_supported(path, name, ("cpu", "hugepages-", "memory"))]
