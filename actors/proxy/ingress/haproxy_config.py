"""Renders a routing table as HAProxy's configuration.

Hosts, paths and annotations come from users. The rules contain them only in hexadecimal, so that HAProxy never reads
them as configuration syntax. The exceptions are numbers, IP addresses and DNS names, which are checked here.

The frontend first stores the matching route in `txn.route`. It then collects the access rules of that route and of
every scope that covers the request, and checks each of them once. Only then does the request go to the route's backend.
"""

import ipaddress
import re
from collections.abc import Iterable, Sequence
from urllib.parse import unquote_to_bytes

import msgspec

from kubus.api.addresses import Address
from kubus.api.objects.ingress import (
    MAX_PATH_BYTES,
    MAX_PATH_RANK,
    AccessRules,
    Guard,
    HostRank,
    Route,
    Scope,
    Specificity,
)

TLS_HOST = re.compile(r"(\*\.)?[a-z0-9][a-z0-9.-]{0,252}")
DNS_NAME = re.compile(r"[a-z0-9][a-z0-9.-]{0,253}")
BUFFER_BYTES = 48 * 1024  # holds 32 kB of headers, and those that HAProxy adds
KEEP_ALIVE_S = 30
MAX_REGEX_STEPS = 100_000  # a match is abandoned at this limit, so that it cannot stall other Ingresses
PROTECTED_PATH_SAMPLES = ("path", "var(txn.normal)")
# HAProxy runs in the node's network namespace. An external name must not expose what only the node can reach.
NODE_LOCAL_NETWORKS = "0.0.0.0/8 127.0.0.0/8 169.254.0.0/16"
# As in ingress-nginx, the certificate of a backend is not verified.
SERVER_OPTIONS = {
    "HTTPS": " ssl verify none sni var(txn.name) alpn http/1.1",
    "GRPC": " proto h2",
    "GRPCS": " ssl verify none sni var(txn.name) alpn h2",
}
IS_GRPC = "{ req.fhdr(content-type) -m reg ^application/grpc([+;]|$) }"  # but not gRPC-Web, which works over HTTP/1.1
# A backend may read /%61dmin, //admin and /x/../admin as /admin. On a host with access rules, the first two therefore
# match the rules of /admin, and the third is refused.
PATH_NORMALIZATION = (
    "  http-request set-var(txn.normal) path,url_dec,regsub(/+,/,g)",
    f"  http-request set-var(txn.normal_hex) var(txn.normal),bytes(0,{MAX_PATH_BYTES + 1}),hex",
    "  acl is_ambiguous var(txn.normal) -m reg /[.][.]?(/|;|$)",
    "  acl is_ambiguous path -m reg %(00|.?$|.?[^0-9A-Fa-f])",
    r"  acl is_ambiguous url -m reg ^(?!/|(?i:https?)://[^/?]*/)|\x23",  # a target without a path, or with a fragment
)
# A backend trusts these headers to come from the proxy. CGI and WSGI servers read an underscore as a hyphen.
FORGEABLE_HEADERS = (
    "forwarded(-for)?|x-forwarded(-.*)?|x-original-.*|x-rewrite-url|x-real-ip|(x-|x-cluster-|true-)?client-ip"
    "|x-(url-)?scheme|front-end-https|(x-)?ssl-client-.*|proxy"
).replace("-", "[-_]")
# The fields of txn.route, which are separated by slashes
ROUTE_BACKEND, ROUTE_RANKS, ROUTE_ACCESS, ROUTE_NEEDS_HTTPS = (f"var(txn.route),field({n},/)" for n in (2, 3, 4, 5))

