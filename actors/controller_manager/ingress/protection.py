"""Decides which requests need which access rules, independently of the route that serves them.

Every rule of an Ingress with access rules yields scopes, even if the rule itself is not served. A scope covers each
request that the rule could cover, in Kubus or in ingress-nginx. The only exception to a scope is a more specific route,
and a route counts as more specific only if ingress-nginx would certainly prefer it too.

Where a decision is impossible, access is restricted. If HAProxy reaches its step limit in a protected expression, the
access rules apply. An expression that is invalid or too long covers every path that starts with its literal prefix. If
a host has access rules, requests for its `server-alias` are refused. If the access rules exceed their size limit, the
affected requests are refused, or else their hosts are not served, and neither are wildcards and rules without a host.
"""

import itertools
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kubus.api.meta import key_of
from kubus.api.objects.ingress import (
    MAX_PATH_BYTES,
    MAX_PATH_RANK,
    AccessRules,
    HostRank,
    Route,
    RouteOptions,
    Scope,
    Specificity,
    literal_prefix,
    widened,
)

if TYPE_CHECKING:
    from kubus.actors.controller_manager.ingress.annotations import ParsedAnnotations
    from kubus.api_types.networking_v1 import HTTPIngressPath, Ingress

PLAIN_PATH = re.compile(r"[A-Za-z0-9/_.~-]*")  # as a regular expression, such a path still matches itself
PLAIN_HOST = re.compile(r"[a-z0-9.-]+")
MAX_COMPARISONS = 200_000  # of routes with scopes, about 0.1 s; further overlaps are enforced without a warning
REFUSE_ALL = RouteOptions(AccessRules(refuses_all=True))


@dataclass(frozen=True, slots=True)
class ProtectingRule:
    owner: str  # the key of the Ingress
    path: str | None  # as the Ingress spells it; "" for the requests that no path matches, and None for all requests
    scope: Scope
    options: RouteOptions


