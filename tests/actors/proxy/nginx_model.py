"""A model of what ingress-nginx 1.15 does with a request, written from its documentation and source.

It shares no code with Kubus. It assumes that snippets are enabled, that no admission webhook rejects conflicts, and
that each canary has a Service of its own. The sources are the page on path matching, the construction of servers and
locations in the controller, nginx.tmpl, and the annotation parsers.
"""

import enum
import ipaddress
import re
from dataclasses import dataclass, field, replace
from urllib.parse import unquote

PREFIX = "nginx.ingress.kubernetes.io/"
DEFAULT_SERVER = ""


class Outcome(enum.Enum):
    OPEN = "reaches a backend, and needs no credentials"
    AUTHORIZED = "reaches a backend because of its address or password"
    PROTECTED = "is refused"
    OTHER = "is malformed, redirected or not found"


@dataclass(frozen=True)
class Request:
    host: str
    target: str
    source: str
    user: str | None = None  # sends the right password
    server_name: str | None = None  # of the TLS handshake; None for plain HTTP


@dataclass(frozen=True)
class Location:
    path: str
    is_exact: bool
    annotations: dict
    has_backend: bool
    is_placeholder: bool = False

    @property
    def is_regex(self):
        target = self.annotations.get("rewrite-target")
        return self.annotations.get("use-regex") == "true" or bool(target and target != self.path)


@dataclass
class Server:
    locations: list[Location]
    aliases: list[str] = field(default_factory=list)
    verifies_clients: bool = False
    denies_all: bool = False


class IngressNginx:
    def __init__(self, ingresses, users_by_secret):
        self._users = users_by_secret
        ordered = sorted(ingresses, key=lambda ingress: _key(ingress), reverse=True)
        ordered.sort(key=lambda ingress: ingress["metadata"]["creationTimestamp"])
        accepted = [ingress for ingress in ordered if not _is_rejected(_annotations(ingress))]
        main = [ingress for ingress in accepted if _annotations(ingress).get("canary") != "true"]
        self._servers = {DEFAULT_SERVER: Server([Location("/", False, {}, False, is_placeholder=True)])}
        for ingress in main:
            self._add_servers(ingress)
        for ingress in main:
            self._add_locations(ingress)
        for server in self._servers.values():
            server.locations.sort(key=lambda location: (len(location.path), location.path), reverse=True)
            server.locations = _split_prefixes(server.locations)

    def outcome(self, request):
        path = _normalize(request.target)
        if path is None:
            return Outcome.OTHER
        server = self._find_server(request.host.lower().partition(":")[0].removesuffix("."))
        # No request has a client certificate. nginx asks for none over plain HTTP, but the host is meant to be closed.
        if server.verifies_clients or server.denies_all:
            return Outcome.PROTECTED
        location = _find_location(server.locations, path)
        if location is None:
            return Outcome.OTHER
        results = self._access_results(location, request)
        if location.annotations.get("auth-secret") not in (None, *self._users):
            return Outcome.PROTECTED
        if results and not (any if location.annotations.get("satisfy") == "any" else all)(results):
            return Outcome.PROTECTED
        if not location.has_backend:
            return Outcome.OTHER
        return Outcome.AUTHORIZED if results else Outcome.OPEN

    def _add_servers(self, ingress):
        annotations, spec = _annotations(ingress), ingress["spec"]
        root = Location("/", False, annotations, "defaultBackend" in spec, is_placeholder=True)
        default_locations = self._servers[DEFAULT_SERVER].locations
        if root.has_backend and not spec["rules"] and default_locations[0].is_placeholder:
            kept = {name: value for name, value in annotations.items() if name not in ("rewrite-target", "use-regex")}
            default_locations[0] = replace(root, annotations=kept, is_placeholder=False)
        for rule in spec["rules"]:
            server = self._servers.setdefault(rule["host"], Server([root]))
            server.aliases = server.aliases or [name for name in annotations.get("server-alias", "").split(",") if name]
            server.denies_all |= "deny all" in annotations.get("server-snippet", "")

    def _add_locations(self, ingress):
        annotations = _annotations(ingress)
        for rule in ingress["spec"]["rules"]:
            server, paths = self._servers[rule["host"]], rule.get("http", {}).get("paths", [])
            if paths or rule["host"] == DEFAULT_SERVER:
                server.verifies_clients |= "auth-tls-secret" in annotations
            for path in paths:
                if service := path["backend"].get("service"):
                    # ImplementationSpecific is stored as Prefix.
                    new = Location(path["path"], path["pathType"] == "Exact", annotations, service["name"] == "web")
                    _add_location(server.locations, new)

    def _find_server(self, host):
        if host in self._servers:
            return self._servers[host]
        named = [self._servers[name] for name in sorted(self._servers)]
        for is_match in (
            lambda alias: alias == host,
            lambda alias: alias.startswith("*.") and host.endswith(alias[1:]),
        ):
            if server := next((server for server in named if any(map(is_match, server.aliases))), None):
                return server
        label, _, parent = host.partition(".")
        wildcard = re.fullmatch(r"[\w-]+", label) and self._servers.get(f"*.{parent}")
        return wildcard or self._servers[DEFAULT_SERVER]

    def _access_results(self, location, request):
        """Return whether the request passes each of the location's access modules."""
        annotations, results = location.annotations, []
        allowed = annotations.get("allowlist-source-range") or annotations.get("whitelist-source-range")
        denied = annotations.get("denylist-source-range")
        if allowed or denied:
            results.append(
                not _contains(denied, request.source) and (not allowed or _contains(allowed, request.source))
            )
        if not location.path.startswith("/.well-known/acme-challenge"):
            if annotations.get("auth-type") == "basic":
                results.append(request.user in self._users.get(annotations["auth-secret"], ()))
            if "auth-url" in annotations:
                results.append(False)
        if "return 403" in annotations.get("configuration-snippet", ""):
            return [False]
        return results