# Each request gets its own backend connection, so that the Service's rules balance requests and not only clients.
PREAMBLE = f"""\
global
  maxconn 4000
  nbthread 2
  no strict-limits
  hard-stop-after 5m
  ssl-load-extra-files none
  ssl-default-bind-options ssl-min-ver TLSv1.2
  tune.bufsize {BUFFER_BYTES}
.if version_atleast(2.6)
  httpclient.ssl.verify none  # the client is unused, and would load all CA certificates at each start
.endif
defaults
  mode http
  balance roundrobin
  option http-server-close
  option idle-close-on-response  # a replaced process tells a client before it closes the connection
  option redispatch
  retries 2
  timeout connect 5s
  timeout http-request 30s
  timeout http-keep-alive {KEEP_ALIVE_S}s
  timeout client 5m
  timeout server 5m
  timeout tunnel 1h
backend not_found
  http-request return status 404 content-type text/plain string "No Ingress rule matches this request.\\n"
backend undecided
  http-request deny content-type text/plain string "The pattern of a protected path is too costly for this request.\\n"
frontend ingress
  default_backend not_found
  http-request deny status 400 unless {{ req.fhdr(host) -m found }} || {{ url -m beg / }}  # its URL would name a host
  http-request del-header ^({FORGEABLE_HEADERS})$ -m reg
  http-request set-header X-Forwarded-For %[src]
  http-request set-header X-Real-IP %[src]
  http-request set-header X-Forwarded-Host %[req.fhdr(host)]
  http-request set-header X-Forwarded-Proto %[ssl_fc,iif(https,http)]
  http-request set-header X-Forwarded-Scheme %[ssl_fc,iif(https,http)]
  http-request set-header X-Scheme %[ssl_fc,iif(https,http)]
  http-request set-var(txn.name) req.fhdr(host),field(1,:),lower,rtrim(.)
  http-request set-var(txn.host) var(txn.name),hex
  http-request set-var(txn.wildcard) var(txn.name),regsub(^[a-z0-9_-]+,*),hex
  http-request unset-var(txn.wildcard) if {{ var(txn.name) -m beg * }}
  http-request set-var(txn.path) path,bytes(0,{MAX_PATH_BYTES + 1}),hex
  http-after-response set-header Server kubus unless {{ res.fhdr(server) -m found }}
  http-after-response set-header Date %[date,http_date] unless {{ res.fhdr(date) -m found }}
  acl is_routed var(txn.route) -m found
"""


def render_config(
    routes: Sequence[Route],
    http_fd: int,
    https_fd: int,
    certificate_list: str,
    dns_address: str = "",
    guards: Sequence[Guard] = (),
) -> str:
    """Return the configuration for two inherited listening sockets. Raises ValueError for an invalid address."""
    backends = {key: f"backend{number}" for number, key in enumerate(dict.fromkeys(map(_backend_key, routes)))}
    all_access = filter(None, [*(route.options.access for route in routes), *(guard.access for guard in guards)])
    checks = {access: f"access{number}" for number, access in enumerate(dict.fromkeys(all_access))}
    lines = [f"  bind fd@{http_fd}", f"  bind fd@{https_fd} ssl crt-list {certificate_list} alpn h2,http/1.1"]
    strict_hosts = {route.host for route in routes if route.options.access or route.options.rewrite_target}
    strict_hosts |= {scope.host for guard in guards for scope in guard.scopes}
    if strict_hosts:
        lines += PATH_NORMALIZATION
    lines += [
        f"  http-request deny status 400 if {_host_condition(host)} is_ambiguous" for host in sorted(strict_hosts)
    ]
    rules = [
        rule
        for number, route in enumerate(routes)
        for rule in _routing_rules(number, route, backends[_backend_key(route)], checks)
    ]
    rules.append("http-request set-var(txn.route) str(/not_found/0:0//) unless is_routed")
    rules += _guard_rules(routes, guards, checks)
    rules += _check_rules(checks)
    lines += [f"  {rule}" for rule in (*rules, f"use_backend %[{ROUTE_BACKEND}]")]
    for route, name in backends.items():
        lines += _backend_section(name, route)
    for access, name in checks.items():
        if access.users:
            lines.append(f"userlist {name}")
            lines += [f"  user {_escape(user)} password {_escape(digest)}" for user, digest in access.users]
    if dns_address and any(route.external for route in routes):
        lines += ["resolvers cluster", f"  nameserver dns {_backend_server_address(dns_address, 53)}"]
        lines.append("  accepted_payload_size 4096")
    return PREAMBLE + "\n".join(lines) + "\n"


def render_readiness_check(descriptor: int) -> str:
    """Return a section that answers on a socket which only one process has, and keeps its connections open."""
    timeouts = "".join(f"  timeout {name} 24d\n" for name in ("client", "http-request", "http-keep-alive"))
    return f"frontend readiness\n  bind fd@{descriptor}\n{timeouts}  http-request return status 200\n"


def render_certificate_list(default_file: str, files: Iterable[tuple[str, Sequence[str]]]) -> str:
    """Return HAProxy's crt-list, which maps TLS hosts to certificate files. Other hosts get `default_file`."""
    lines = [f"{default_file} default.invalid"]
    lines += [f"{file} {host}" for file, hosts in files for host in hosts if TLS_HOST.fullmatch(host)]
    return "\n".join(lines) + "\n"


