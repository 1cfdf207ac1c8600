"""Defaulting and validation for resource names and quantities: requests, limits, overhead and quotas."""

from collections.abc import Callable, Iterable
from decimal import ROUND_UP
from typing import Any

from kubus.actors.apiserver.resources.schema import quantities
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object
from kubus.api.objects.effective_resources import is_extended_resource, is_native_resource
from kubus.api.quantity import EXACT

CONTAINER_RESOURCES = frozenset({"cpu", "memory", "ephemeral-storage"})
OBJECT_COUNT_RESOURCES = frozenset({
    "configmaps", "persistentvolumeclaims", "pods", "replicationcontrollers", "resourcequotas", "secrets", "services",
    "services.loadbalancers", "services.nodeports",
})  # fmt: skip
QUOTA_RESOURCES = OBJECT_COUNT_RESOURCES | {
    "requests.storage",
    *(f"{prefix}{name}" for prefix in ("", "limits.", "requests.") for name in CONTAINER_RESOURCES),
}
HUGE_PAGES_PREFIX = "hugepages-"
_QUOTA_HUGE_PAGES_PREFIXES = (HUGE_PAGES_PREFIX, f"requests.{HUGE_PAGES_PREFIX}")
_QUANTITY_FIELDS = frozenset({"capacity", "divisor", "limits", "overhead", "requests", "sizeLimit"})


def round_up_quantities(holder: Object | None, *fields: str) -> None:
    """Round up the quantities in an object's resource lists, such as `requests`, to a multiple of 1m."""
    if not holder:
        return
    for name in fields:
        amounts = holder.get(name) or {}
        for resource, text in amounts.items():
            if text[-1] in "un" or "e-" in text:
                millis = quantities.amount(text).scaleb(3, EXACT).to_integral_value(ROUND_UP)
                amounts[resource] = quantities.canonicalize(f"{millis:f}{'e-3' if 'e' in text else 'm'}")


def semantically_equal(left: Any, right: Any, is_quantity: bool = False) -> bool:
    """Compare two specs, treating different spellings of a quantity, such as 1Ki and 1024, as equal."""
    if left == right:
        return True
    if type(left) is dict and type(right) is dict and left.keys() == right.keys():
        return all(
            semantically_equal(left[name], right[name], is_quantity or name in _QUANTITY_FIELDS) for name in left
        )
    if type(left) is list and type(right) is list and len(left) == len(right):
        return all(map(semantically_equal, left, right, strict=False))
    return is_quantity and type(left) is type(right) is str and quantities.amount(left) == quantities.amount(right)


def is_overcommit_allowed(name: str) -> bool:
    """Return whether a request may be lower than the limit. Extended resources and huge pages do not allow this."""
    return is_native_resource(name) and not name.startswith(HUGE_PAGES_PREFIX)


def is_standard_quota_resource(name: str) -> bool:
    return name in QUOTA_RESOURCES or name.startswith(_QUOTA_HUGE_PAGES_PREFIXES)


def validate_resource_name(name: str, path: str) -> list[Cause]:
    if wrong := names.qualified_name(name):
        return field.to_causes(path, name, wrong)
    if "/" in name or name == "storage" or is_standard_quota_resource(name):
        return []
    return [field.invalid(path, name, "must be a standard resource type or fully qualified")]


def validate_container_resource_name(name: str, path: str) -> list[Cause]:
    if name in CONTAINER_RESOURCES:
        return []
    causes = validate_resource_name(name, path)
    if "/" not in name and not name.startswith(HUGE_PAGES_PREFIX):
        causes.append(field.invalid(path, name, "must be a standard resource for containers"))
    elif not is_native_resource(name) and not is_extended_resource(name):
        causes.append(field.invalid(path, name, "doesn't follow extended resource name standard"))
    return causes


def _validate_quota_resource_name(name: str, path: str) -> list[Cause]:
    causes = validate_resource_name(name, path)
    if "/" not in name and not is_standard_quota_resource(name):
        causes.append(field.invalid(path, name, "must be a standard resource for quota"))
    return causes


def validate_non_negative_quantity(amount: str, path: str) -> list[Cause]:
    if quantities.amount(amount) < 0:
        return [field.invalid(path, amount, "must be greater than or equal to 0")]
    return []


