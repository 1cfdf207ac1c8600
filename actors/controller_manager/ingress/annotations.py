"""Translates the annotations of ingress-nginx, which most published Ingresses have, into route options.

An annotation that may restrict access is either enforced, or all requests for its Ingress are refused. Other
annotations that cannot be applied only cause a warning.
"""

from __future__ import annotations

import base64
import ipaddress
import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from msgspec.structs import replace

from kubus.api.objects.ingress import BACKEND_PROTOCOLS, MAX_PATH_BYTES, AccessRules, RouteOptions

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Secret
    from kubus.api_types.networking_v1 import Ingress

NGINX_PREFIX = "nginx.ingress.kubernetes.io/"
CONTROLLER_ANNOTATION = re.compile(
    r"(([a-z0-9.-]+\.)?ingress\.kubernetes\.io|haproxy\.(org|com)|haproxy-ingress\.github\.io|nginx\.(org|com)"
    r"|konghq\.com)/"
)
# Middlewares and plugins are defined in other objects, so their purpose is unknown.
RESTRICTING_NAME = re.compile(r"auth|jwt|(white|allow|black|deny)-?list|source-range|cidrs|middlewares|plugins")
RESTRICTING_SNIPPET = re.compile(r"\b(deny|reject|internal|auth|auth_\w+|ssl_verify_client|return\s+4\d\d)\b")
TRUE_VALUES = ("1", "t", "T", "true", "True", "TRUE")  # as in Go's strconv.ParseBool
FALSE_VALUES = ("0", "f", "F", "false", "False", "FALSE")
REDIRECT_CODES = ("301", "302", "303", "307", "308")
# cert-manager can add such a path to an Ingress. The CA that requests it has no password.
ACME_CHALLENGE_PATH = re.compile(r"/\.well-known/acme-challenge(/[\w-]*)?")

_PATH_CHARACTER = r"[A-Za-z0-9._~!&'()*+,;=:@/%-]"
REWRITE_TARGET = re.compile(rf"(?!https?://)({_PATH_CHARACTER}|\$[1-9])+")
APP_ROOT = re.compile(rf"/({_PATH_CHARACTER}|[?#])*")
REDIRECT_URL = re.compile(rf"https?://({_PATH_CHARACTER}|[][?#]|\$request_uri\b)+")
REALM = re.compile(r"[ !#-\[\]-~]{1,200}")  # printable ASCII that needs no escape in a quoted header value
# HAProxy hashes the password of every request, and serves nothing on that thread meanwhile. This bounds the cost.
USER_AND_HASH = re.compile(
    r"([!-9;-~]{1,200}):(\$2[aby]\$(?:0[4-9]|10)\$[./A-Za-z0-9]{53}|\$[156]\$[./A-Za-z0-9]{1,16}\$[./A-Za-z0-9]{22,86})"
)