def _routing_rules(number: int, route: Route, backend: str, checks: dict[AccessRules, str]) -> list[str]:
    host_rank = route.specificity.host_rank if route.specificity else HostRank.NONE
    ranks = "{}:{}".format(*_combined_ranks(Specificity(host_rank, 0, 0, "")))
    check = checks[route.options.access] if route.options.access else ""
    value = f"{number}/{backend}/{ranks}/{check}/{'yes' if route.options.redirects_to_https else ''}"
    choices = [(value, condition) for condition in _path_conditions(route)]
    if route.is_regex and route.options.access:  # a request that may be for this route must not try the others
        choices += [(f"/undecided/{ranks}//", condition) for condition in _undecided_conditions(route.path)]
    return [
        f"http-request set-var(txn.route) str({value}) if {_host_condition(route.host)} !is_routed {condition}"
        for value, condition in choices
    ]


def _guard_rules(routes: Sequence[Route], guards: Sequence[Guard], checks: dict[AccessRules, str]) -> list[str]:
    """Return the rules that set a variable for the access rules of each scope that covers the request."""
    if not guards:
        return []
    rules = [f"http-request set-var(txn.ranks) {ROUTE_RANKS}"]
    for number, route in enumerate(routes):
        if route.specificity and route.specificity.pattern:
            path_rank, literal_rank = _combined_ranks(route.specificity)
            rules.append(
                f"http-request set-var(txn.ranks) str({path_rank}:{literal_rank}) if "
                f"{{ var(txn.route) -m beg {number}/ }} "
                f"{{ var(txn.normal) -m reg {_bounded_pattern(route.specificity.pattern)} }}"
            )
    guarded_scopes = [(guard, scope) for guard in guards for scope in guard.scopes]
    for number, (guard, scope) in enumerate(guarded_scopes):
        rules += [
            f"acl not_exempt{number} var(txn.ranks),field({field},:) -m int le {rank}"
            for field, rank in enumerate(_combined_ranks(scope), 1)
        ]
        conditions = _match_conditions(scope.pattern) if scope.pattern else [""]
        conditions += _undecided_conditions(scope.pattern) if scope.is_custom else []
        rules += [
            f"http-request set-var(txn.{variable}) bool(1) if {_host_condition(scope.host)} not_exempt{number} {match}"
            for variable in (checks[guard.access], *(["needs_https"] if guard.redirects_to_https else []))
            for match in conditions
        ]
    return rules


def _combined_ranks(ranked: Specificity | Scope) -> tuple[int, int]:
    """Return the path rank and the literal rank, each with the host rank as its most significant part."""
    base = ranked.host_rank * (MAX_PATH_RANK + 1)
    return base + ranked.path_rank, base + ranked.literal_rank


def _check_rules(checks: dict[AccessRules, str]) -> list[str]:
    """Return the rules that enforce access. No client is asked for a password over HTTP, or if it is refused anyway."""
    rules = [
        "acl needs_https var(txn.needs_https) -m found",
        f"acl needs_https {ROUTE_NEEDS_HTTPS} -m str yes",
        "http-request redirect code 308 location https://%[var(txn.name)]%[pathq] if needs_https !{ ssl_fc }",
    ]
    for access, name in checks.items():
        rules += [f"acl {name} var(txn.{name}) -m found", f"acl {name} {ROUTE_ACCESS} -m str {name}"]
        rules += _refusal_rules(name, access)
    with_users = {name: access for access, name in checks.items() if access.users}
    for name, access in with_users.items():
        realm = _escape(access.realm or "Authentication Required")
        rules.append(f"http-request auth realm {realm} if {name} !{{ http_auth({name}) }}")
    return rules + [f"http-request del-header Authorization if {name}" for name in with_users]


def _host_condition(host: str) -> str:
    return _acl_match("wildcard" if host.startswith("*") else "host", "str", host.encode()) if host else "TRUE"


def _path_conditions(route: Route) -> list[str]:
    """Return the HAProxy ACL conditions for a route's path. A request matches if any one of them is true."""
    if route.is_regex:
        return _match_conditions(route.path, PROTECTED_PATH_SAMPLES if route.options.access else ("path",))
    if not route.path:
        return [""]
    forms = [("path", route.path.encode())]
    if route.options.access:
        forms.append(("normal_hex", unquote_to_bytes(route.path)))
    exact = [_acl_match(variable, "str", path) for variable, path in forms]
    return exact if route.is_exact else exact + [_acl_match(variable, "beg", path + b"/") for variable, path in forms]


def _match_conditions(pattern: str, samples: Sequence[str] = PROTECTED_PATH_SAMPLES) -> list[str]:
    return [f"{{ {sample} -m reg {_bounded_pattern(pattern)} }}" for sample in samples]


def _undecided_conditions(pattern: str) -> list[str]:
    """Return the conditions under which a request may match a pattern, although HAProxy found no match.

    HAProxy reports an abandoned match as a mismatch, so only a match of the negation proves that there is none.
    """
    any_start = "(?s:.*?)" if "|" in pattern else ""  # ^ anchors only the first alternative
    return [f"!{condition}" for condition in _match_conditions(rf"(?!{any_start}(?:^{pattern}\E))")]


