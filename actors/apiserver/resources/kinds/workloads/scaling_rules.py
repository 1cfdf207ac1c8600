"""Validation for the metrics and scaling behavior of a HorizontalPodAutoscaler."""

from kubus.actors.apiserver.resources.kinds.pods.resource_lists import validate_container_resource_name
from kubus.actors.apiserver.resources.schema import quantities
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

MAX_STABILIZATION_WINDOW_S = 3600
MAX_PERIOD_S = 1800
_METRIC_SOURCES = {
    "Object": "object", "External": "external", "Pods": "pods", "Resource": "resource",
    "ContainerResource": "containerResource",
}  # fmt: skip
_TARGET_TYPES = ("AverageValue", "Utilization", "Value")


def validate_path_segment_name(name: str, path: str, missing: str = "") -> list[Cause]:
    """Validate a required name that is used as a URL path segment."""
    return field.to_causes(path, name, names.path_segment(name)) if name else [field.required(path, missing)]


def validate_metric(metric: Object, at: str) -> list[Cause]:
    kind = metric.get("type", "")
    causes = [] if kind else [field.required(f"{at}.type", "must specify a metric source type")]
    causes += field.one_of(f"{at}.type", kind, _METRIC_SOURCES)
    wanted, given = (
        _METRIC_SOURCES.get(kind),
        [name for name in _METRIC_SOURCES.values() if metric.get(name) is not None],
    )
    if given:
        causes += _validate_metric_source(given[0], metric[given[0]], f"{at}.{given[0]}")
    if wanted and wanted not in given:
        causes.append(field.required(f"{at}.{wanted}", "must populate information for the given metric source"))
    surplus = [name for name in given if name != wanted] if len(given) > 1 else []
    return causes + [field.forbidden(f"{at}.{name}", "must populate the given metric source only") for name in surplus]


def _validate_metric_source(name: str, source: Object, at: str) -> list[Cause]:
    target = source.get("target") or {}
    causes: list[Cause] = []
    if name in ("resource", "containerResource"):
        if not source.get("name"):
            causes.append(field.required(f"{at}.name", "must specify a resource name"))
        elif name == "containerResource":
            causes += validate_container_resource_name(source["name"], f"{at}.name")
        if name == "containerResource":
            causes += field.validate_required_name(f"{at}.container", source.get("container"), names.dns_label)
        return (
            causes + _validate_metric_target(target, f"{at}.target") + _validate_resource_target(target, f"{at}.target")
        )
    if name == "object":
        causes += validate_object_reference(source.get("describedObject") or {}, f"{at}.describedObject")
    metric = (source.get("metric") or {}).get("name", "")
    causes += validate_path_segment_name(metric, f"{at}.metric.name", "must specify a metric name")
    causes += _validate_metric_target(target, f"{at}.target")
    value, average = target.get("value"), target.get("averageValue")
    if name == "pods" and average is None:
        detail = "must specify a positive target averageValue"
        causes.append(field.required(f"{at}.target.averageValue", detail))
    elif name == "object" and value is None and average is None:
        detail = "must set either a target value or averageValue"
        causes.append(field.required(f"{at}.target.averageValue", detail))
    elif name == "external" and value is None and average is None:
        detail = "must set either a target value for metric or a per-pod target"
        causes.append(field.required(f"{at}.target.averageValue", detail))
    elif name == "external" and value is not None and average is not None:
        detail = "may not set both a target value for metric and a per-pod target"
        causes.append(field.forbidden(f"{at}.target.value", detail))
    return causes


def _validate_metric_target(target: Object, at: str) -> list[Cause]:
    kind = target.get("type", "")
    causes = [] if kind else [field.required(f"{at}.type", "must specify a metric target type")]
    if kind not in _TARGET_TYPES:
        causes.append(field.invalid(f"{at}.type", kind, "must be either Utilization, Value, or AverageValue"))
    for name in ("value", "averageValue"):
        if target.get(name) is not None and quantities.amount(target[name]) <= 0:
            causes.append(field.invalid(f"{at}.{name}", target[name], "must be positive"))
    percent = target.get("averageUtilization")
    if percent is not None and percent < 1:
        causes.append(field.invalid(f"{at}.averageUtilization", percent, "must be greater than 0"))
    return causes


def _validate_resource_target(target: Object, at: str) -> list[Cause]:
    percent, average = target.get("averageUtilization"), target.get("averageValue")
    if percent is None and average is None:
        return [
            field.required(f"{at}.averageUtilization", "must set either a target raw value or a target utilization")
        ]
    if percent is not None and average is not None:
        return [field.forbidden(f"{at}.averageValue", "may not set both a target raw value and a target utilization")]
    return []


def validate_scaling_rules(rules: Object, at: str) -> list[Cause]:
    """Validate the scaleUp or scaleDown rules of spec.behavior."""
    causes: list[Cause] = []
    window = rules.get("stabilizationWindowSeconds")
    if window is not None and window < 0:
        causes.append(
            field.invalid(f"{at}.stabilizationWindowSeconds", window, "must be greater than or equal to zero")
        )
    if window is not None and window > MAX_STABILIZATION_WINDOW_S:
        detail = f"must be less than or equal to {MAX_STABILIZATION_WINDOW_S}"
        causes.append(field.invalid(f"{at}.stabilizationWindowSeconds", window, detail))
    if rules.get("selectPolicy") is not None:
        causes += field.one_of(f"{at}.selectPolicy", rules["selectPolicy"], ("Disabled", "Max", "Min"))
    if (tolerance := rules.get("tolerance")) is not None and quantities.amount(tolerance) < 0:
        detail = "must be greater than or equal to 0"
        causes.append(field.invalid(f"{at}.tolerance", tolerance, detail))
    if not rules.get("policies"):
        causes.append(field.required(f"{at}.policies", "must specify at least one Policy"))
    for i, policy in enumerate(rules.get("policies") or ()):
        causes += _validate_scaling_policy(policy, f"{at}.policies[{i}]")
    return causes


def _validate_scaling_policy(policy: Object, at: str) -> list[Cause]:
    causes = field.one_of(f"{at}.type", policy.get("type", ""), ("Percent", "Pods"))
    for name in ("value", "periodSeconds"):
        if policy.get(name, 0) <= 0:
            causes.append(field.invalid(f"{at}.{name}", policy.get(name, 0), "must be greater than zero"))
    if policy.get("periodSeconds", 0) > MAX_PERIOD_S:
        detail = f"must be less than or equal to {MAX_PERIOD_S}"
        causes.append(field.invalid(f"{at}.periodSeconds", policy["periodSeconds"], detail))
    return causes


def validate_object_reference(reference: Object, at: str) -> list[Cause]:
    causes = []
    for name in ("kind", "name"):
        causes += field.validate_required_name(f"{at}.{name}", reference.get(name), names.path_segment)
    if (version := reference.get("apiVersion", "")).count("/") > 1:
        causes.append(field.invalid(f"{at}.apiVersion", version, f"unexpected GroupVersion string: {version}"))
    return causes
