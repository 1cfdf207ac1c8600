"""Strategies for PodDisruptionBudgets, PriorityClasses, ResourceQuotas, LimitRanges and HorizontalPodAutoscalers."""

from typing import Any

from kubus.actors.apiserver.resources.kinds.pods.placement import validate_preemption_policy
from kubus.actors.apiserver.resources.kinds.pods.resource_lists import is_standard_quota_resource, round_up_quantities
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.kinds.workloads.limit_validation import LIMIT_LISTS, validate_limit_range_item
from kubus.actors.apiserver.resources.kinds.workloads.scaling_rules import (
    validate_metric,
    validate_object_reference,
    validate_scaling_rules,
)
from kubus.actors.apiserver.resources.kinds.workloads.workloads import validate_int_or_percent
from kubus.actors.apiserver.resources.resource import Strategy
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object

_CONFLICTING_SCOPES = ({"BestEffort", "NotBestEffort"}, {"Terminating", "NotTerminating"})
_EXISTS_ONLY_SCOPES = frozenset({"CrossNamespacePodAffinity"}).union(*_CONFLICTING_SCOPES)  # allow no other operator
_QUOTA_SCOPES = _EXISTS_ONLY_SCOPES | {"PriorityClass", "VolumeAttributesClass"}
_COMPUTE_RESOURCES = frozenset({"cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory"})
_POD_QUOTA_RESOURCES = _COMPUTE_RESOURCES | {"pods"}
_RESOURCES_BY_SCOPE = {
    **dict.fromkeys(("Terminating", "NotTerminating", "NotBestEffort", "PriorityClass"), _POD_QUOTA_RESOURCES),
    "CrossNamespacePodAffinity": _POD_QUOTA_RESOURCES,
    "BestEffort": frozenset({"pods"}),
    "VolumeAttributesClass": frozenset({"persistentvolumeclaims", "requests.storage"}),
}


def validate_quota_scopes(spec: Object) -> list[Cause]:
    """Validate the scopes and scopeSelector of a ResourceQuota."""
    hard = sorted(name for name in spec.get("hard") or () if is_standard_quota_resource(name))
    scopes = spec.get("scopes") or []
    at = "spec.scopes"
    causes: list[Cause] = []
    unsupported, uncounted = _unsupported_scope_errors(at, scopes)
    for scope in scopes:
        if not _is_known_scope(scope):
            causes.append(unsupported)
        causes += _validate_scope_resources(scope, hard, uncounted)
    if _has_conflicting_scopes(scopes):
        causes.append(field.invalid(at, scopes, "conflicting scopes"))
    return causes + _validate_scope_selector(spec.get("scopeSelector") or {}, hard)


def _is_known_scope(scope: str) -> bool:
    return scope in _QUOTA_SCOPES and (scope != "VolumeAttributesClass" or features.enabled("QuotaScopeEnum"))


def _unsupported_scope_errors(at: str, shown: Any) -> tuple[Cause, Cause]:
    """Return the two errors for an unsupported ResourceQuota scope. They quote all scopes, so they are built once."""
    return (
        field.invalid(at, shown, "unsupported scope"),
        field.invalid(at, shown, "unsupported scope applied to resource"),
    )


def _validate_scope_resources(scope: str, hard: list[str], uncounted: Cause) -> list[Cause]:
    counted = _RESOURCES_BY_SCOPE.get(scope, hard)
    return [uncounted for name in hard if name not in counted]


def _has_conflicting_scopes(scopes: list[str]) -> bool:
    return any(pair <= set(scopes) for pair in _CONFLICTING_SCOPES)


def _validate_scope_selector(selector: Object, hard: list[str]) -> list[Cause]:
    at, terms = "spec.scopeSelector.matchExpressions", selector.get("matchExpressions") or []
    causes: list[Cause] = []
    if not terms:
        return causes
    shown = go_structs.format_struct(selector, "core_v1.ScopeSelector")
    _, uncounted = _unsupported_scope_errors(at, shown)
    for term in terms:
        scope, operator, values = term.get("scopeName", ""), term.get("operator", ""), term.get("values") or []
        if not _is_known_scope(scope):
            causes.append(field.invalid(f"{at}.scopeName", scope, "unsupported scope"))
        causes += _validate_scope_resources(scope, hard, uncounted)
        if scope in _EXISTS_ONLY_SCOPES and operator != "Exists":
            detail = "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, " + (
                "ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or "
                "ResourceQuotaScopeCrossNamespacePodAffinity"
            )
            causes.append(field.invalid(f"{at}.operator", operator, detail))
        causes += _validate_scope_values(operator, values, at)
    if _has_conflicting_scopes([term.get("scopeName", "") for term in terms]):
        causes.append(field.invalid(at, shown, "conflicting scopes"))
    return causes