def _key(ingress):
    return f"{ingress['metadata']['namespace']}/{ingress['metadata']['name']}"


def _annotations(ingress):
    return {name.removeprefix(PREFIX): value for name, value in ingress["metadata"]["annotations"].items()}


def _is_rejected(annotations):
    is_valid_flag = annotations.get("from-to-www-redirect", "true") in ("true", "false")
    return not is_valid_flag or annotations.get("auth-type", "basic") not in ("basic", "digest")


def _contains(networks, address):
    listed = networks.split(",") if networks else []
    return any(ipaddress.ip_address(address) in ipaddress.ip_network(network) for network in listed)


def _add_location(locations, new):
    """Only the first location with the same path is compared, and only a placeholder is replaced."""
    index = next((index for index, location in enumerate(locations) if location.path == new.path), None)
    if index is None or locations[index].is_exact != new.is_exact:
        locations.append(new)
    elif locations[index].is_placeholder:
        locations[index] = new


def _split_prefixes(locations):
    """Turn each Prefix path into a location that ends with a slash, and an exact one."""
    exact_paths, split = {location.path for location in locations if location.is_exact}, []
    for location in locations:
        if location.path == "/" or location.is_exact or location.is_regex:
            split.append(location)
            continue
        split.append(replace(location, path=location.path.removesuffix("/") + "/"))
        if location.path not in exact_paths:
            split.append(replace(location, is_exact=True))
    return split


def _find_location(locations, path):
    """Return the location for a normalized path, or None if nginx redirects to add a slash."""
    if any(location.is_regex for location in locations):
        return next(location for location in locations if re.match(location.path, path, re.IGNORECASE))
    if exact := [location for location in locations if location.is_exact and location.path == path]:
        return exact[0]
    if any(location.path == path + "/" for location in locations):
        return None
    prefixes = [location for location in locations if not location.is_exact and path.startswith(location.path)]
    return max(prefixes, key=lambda location: len(location.path))


def _normalize(target):
    """Decode the path, merge its slashes and resolve its dots. Return None if it leaves the root."""
    elements, parts = [], unquote(target.partition("?")[0]).split("/")
    for part in parts:
        if part == "..":
            if not elements:
                return None
            elements.pop()
        elif part not in ("", "."):
            elements.append(part)
    return "/" + "/".join(elements) + ("/" if elements and parts[-1] in ("", ".", "..") else "")
