"""Compiled RBAC rules, with checks for whether a rule allows a request and whether one set of rules covers another."""

from collections.abc import Iterable
from dataclasses import dataclass

from kubus.api.meta import Object


@dataclass(frozen=True, slots=True)
class Attributes:
    """The attributes of a request to authorize. A non-resource request uses only `verb` and `path`."""

    verb: str
    group: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""
    path: str = ""
    is_resource: bool = True
    field_selector: str = ""  # for a list or watch
    version: str = ""  # API version; used only by webhooks


MAX_PERMISSIONS = 10_000  # limit for expanding one rule; the largest upstream rule has a few hundred


class Rule:
    """A compiled PolicyRule. `*` matches everything. `*/scale` is a valid wildcard, but `pods/*` is not."""

    __slots__ = ("groups", "names", "paths", "prefixes", "resources", "source", "verbs")

    def __init__(self, source: Object) -> None:
        self.source = source
        self.verbs = frozenset(source.get("verbs") or ())
        self.groups = frozenset(source.get("apiGroups") or ())
        self.resources = frozenset(source.get("resources") or ())
        self.names = frozenset(source.get("resourceNames") or ())
        urls = source.get("nonResourceURLs") or ()
        self.paths = frozenset(urls)
        self.prefixes = tuple(url[:-1] for url in urls if url.endswith("*"))

    def allows(self, attrs: Attributes) -> bool:
        if attrs.verb not in self.verbs and "*" not in self.verbs:
            return False
        if not attrs.is_resource:
            return attrs.path in self.paths or (bool(self.prefixes) and attrs.path.startswith(self.prefixes))
        if attrs.group not in self.groups and "*" not in self.groups:
            return False
        return self._allows_resource(attrs) and (not self.names or attrs.name in self.names)

    def _allows_resource(self, attrs: Attributes) -> bool:
        resources = self.resources
        if "*" in resources:
            return True
        if not attrs.subresource:
            return attrs.resource in resources
        return f"{attrs.resource}/{attrs.subresource}" in resources or f"*/{attrs.subresource}" in resources


def compile_rules(sources: Iterable[Object] | None) -> tuple[Rule, ...]:
    return tuple(Rule(source) for source in sources or ())


def uncovered_permissions(wanted: Iterable[Rule], held: Iterable[Rule], most: int = MAX_PERMISSIONS) -> list[Object]:
    """Return the permissions that the `wanted` rules grant and the `held` rules do not, at most `most` of them.

    A rule with more than MAX_PERMISSIONS permissions is not split into single permissions. It counts as covered only if
    one held rule covers all of it.
    """
    held, missing = tuple(held), list[Object]()
    for rule in wanted:
        if any(_covers_entire_rule(one, rule) for one in held):
            continue
        if _permission_count(rule) > MAX_PERMISSIONS:
            missing.append(rule.source)
        else:
            missing += [
                one.source for one in _expand_to_permissions(rule) if not any(_covers_permission(h, one) for h in held)
            ]
        if len(missing) >= most:
            break
    return missing[:most]


def merge_by_verb(permissions: Iterable[Object]) -> list[Object]:
    """Merge permissions that differ only in their verb into one rule."""
    found: dict[tuple[str, ...], Object] = {}
    for one in permissions:
        if one.get("nonResourceURLs"):
            found["path", *one["nonResourceURLs"], "verb", *one["verbs"]] = one
            continue
        what = (*one["apiGroups"], "of", *one["resources"], "named", *(one.get("resourceNames") or ()))
        before = found.get(what)
        found[what] = one if before is None else {**before, "verbs": [*before["verbs"], *one["verbs"]]}
    return list(found.values())


def _permission_count(rule: Rule) -> int:
    return len(rule.verbs) * (len(rule.paths) + len(rule.groups) * len(rule.resources) * max(1, len(rule.names)))


def _covers_entire_rule(held: Rule, rule: Rule) -> bool:
    """Return whether the single RBAC rule `held` grants every permission that `rule` grants."""
    return (
        not held.names
        and rule.paths <= held.paths
        and ("*" in held.verbs or rule.verbs <= held.verbs)
        and ("*" in held.groups or rule.groups <= held.groups)
        and ("*" in held.resources or rule.resources <= held.resources)
    )


def _expand_to_permissions(rule: Rule) -> Iterable[Rule]:
    """Yield one rule for each combination of verb, group, resource and name in a rule."""
    source = rule.source
    for verb in _unique_values(source, "verbs"):
        for url in _unique_values(source, "nonResourceURLs"):
            yield Rule({"verbs": [verb], "nonResourceURLs": [url]})
        for group in _unique_values(source, "apiGroups"):
            for resource in _unique_values(source, "resources"):
                single = {"verbs": [verb], "apiGroups": [group], "resources": [resource]}
                if not rule.names:
                    yield Rule(single)
                for name in _unique_values(source, "resourceNames"):
                    yield Rule({**single, "resourceNames": [name]})


def _unique_values(source: Object, part: str) -> Iterable[str]:
    return dict.fromkeys(source.get(part) or ())


def _covers_permission(held: Rule, one: Rule) -> bool:
    """Return whether the RBAC rule `held` grants the single permission `one` (one verb on one resource or URL)."""
    if "*" not in held.verbs and not one.verbs <= held.verbs:
        return False
    if one.paths:
        url = next(iter(one.paths))
        return url in held.paths or url.removesuffix("*").startswith(held.prefixes or ("\0",))
    if "*" not in held.groups and not one.groups <= held.groups:
        return False
    if held.names and not (one.names and one.names <= held.names):
        return False
    resource, _, subresource = next(iter(one.resources)).partition("/")
    if "*" in held.resources or next(iter(one.resources)) in held.resources:
        return True
    return bool(subresource) and f"*/{subresource}" in held.resources