def _validate_scope_values(operator: str, values: list[str], at: str) -> list[Cause]:
    if operator in ("In", "NotIn"):
        detail = "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector"
        return [] if values else [field.required(f"{at}.values", detail)]
    if operator in ("Exists", "DoesNotExist"):
        detail = "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"
        return [field.invalid(f"{at}.values", values, detail)] if values else []
    return [field.invalid(f"{at}.operator", operator, "not a valid selector operator")]


HIGHEST_USER_PRIORITY = 1_000_000_000  # higher priorities are reserved for the system
_SYSTEM_PRIORITIES = {"system-cluster-critical": 2_000_000_000, "system-node-critical": 2_000_001_000}
_DEFAULT_UTILIZATION_PERCENT = 80
_DEFAULT_SCALE_UP = {
    "stabilizationWindowSeconds": 0,
    "selectPolicy": "Max",
    "policies": [
        {"type": "Pods", "value": 4, "periodSeconds": 15},
        {"type": "Percent", "value": 100, "periodSeconds": 15},
    ],
}
_DEFAULT_SCALE_DOWN = {"selectPolicy": "Max", "policies": [{"type": "Percent", "value": 100, "periodSeconds": 15}]}


class PodDisruptionBudgetStrategy(StatusSubresourceStrategy):
    allow_unconditional_update = False
    requires_qualified_finalizers = False
    counts = ("currentHealthy", "desiredHealthy", "disruptionsAllowed", "expectedPods")

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj.get("spec") or {}
        causes = []
        for name in ("minAvailable", "maxUnavailable"):
            causes += validate_int_or_percent(spec.get(name), f"spec.{name}", 100)
        if spec.get("minAvailable") is not None and spec.get("maxUnavailable") is not None:
            shown = go_structs.format_struct(spec, "policy_v1.PodDisruptionBudgetSpec")
            causes.insert(0, field.invalid("spec", shown, "minAvailable and maxUnavailable cannot be both set"))
        if (policy := spec.get("unhealthyPodEvictionPolicy")) is not None:
            causes += field.one_of("spec.unhealthyPodEvictionPolicy", policy, ("IfHealthyBudget", "AlwaysAllow"))
        return causes

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        status = obj["status"]
        return [cause for name in self.counts for cause in field.non_negative(f"status.{name}", status.get(name))]

    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        return names.path_segment(name, prefix)


class PriorityClassStrategy(Strategy):
    ratchets = True

    def default(self, obj: Object) -> None:
        obj.setdefault("value", 0)
        obj.setdefault("preemptionPolicy", "PreemptLowerPriority")

    def prepare_for_create(self, obj: Object) -> None:
        obj["metadata"]["generation"] = 1

    def validate(self, obj: Object) -> list[Cause]:
        name, value = obj["metadata"].get("name", ""), obj.get("value", 0)
        causes = []
        if name.startswith("system-"):
            wanted = _SYSTEM_PRIORITIES.get(name)
            if wanted != value:
                reason = f"value of {name} PriorityClass must be {wanted}"
                if wanted is None:
                    reason = f"{name} is not a known system priority class"
                detail = f"priority class names with 'system-' prefix are reserved for system use only. error: {reason}"
                causes.append(field.forbidden("metadata.name", detail))
        elif value > HIGHEST_USER_PRIORITY:
            detail = f"maximum allowed value of a user defined priority is {HIGHEST_USER_PRIORITY}"
            causes.append(field.forbidden("value", detail))
        return causes + validate_preemption_policy(obj["preemptionPolicy"], "preemptionPolicy")

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        is_changed = obj["value"] != old.get("value", 0)
        causes = [field.forbidden("value", "may not be changed in an update.")] if is_changed else []
        return causes + go_structs.validate_immutable_fields(
            obj, old, "scheduling_v1.PriorityClass", ("preemptionPolicy",)
        )


