"""Prevents privilege escalation through RBAC roles and bindings.

To write a role, a user must hold all of its permissions or have the `escalate` verb. To write a binding, a user must
hold all permissions of the referenced role or have the `bind` verb. A binding's roleRef is immutable.
"""

from collections.abc import Iterable

import orjson

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.authorization.rules import (
    Attributes,
    Rule,
    compile_rules,
    merge_by_verb,
    uncovered_permissions,
)
from kubus.actors.apiserver.request.offload import offload_if_large
from kubus.api import errors
from kubus.api.meta import Object

GROUP = "rbac.authorization.k8s.io"
RESOURCES = [f"{plural}.{GROUP}" for plural in ("roles", "clusterroles", "rolebindings", "clusterrolebindings")]
MAX_LISTED_RULES = 200  # missing rules listed in one error message
RULE_BYTES = 100  # minimum size of a rule


async def deny_privilege_escalation(attrs: AdmissionAttributes, obj: Object, old: Object | None) -> None:
    if attrs.identity.is_master:
        return
    if attrs.resource.plural in ("roles", "clusterroles"):
        if old is not None and all(old.get(name) == obj.get(name) for name in ("rules", "aggregationRule")):
            return
        wanted = list(await offload_if_large(attrs.size_bytes, compile_rules, obj.get("rules")))
        if obj.get("aggregationRule"):
            wanted += compile_rules(_FULL_AUTHORITY_RULES)
        await _check_no_escalation(attrs, "escalate", attrs.resource.plural, obj["metadata"].get("name", ""), wanted)
        return
    if old is not None and old.get("subjects") == obj.get("subjects") and old.get("roleRef") == obj.get("roleRef"):
        return
    reference = obj.get("roleRef") or {}
    rules = attrs.deps.authorizer.rbac.role_rules(reference, attrs.namespace)
    plural = "clusterroles" if reference.get("kind") == "ClusterRole" else "roles"
    if rules is None:
        if not await _user_has_verb(attrs, "bind", plural, reference.get("name", "")):
            raise errors.not_found(f"{plural}.{GROUP}", reference.get("name", ""))
        return
    await _check_no_escalation(attrs, "bind", plural, reference.get("name", ""), list(rules))


_FULL_AUTHORITY_RULES = (
    {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]},
    {"verbs": ["*"], "nonResourceURLs": ["*"]},
)


async def _check_no_escalation(
    attrs: AdmissionAttributes, verb: str, plural: str, name: str, wanted: list[Rule]
) -> None:
    if await _user_has_verb(attrs, verb, plural, name):
        return
    held = attrs.deps.authorizer.rbac.rules_for_user(attrs.identity, attrs.namespace)
    missing = await offload_if_large(RULE_BYTES * (len(wanted) + len(held)), uncovered_permissions, wanted, held)
    if missing:
        listed = "\n".join(sorted(map(_format_rule, merge_by_verb(missing)))[:MAX_LISTED_RULES])
        raise errors.permission_denied(
            attrs.resource.group_resource,
            attrs.name,
            f'user "{attrs.identity.user}" (groups={_quote_list(attrs.identity.groups)}) is attempting to grant RBAC '
            f"permissions not currently held:\n{listed}",
        )


_RULE_FIELDS = (
    ("APIGroups", "apiGroups"), ("Resources", "resources"), ("NonResourceURLs", "nonResourceURLs"),
    ("ResourceNames", "resourceNames"), ("Verbs", "verbs"),
)  # fmt: skip


def _format_rule(rule: Object) -> str:
    """Format a rule exactly as Kubernetes does, because some installers parse the missing permissions."""
    return "{" + ", ".join(f"{title}:{_quote_list(rule[part])}" for title, part in _RULE_FIELDS if rule.get(part)) + "}"


def _quote_list(words: Iterable[str]) -> str:
    return "[" + " ".join(orjson.dumps(word).decode() for word in words) + "]"


async def _user_has_verb(attrs: AdmissionAttributes, verb: str, plural: str, name: str) -> bool:
    attributes = Attributes(verb, GROUP, plural, "", attrs.namespace, name, version="*")
    return await attrs.deps.authorizer.allows(attrs.identity, attributes)
