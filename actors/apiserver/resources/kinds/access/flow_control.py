"""Defaulting and validation for FlowSchemas and PriorityLevelConfigurations (API Priority and Fairness).

The objects named `exempt` and `catch-all` are mandatory, and changes to them are restricted.
"""

import math

from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object

GROUP = "flowcontrol.apiserver.k8s.io"
EXEMPT, CATCH_ALL = "exempt", "catch-all"
DEFAULT_PRECEDENCE, MAX_PRECEDENCE = 1000, 10_000
DEFAULT_CONCURRENCY_SHARES = 30
DEFAULT_QUEUES, DEFAULT_HAND_SIZE, DEFAULT_QUEUE_LENGTH = 64, 8, 50
MAX_QUEUES = 10_000_000
MAX_HAND_ENTROPY_BITS = 60  # hash bits available for shuffle sharding
VERBS = frozenset(("get", "list", "create", "update", "patch", "delete", "deletecollection", "watch", "proxy"))
_EMPTY_LIST_DETAILS = {
    "apiGroups": "resource rules must supply at least one api group",
    "resources": "resource rules must supply at least one resource",
}
_LIST_NOUNS = {"apiGroups": "api groups", "nonResourceURLs": "non-resource URLs"}


class FlowSchemaStrategy(StatusSubresourceStrategy):
    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        if not spec.get("matchingPrecedence"):
            spec["matchingPrecedence"] = DEFAULT_PRECEDENCE

    def validate(self, obj: Object) -> list[Cause]:
        spec, name = obj.get("spec") or {}, obj["metadata"].get("name", "")
        precedence = spec.get("matchingPrecedence", 0)
        causes = []
        if not 0 < precedence <= MAX_PRECEDENCE:
            detail = "must be a positive value" if precedence <= 0 else f"must not be greater than {MAX_PRECEDENCE}"
            causes.append(field.invalid("spec.matchingPrecedence", precedence, detail))
        if precedence == 1 and name != EXEMPT:
            detail = "only the schema named 'exempt' may have matchingPrecedence 1"
            causes.append(field.invalid("spec.matchingPrecedence", precedence, detail))
        method = spec.get("distinguisherMethod")
        if method is not None:
            causes += field.one_of("spec.distinguisherMethod.type", method.get("type", ""), ("ByUser", "ByNamespace"))
        level = (spec.get("priorityLevelConfiguration") or {}).get("name", "")
        if not level:
            causes.append(field.required("spec.priorityLevelConfiguration.name", "must reference a priority level"))
        else:
            wrong = names.dns_subdomain(level)
            causes += field.to_causes("spec.priorityLevelConfiguration.name", level, wrong)
        for i, rule in enumerate(spec.get("rules") or ()):
            causes += _validate_policy_rule(rule, f"spec.rules[{i}]")
        if name in (EXEMPT, CATCH_ALL) and (level != name or _mandatory_flow_schema_precedence(name) != precedence):
            causes.append(field.invalid("spec", name, f"spec of '{name}' must equal the fixed value"))
        return causes


class PriorityLevelConfigurationStrategy(StatusSubresourceStrategy):
    def default(self, obj: Object) -> None:
        spec = obj.setdefault("spec", {})
        if spec.get("type") == "Exempt":
            exempt = spec.setdefault("exempt", {})
            exempt.setdefault("nominalConcurrencyShares", 0)
            exempt.setdefault("lendablePercent", 0)
        limited = spec.get("limited")
        if limited is None:
            return
        limited.setdefault("nominalConcurrencyShares", DEFAULT_CONCURRENCY_SHARES)
        limited.setdefault("lendablePercent", 0)
        queuing = (limited.get("limitResponse") or {}).get("queuing")
        if queuing is not None:
            for name, value in (
                ("queues", DEFAULT_QUEUES),
                ("handSize", DEFAULT_HAND_SIZE),
                ("queueLengthLimit", DEFAULT_QUEUE_LENGTH),
            ):
                queuing[name] = queuing.get(name) or value

    def validate(self, obj: Object) -> list[Cause]:
        spec, name = obj.get("spec") or {}, obj["metadata"].get("name", "")
        kind, limited, exempt = spec.get("type", ""), spec.get("limited"), spec.get("exempt")
        causes = field.one_of("spec.type", kind, ("Exempt", "Limited"))
        if (name == EXEMPT) != (kind == "Exempt"):
            detail = "must be 'Exempt' if and only if `name` is 'exempt'"
            causes.append(field.invalid("spec.type", kind, detail))
        if kind == "Exempt":
            if limited is not None:
                causes.append(field.forbidden("spec.limited", "must be nil if the type is not Limited"))
            causes += _validate_concurrency_shares(exempt or {}, "spec.exempt")
        elif kind == "Limited":
            if exempt is not None:
                causes.append(field.forbidden("spec.exempt", "must be nil if the type is Limited"))
            if limited is None:
                causes.append(field.required("spec.limited", "must not be empty when type is Limited"))
            else:
                causes += _validate_limited_priority_level(limited, "spec.limited")
        return causes


