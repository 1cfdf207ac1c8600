"""The contract between the built-in Ingress controller and the proxies, which run HAProxy.

The controller merges all Ingresses into one routing table and stores it in a Secret. The proxies can read only this
Secret, so a node receives the TLS keys and password hashes that Ingresses use and no other Secrets. The controller
also creates a LoadBalancer Service without a selector, whose endpoint on each node is the local HAProxy.
"""

import base64
import enum
import re
import zlib
from typing import TYPE_CHECKING

import msgspec

from kubus.runtime.objects import Object

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Secret
    from kubus.api_types.networking_v1 import Ingress

RESOURCE = "ingresses.networking.k8s.io"
CLASS_NAME = "kubus"
CLASS_ANNOTATION = "kubernetes.io/ingress.class"  # the deprecated predecessor of spec.ingressClassName
NAMESPACE, NAME = "kube-system", "kubus-ingress"  # of both the Service and the Secret
KEY = f"{NAMESPACE}/{NAME}"
PORTS = {"http": 80, "https": 443}
ROUTING_TABLE_KEY = "routes.json.zlib"  # the key in the Secret's data
MAX_PATH_BYTES = 4096  # HAProxy's buffer must hold the path in hexadecimal
MAX_ROUTING_TABLE_BYTES = 1_000_000  # before compression, so that the table always fits in a Secret of 1 MiB
MAX_PREFIX_CHARS = 64  # keeps a widened scope small, because it must fit where the original does not
MAX_PATH_RANK = 4 * MAX_PATH_BYTES  # above the rank of every path that is served
BACKEND_PROTOCOLS = ("HTTP", "HTTPS", "GRPC", "GRPCS")


class AccessRules(msgspec.Struct, frozen=True, omit_defaults=True):
    """The conditions that a request must meet, all of them."""

    refuses_all: bool = False
    allowed_sources: tuple[str, ...] = ()  # CIDRs; empty allows all
    denied_sources: tuple[str, ...] = ()
    users: tuple[tuple[str, str], ...] = ()  # names and crypt(3) hashes; empty requires no password
    realm: str = ""


class RouteOptions(msgspec.Struct, frozen=True, omit_defaults=True):
    """What the annotations of an Ingress request."""

    access: AccessRules | None = None
    redirects_to_https: bool = False
    redirect: tuple[int, str] | None = None  # the status, and a URL that may contain $request_uri
    rewrite_target: str = ""  # the new path or a URL, in which $1 to $9 stand for the groups of the route's path
    protocol: str = "HTTP"  # one of BACKEND_PROTOCOLS
    detects_grpc: bool = False  # gRPC requests use GRPCS instead of `protocol`


class HostRank(enum.IntEnum):
    """The precedence of a rule by its host."""

    NONE = 0
    ANY = 1
    WILDCARD = 2
    ALIAS = 3
    EXACT = 4

    @classmethod
    def of(cls, host: str) -> HostRank:
        return cls.ANY if not host else cls.WILDCARD if host.startswith("*") else cls.EXACT


class Specificity(msgspec.Struct, frozen=True, array_like=True):
    """The ranks that exempt a route's requests from less specific scopes.

    A route is exempt if its host rank is higher than the scope's, or if that is equal and both other ranks are higher.
    """

    host_rank: HostRank
    path_rank: int  # grows with the length of the path
    literal_rank: int  # grows with the length of the path's fixed start, so that a long catch-all has a low one
    pattern: str  # unless the normalized path matches this regular expression, both path ranks count as 0


class Scope(msgspec.Struct, frozen=True, array_like=True):
    """The requests that a protecting rule could cover. The ranks are those of `Specificity`."""

    host: str  # as in a route
    pattern: str  # a regular expression for the start of the path, in any case, as sent or normalized
    is_custom: bool  # a user wrote the pattern, so it may be invalid or too costly for a request
    host_rank: HostRank
    path_rank: int
    literal_rank: int


class Guard(msgspec.Struct, frozen=True, omit_defaults=True):
    """Access rules that the requests in some scopes must pass, whichever route serves them."""

    access: AccessRules
    scopes: tuple[Scope, ...]
    redirects_to_https: bool = False


class Route(msgspec.Struct, frozen=True, omit_defaults=True):
    """A rule that sends matching requests to the addresses of a backend."""

    host: str  # a name, a wildcard such as *.example.com, or "" for all hosts
    path: str
    is_exact: bool  # otherwise `path` is a prefix of path elements
    addresses: tuple[tuple[str, int], ...]  # empty if the backend is unavailable or external
    external: tuple[str, int] | None = None  # the name and port of an ExternalName Service
    is_regex: bool = False  # `path` is a regular expression for the start of the path, in any case
    options: RouteOptions = RouteOptions()
    specificity: Specificity | None = None  # without one, the route is exempt from no scope

    @property
    def rewrites_to_url(self) -> bool:
        """Whether the rewrite redirects the client. As in ingress-nginx, a default backend has no rewrite."""
        return bool(self.path) and self.options.rewrite_target.startswith(("http://", "https://"))


class Certificate(msgspec.Struct, frozen=True):
    secret: str  # namespace/name of the Secret that the certificate comes from
    hosts: tuple[str, ...]
    pem: str  # the certificate chain and the private key


class RoutingTable(msgspec.Struct, frozen=True):
    routes: tuple[Route, ...]  # the first matching route applies
    certificates: tuple[Certificate, ...]
    default_pem: str  # the certificate and key for all other hosts
    dns_address: str = ""  # of the server that resolves external names
    guards: tuple[Guard, ...] = ()  # in addition to the access rules of the route itself


def literal_prefix(pattern: str) -> str:
    """Return a text with which every match of a regular expression starts, even if the expression is invalid."""
    if "|" in re.sub(r"\\.|\([^][()\\]*\)", "", pattern):
        return ""  # an alternative outside a simple group can start with anything
    return re.split(r"[^A-Za-z0-9/_-]|.[?*{]", pattern, maxsplit=1)[0][:MAX_PREFIX_CHARS]


def widened(scope: Scope) -> Scope:
    """Return a scope with a short and valid pattern that covers at least the same requests."""
    return msgspec.structs.replace(scope, pattern=literal_prefix(scope.pattern.replace("\\-", "-")), is_custom=False)


def refusal_for(route: Route) -> Route:
    """Return a route that refuses at least the requests of a protected route whose pattern is invalid."""
    refusal = RouteOptions(AccessRules(refuses_all=True))
    return Route(route.host, literal_prefix(route.path), False, (), is_regex=True, options=refusal)


def class_of(ingress: Ingress | Object) -> str:
    """Return the name of an Ingress's class, or "" if it has none."""
    annotations = ingress["metadata"].get("annotations") or {}
    return (ingress.get("spec") or {}).get("ingressClassName") or annotations.get(CLASS_ANNOTATION) or ""


def encode_routing_table(table: RoutingTable) -> dict[str, str]:
    """Return the `data` of the Secret that stores a routing table."""
    return {ROUTING_TABLE_KEY: base64.b64encode(zlib.compress(msgspec.json.encode(table))).decode()}


def decode_routing_table(secret: Secret | Object | None) -> RoutingTable | None:
    """Return the routing table in a Secret, or None if the Secret is missing or holds no valid table."""
    try:
        compressed = base64.b64decode(((secret or {}).get("data") or {}).get(ROUTING_TABLE_KEY) or "")
        text = zlib.decompressobj().decompress(compressed, MAX_ROUTING_TABLE_BYTES)
        return msgspec.json.decode(text, type=RoutingTable)
    except ValueError, zlib.error:
        return None
