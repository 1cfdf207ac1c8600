"""The contract between the built-in Ingress controller and the proxies, which run HAProxy.

The controller merges all Ingresses into one routing table and stores it in a Secret. The proxies can read only this
Secret, so a node receives the TLS keys and password hashes that Ingresses use and no other Secrets. The controller
also creates a LoadBalancer Service without a selector, whose endpoint on each node is the local HAProxy.
"""

import base64
import re
import zlib
from typing import TYPE_CHECKING

import msgspec

from kubus.runtime.objects import Object
from kubus.thread_safety import prepared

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
MAX_REFUSED_PREFIX_CHARS = 64  # keeps a refusal small, because it must fit where its route does not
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
    rewrite_target: str = ""  # the new path, in which $1 to $9 stand for the groups of the route's path
    protocol: str = "HTTP"  # one of BACKEND_PROTOCOLS


class Route(msgspec.Struct, frozen=True, omit_defaults=True):
    """A rule that sends matching requests to the addresses of a backend."""

    host: str  # a name, a wildcard such as *.example.com, or "" for all hosts
    path: str
    is_exact: bool  # otherwise `path` is a prefix of path elements
    addresses: tuple[tuple[str, int], ...]  # empty if the backend is unavailable or external
    external: tuple[str, int] | None = None  # the name and port of an ExternalName Service
    is_regex: bool = False  # `path` is a regular expression for the start of the path, in any case
    options: RouteOptions = RouteOptions()


class Certificate(msgspec.Struct, frozen=True):
    secret: str  # namespace/name of the Secret that the certificate comes from
    hosts: tuple[str, ...]
    pem: str  # the certificate chain and the private key


class RoutingTable(msgspec.Struct, frozen=True):
    routes: tuple[Route, ...]  # the first matching route applies
    certificates: tuple[Certificate, ...]
    default_pem: str  # the certificate and key for all other hosts
    dns_address: str = ""  # of the server that resolves external names


def refusal_for(route: Route) -> Route:
    """Return a route that refuses at least the requests of a protected route that cannot be served.

    If the protected route were only left out, its requests would match another route, often with the same backend.
    """
    prefix = re.split(r"[^A-Za-z0-9/_-]|.[?*{]", route.path, maxsplit=1)[0][:MAX_REFUSED_PREFIX_CHARS]
    if route.is_regex and "|" in re.sub(r"\\.|\([^][()\\]*\)", "", route.path):
        prefix = ""  # an alternative outside a simple group can start with anything
    return Route(route.host, prefix, False, (), is_regex=True, options=RouteOptions(AccessRules(refuses_all=True)))


def class_of(ingress: "Ingress | Object") -> str:
    """Return the name of an Ingress's class, or "" if it has none."""
    annotations = ingress["metadata"].get("annotations") or {}
    return (ingress.get("spec") or {}).get("ingressClassName") or annotations.get(CLASS_ANNOTATION) or ""


def encode_routing_table(table: RoutingTable) -> dict[str, str]:
    """Return the `data` of the Secret that stores a routing table."""
    return {ROUTING_TABLE_KEY: base64.b64encode(zlib.compress(msgspec.json.encode(table))).decode()}


def decode_routing_table(secret: "Secret | Object | None") -> RoutingTable | None:
    """Return the routing table in a Secret, or None if the Secret is missing or holds no valid table."""
    try:
        compressed = base64.b64decode(((secret or {}).get("data") or {}).get(ROUTING_TABLE_KEY) or "")
        text = zlib.decompressobj().decompress(compressed, MAX_ROUTING_TABLE_BYTES)
        return msgspec.json.decode(text, type=prepared(RoutingTable))
    except (ValueError, zlib.error, msgspec.DecodeError):
        return None
