"""Translates the annotations of ingress-nginx, which most published Ingresses have, into route options.

An annotation is applied, or it is known to be harmless and causes a warning, or the requests that it could affect are
refused.
"""

import base64
import ipaddress
import re
from collections.abc import Callable, Set
from typing import TYPE_CHECKING

from msgspec.structs import replace

from kubus.actors.controller_manager.ingress import unapplied
from kubus.actors.controller_manager.ingress.unapplied import NGINX_PREFIX
from kubus.api.objects.ingress import BACKEND_PROTOCOLS, MAX_PATH_BYTES, AccessRules, RouteOptions

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Secret
    from kubus.api_types.networking_v1 import Ingress

TRUE_VALUES = ("1", "t", "T", "true", "True", "TRUE")  # as in Go's strconv.ParseBool
FALSE_VALUES = ("0", "f", "F", "false", "False", "FALSE")
REDIRECT_CODES = ("301", "302", "303", "307", "308")
# cert-manager can add such a path to an Ingress. The CA that requests it has no password.
ACME_CHALLENGE_PATH = re.compile(r"/\.well-known/acme-challenge(/[\w-]*)?")

_PATH_CHARACTER = r"[A-Za-z0-9._~!&'()*+,;=:@/%-]"
REWRITE_TARGET = re.compile(rf"({_PATH_CHARACTER}|\$[1-9])+")
APP_ROOT = re.compile(rf"/({_PATH_CHARACTER}|[?#])*")
REDIRECT_URL = re.compile(rf"https?://({_PATH_CHARACTER}|[][?#]|\$request_uri\b)+")
REALM = re.compile(r"[ !#-\[\]-~]{1,200}")  # printable ASCII that needs no escape in a quoted header value
# HAProxy hashes the password of every request, and serves nothing on that thread meanwhile. This bounds the cost.
USER_AND_HASH = re.compile(
    r"([!-9;-~]{1,200}):(\$2[aby]\$(?:0[4-9]|10)\$[./A-Za-z0-9]{53}|\$[156]\$[./A-Za-z0-9]{1,16}\$[./A-Za-z0-9]{22,86})"
)


def tls_hosts_of(ingress: Ingress) -> set[str]:
    spec = ingress.get("spec") or {}
    hosts = [rule.get("host") or "" for rule in spec.get("rules") or ()]
    return {host for tls in spec.get("tls") or () for host in tls.get("hosts") or hosts}


