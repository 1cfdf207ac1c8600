"""Merges Ingresses into one routing table, and collects a warning for everything that is not served.

An exact host takes precedence over a wildcard, and a wildcard over a rule without a host. Within a host, the longest
path wins, and an Exact path wins over a Prefix. If two Ingresses claim the same path or TLS host, the older one wins.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from kubus.actors.controller_manager.ingress.annotations import NGINX_PREFIX, ParsedAnnotations, is_canary
from kubus.actors.controller_manager.ingress.certificates import InvalidCertificateError, pem_of_secret
from kubus.api import cluster_dns
from kubus.api.meta import key_of
from kubus.api.names import unambiguous_address
from kubus.api.objects.ingress import (
    MAX_PATH_BYTES,
    MAX_ROUTING_TABLE_BYTES,
    Certificate,
    Route,
    RouteOptions,
    refusal_for,
)
from kubus.api.objects.services import is_endpoint_ready

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Secret, Service
    from kubus.api_types.discovery_v1 import EndpointSlice
    from kubus.api_types.networking_v1 import HTTPIngressPath, Ingress, IngressBackend

MAX_MERGED_BYTES = MAX_ROUTING_TABLE_BYTES // 2
MAX_REFUSAL_BYTES = MAX_ROUTING_TABLE_BYTES // 3  # the rest of the table is for the default certificate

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


def merge_ingresses(ingresses: Iterable[Ingress], lookups: ObjectLookups) -> MergedIngresses:
    merged, size, refusal_size = MergedIngresses(), 0, 0
    owners: dict[tuple[str, ...], str] = {}
    ranked: list[tuple[Rank, Route]] = []
    annotated = [(ingress, _parse_annotations(ingress, lookups)) for ingress in sorted(ingresses, key=_seniority)]
    regex_hosts = {  # by namespace, so that no other tenant can change what a protected path matches
        (ingress["metadata"]["namespace"], host)
        for ingress, annotations in annotated
        for host, path in _paths_of(ingress)
        if annotations.makes_regex(path.get("path") or "/")
    }
    for ingress, parsed_annotations in annotated:
        parsed = _ParsedIngress(ingress, parsed_annotations, lookups, owners, regex_hosts)
        merged.warnings[parsed.key] = parsed.warnings
        added = _encoded_size([*(route for _, route in parsed.routes), *parsed.certificates])
        if size + added <= MAX_MERGED_BYTES:
            size += added
            owners |= dict.fromkeys(parsed.claims, parsed.key)
            ranked += parsed.routes
            merged.certificates += parsed.certificates
            continue
        parsed.warnings.append(
            f"the Ingress is not served, because the rules and certificates of all Ingresses would exceed "
            f"{MAX_MERGED_BYTES} bytes; remove some, or install another Ingress controller"
        )
        refusals = [(rank, refusal_for(route)) for rank, route in parsed.routes if route.options.access]
        if refusal_size + (added := _encoded_size(route for _, route in refusals)) <= MAX_REFUSAL_BYTES:
            refusal_size += added
            ranked += refusals
        else:
            parsed.warnings.append("its paths are too many to refuse, so other Ingresses may serve them to all clients")
    merged.routes = [route for _, route in sorted(ranked, key=lambda entry: entry[0])]
    merged.dns_address = _dns_address(lookups)
    return merged


def referenced_secrets(ingress: Ingress) -> list[str]:
    """Return the keys of the Secrets that the merge may look up for an Ingress."""
    metadata, prefix = ingress["metadata"], f"{ingress['metadata']['namespace']}/"
    names = [tls.get("secretName") for tls in (ingress.get("spec") or {}).get("tls") or ()]
    names.append((metadata.get("annotations") or {}).get(NGINX_PREFIX + "auth-secret", "").strip().removeprefix(prefix))
    return [prefix + name for name in names if name]


def _seniority(ingress: Ingress) -> tuple[bool, str, str]:
    """A canary comes last. Its weight has no effect, so it would otherwise take all requests from a newer Ingress."""
    return is_canary(ingress), ingress["metadata"]["creationTimestamp"], key_of(ingress)


def _parse_annotations(ingress: Ingress, lookups: ObjectLookups) -> ParsedAnnotations:
    metadata = ingress["metadata"]
    return ParsedAnnotations(metadata.get("annotations") or {}, metadata["namespace"], lookups.secret)


def _paths_of(ingress: Ingress) -> list[tuple[str, HTTPIngressPath]]:
    rules = (ingress.get("spec") or {}).get("rules") or ()
    return [(rule.get("host") or "", path) for rule in rules for path in (rule.get("http") or {}).get("paths") or ()]


def _dns_address(lookups: ObjectLookups) -> str:
    return cluster_dns.address_of(lookups.service(cluster_dns.DNS_SERVICE_KEY))


def _encoded_size(entries: Iterable[Route | Certificate]) -> int:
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
    ) -> None:
        self.key, self._namespace = key_of(ingress), ingress["metadata"]["namespace"]
        self._lookups, self._owners = lookups, owners
        self.claims: set[tuple[str, ...]] = set()
        self.routes: list[tuple[Rank, Route]] = []
        self.certificates: list[Certificate] = []
        self._annotations, self._regex_hosts = annotations, regex_hosts
        self.warnings = list(self._annotations.warnings)
        spec = ingress.get("spec") or {}
        rules = spec.get("rules") or ()
        hosts = list(dict.fromkeys(rule.get("host") or "" for rule in rules))
        self._tls_hosts = {host for tls in spec.get("tls") or () for host in tls.get("hosts") or hosts}
        if annotations.app_root:
            for host in hosts or [""]:
                self._add_root_redirect(host)
        for host, path in _paths_of(ingress):
            self._add_path(host, path)
        if backend := spec.get("defaultBackend"):
            claimed = [host for host in hosts or [""] if self._claim_route("the default backend", host)]
            for host in claimed:
                route = Route(host, "", False, (), options=self._options(host, ""))
                self.routes.append((_rank(host, "", is_default=True), self._with_backend(route, backend)))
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

    def _add_root_redirect(self, host: str) -> None:
        if self._claim_route("the path /", host, "Exact"):
            options = replace(self._options(host, "/"), redirect=(302, self._annotations.app_root))
            self.routes.append((_rank(host, "/", is_exact=True), Route(host, "/", True, (), options=options)))

    def _add_path(self, host: str, path: HTTPIngressPath) -> None:
        path_type, text = path.get("pathType"), path.get("path") or "/"
        is_exact, follows_nginx = path_type == "Exact", path_type == "ImplementationSpecific"
        has_regex_host = (self._namespace, host) in self._regex_hosts
        is_regex = has_regex_host if follows_nginx else self._annotations.makes_regex(text) and not is_exact
        claimed_text = text if is_exact else text.rstrip("/")
        route = Route(host, text if is_regex else claimed_text, is_exact, (), None, is_regex, self._options(host, text))
        rank = _rank(host, route.path, is_exact=is_exact)
        if follows_nginx and route.options.access and not is_regex and not text.endswith("/"):
            route = replace(route, path=re.escape(text), is_regex=True)  # there, /admin also protects /admin.php
        if len(route.path.encode()) > MAX_PATH_BYTES:
            self.warnings.append(
                f"a path of host {host or '*'} is not served, because it exceeds {MAX_PATH_BYTES} bytes"
            )
            if route.options.access:
                self.routes.append((rank, refusal_for(route)))
        elif self._claim_route(f"the path {claimed_text or '/'}", host, "Exact" if is_exact else "Prefix"):
            self.routes.append((rank, self._with_backend(route, path["backend"])))

    def _options(self, host: str, path: str) -> RouteOptions:
        has_tls = not self._tls_hosts.isdisjoint((host, f"*.{host.partition('.')[2]}"))
        return self._annotations.options_for(path, has_tls=has_tls)

    def _with_backend(self, route: Route, backend: IngressBackend) -> Route:
        target = () if route.options.redirect else self._resolve_backend(backend)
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