def _mandatory_flow_schema_precedence(mandatory: str) -> int:
    return 1 if mandatory == EXEMPT else MAX_PRECEDENCE


def _validate_policy_rule(rule: Object, at: str) -> list[Cause]:
    causes = []
    if not rule.get("subjects"):
        causes.append(field.required(f"{at}.subjects", "subjects must contain at least one value"))
    for i, subject in enumerate(rule.get("subjects") or ()):
        causes += _validate_subject(subject, f"{at}.subjects[{i}]")
    if not rule.get("resourceRules") and not rule.get("nonResourceRules"):
        causes.append(field.required(at, "at least one of resourceRules and nonResourceRules has to be non-empty"))
    for i, one in enumerate(rule.get("resourceRules") or ()):
        here = f"{at}.resourceRules[{i}]"
        causes += _validate_wildcard_list(one, here, "verbs", VERBS)
        causes += _validate_wildcard_list(one, here, "apiGroups")
        causes += _validate_wildcard_list(one, here, "resources")
        if not one.get("namespaces") and not one.get("clusterScope"):
            detail = "resource rules that are not cluster scoped must supply at least one namespace"
            causes.append(field.required(f"{here}.namespaces", detail))
        elif "*" in (namespaces := one.get("namespaces") or ()):
            causes += _validate_wildcard_list(one, here, "namespaces")
        else:
            for j, namespace in enumerate(namespaces):
                intro = "each member of this list must be '*' or a DNS-1123 label; "
                details = [intro + detail for detail in names.dns_label(namespace)]
                causes += field.to_causes(f"{here}.namespaces[{j}]", namespace, details)
    for i, one in enumerate(rule.get("nonResourceRules") or ()):
        here = f"{at}.nonResourceRules[{i}]"
        causes += _validate_wildcard_list(one, here, "verbs", VERBS)
        causes += _validate_wildcard_list(one, here, "nonResourceURLs")
        for j, path in enumerate(one.get("nonResourceURLs") or ()):
            if "*" not in one["nonResourceURLs"] and (detail := _url_error(path)):
                causes.append(field.invalid(f"{here}.nonResourceURLs[{j}]", path, detail))
    return causes


def _url_error(path: str) -> str:
    """Return why a non-resource URL is invalid, or "" if it is valid."""
    checks = (
        (not path, "must not be empty"),
        (not path.startswith("/"), "must start with slash"),
        (" " in path, "must not contain white-space"),
        ("//" in path, "must not contain double slash"),
        ("*" in path.removesuffix("/*"), "wildcard can only do suffix matching"),
    )
    return next((detail for is_violated, detail in checks if is_violated), "")


def _validate_subject(subject: Object, at: str) -> list[Cause]:
    kind = subject.get("kind", "")
    causes = field.one_of(f"{at}.kind", kind, ("ServiceAccount", "User", "Group"))
    if causes:
        return causes
    part = kind[:1].lower() + kind[1:]
    given = subject.get(part)
    if given is None:
        causes.append(field.required(f"{at}.{part}", f"{part} is required when subject kind is '{kind}'"))
    else:
        if not (name := given.get("name")):
            causes.append(field.required(f"{at}.{part}.name"))
        elif kind == "ServiceAccount" and name != "*":
            causes += field.validate_name(f"{at}.{part}.name", name, names.dns_subdomain)
        if kind == "ServiceAccount" and not given.get("namespace"):
            causes.append(field.required(f"{at}.{part}.namespace", "must specify namespace for service account"))
        elif kind == "ServiceAccount":
            causes += field.validate_name(f"{at}.{part}.namespace", given["namespace"], names.dns_label)
    for other in ("serviceAccount", "user", "group"):
        if other != part and subject.get(other) is not None:
            detail = f"{other} is forbidden when subject kind is not '{other[0].upper()}{other[1:]}'"
            causes.append(field.forbidden(f"{at}.{other}", detail))
    return causes