class Protection:
    """The protecting rules of a set of Ingresses, and the specificity of their routes."""

    def __init__(self, annotated: Sequence[tuple[Ingress, ParsedAnnotations]]) -> None:
        # In ingress-nginx, one regular expression turns all paths of its host into regular expressions. Scopes assume
        # this where it is possible, and exceptions only where it is certain.
        self._possible_regex_hosts = _possible_regex_hosts(annotated)
        self._certain_regex_hosts = _certain_regex_hosts(annotated)
        self._first_created: dict[str, str] = {}  # by host
        for ingress, parsed in annotated:
            if not (parsed.is_canary or parsed.has_invalid_value):
                created = ingress["metadata"]["creationTimestamp"]
                for host in hosts_of(ingress):
                    self._first_created[host] = min(created, self._first_created.get(host, created))
        self.rules = {key_of(ingress): list(self._rules_of(ingress, parsed)) for ingress, parsed in annotated}
        self._protected_hosts = {rule.scope.host for rules in self.rules.values() for rule in rules}
        self.refused_aliases = {
            key_of(ingress): parsed.aliases
            for ingress, parsed in annotated
            if parsed.aliases and not self._protected_hosts.isdisjoint(hosts_of(ingress))
        }
        for key, aliases in self.refused_aliases.items():
            for alias in aliases:  # a wildcard or a regular expression may stand for any host
                scope = Scope(alias if PLAIN_HOST.fullmatch(alias) else "", "", False, HostRank.ALIAS, 0, 0)
                self.rules[key].append(ProtectingRule(key, None, scope, REFUSE_ALL))

    def specificity_of(self, route: Route, path: str, parsed: ParsedAnnotations) -> Specificity | None:
        """Return what makes a route an exception to scopes. `path` is as the Ingress spells it."""
        if not self._protected_hosts or parsed.has_invalid_value:  # ingress-nginx may reject such an Ingress
            return None
        host_rank, may_be_regex = HostRank.of(route.host), route.host in self._possible_regex_hosts
        by_host_only = Specificity(host_rank, 0, 0, "")
        if not path or route.host not in self._protected_hosts:
            return by_host_only
        if route.is_regex and route.host in self._certain_regex_hosts:
            return Specificity(host_rank, _path_rank(path), _path_rank(_literal_start(path)), path)
        if may_be_regex and not PLAIN_PATH.fullmatch(path):
            return by_host_only
        if may_be_regex and route.is_exact and path == "/":  # there, it ties with the host's default location
            return by_host_only
        rank = _literal_rank(path, is_exact=route.is_exact and not may_be_regex)
        end = r"\z" if route.is_exact else "" if path.endswith("/") else r"(/|\z)"
        return Specificity(host_rank, rank, rank, f"(?-i){re.escape(path)}{end}")

    def _rules_of(self, ingress: Ingress, parsed: ParsedAnnotations) -> Iterator[ProtectingRule]:
        if parsed.options.access is None:
            return
        key, hosts = key_of(ingress), hosts_of(ingress)
        if parsed.refuses_hosts:
            for host in hosts or [""]:
                scope = Scope(host, "", False, HostRank.of(host), MAX_PATH_RANK, MAX_PATH_RANK)
                yield ProtectingRule(key, None, scope, REFUSE_ALL)
            return
        for host, path in paths_of(ingress):
            text = path.get("path") or "/"
            options = parsed.options_for(host, text)
            if options.access:
                for scope in self._scopes_of(host, text, path.get("pathType")):
                    yield ProtectingRule(key, text, scope, options)
        # In ingress-nginx, the annotations of a host's first Ingress apply to the requests that no path matches.
        created = ingress["metadata"]["creationTimestamp"]
        first_hosts = [host for host in hosts if host and created <= self._first_created.get(host, created)]
        scopes = [Scope(host, "", False, HostRank.of(host), 0, 0) for host in first_hosts]
        if not hosts:  # there, an Ingress without rules also takes precedence over the path / without a host
            scopes.append(Scope("", "", False, HostRank.ANY, _path_rank("/"), 0))
        for scope in scopes:
            yield ProtectingRule(key, "", scope, parsed.options_for(scope.host, ""))

    def _scopes_of(self, host: str, path: str, path_type: str | None) -> list[Scope]:
        if path_type == "Exact":
            literal = re.escape(path) + "$"
        elif path_type == "Prefix" or path.endswith("/"):
            literal = re.escape(path.rstrip("/")) + "(/|$)"
        else:  # an ImplementationSpecific path may be meant as a plain prefix, so that /admin covers /admin.php
            literal = re.escape(path)
        if host in self._possible_regex_hosts:
            ranks = _path_rank(path), _path_rank(_literal_start(path))
            is_plain = bool(PLAIN_PATH.fullmatch(path))
            patterns = [(path, not is_plain)] + ([] if is_plain and not path.endswith("/") else [(literal, False)])
        else:
            rank = _literal_rank(path, is_exact=path_type == "Exact")
            ranks, patterns = (rank, rank), [(literal, False)]
        scopes = [Scope(host, pattern, is_custom, HostRank.of(host), *ranks) for pattern, is_custom in patterns]
        return [widened(scope) if len(scope.pattern.encode()) > MAX_PATH_BYTES else scope for scope in scopes]


def hosts_of(ingress: Ingress) -> list[str]:
    return list(dict.fromkeys(rule.get("host") or "" for rule in (ingress.get("spec") or {}).get("rules") or ()))


def paths_of(ingress: Ingress) -> list[tuple[str, HTTPIngressPath]]:
    rules = (ingress.get("spec") or {}).get("rules") or ()
    return [(rule.get("host") or "", path) for rule in rules for path in (rule.get("http") or {}).get("paths") or ()]


def overlap_warnings(routes: Sequence[tuple[str, Route]], rules: Sequence[ProtectingRule]) -> dict[int, str]:
    """Return a warning, by index, for each route that looks open but is subject to another Ingress's access rules.

    `routes` are in order of precedence, each with the key of its Ingress.
    """
    warnings: dict[int, str] = {}
    for index, rule in itertools.islice(_pairs_with_common_hosts(routes, rules), MAX_COMPARISONS):
        owner, route = routes[index]
        if index in warnings or owner == rule.owner or route.options.access == rule.options.access:
            continue
        if _is_overlap(route, rule):
            cause = {None: "all paths", "": "the unmatched paths"}.get(rule.path, f"the path {rule.path}")
            subject = f"the path {route.path or '/'} of host {route.host or '*'}"
            warnings[index] = (
                f"requests for {subject} must also pass the access rules that Ingress {rule.owner} sets for "
                f"{cause} of host {rule.scope.host or '*'}, where these overlap"
                f"{'' if route.specificity else '; an Ingress with an invalid annotation value gets no exception'}"
            )
    return warnings


