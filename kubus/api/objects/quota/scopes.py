"""Match objects against the scopes of a ResourceQuota.

`scopes` and `scopeSelector` form one list of requirements, all of which must match. VolumeAttributesClass applies to
PersistentVolumeClaims, and all other scopes apply to Pods. A scoped quota never matches any other kind.
"""

from collections.abc import Mapping
from typing import Any

from kubus.api.objects.qos import BEST_EFFORT, qos_class
from kubus.api.selectors import from_match
from kubus.runtime.objects import ReadOnlyObject


def requirements(quota: ReadOnlyObject) -> list[Mapping[str, Any]]:
    """Return a quota's scope requirements, each with `scopeName`, `operator` and optional `values`."""
    spec = quota.get("spec") or {}
    plain = [{"scopeName": scope, "operator": "Exists"} for scope in spec.get("scopes") or ()]
    return plain + list((spec.get("scopeSelector") or {}).get("matchExpressions") or ())


def matches(requirement: ReadOnlyObject, group_resource: str, obj: ReadOnlyObject) -> bool:
    """Return whether an object matches one scope requirement."""
    scope = requirement["scopeName"]
    if group_resource == "pods":
        return _pod_matches_scope(requirement, scope, obj)
    if group_resource == "persistentvolumeclaims" and scope == "VolumeAttributesClass":
        names = _volume_attributes_classes(obj)
        if requirement.get("operator") == "Exists":
            return bool(names)
        return any(_matches_scope_value(requirement, name) for name in names or [""])
    return False


def is_best_effort(pod: ReadOnlyObject) -> bool:
    """Return whether a Pod has no CPU or memory requests or limits."""
    return qos_class(pod.get("spec") or {}) == BEST_EFFORT


def _pod_matches_scope(requirement: ReadOnlyObject, scope: str, pod: ReadOnlyObject) -> bool:
    spec = pod.get("spec") or {}
    if scope in ("Terminating", "NotTerminating"):
        deadline = spec.get("activeDeadlineSeconds")
        return (deadline is not None and deadline >= 0) == (scope == "Terminating")
    if scope in ("BestEffort", "NotBestEffort"):
        return is_best_effort(pod) == (scope == "BestEffort")
    if scope == "PriorityClass":
        name = spec.get("priorityClassName") or ""
        return bool(name) if requirement.get("operator") == "Exists" else _matches_scope_value(requirement, name)
    return scope == "CrossNamespacePodAffinity" and _has_cross_namespace_affinity(spec.get("affinity") or {})


def _matches_scope_value(requirement: ReadOnlyObject, value: str) -> bool:
    """Return whether a value, such as a PriorityClass name, satisfies a quota scope requirement. "" means unset."""
    scope = requirement["scopeName"]
    expression = {"key": scope, "operator": requirement.get("operator"), "values": requirement.get("values")}
    return from_match(None, [expression]).matches({scope: value} if value else {})


def _has_cross_namespace_affinity(affinity: ReadOnlyObject) -> bool:
    for side in ("podAffinity", "podAntiAffinity"):
        rules = affinity.get(side) or {}
        terms = list(rules.get("requiredDuringSchedulingIgnoredDuringExecution") or ())
        for weighted in rules.get("preferredDuringSchedulingIgnoredDuringExecution") or ():
            terms.append(weighted.get("podAffinityTerm") or {})
        if any(term.get("namespaces") or term.get("namespaceSelector") is not None for term in terms):
            return True
    return False


def _volume_attributes_classes(claim: ReadOnlyObject) -> list[str]:
    spec, status = claim.get("spec") or {}, claim.get("status") or {}
    named = (
        spec.get("volumeAttributesClassName"),
        status.get("currentVolumeAttributesClassName"),
        (status.get("modifyVolumeStatus") or {}).get("targetVolumeAttributesClassName"),
    )
    return [name for name in named if name]
