"""Merges Ingresses into one routing table, and collects a warning for everything that is not served.

An exact host takes precedence over a wildcard, and a wildcard over a rule without a host. Within a host, the longest
path wins, and an Exact path wins over a Prefix. If two Ingresses claim the same path or TLS host, the older one wins.
Access does not depend on this order; see `protection`.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from dataclasses import replace as replace_field
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from kubus.actors.controller_manager.ingress.annotations import ParsedAnnotations, tls_hosts_of
from kubus.actors.controller_manager.ingress.certificates import InvalidCertificateError, pem_of_secret
from kubus.actors.controller_manager.ingress.protection import (
    REFUSE_ALL,
    ProtectingRule,
    Protection,
    hosts_of,
    overlap_warnings,
    paths_of,
)
from kubus.actors.controller_manager.ingress.unapplied import NGINX_PREFIX
from kubus.api import cluster_dns
from kubus.api.meta import key_of
from kubus.api.names import unambiguous_address
from kubus.api.objects.ingress import (
    MAX_PATH_BYTES,
    MAX_ROUTING_TABLE_BYTES,
    AccessRules,
    Certificate,
    Guard,
    HostRank,
    Route,
    RoutingTable,
    Scope,
    widened,
)
from kubus.api.objects.services import is_endpoint_ready

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Secret, Service
    from kubus.api_types.discovery_v1 import EndpointSlice
    from kubus.api_types.networking_v1 import HTTPIngressPath, Ingress, IngressBackend

MAX_MERGED_BYTES = MAX_ROUTING_TABLE_BYTES // 2
MAX_GUARD_BYTES = MAX_ROUTING_TABLE_BYTES // 3  # the rest of the table is for the default certificate

Addresses = tuple[tuple[str, int], ...]
Rank = tuple[int, ...]  # the matching route with the lowest rank applies


@dataclass(frozen=True, slots=True)
class ObjectLookups:
    """Functions that find the objects that an Ingress references, by namespace/name."""

    service: Callable[[str], Service | None]
    endpoint_slices: Callable[[str], Iterable[EndpointSlice]]  # takes the key of their Service
    secret: Callable[[str], Secret | None]


@dataclass(slots=True)
class MergedIngresses:
    routes: list[Route] = field(default_factory=list)  # in order of precedence
    certificates: list[Certificate] = field(default_factory=list)
    warnings: dict[str, list[str]] = field(default_factory=dict)  # by Ingress key
    dns_address: str = ""
    guards: list[Guard] = field(default_factory=list)

    def table(self, default_pem: str) -> RoutingTable:
        routes, certificates = tuple(self.routes), tuple(self.certificates)
        return RoutingTable(routes, certificates, default_pem, self.dns_address, tuple(self.guards))


def merge_ingresses(ingresses: Iterable[Ingress], lookups: ObjectLookups) -> MergedIngresses:
    merged, size = MergedIngresses(dns_address=_dns_address(lookups)), 0
    owners: dict[tuple[str, ...], str] = {}
    ranked: list[tuple[Rank, str, Route]] = []
    ingresses = sorted(ingresses, key=_seniority)
    tls_hosts = {host for ingress in ingresses for host in tls_hosts_of(ingress)}
    annotated = [(ingress, ParsedAnnotations(ingress, lookups.secret, tls_hosts)) for ingress in ingresses]
    protection = Protection(annotated)
    regex_hosts = {  # by namespace, so that no other tenant can change which requests a route receives
        (ingress["metadata"]["namespace"], host)
        for ingress, annotations in annotated
        for host, path in paths_of(ingress)
        if annotations.makes_regex(path.get("path") or "/") and not annotations.is_canary
    }
    unserved = set()
    for ingress, parsed_annotations in annotated:
        parsed = _ParsedIngress(ingress, parsed_annotations, lookups, owners, regex_hosts, protection)
        merged.warnings[parsed.key] = parsed.warnings
        added = _encoded_size([*(route for _, route in parsed.routes), *parsed.certificates])
        if size + added <= MAX_MERGED_BYTES:
            size += added
            owners |= dict.fromkeys(parsed.claims, parsed.key)
            ranked += [(rank, parsed.key, route) for rank, route in parsed.routes]
            merged.certificates += parsed.certificates
        else:
            unserved.add(parsed.key)
            parsed.warnings.append(
                f"the Ingress is not served, because the rules and certificates of all Ingresses would exceed "
                f"{MAX_MERGED_BYTES} bytes; remove some, or install another Ingress controller"
            )
    ranked.sort(key=lambda entry: entry[2].path, reverse=True)  # breaks ties as ingress-nginx does
    routes = [(key, route) for _, key, route in sorted(ranked, key=lambda entry: entry[0])]
    # An oversized Ingress comes last, so that it does not displace the guards of the others.
    rules = dict(sorted(protection.rules.items(), key=lambda entry: entry[0] in unserved))
    routes = _without_unguarded_routes(routes, _add_guards(merged, rules), merged.warnings)
    for index, warning in overlap_warnings(routes, [rule for key in rules for rule in rules[key]]).items():
        merged.warnings[routes[index][0]].append(warning)
    merged.routes = [route for _, route in routes]
    return merged


def _add_guards(merged: MergedIngresses, rules_by_ingress: dict[str, list[ProtectingRule]]) -> set[str]:
    """Add the guards for as many rules as fit, and return the hosts of the other rules."""
    scopes: dict[tuple[AccessRules, bool], dict[Scope, None]] = {}
    size, unguarded_hosts = 0, set()
    for key, rules in rules_by_ingress.items():
        refusals = (replace_field(rule, scope=widened(rule.scope), options=REFUSE_ALL) for rule in rules)
        for candidate in (rules, refusals):
            grouped = _group_scopes(candidate)
            added = _encoded_size(Guard(access, tuple(group), flag) for (access, flag), group in grouped.items())
            if size + added <= MAX_GUARD_BYTES:
                size += added
                for requirement, group in grouped.items():
                    scopes.setdefault(requirement, {}).update(group)
                break
            if candidate is rules:
                merged.warnings[key].append(
                    f"requests that start like its paths are refused, because the access rules of all Ingresses "
                    f"would exceed {MAX_GUARD_BYTES} bytes"
                )
        else:
            unguarded_hosts |= {rule.scope.host for rule in rules}
    merged.guards = [Guard(access, tuple(group), flag) for (access, flag), group in scopes.items()]
    return unguarded_hosts


def _group_scopes(rules: Iterable[ProtectingRule]) -> dict[tuple[AccessRules, bool], dict[Scope, None]]:
    """Return the distinct scopes by their access rules, and by whether they require HTTPS."""
    groups: dict[tuple[AccessRules, bool], dict[Scope, None]] = {}
    for rule in rules:
        if rule.options.access:
            groups.setdefault((rule.options.access, rule.options.redirects_to_https), {})[rule.scope] = None
    return groups


def _without_unguarded_routes(
    routes: list[tuple[str, Route]], unguarded_hosts: set[str], warnings: dict[str, list[str]]
) -> list[tuple[str, Route]]:
    """Leave out every route that could serve a request whose guard did not fit in the table."""
    if not unguarded_hosts:
        return routes
    kept, affected = [], set()
    for key, route in routes:
        if route.host not in unguarded_hosts and route.specificity and route.specificity.host_rank == HostRank.EXACT:
            kept.append((key, route))
        else:
            affected.add(key)
    for key in affected:
        warnings[key].append(
            f"rules that could serve host {min(unguarded_hosts) or '*'} or others like it are not served, because the "
            f"access rules of all Ingresses exceed {MAX_GUARD_BYTES} bytes; remove some"
        )
    return kept


def referenced_secrets(ingress: Ingress) -> list[str]:
    """Return the keys of the Secrets that the merge may look up for an Ingress."""
    metadata, prefix = ingress["metadata"], f"{ingress['metadata']['namespace']}/"
    names = [tls.get("secretName") for tls in (ingress.get("spec") or {}).get("tls") or ()]
    names.append((metadata.get("annotations") or {}).get(NGINX_PREFIX + "auth-secret", "").strip().removeprefix(prefix))
    return [prefix + name for name in names if name]


def _seniority(ingress: Ingress) -> tuple[str, str]:
    return ingress["metadata"]["creationTimestamp"], key_of(ingress)


def _dns_address(lookups: ObjectLookups) -> str:
    return cluster_dns.address_of(lookups.service(cluster_dns.DNS_SERVICE_KEY))


def _encoded_size(entries: Iterable[Route | Certificate | Guard]) -> int:
    """Stop counting above the limit, because every route repeats the options of its Ingress, however large."""
    size = 0
    for entry in entries:
        if (size := size + len(msgspec.json.encode(entry)) + 1) > MAX_MERGED_BYTES:
            break
    return size


def _rank(host: str, path: str, *, is_exact: bool = False, is_default: bool = False) -> Rank:
    return not host, host.startswith("*"), -len(path), not is_exact, is_default


@dataclass(frozen=True, slots=True)
class _ExternalName:
    name: str
    port: int


class _ParsedIngress:
    """The routes, certificates and warnings of one Ingress, without hosts and paths that an older Ingress serves."""

    def __init__(
        self,
        ingress: Ingress,
        annotations: ParsedAnnotations,
        lookups: ObjectLookups,
        owners: dict[tuple[str, ...], str],
        regex_hosts: set[tuple[str, str]],
        protection: Protection,
    ) -> None:
        self.key, self._namespace = key_of(ingress), ingress["metadata"]["namespace"]
        self._lookups, self._owners = lookups, owners
        self.claims: set[tuple[str, ...]] = set()
        self.routes: list[tuple[Rank, Route]] = []
        self.certificates: list[Certificate] = []
        self._annotations, self._regex_hosts, self._protection = annotations, regex_hosts, protection
        self.warnings = list(self._annotations.warnings)
        if self.key in protection.refused_aliases:
            self.warnings.append(
                f"{NGINX_PREFIX}server-alias is not served, and its host has access rules, so no wildcard or rule "
                f"without a host serves {', '.join(annotations.aliases)}; add a rule for each name"
            )
        elif annotations.aliases:
            self.warnings.append(f"{NGINX_PREFIX}server-alias has no effect; add a rule for each name")
        if annotations.is_canary:
            remark = ", but its access rules apply to its paths" if annotations.options.access else ""
            self.warnings.append(f"a canary Ingress receives no requests{remark}")
            return
        spec, hosts = ingress.get("spec") or {}, hosts_of(ingress)
        if annotations.app_root:
            for host in hosts or [""]:
                self._add_root_redirect(host)
        for host, path in paths_of(ingress):
            self._add_path(host, path)
        if backend := spec.get("defaultBackend"):
            claimed = [host for host in hosts or [""] if self._claim_route("the default backend", host)]
            for host in claimed:
                route = Route(host, "", False, (), options=annotations.options_for(host, ""))
                self._add_route(_rank(host, "", is_default=True), self._with_backend(route, backend), "")
        for tls in spec.get("tls") or ():
            if tls.get("secretName"):
                self._add_certificate(tls["secretName"], tls.get("hosts") or list(filter(None, hosts)))

    def _claim_route(self, subject: str, host: str, variant: str = "") -> bool:
        """Reserve a host's path, default backend or certificate. If it is taken, add a warning and return False."""
        claim = (subject, host, variant)
        if owner := self._owners.get(claim):
            self.warnings.append(f"{subject} of host {host or '*'} is ignored, because Ingress {owner} defines it")
        is_new = not owner and claim not in self.claims
        if is_new:
            self.claims.add(claim)
        return is_new

    def _add_route(self, rank: Rank, route: Route, path: str) -> None:
        specificity = self._protection.specificity_of(route, path, self._annotations)
        self.routes.append((rank, replace(route, specificity=specificity)))

    def _add_root_redirect(self, host: str) -> None:
        if self._claim_route("the path /", host, "Exact"):
            options = replace(self._annotations.options_for(host, "/"), redirect=(302, self._annotations.app_root))
            self._add_route(_rank(host, "/", is_exact=True), Route(host, "/", True, (), options=options), "/")

    def _add_path(self, host: str, path: HTTPIngressPath) -> None:
        path_type, text = path.get("pathType"), path.get("path") or "/"
        is_exact, follows_nginx = path_type == "Exact", path_type == "ImplementationSpecific"
        has_regex_host = (self._namespace, host) in self._regex_hosts
        is_regex = has_regex_host if follows_nginx else self._annotations.makes_regex(text) and not is_exact
        claimed_text, options = text if is_exact else text.rstrip("/"), self._annotations.options_for(host, text)
        route = Route(host, text if is_regex else claimed_text, is_exact, (), None, is_regex, options)
        if len(text.encode()) > MAX_PATH_BYTES:
            self.warnings.append(
                f"a path of host {host or '*'} is not served, because it exceeds {MAX_PATH_BYTES} bytes"
            )
        elif self._claim_route(f"the path {claimed_text or '/'}", host, "Exact" if is_exact else "Prefix"):
            rank = _rank(host, route.path, is_exact=is_exact)
            self._add_route(rank, self._with_backend(route, path["backend"]), text)

    def _with_backend(self, route: Route, backend: IngressBackend) -> Route:
        redirects = route.options.redirect or route.rewrites_to_url
        target = () if redirects else self._resolve_backend(backend)
        if isinstance(target, _ExternalName):
            return replace(route, external=(target.name, target.port))
        return replace(route, addresses=target)

    def _resolve_backend(self, backend: IngressBackend) -> Addresses | _ExternalName:
        """Return the cluster IP of a backend's Service, or its ready endpoints if the Service is headless."""
        if not (reference := backend.get("service")):
            return self._unavailable_backend("resource backends are not supported")
        key, wanted = f"{self._namespace}/{reference['name']}", reference.get("port") or {}
        service = self._lookups.service(key)
        if service is None:
            return self._unavailable_backend(f"Service {key} does not exist")
        spec = service["spec"]
        attribute, value = ("name", wanted["name"]) if wanted.get("name") else ("port", wanted.get("number"))
        tcp_ports = (port for port in spec.get("ports") or () if (port.get("protocol") or "TCP") == "TCP")
        port = next((port for port in tcp_ports if port.get(attribute) == value), None)
        if spec.get("type") == "ExternalName" and (port or attribute == "port"):  # such a Service need not list ports
            if not _dns_address(self._lookups):
                return self._unavailable_backend(f"the cluster has no DNS Service that could resolve Service {key}")
            if port is None:
                return _ExternalName(spec["externalName"], wanted["number"])
            number = port.get("targetPort")
            return _ExternalName(spec["externalName"], number if isinstance(number, int) else port["port"])
        if port is None:
            return self._unavailable_backend(f"Service {key} has no TCP port {value}")
        if spec.get("clusterIP") != "None":
            return ((spec["clusterIP"], port["port"]),)
        return _ready_endpoints(self._lookups.endpoint_slices(key), port.get("name") or "")

    def _unavailable_backend(self, reason: str) -> Addresses:
        self.warnings.append(f"requests to a backend fail with status 503: {reason}")
        return ()

    def _add_certificate(self, secret_name: str, hosts: list[str]) -> None:
        key = f"{self._namespace}/{secret_name}"
        secret = self._lookups.secret(key)
        try:
            if secret is None:
                raise InvalidCertificateError("the Secret does not exist")
            if not hosts:
                raise InvalidCertificateError("the Ingress lists no hosts for it")
            pem = pem_of_secret(secret)
        except InvalidCertificateError as error:
            self.warnings.append(f"the default certificate is used instead of Secret {key}: {error}")
            return
        # Several Ingresses of one host usually name the same Secret, which is not a conflict.
        unshared = [host for host in hosts if ("the Secret", host, key) not in self._owners]
        if claimed := tuple(host for host in unshared if self._claim_route("the certificate", host)):
            self.claims |= {("the Secret", host, key) for host in claimed}
            self.certificates.append(Certificate(key, claimed, pem))


def _ready_endpoints(slices: Iterable[EndpointSlice], port_name: str) -> Addresses:
    addresses = {
        (unambiguous_address(ips[0]), port["port"])
        for endpoint_slice in slices
        if endpoint_slice.get("addressType") != "FQDN"
        for port in endpoint_slice.get("ports") or ()
        if port.get("port") and (port.get("name") or "") == port_name
        for endpoint in endpoint_slice.get("endpoints") or ()
        if (ips := endpoint.get("addresses")) and is_endpoint_ready(endpoint)
    }
    return tuple(sorted(addresses))
