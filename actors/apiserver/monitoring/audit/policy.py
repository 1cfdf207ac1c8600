"""Compiles an audit.k8s.io/v1 Policy, which selects the audit level and stages of each request.

The first matching rule applies. A request that matches no rule is not logged.
"""

from collections.abc import Iterable, Mapping
from enum import IntEnum
from pathlib import Path
from typing import Any

from kubus.actors.apiserver.request.call import Identity
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.api.config import AuditConfig
from kubus.runtime.actor import CannotServe
from kubus.runtime.user_files.documents import read_settings
from kubus.runtime.user_files.files import UserFileError
from kubus.runtime.user_files.scalars import BOOLEANS

STAGES = ("RequestReceived", "ResponseStarted", "ResponseComplete", "Panic")
RECEIVED, STARTED, COMPLETE = STAGES[:3]  # Panic is never emitted, but Kubernetes policies can name it


class Level(IntEnum):
    """An audit level. Each level includes the data of the previous one."""

    NONE = 0
    METADATA = 1
    REQUEST = 2
    REQUEST_RESPONSE = 3


LEVELS = {
    "None": Level.NONE,
    "Metadata": Level.METADATA,
    "Request": Level.REQUEST,
    "RequestResponse": Level.REQUEST_RESPONSE,
}
NAME_OF_LEVEL = {level: name for name, level in LEVELS.items()}


class InvalidAuditPolicyError(CannotServe):
    """The audit policy is unreadable or invalid."""


class _GroupResources:
    """A GroupResources entry of an audit rule. Its resources have the form `pods`, `pods/log`, `pods/*`, `*/scale` or
    `*`. An empty list matches all resources.
    """

    __slots__ = ("_group", "_names", "_resources")

    def __init__(self, source: Mapping[str, Any]) -> None:
        self._group = source.get("group") or ""
        self._resources = frozenset(source.get("resources") or ())
        self._names = frozenset(source.get("resourceNames") or ())

    def matches(self, info: RequestInfo) -> bool:
        if self._group not in ("*", info.group):
            return False
        if self._names and info.name not in self._names:
            return False
        resources = self._resources
        if not resources or "*" in resources:
            return True
        if not info.subresource:
            return info.resource in resources
        whole = f"{info.resource}/{info.subresource}"
        return whole in resources or f"{info.resource}/*" in resources or f"*/{info.subresource}" in resources


class Rule:
    """A compiled audit PolicyRule."""

    __slots__ = (
        "_groups",
        "_namespaces",
        "_paths",
        "_prefixes",
        "_resources",
        "_users",
        "_verbs",
        "level",
        "omits_managed_fields",
        "omitted",
    )  # fmt: skip

    def __init__(self, source: Mapping[str, Any], omitted: Iterable[str], omits_managed_fields: bool) -> None:
        self.level = LEVELS[source["level"]]
        self.omitted = frozenset(omitted) | frozenset(source.get("omitStages") or ())
        own = source.get("omitManagedFields")
        self.omits_managed_fields = omits_managed_fields if own is None else _is_true(own)
        self._users = frozenset(source.get("users") or ())
        self._groups = frozenset(source.get("userGroups") or ())
        self._verbs = frozenset(source.get("verbs") or ())
        self._namespaces = frozenset(source.get("namespaces") or ())
        self._resources = [_GroupResources(one) for one in source.get("resources") or ()]
        urls = source.get("nonResourceURLs") or ()
        self._paths = frozenset(urls)
        self._prefixes = tuple(url[:-1] for url in urls if url.endswith("*"))

    def matches(self, identity: Identity, info: RequestInfo) -> bool:
        if self._users and identity.user not in self._users:
            return False
        if self._groups and self._groups.isdisjoint(identity.groups):
            return False
        if self._verbs and info.verb not in self._verbs:
            return False
        if self._namespaces or self._resources:
            return info.is_resource and self._matches_resource(info)
        if self._paths:
            return not info.is_resource and (info.path in self._paths or info.path.startswith(self._prefixes))
        return True

    def _matches_resource(self, info: RequestInfo) -> bool:
        if self._namespaces and info.namespace not in self._namespaces:
            return False
        return not self._resources or any(one.matches(info) for one in self._resources)


