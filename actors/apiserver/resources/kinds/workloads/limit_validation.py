"""Validation for the items of a LimitRange."""

from kubus.actors.apiserver.resources.kinds.pods.resource_lists import (
    is_overcommit_allowed,
    semantically_equal,
    validate_container_resource_name,
    validate_resource_name,
)
from kubus.actors.apiserver.resources.schema import quantities
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

_LIMIT_TYPES = ("Container", "Pod", "PersistentVolumeClaim")

LimitRangeItem = Object
LIMIT_LISTS = ("max", "min", "default", "defaultRequest", "maxLimitRequestRatio")


def validate_limit_range_item(item: LimitRangeItem, at: str) -> list[Cause]:
    kind = item.get("type", "")
    causes = field.to_causes(f"{at}.type", kind, names.qualified_name(kind))
    if not causes and "/" not in kind and kind not in _LIMIT_TYPES:
        causes.append(field.invalid(f"{at}.type", kind, "must be a standard limit type or fully qualified"))
    validate_name = validate_container_resource_name if kind in ("Container", "Pod") else validate_resource_name
    for part in LIMIT_LISTS:
        for name in item.get(part) or ():
            causes += validate_name(name, f"{at}.{part}[{name}]")
    if kind == "Pod":
        for part in ("default", "defaultRequest"):
            if item.get(part):
                causes.append(field.forbidden(f"{at}.{part}", "may not be specified when `type` is 'Pod'"))
    low, high = item.get("min") or {}, item.get("max") or {}
    if kind == "PersistentVolumeClaim" and "storage" not in {*low, *high}:
        detail = "either minimum or maximum storage value is required, but neither was provided"
        causes.append(field.required(f"{at}.limits", detail))
    for name in sorted({*low, *high, *(item.get("default") or ()), *(item.get("defaultRequest") or ())}):
        causes += _validate_min_default_max(item, name, at)
    for name, ratio in (item.get("maxLimitRequestRatio") or {}).items():
        causes += _validate_limit_request_ratio(item, name, ratio, f"{at}.maxLimitRequestRatio[{name}]")
    return causes


def _validate_min_default_max(item: LimitRangeItem, name: str, at: str) -> list[Cause]:
    """Validate that min <= defaultRequest <= default <= max for one resource."""
    low, requested, default, high = (
        (item.get(part) or {}).get(name) for part in ("min", "defaultRequest", "default", "max")
    )
    causes, request_text, limit_text = [], f"default request value {requested}", f"default limit value {default}"
    for part, shown, smaller, larger, detail in (
        ("min", low, low, high, f"min value {low} is greater than max value {high}"),
        ("defaultRequest", requested, low, requested, f"min value {low} is greater than {request_text}"),
        ("defaultRequest", requested, requested, high, f"{request_text} is greater than max value {high}"),
        ("defaultRequest", requested, requested, default, f"{request_text} is greater than {limit_text}"),
        ("default", low, low, default, f"min value {low} is greater than default value {default}"),
        ("default", high, default, high, f"default value {default} is greater than max value {high}"),
    ):
        if smaller is not None and larger is not None and quantities.amount(smaller) > quantities.amount(larger):
            causes.append(field.invalid(f"{at}.{part}[{name}]", shown, detail))
    if (
        default
        and requested
        and not is_overcommit_allowed(name)
        and not semantically_equal(default, requested, is_quantity=True)
    ):
        detail = f"default value {default} must equal to defaultRequest value {requested} in {name}"
        causes.append(field.invalid(f"{at}.defaultRequest[{name}]", requested, detail))
    return causes


def _validate_limit_request_ratio(item: LimitRangeItem, name: str, ratio: str, at: str) -> list[Cause]:
    amount = quantities.amount(ratio)
    if amount < 1:
        return [field.invalid(at, ratio, f"ratio {ratio} is less than 1")]
    low, high = (item.get("min") or {}).get(name), (item.get("max") or {}).get(name)
    if low is None or high is None or not quantities.amount(low):
        return []
    widest = quantities.amount(high) / quantities.amount(low)
    if amount <= widest:
        return []
    return [field.invalid(at, ratio, f"ratio {ratio} is greater than max/min = {float(widest):f}")]