def _validate_wildcard_list(rule: Object, at: str, name: str, allowed: frozenset[str] | None = None) -> list[Cause]:
    """Validate that a list is not empty and that `*`, if present, is its only item."""
    values = rule.get(name) or []
    if not values:
        return [
            field.required(f"{at}.{name}", _EMPTY_LIST_DETAILS.get(name, f"{name} must contain at least one value"))
        ]
    if "*" in values and len(values) > 1:
        return [
            field.invalid(
                f"{at}.{name}", values, f"if '*' is present, must not specify other {_LIST_NOUNS.get(name, name)}"
            )
        ]
    if allowed is not None and values != ["*"] and not allowed.issuperset(values):
        return [field.not_supported(f"{at}.{name}", values, allowed)]
    return []


def _validate_concurrency_shares(part: Object, at: str) -> list[Cause]:
    causes = []
    if (shares := part.get("nominalConcurrencyShares") or 0) < 0:
        causes.append(field.invalid(f"{at}.nominalConcurrencyShares", shares, "must be a non-negative integer"))
    return causes + field.validate_range(f"{at}.lendablePercent", part.get("lendablePercent") or 0, 0, 100)


def _validate_limited_priority_level(limited: Object, at: str) -> list[Cause]:
    causes = _validate_concurrency_shares(limited, at)
    if (percent := limited.get("borrowingLimitPercent") or 0) < 0:
        detail = "if specified, must be a non-negative integer"
        causes.append(field.invalid(f"{at}.borrowingLimitPercent", percent, detail))
    response = limited.get("limitResponse") or {}
    kind, queuing = response.get("type", ""), response.get("queuing")
    if kind == "Reject":
        if queuing is not None:
            detail = "must be nil if limited.limitResponse.type is not Limited"
            causes.append(field.forbidden(f"{at}.limitResponse.queuing", detail))
    elif kind == "Queue":
        if queuing is None:
            detail = "must not be empty if limited.limitResponse.type is Limited"
            causes.append(field.required(f"{at}.limitResponse.queuing", detail))
        else:
            causes += _validate_queuing(queuing, f"{at}.limitResponse.queuing")
    else:
        causes.append(field.not_supported(f"{at}.limitResponse.type", kind, ("Queue", "Reject")))
    return causes


def _validate_queuing(queuing: Object, at: str) -> list[Cause]:
    queues, hand, length = (queuing.get(name, 0) for name in ("queues", "handSize", "queueLengthLimit"))
    wrong = {
        "queueLengthLimit": "" if length > 0 else "must be positive",
        "queues": _queue_count_error(queues),
        "handSize": _hand_size_error(hand, queues),
    }
    return [field.invalid(f"{at}.{name}", queuing.get(name, 0), detail) for name, detail in wrong.items() if detail]


def _queue_count_error(queues: int) -> str:
    if queues <= 0:
        return "must be positive"
    return f"must not be greater than {MAX_QUEUES}" if queues > MAX_QUEUES else ""


def _hand_size_error(hand: int, queues: int) -> str:
    if hand <= 0:
        return "must be positive"
    if hand > queues:
        return f"should not be greater than queues ({queues})"
    if hand * math.log2(queues) > MAX_HAND_ENTROPY_BITS:
        return f"required entropy bits of deckSize {queues} and handSize {hand} should not be greater than 60"
    return ""


def validate_flow_control_conditions(conditions: list[Object], path: str) -> list[Cause]:
    kinds = [condition.get("type", "") for condition in conditions]
    causes = [field.required(f"{path}[{i}].type") for i, kind in enumerate(kinds) if not kind]
    return causes + [field.duplicate(f"{path}[{i}].type", kinds[i]) for i in field.duplicate_indexes(kinds)]