class ParsedAnnotations:
    """The route options and warnings for the annotations of one Ingress."""

    def __init__(self, annotations: Mapping[str, str], namespace: str, find_secret: Callable[[str], Secret | None]):
        self._unread = {name: value.strip() for name, value in annotations.items() if CONTROLLER_ANNOTATION.match(name)}
        self._namespace, self._find_secret = namespace, find_secret
        self._refusals: list[str] = []
        self.warnings: list[str] = []
        rewrite_target = self._read_matching("rewrite-target", REWRITE_TARGET, "a path, which may contain $1 to $9")
        self._uses_regex = self._read_flag("use-regex")
        self.app_root = self._read_matching("app-root", APP_ROOT, "a path")
        self._redirects_tls_hosts = self._read_flag("ssl-redirect")
        self.options = RouteOptions(
            rewrite_target=rewrite_target,
            redirect=self._read_redirect("temporal", "302") or self._read_redirect("permanent", "301"),
            redirects_to_https=self._read_flag("force-ssl-redirect"),
            protocol=self._read_choice("backend-protocol", BACKEND_PROTOCOLS) or "HTTP",
            access=self._read_access_rules(),  # last, because it examines the annotations that remain
        )
        if self._unread:
            self.warnings.append(f"these annotations have no effect: {', '.join(sorted(self._unread))}")

    def makes_regex(self, path: str) -> bool:
        return self._uses_regex or self.options.rewrite_target not in ("", path)

    def options_for(self, path: str, *, has_tls: bool) -> RouteOptions:
        """Return the options for a path as the Ingress spells it."""
        options = self.options
        if has_tls and self._redirects_tls_hosts:
            options = replace(options, redirects_to_https=True)
        if options.rewrite_target == path:  # many Ingresses have the target / for the path /, and expect no rewrite
            options = replace(options, rewrite_target="")
        if ACME_CHALLENGE_PATH.fullmatch(path):
            access = options.access and replace(options.access, users=())
            options = replace(options, redirects_to_https=False, access=access)
        return options

    def _read(self, name: str) -> str:
        return self._unread.pop(NGINX_PREFIX + name, "")

    def _ignore(self, name: str, expected: str) -> str:
        self.warnings.append(f"{NGINX_PREFIX}{name} has no effect, because its value is not {expected}")
        return ""

    def _read_matching(self, name: str, pattern: re.Pattern[str], expected: str) -> str:
        value = self._read(name)
        is_valid = not value or (len(value) <= MAX_PATH_BYTES and pattern.fullmatch(value))
        return value if is_valid else self._ignore(name, expected)

    def _read_choice(self, name: str, choices: tuple[str, ...]) -> str:
        value = self._read(name).upper()
        return value if not value or value in choices else self._ignore(name, f"one of {', '.join(choices)}")

    def _read_flag(self, name: str) -> bool:
        value = self._read(name)
        if value not in ("", *TRUE_VALUES, *FALSE_VALUES):
            self._ignore(name, "true or false")
        return value in TRUE_VALUES

    def _read_redirect(self, kind: str, default_code: str) -> tuple[int, str] | None:
        url = self._read_matching(f"{kind}-redirect", REDIRECT_URL, "an HTTP or HTTPS URL")
        return (int(self._read_choice(f"{kind}-redirect-code", REDIRECT_CODES) or default_code), url) if url else None

    def _read_access_rules(self) -> AccessRules | None:
        allowed = self._read_networks("allowlist-source-range")
        allowed_by_former_name = self._read_networks("whitelist-source-range")
        denied = self._read_networks("denylist-source-range")
        realm = self._read_matching("auth-realm", REALM, "printable ASCII without quotes")
        users = self._read_users() if self._unread.get(NGINX_PREFIX + "auth-type") == "basic" else ()
        for name, value in sorted(self._unread.items()):
            if _may_restrict_access(name, value):
                self._refusals.append(f"the annotation {name} may restrict access, and Kubus cannot enforce it")
                del self._unread[name]
        if self._refusals:
            self.warnings += [f"all requests are refused with status 403: {reason}" for reason in self._refusals]
            return AccessRules(refuses_all=True)
        rules = AccessRules(False, allowed or allowed_by_former_name, denied, users, realm if users else "")
        return rules if rules != AccessRules() else None

    def _read_networks(self, name: str) -> tuple[str, ...]:
        if NGINX_PREFIX + name not in self._unread:
            return ()
        value = self._read(name)
        try:
            return tuple(str(ipaddress.ip_network(part.strip(), strict=False)) for part in value.split(","))
        except ValueError:
            self._refusals.append(f"{NGINX_PREFIX}{name} is not a comma-separated list of addresses and CIDRs")
            return ()

    def _read_users(self) -> tuple[tuple[str, str], ...]:
        self._read("auth-type")
        name = self._read("auth-secret").removeprefix(f"{self._namespace}/")
        is_map = self._read("auth-secret-type") == "auth-map"
        secret = self._find_secret(f"{self._namespace}/{name}")
        if secret is None:
            self._refusals.append(f"{NGINX_PREFIX}auth-secret names no Secret in the namespace {self._namespace}")
            return ()
        data = {key: base64.b64decode(value).decode("latin-1") for key, value in (secret.get("data") or {}).items()}
        lines = [f"{user}:{digest}" for user, digest in data.items()] if is_map else data.get("auth", "").splitlines()
        entries = [USER_AND_HASH.fullmatch(line.strip()) for line in lines if line.strip() and not line.startswith("#")]
        remedy = 'create the entries with "htpasswd -B", at a cost of at most 10'
        if not any(entries):
            self._refusals.append(f"Secret {name} has no user with a supported password hash; {remedy}")
        elif not all(entries):
            self.warnings.append(f"some users in Secret {name} have an unsupported password hash; {remedy}")
        return tuple({entry[1]: entry[2] for entry in reversed(entries) if entry}.items())  # the first entry counts


def is_canary(ingress: Ingress) -> bool:
    return (ingress["metadata"].get("annotations") or {}).get(NGINX_PREFIX + "canary") in TRUE_VALUES


def _may_restrict_access(annotation: str, value: str) -> bool:
    name = annotation.partition("/")[2]
    if value.lower() in ("", "off", "none", "false"):
        return False
    return bool(RESTRICTING_NAME.search(name) or ("snippet" in name and RESTRICTING_SNIPPET.search(value)))