def validate_quantity(name: str, amount: str, path: str) -> list[Cause]:
    """Validate the quantity of a resource. Object counts and extended resources must be integers."""
    causes = validate_non_negative_quantity(amount, path)
    if (name in OBJECT_COUNT_RESOURCES or is_extended_resource(name)) and not quantities.is_integer(amount):
        causes.append(field.invalid(path, amount, "must be an integer"))
    return causes


def _validate_resource_list(
    amounts: dict[str, str], path: str, validate_name: Callable[[str, str], list[Cause]]
) -> list[Cause]:
    causes = []
    for name, amount in amounts.items():
        at = f"{path}[{name}]"
        causes += validate_name(name, at) + validate_quantity(name, amount, at)
    return causes


def validate_quota_list(amounts: dict[str, str], path: str) -> list[Cause]:
    return _validate_resource_list(amounts, path, _validate_quota_resource_name)


def validate_overhead(amounts: dict[str, str], path: str) -> list[Cause]:
    return validate_requirements({"limits": amounts}, path)


def validate_requirements(
    resources: Object | None,
    path: str,
    claims: Iterable[str] = (),
    validate_name: field.ValidationRule = validate_container_resource_name,
) -> list[Cause]:
    """Validate a container's resources. `claims` lists the names in the Pod's spec.resourceClaims."""
    if not resources:
        return []
    limits, requests = resources.get("limits") or {}, resources.get("requests") or {}
    causes = _validate_resource_list(limits, f"{path}.limits", validate_name)
    causes += _validate_resource_list(requests, f"{path}.requests", validate_name)
    causes += _validate_huge_pages(limits, requests, path)
    causes += _validate_claim_references(resources.get("claims"), f"{path}.claims", sorted(claims))
    for name, request in requests.items():
        limit = limits.get(name)
        if limit is None:
            if not is_overcommit_allowed(name):
                causes.append(field.required(f"{path}.limits", "Limit must be set for non overcommitable resources"))
        elif is_overcommit_allowed(name):
            if quantities.amount(request) > quantities.amount(limit):
                detail = f"must be less than or equal to {name} limit of {limit}"
                causes.append(field.invalid(f"{path}.requests", request, detail))
        elif quantities.amount(request) != quantities.amount(limit):
            causes.append(field.invalid(f"{path}.requests", request, f"must be equal to {name} limit of {limit}"))
    return causes


def _validate_claim_references(used: list[dict] | None, path: str, known: list[str]) -> list[Cause]:
    causes: list[Cause] = []
    whole_claims: set[str] = set()
    requests: dict[str, set[str]] = {}
    for i, claim in enumerate(used or ()):
        at, name, request = f"{path}[{i}]", claim.get("name", ""), claim.get("request", "")
        if not name:
            causes.append(field.required(at))
            continue
        if request:
            causes += field.to_causes(f"{at}.request", request, names.dns_label(request))
        if name in whole_claims or (request in requests.get(name, ()) if request else name in requests):
            causes.append(field.duplicate(at, f"{name}/{request}" if request else name))
        if request:
            requests.setdefault(name, set()).add(request)
        else:
            whole_claims.add(name)
        if name not in known:
            there = f": {', '.join(known)}" if known else " which is empty"
            found = field.not_found(at, name)
            detail = f"{found.message}: must be one of the names in pod.spec.resourceClaims{there}"
            causes.append(Cause(found.reason, detail, at))
    return causes


def _validate_huge_pages(limits: dict[str, str], requests: dict[str, str], path: str) -> list[Cause]:
    pages = [
        (f"{path}.{kind}[{name}]", name, amount)
        for kind, amounts in (("limits", limits), ("requests", requests))
        for name, amount in amounts.items()
        if name.startswith(HUGE_PAGES_PREFIX)
    ]
    causes = [
        field.invalid(at, amount, f"{amount} is not positive integer multiple of {name}")
        for at, name, amount in pages
        if not _is_multiple_of_page_size(name, amount)
    ]
    if pages and {"cpu", "memory"}.isdisjoint((*limits, *requests)):
        causes.append(field.forbidden(path, "HugePages require cpu or memory"))
    return causes


def _is_multiple_of_page_size(name: str, amount: str) -> bool:
    """Return whether the quantity is a multiple of the huge page size in the resource name. Zero is allowed."""
    size = name.removeprefix(HUGE_PAGES_PREFIX)
    try:
        page = quantities.amount(size)
    except ValueError:
        return False
    whole = quantities.amount(amount).to_integral_value(ROUND_UP)
    return page > 0 and quantities.is_integer(size) and EXACT.remainder(whole, page) == 0