def _path_pattern(route: Route) -> str:
    return _bounded_pattern(route.path if route.is_regex else "")


def _bounded_pattern(pattern: str) -> str:
    return _escape(f"(*LIMIT_MATCH={MAX_REGEX_STEPS})(?i)^{pattern}".replace("\0", r"\x00"))  # a NUL ends a word


def _acl_match(variable: str, method: str, value: bytes) -> str:
    # Without -i, HAProxy stores the value in a tree, in which a prefix of several kB matches unrelated paths.
    return f"{{ var(txn.{variable}) -i -m {method} {value.hex().upper()} }}"


def _escape(text: str) -> str:
    """Return one configuration word that stands for the text."""
    return "".join(f"\\x{byte:02x}" for byte in text.encode())


def _backend_key(route: Route) -> Route:
    """Return a route without what only selects requests, so that routes with equal behavior share a section."""
    path = route.path if route.options.rewrite_target else ""
    options = msgspec.structs.replace(route.options, access=None, redirects_to_https=False)
    return msgspec.structs.replace(route, host="", path=path, is_exact=False, options=options, specificity=None)


def _backend_section(name: str, route: Route) -> list[str]:
    options, rules = route.options, []
    if options.redirect:
        code, url = options.redirect
        location = _escape(url.replace("%", "%%").replace("$request_uri", "%[pathq]"))
        rules.append(f"http-request redirect code {code} location {location}")
    if options.rewrite_target and route.path:  # as in ingress-nginx, not for a default backend
        target = _escape("/" + options.rewrite_target.replace("%", "%%").replace("$", "\\"))
        rules.append(f"http-request replace-path {_path_pattern(route)} {target}")
        rules.append(r"http-request replace-path ^/+(.*) /\1")
    if route.rewrites_to_url:  # the path is now the URL after a slash
        rules.append("http-request redirect code 302 location %[pathq,bytes(1)]")
    addresses = route.addresses
    if route.external:
        rules += _external_name_rules(route.external[0])
        addresses = (("0.0.0.0", route.external[1]),)  # stands for the address that set-dst has set
    rules += [
        f"server s{number} {_backend_server_address(*address)}{SERVER_OPTIONS.get(options.protocol, '')}"
        for number, address in enumerate(addresses)
    ]
    if options.detects_grpc and addresses:
        rules.append(f"use-server grpc%[rand({len(addresses)})] if {IS_GRPC}")
        rules += [  # without a weight, these servers receive no other requests
            f"server grpc{number} {_backend_server_address(*address)}{SERVER_OPTIONS['GRPCS']} weight 0"
            for number, address in enumerate(addresses)
        ]
    return [f"backend {name}", *(f"  {rule}" for rule in rules)]


def _refusal_rules(check: str, access: AccessRules) -> list[str]:
    if access.refuses_all:
        message = r"Kubus cannot enforce the access rules of an Ingress. See its Events, and kubus status.\n"
        return [f'http-request deny content-type text/plain string "{message}" if {check}']
    rules = []
    for name, negation, sources in (("allowed", "!", access.allowed_sources), ("denied", "", access.denied_sources)):
        if sources:
            rules += [f"acl {check}_{name} src {_network(source)}" for source in sources]
            rules.append(f"http-request deny if {check} {negation}{check}_{name}")
    return rules


def _network(cidr: str) -> str:
    network = ipaddress.ip_network(cidr)
    return f"{ipaddress.ip_address(network.network_address.packed)}/{network.prefixlen}"  # drops an IPv6 zone


def _external_name_rules(name: str) -> list[str]:
    """Resolve the name for each request. A server with a name would have no address for a moment after a reload."""
    if not DNS_NAME.fullmatch(name):
        raise ValueError(f"{name!r} is not a DNS name")
    try:
        lookup = f"set-var(txn.target) ipv4({ipaddress.IPv4Address(name)})"
    except ValueError:
        lookup = f"do-resolve(txn.target,cluster,ipv4) str({name.rstrip('.')})"
    return [
        f"http-request {lookup}",
        "http-request deny status 503 unless { var(txn.target) -m found }",
        f"http-request deny status 403 if {{ var(txn.target) -m ip {NODE_LOCAL_NETWORKS} }}",
        "http-request set-dst var(txn.target)",
    ]


def _backend_server_address(host: str, port: int) -> str:
    packed = ipaddress.ip_address(host).packed  # drops an IPv6 zone, which may contain any text
    return str(Address(str(ipaddress.ip_address(packed)), port))