class Policy:
    def __init__(self, rules: list[Rule]) -> None:
        self._rules = rules

    def rule_for(self, identity: Identity, info: RequestInfo) -> Rule | None:
        """Return the first matching rule, or None if the request is not audited."""
        for rule in self._rules:
            if rule.matches(identity, info):
                return rule if rule.level else None
        return None


def compile_policy(source: Any, name: str) -> Policy:
    """Compile an audit Policy. Raises InvalidAuditPolicyError, with `name` as the source in its message."""
    if not isinstance(source, dict) or source.get("kind") != "Policy":
        raise InvalidAuditPolicyError(f"{name}: expected an object of kind Policy")
    if source.get("apiVersion") != "audit.k8s.io/v1":
        raise InvalidAuditPolicyError(f"{name}: expected apiVersion audit.k8s.io/v1, not {source.get('apiVersion')!r}")
    rules = source.get("rules")
    if not isinstance(rules, list) or not rules:
        raise InvalidAuditPolicyError(f"{name}: rules: at least one rule is required")
    _check_stages(source, name, "omitStages")
    for i, rule in enumerate(rules):
        _check_rule(rule, name, f"rules[{i}]")
    omitted, managed = source.get("omitStages") or (), _is_true(source.get("omitManagedFields"))
    return Policy([Rule(rule, omitted, managed) for rule in rules])


def load_policy(config: AuditConfig, data_dir: Path) -> Policy:
    """Load the configured audit policy, whose path is relative to `data_dir`. Raises InvalidAuditPolicyError."""
    if config.policy:
        return compile_policy(config.policy, "apiserver.audit.policy")
    path = data_dir / config.policy_file
    try:
        document = read_settings(path)
    except OSError as error:
        raise InvalidAuditPolicyError(f"the audit policy {path} cannot be read: {error.strerror}") from error
    except UserFileError as error:
        raise InvalidAuditPolicyError(str(error)) from error
    with document.locate_errors(InvalidAuditPolicyError):
        return compile_policy(document.value, document.source)


def _is_true(value: Any) -> bool:
    return BOOLEANS.get(str(value), bool(value))  # `y` and `n` arrive as strings


def _check_rule(rule: Any, name: str, at: str) -> None:
    if not isinstance(rule, dict):
        raise InvalidAuditPolicyError(f"{name}: {at}: expected a rule")
    if rule.get("level") not in LEVELS:
        raise InvalidAuditPolicyError(f"{name}: {at}.level: {rule.get('level')!r} is not one of {', '.join(LEVELS)}")
    for key in ("users", "userGroups", "verbs", "namespaces", "nonResourceURLs"):
        if not _is_string_list(rule.get(key)):
            raise InvalidAuditPolicyError(f"{name}: {at}.{key}: expected a list of strings")
    if rule.get("nonResourceURLs") and (rule.get("resources") or rule.get("namespaces")):
        raise InvalidAuditPolicyError(f"{name}: {at}: a rule may specify resources or nonResourceURLs, not both")
    for i, one in enumerate(rule.get("resources") or ()):
        if (
            not isinstance(one, dict)
            or not _is_string_list(one.get("resources"))
            or not _is_string_list(one.get("resourceNames"))
        ):
            raise InvalidAuditPolicyError(f"{name}: {at}.resources[{i}]: expected group, resources and resourceNames")
        if one.get("resourceNames") and not one.get("resources"):
            raise InvalidAuditPolicyError(f"{name}: {at}.resources[{i}]: resourceNames need resources")
    _check_stages(rule, name, f"{at}.omitStages")


def _check_stages(source: Mapping[str, Any], name: str, at: str) -> None:
    for stage in source.get("omitStages") or ():
        if stage not in STAGES:
            raise InvalidAuditPolicyError(f"{name}: {at}: {stage!r} is not one of {', '.join(STAGES)}")


def _is_string_list(value: Any) -> bool:
    return value is None or (isinstance(value, list) and all(isinstance(one, str) for one in value))