def _pairs_with_common_hosts(
    routes: Sequence[tuple[str, Route]], rules: Sequence[ProtectingRule]
) -> Iterator[tuple[int, ProtectingRule]]:
    """Yield each rule with the indexes of the routes that can serve its host."""
    indexes_by_host: dict[str, list[int]] = defaultdict(list)
    for index, (_, route) in enumerate(routes):
        indexes_by_host[route.host].append(index)
    unranked = [index for index, (_, route) in enumerate(routes) if route.specificity is None]
    for rule in rules:
        host = rule.scope.host
        for index in unranked:
            if routes[index][1].host != host and host in _hosts_that_serve(routes[index][1].host):
                yield index, rule
        for index in itertools.chain.from_iterable(indexes_by_host[name] for name in _hosts_that_serve(host)):
            yield index, rule
            route = routes[index][1]
            if route.path in ("", "/") and not route.is_exact and rule.path is not None:  # it matches every path
                break


def _hosts_that_serve(host: str) -> list[str]:
    """Return the hosts whose routes can serve the requests for a host, in order of precedence."""
    return list(dict.fromkeys([host, f"*.{host.partition('.')[2]}" if host else "", ""]))


def _is_overlap(route: Route, rule: ProtectingRule) -> bool:
    scope, own = rule.scope, route.specificity or Specificity(HostRank.NONE, 0, 0, "")
    if own.host_rank > scope.host_rank:
        return False
    if own.host_rank == scope.host_rank and own.path_rank > scope.path_rank and own.literal_rank > scope.literal_rank:
        return False
    if not rule.path:
        return True
    if route.host == scope.host and len(route.path or "/") < len(rule.path.rstrip("/")):
        return False  # a protected path below an open one is no surprise
    if HostRank.of(route.host) < scope.host_rank:
        return False  # nor is a protected path that takes precedence by its host
    shorter, longer = sorted((literal_prefix(route.path).lower(), literal_prefix(rule.path).lower()), key=len)
    return longer.startswith(shorter)


def _possible_regex_hosts(annotated: Sequence[tuple[Ingress, ParsedAnnotations]]) -> set[str]:
    hosts = set()
    for ingress, parsed in annotated:
        # ingress-nginx gives a host the path / and the Ingress's annotations, even if the rule has no paths.
        paths = [(host, path.get("path") or "/") for host, path in paths_of(ingress)]
        paths += [(host, "/") for host in hosts_of(ingress)]
        hosts |= {host for host, path in paths if parsed.may_make_regex(path)}
    return hosts


def _certain_regex_hosts(annotated: Sequence[tuple[Ingress, ParsedAnnotations]]) -> set[str]:
    """A regular expression has no effect in ingress-nginx if its Ingress is rejected, or if its path is taken."""
    regex_paths, literal_paths = set(), set()
    for ingress, parsed in annotated:
        for host, path in paths_of(ingress):
            text = path.get("path") or "/"
            if not parsed.makes_regex(text):
                literal_paths.add((host, text))
            elif path["backend"].get("service") and not (parsed.is_canary or parsed.has_invalid_value):
                regex_paths.add((host, text))
    return {host for host, _ in regex_paths - literal_paths}


def _path_rank(path: str) -> int:
    """ingress-nginx tries longer paths first. The odd numbers are for Exact paths."""
    return min(2 * len(path.encode()), MAX_PATH_RANK)


def _literal_rank(path: str, *, is_exact: bool) -> int:
    return _path_rank(path) + 1 if is_exact else _path_rank(path.rstrip("/") or "/")


def _literal_start(pattern: str) -> str:
    """Return the fixed text with which a pattern seems to start: /api for /(api|docs)/.*, and / for /?(.*).

    This only tells a specific pattern from a catch-all. If it errs, the order of ingress-nginx still holds.
    """
    text = re.sub(r"\((\?:)?|\\(?=[./-])", "", pattern.replace("(/|$)", "$"))
    return re.split(r"[^A-Za-z0-9/_.~-]|.[?*{]|\.\+", text, maxsplit=1)[0] or "/"
