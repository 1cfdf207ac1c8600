"""The RBAC authorizer, which reads roles and bindings from the watch cache.

Changes are applied incrementally on the next check, and a check evaluates only the rules of its subject. An aggregated
ClusterRole includes the rules of every ClusterRole that its selectors match, even before a controller copies them.
"""

from collections.abc import Iterator
from itertools import chain
from typing import Any

from kubus.actors.apiserver.authorization.bindings import BindingIndex, RoleGrant
from kubus.actors.apiserver.authorization.rules import Attributes, Rule, compile_rules
from kubus.actors.apiserver.request.call import Identity
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.storage.cache.resource_cache import ResourceCache, changed_revision_of
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api import selectors

CACHE_SIZE = 4096  # cached decisions; about 300 bytes each
GROUP = "rbac.authorization.k8s.io"
RBAC_STORAGE_PREFIX = f"/registry/{GROUP}/"


class RbacAuthorizer:
    def __init__(self, cache: WatchCache) -> None:
        self._roles, self._cluster_roles, bindings, cluster_bindings = self._caches = tuple(
            cache.for_prefix(f"{RBAC_STORAGE_PREFIX}{plural}/".encode())
            for plural in ("roles", "clusterroles", "rolebindings", "clusterrolebindings")
        )
        self._bindings, self._cluster_bindings = BindingIndex(bindings), BindingIndex(cluster_bindings)
        self._compiled: dict[bytes, tuple[dict[str, Any], tuple[Rule, ...]]] = {}  # (aggregation, rules) of each role
        self._effective: dict[bytes, tuple[Rule, ...]] = {}  # rules including aggregated ones, computed on demand
        self._built: tuple[int, ...] = (-1,) * len(self._caches)
        self._known: set[tuple] = set()  # requests allowed by rules without resourceNames

    def is_cached_as_allowed(self, identity: Identity, attrs: Attributes | RequestInfo) -> bool:
        """Return True if the cache of RBAC decisions allows the request. False means that a full check is needed."""
        self._apply_rbac_changes()
        return _cache_key(identity, attrs) in self._known

    def allow_reason(self, identity: Identity, attrs: Attributes) -> str | None:
        """Return a description of the binding that allows a request, or None if none does."""
        checked_roles: set[str] = set()  # many bindings can grant the same role
        for grant in self._grants(identity, attrs.namespace):
            if grant.role in checked_roles:
                continue
            checked_roles.add(grant.role)
            for rule in self._granted_rules(grant):
                if rule.allows(attrs):
                    if attrs.is_resource and not rule.names:
                        if len(self._known) >= CACHE_SIZE:
                            self._known.clear()
                        self._known.add(_cache_key(identity, attrs))
                    return grant.reason
        return None

    def rules_for_user(self, identity: Identity, namespace: str) -> list[Rule]:
        """Return all rules that apply to a user in a namespace, including cluster-wide rules."""
        return [rule for grant in self._grants(identity, namespace) for rule in self._granted_rules(grant)]

    def role_rules(self, reference: dict[str, Any], namespace: str) -> tuple[Rule, ...] | None:
        """Return the rules of a roleRef, or None if the role does not exist."""
        self._apply_rbac_changes()
        return self._resolve_role_ref(reference, namespace)

    def _grants(self, identity: Identity, namespace: str) -> Iterator[RoleGrant]:
        self._apply_rbac_changes()
        in_namespace = self._bindings.grants_for(identity, namespace) if namespace else ()
        return chain(self._cluster_bindings.grants_for(identity, ""), in_namespace)

    def _granted_rules(self, grant: RoleGrant) -> tuple[Rule, ...]:
        return self._resolve_role_ref(grant.reference, grant.namespace) or ()

    def _apply_rbac_changes(self) -> None:
        built = tuple(map(changed_revision_of, self._caches))
        if built == self._built:
            return
        for cache, seen in zip((self._roles, self._cluster_roles), self._built, strict=False):
            if cache.changed_revision != seen:
                self._compile_changed_roles(cache, seen)
        self._built = built
        self._known.clear()
        self._bindings.refresh()
        self._cluster_bindings.refresh()

    def _compile_changed_roles(self, cache: ResourceCache, seen: int) -> None:
        self._effective.clear()
        of_cache = (key for key in list(self._compiled) if key.startswith(cache.prefix))
        for key, entry in cache.changes_since(seen, of_cache).items():
            if entry is None:
                self._compiled.pop(key, None)
            else:
                role = entry.content()
                self._compiled[key] = role.get("aggregationRule") or {}, compile_rules(role.get("rules"))

    def _resolve_role_ref(self, reference: dict[str, Any], namespace: str) -> tuple[Rule, ...] | None:
        name = reference.get("name", "")
        if reference.get("kind") == "ClusterRole":
            key = self._cluster_roles.prefix + name.encode()
        else:
            key = self._roles.prefix + f"{namespace}/{name}".encode()
        if key not in self._compiled:
            return None
        rules = self._effective.get(key)
        if rules is None:
            rules = self._effective[key] = tuple(self._iter_aggregated_rules(key, set()))
        return rules

    def _iter_aggregated_rules(self, key: bytes, seen: set[bytes]) -> Iterator[Rule]:
        """Yield a role's rules and those of every ClusterRole that it aggregates, visiting each role once."""
        seen.add(key)
        aggregation, rules = self._compiled[key]
        yield from rules
        wanted = [selectors.from_label_selector(s) for s in aggregation.get("clusterRoleSelectors") or ()]
        if not wanted:
            return
        for other, entry in self._cluster_roles.entries.items():
            labels = entry.labels_and_fields(self._cluster_roles.fields)[0]
            if other not in seen and any(selector.matches(labels) for selector in wanted):
                yield from self._iter_aggregated_rules(other, seen)


def _cache_key(identity: Identity, attrs: Attributes | RequestInfo) -> tuple:
    """Return the key of a request in the cache of RBAC decisions. The key does not include the object name."""
    return (
        identity.user, identity.groups, attrs.verb, attrs.group, attrs.resource, attrs.subresource, attrs.namespace,
    )  # fmt: skip