class ResourceQuotaStrategy(StatusSubresourceStrategy):
    tracks_generation = False

    def validate(self, obj: Object) -> list[Cause]:
        return validate_quota_scopes(obj.get("spec") or {})

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        after, before = (obj.get("spec") or {}).get("scopes"), (old.get("spec") or {}).get("scopes")
        return [] if set(after or ()) == set(before or ()) else [field.immutable("spec.scopes", after)]

    def default(self, obj: Object) -> None:
        round_up_quantities(obj.get("spec"), "hard")
        round_up_quantities(obj.get("status"), "hard", "used")


class LimitRangeStrategy(Strategy):
    allow_create_on_update = True

    def default(self, obj: Object) -> None:
        """Fill in Container limits: `default` falls back to `max`, and `defaultRequest` to `default` or `min`."""
        for item in (obj.get("spec") or {}).get("limits") or ():
            round_up_quantities(item, *LIMIT_LISTS)
            if item.get("type") != "Container":
                continue
            defaults, requests = item.setdefault("default", {}), item.setdefault("defaultRequest", {})
            for name, amount in (item.get("max") or {}).items():
                defaults.setdefault(name, amount)
            for source in (defaults, item.get("min") or {}):
                for name, amount in source.items():
                    requests.setdefault(name, amount)
            for name in ("default", "defaultRequest"):
                if not item[name]:
                    del item[name]

    def validate(self, obj: Object) -> list[Cause]:
        causes: list[Cause] = []
        seen: set[str] = set()
        for i, item in enumerate((obj.get("spec") or {}).get("limits") or ()):
            at, kind = f"spec.limits[{i}]", item.get("type", "")
            if kind in seen:
                causes.append(field.duplicate(f"{at}.type", kind))
            seen.add(kind)
            causes += validate_limit_range_item(item, at)
        return causes

    def prepare_for_create(self, obj: Object) -> None:
        """Name a LimitRange after its UID if the client gave it no name. Only LimitRanges may omit their name."""
        obj["metadata"].setdefault("name", obj["metadata"]["uid"])


class HorizontalPodAutoscalerStrategy(StatusSubresourceStrategy):
    """The strategy for autoscaling/v2 HorizontalPodAutoscalers."""

    counts = ("desiredReplicas",)

    @property
    def tracks_generation(self) -> bool:  # type: ignore[override]
        return features.enabled("HPAGeneration")

    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        spec.setdefault("minReplicas", 1)
        if not spec.get("metrics"):
            target = {"type": "Utilization", "averageUtilization": _DEFAULT_UTILIZATION_PERCENT}
            spec["metrics"] = [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]
        behavior = spec.get("behavior")
        if behavior is not None:
            for name, rules in (("scaleUp", _DEFAULT_SCALE_UP), ("scaleDown", _DEFAULT_SCALE_DOWN)):
                chosen = behavior.setdefault(name, {})
                for key, value in rules.items():
                    chosen.setdefault(key, value)

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        least, most = spec.get("minReplicas", 1), spec.get("maxReplicas", 0)
        causes = []
        if least < (lowest := 0 if features.enabled("HPAScaleToZero") else 1):
            causes.append(field.invalid("spec.minReplicas", least, f"must be greater than or equal to {lowest}"))
        if most < 1:
            causes.append(field.invalid("spec.maxReplicas", most, "must be greater than 0"))
        if most < least:
            causes.append(field.invalid("spec.maxReplicas", most, "must be greater than or equal to `minReplicas`"))
        target = spec.get("scaleTargetRef") or {}
        causes += validate_object_reference(target, "spec.scaleTargetRef")
        version = target.get("apiVersion", "")
        if not version.rpartition("/")[0] and target.get("kind") != "ReplicationController":
            causes.append(field.invalid("spec.scaleTargetRef.apiVersion", version, "apiVersion must specify API group"))
        for i, metric in enumerate(spec.get("metrics") or ()):
            causes += validate_metric(metric, f"spec.metrics[{i}]")
        if least == 0 and not any(metric.get("type") in ("Object", "External") for metric in spec.get("metrics") or ()):
            detail = "must specify at least one Object or External metric to support scaling to zero replicas"
            causes.append(field.forbidden("spec.metrics", detail))
        for name, rules in (spec.get("behavior") or {}).items():
            causes += validate_scaling_rules(rules, f"spec.behavior.{name}")
        return causes

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        status = obj["status"]
        numbers = ("currentReplicas", "desiredReplicas")
        return [cause for name in numbers for cause in field.non_negative(f"status.{name}", status.get(name))]
