"""Validation for LimitRange items and the hard limits of a ResourceQuota."""

from typing import Any

from kubus.actors.apiserver.resources.kinds.pods.resource_lists import validate_non_negative_quantity
from kubus.actors.apiserver.resources.schema import quantities
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause

_LIMIT_TYPES = ("Container", "Pod", "PersistentVolumeClaim")
_OBJECT_COUNT_RESOURCES = frozenset(
    {
        "configmaps", "persistentvolumeclaims", "pods", "replicationcontrollers", "resourcequotas", "secrets",
        "services", "services.loadbalancers", "services.nodeports",
    }
)  # fmt: skip
_QUANTITY_RESOURCES = frozenset(
    {"cpu", "memory", "ephemeral-storage", "requests.storage"}
    | {f"{kind}.{name}" for kind in ("limits", "requests") for name in ("cpu", "memory", "ephemeral-storage")}
)
_HUGE_PAGES_PREFIXES = ("hugepages-", "requests.hugepages-", "limits.hugepages-")

LimitRangeItem = dict[str, Any]


def validate_quota_limit(name: str, amount: str, at: str) -> list[Cause]:
    """Validate one entry in spec.hard of a ResourceQuota."""
    causes = field.to_causes(at, name, names.qualified_name(name))
    if (
        not causes
        and "/" not in name
        and name not in _OBJECT_COUNT_RESOURCES | _QUANTITY_RESOURCES
        and not name.startswith(_HUGE_PAGES_PREFIXES)
    ):
        causes.append(field.invalid(at, name, "must be a standard resource type or fully qualified"))
        causes.append(field.invalid(at, name, "must be a standard resource for quota"))
    causes += validate_non_negative_quantity(amount, at)
    is_whole = name in _OBJECT_COUNT_RESOURCES or ("/" in name and "kubernetes.io/" not in name)
    if is_whole and "storageclass.storage.k8s.io" not in name and not quantities.is_integer(amount):
        causes.append(field.invalid(at, amount, "must be an integer"))
    return causes


def validate_limit_range_item(item: LimitRangeItem, at: str) -> list[Cause]:
    """Validate one item of a LimitRange."""
    kind = item.get("type", "")
    causes = field.required_one_of(f"{at}.type", kind, _LIMIT_TYPES)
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
    causes = []
    for part, value, one, other, word in (
        ("min", low, low, high, f"min value {low} is greater than max value {high}"),
        (
            "defaultRequest",
            requested,
            low,
            requested,
            f"min value {low} is greater than default request value {requested}",
        ),
        (
            "defaultRequest",
            requested,
            requested,
            high,
            f"default request value {requested} is greater than max value {high}",
        ),
        (
            "defaultRequest",
            requested,
            requested,
            default,
            f"default request value {requested} is greater than default limit value {default}",
        ),
        ("default", default, low, default, f"min value {low} is greater than default value {default}"),
        ("default", default, default, high, f"default value {default} is greater than max value {high}"),
    ):
        if one is not None and other is not None and quantities.amount(one) > quantities.amount(other):
            causes.append(field.invalid(f"{at}.{part}[{name}]", value, word))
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