class ParsedAnnotations:
    """The route options and warnings for the annotations of one Ingress."""

    def __init__(self, ingress: Ingress, find_secret: Callable[[str], Secret | None], all_tls_hosts: Set[str]):
        """`all_tls_hosts` are those of all Ingresses, because only one Ingress of a host needs the certificate."""
        annotations = {name: value.strip() for name, value in (ingress["metadata"].get("annotations") or {}).items()}
        https_only = {name for name, value in annotations.items() if unapplied.requires_https(name, value)}
        self._unread = {
            name: value
            for name, value in annotations.items()
            if unapplied.CONTROLLER_ANNOTATION.match(name) and name not in https_only
        }
        self._namespace, self._find_secret = ingress["metadata"]["namespace"], find_secret
        self._tls_hosts, self._all_tls_hosts = tls_hosts_of(ingress), all_tls_hosts
        self._refusals: list[str] = []
        self.warnings: list[str] = []
        # ingress-nginx rejects an Ingress for some invalid values, so such an Ingress opens no protected path.
        self.has_invalid_value = any(
            self._unread.get(NGINX_PREFIX + name, "") not in ("", *TRUE_VALUES, *FALSE_VALUES)
            for name in ("from-to-www-redirect", "relative-redirects")
        )
        self.refuses_hosts = False  # the refusal also covers the other Ingresses of the same hosts
        self._may_change_matching = False
        self.is_canary = self._read_flag("canary")
        aliases = self._unread.pop(NGINX_PREFIX + "server-alias", "").lower().split(",")
        self.aliases = [alias.strip() for alias in aliases if alias.strip()]
        rewrite_target = self._read_target("rewrite-target", REWRITE_TARGET, "a path or URL, with only $1 to $9")
        self._uses_regex = self._read_flag("use-regex")
        self.app_root = self._read_matching("app-root", APP_ROOT, "a path")
        self._allows_plain_passwords = self._unread.get(NGINX_PREFIX + "ssl-redirect") in FALSE_VALUES
        self._redirects_tls_hosts = bool(self._pop_enabled("ssl-redirect")) | self._read_flag("ssl-redirect")
        protocol = self._read_choice("backend-protocol", BACKEND_PROTOCOLS) or "HTTP"
        is_passthrough = self._read_passthrough()
        self.options = RouteOptions(
            rewrite_target=rewrite_target,
            redirect=self._read_redirect("temporal", "302") or self._read_redirect("permanent", "301"),
            redirects_to_https=self._read_flag("force-ssl-redirect") or bool(https_only),
            protocol=protocol.removesuffix("S") + "S" if is_passthrough else protocol,
            detects_grpc=is_passthrough,
            access=self._read_access_rules(),  # last, because it examines the annotations that remain
        )
        if self._unread:
            self.warnings.append(f"these annotations have no effect: {', '.join(sorted(self._unread))}")

    def makes_regex(self, path: str) -> bool:
        return self._uses_regex or self.options.rewrite_target not in ("", path)

    def may_make_regex(self, path: str) -> bool:
        """Return whether the controller that the Ingress was written for may read a path as a regular expression."""
        return self._may_change_matching or self.makes_regex(path)

    def options_for(self, host: str, path: str) -> RouteOptions:
        """Return the options for a path as the Ingress spells it."""
        options = self.options
        if self._needs_https(host):
            options = replace(options, redirects_to_https=True)
        if options.rewrite_target == path:  # many Ingresses have the target / for the path /, and expect no rewrite
            options = replace(options, rewrite_target="")
        if ACME_CHALLENGE_PATH.fullmatch(path):
            access = options.access and replace(options.access, users=(), realm="")
            options = replace(options, redirects_to_https=False, access=None if access == AccessRules() else access)
        return options

    def _needs_https(self, host: str) -> bool:
        names = (host, f"*.{host.partition('.')[2]}")
        if self.options.access and self.options.access.users and not self._allows_plain_passwords:
            covers_many_hosts = not host or host.startswith("*")
            return not self._all_tls_hosts.isdisjoint(names) or (covers_many_hosts and bool(self._tls_hosts))
        return self._redirects_tls_hosts and not self._tls_hosts.isdisjoint(names)

    def _pop_enabled(self, flag: str) -> list[str]:
        """Return the annotations that turn a flag on, with the prefix of any controller."""
        enabled = [name for name, value in self._unread.items() if name.endswith(f"/{flag}") and value in TRUE_VALUES]
        for name in enabled:
            del self._unread[name]
        return enabled

    def _read(self, name: str) -> str:
        return self._unread.pop(NGINX_PREFIX + name, "")

    def _ignore(self, name: str, expected: str) -> str:
        self.has_invalid_value = True
        self.warnings.append(f"{NGINX_PREFIX}{name} has no effect, because its value is not {expected}")
        return ""

    def _read_matching(self, name: str, pattern: re.Pattern[str], expected: str) -> str:
        value = self._read(name)
        is_valid = not value or (len(value) <= MAX_PATH_BYTES and pattern.fullmatch(value))
        return value if is_valid else self._ignore(name, expected)

    def _read_target(self, name: str, pattern: re.Pattern[str], expected: str) -> str:
        """Read where requests go instead. Without the target, they would reach a path that is not meant for them."""
        value = self._read(name)
        if not value or (len(value) <= MAX_PATH_BYTES and pattern.fullmatch(value)):
            return value
        self._may_change_matching |= name == "rewrite-target"
        self._refusals.append(f"the value of {NGINX_PREFIX}{name} is not {expected}")
        return ""

    def _read_choice(self, name: str, choices: tuple[str, ...]) -> str:
        value = self._read(name).upper()
        return value if not value or value in choices else self._ignore(name, f"one of {', '.join(choices)}")

    def _read_flag(self, name: str) -> bool:
        value = self._read(name)
        if value not in ("", *TRUE_VALUES, *FALSE_VALUES):
            self._ignore(name, "true or false")
        return value in TRUE_VALUES

    def _read_passthrough(self) -> bool:
        """Read whether the backend expects the client's own TLS connection.

        The proxy connects with TLS instead, so that the access rules of the host still apply. That opens nothing: a
        backend that requires a client certificate checks it itself, and the proxy presents none.
        """
        enabled = self._pop_enabled("ssl-passthrough")
        for name in enabled:
            self.warnings.append(
                f"{name} is approximated: Kubus terminates TLS and connects to the backend with TLS, so the client "
                "and the backend do not see each other's certificates"
            )
        return bool(enabled)

    def _read_redirect(self, kind: str, default_code: str) -> tuple[int, str] | None:
        url = self._read_target(f"{kind}-redirect", REDIRECT_URL, "an HTTP or HTTPS URL")
        return (int(self._read_choice(f"{kind}-redirect-code", REDIRECT_CODES) or default_code), url) if url else None

    def _read_access_rules(self) -> AccessRules | None:
        allowed = self._read_networks("allowlist-source-range")
        allowed_by_former_name = self._read_networks("whitelist-source-range")
        denied = self._read_networks("denylist-source-range")
        realm = self._read_matching("auth-realm", REALM, "printable ASCII without quotes")
        users = self._read_users() if self._unread.get(NGINX_PREFIX + "auth-type") == "basic" else ()
        self._refuse_unapplied_annotations()
        if self._refusals:
            subject = "all requests for the hosts of this Ingress" if self.refuses_hosts else "all requests"
            self.warnings += [f"{subject} are refused with status 403: {reason}" for reason in self._refusals]
            return AccessRules(refuses_all=True)
        rules = AccessRules(False, allowed or allowed_by_former_name, denied, users, realm if users else "")
        return rules if rules != AccessRules() else None

    def _refuse_unapplied_annotations(self) -> None:
        for name, value in sorted(self._unread.items()):
            if unapplied.is_harmless(name, value):
                continue
            del self._unread[name]
            self.refuses_hosts |= bool(unapplied.HOST_WIDE_NAME.search(name))
            self._may_change_matching |= bool(unapplied.PATH_MATCHING_NAME.search(name))
            self._refusals.append(
                f"Kubus cannot apply the annotation {name}, which may restrict access or change what a path covers"
            )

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
        secret_type = self._read("auth-secret-type")
        if secret_type not in ("", "auth-file", "auth-map"):
            self._refusals.append(f"the value of {NGINX_PREFIX}auth-secret-type is not auth-file or auth-map")
            return ()
        is_map = secret_type == "auth-map"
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
