"""Validation for resource requests and limits."""

from collections.abc import Iterable
from typing import Any

from kubus.actors.apiserver.resources.schema import quantities
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause

STANDARD_RESOURCES = ("cpu", "memory", "ephemeral-storage")
_HUGE_PAGES_PREFIX = "hugepages-"


def validate_requirements(resources: dict[str, Any] | None, path: str, claims: Iterable[str] = ()) -> list[Cause]:
    """Validate a container's resources. `claims` lists the names in the Pod's spec.resourceClaims."""
    if not resources:
        return []
    limits, requests = resources.get("limits") or {}, resources.get("requests") or {}
    causes = _validate_resource_list(limits, f"{path}.limits") + _validate_resource_list(requests, f"{path}.requests")
    named = {*limits, *requests}
    if any(name.startswith(_HUGE_PAGES_PREFIX) for name in named) and not named & {"cpu", "memory"}:
        causes.append(field.forbidden(path, "HugePages require cpu or memory"))
    causes += _validate_claim_references(resources.get("claims"), f"{path}.claims", sorted(claims))
    for name, request in requests.items():
        limit = limits.get(name)
        if limit is None:
            if not _is_overcommit_allowed(name):
                causes.append(field.required(f"{path}.limits", "Limit must be set for non overcommitable resources"))
        elif _is_overcommit_allowed(name) and quantities.amount(request) > quantities.amount(limit):
            detail = f"must be less than or equal to {name} limit of {limit}"
            causes.append(field.invalid(f"{path}.requests", request, detail))
        elif not _is_overcommit_allowed(name) and quantities.amount(request) != quantities.amount(limit):
            detail = f"must be equal to {name} limit of {limit}"
            causes.append(field.invalid(f"{path}.requests", request, detail))
    return causes


def _validate_claim_references(used: list[dict] | None, path: str, known: list[str]) -> list[Cause]:
    causes: list[Cause] = []
    seen: set[str] = set()
    for i, claim in enumerate(used or ()):
        at, name = f"{path}[{i}]", claim.get("name", "")
        if not name:
            causes.append(field.required(at))
            continue
        if name in seen:
            causes.append(field.duplicate(at, name))
        seen.add(name)
        if name not in known:
            there = f": {', '.join(known)}" if known else " which is empty"
            found = field.not_found(at, name)
            detail = f"{found.message}: must be one of the names in pod.spec.resourceClaims{there}"
            causes.append(Cause(found.reason, detail, at))
    return causes


def _validate_resource_list(amounts: dict[str, str], path: str) -> list[Cause]:
    causes = []
    for name, amount in amounts.items():
        at = f"{path}[{name}]"
        causes += _validate_resource_name(name, at)
        causes += validate_non_negative_quantity(amount, at)
        if "/" in name and not quantities.is_integer(amount):
            causes.append(field.invalid(at, amount, "must be an integer"))
        if name.startswith(_HUGE_PAGES_PREFIX) and not _is_multiple_of_page_size(name, amount):
            causes.append(field.invalid(at, amount, f"{amount} is not positive integer multiple of {name}"))
    return causes


def _is_multiple_of_page_size(name: str, amount: str) -> bool:
    """Return whether the quantity is a positive multiple of the huge page size in the resource name."""
    try:
        page = quantities.amount(name.removeprefix(_HUGE_PAGES_PREFIX))
    except ValueError:
        return False
    return quantities.is_multiple(amount, page)


def _validate_resource_name(name: str, path: str) -> list[Cause]:
    causes = field.to_causes(path, name, names.qualified_name(name))
    if not causes and "/" not in name and name not in STANDARD_RESOURCES and not name.startswith(_HUGE_PAGES_PREFIX):
        causes.append(field.invalid(path, name, "must be a standard resource type or fully qualified"))
        causes.append(field.invalid(path, name, "must be a standard resource for containers"))
    return causes


def validate_non_negative_quantity(amount: str, path: str) -> list[Cause]:
    """Validate that a quantity is not negative."""
    if quantities.amount(amount) < 0:
        return [field.invalid(path, amount, "must be greater than or equal to 0")]
    return []


def _is_overcommit_allowed(name: str) -> bool:
    """Return whether a request may be lower than the limit. Extended resources and huge pages do not allow this."""
    return ("/" not in name or "kubernetes.io/" in name) and not name.startswith(_HUGE_PAGES_PREFIX)
