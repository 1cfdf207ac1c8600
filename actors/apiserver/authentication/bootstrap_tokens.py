"""Authenticates bootstrap tokens, which a joining node uses before it has a certificate.

A token has the form ID.SECRET. The Secret kube-system/bootstrap-token-ID holds its secret, expiration, usages and
groups. The Secret is read from the watch cache on every request, so deletion and expiry take effect immediately.
"""

import base64
import binascii
import hmac
import re

from kubus.actors.apiserver.authentication.identities import authenticated_identity
from kubus.actors.apiserver.request.call import Identity
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api.meta import Object, parse_time
from kubus.runtime.clock import Clock

SECRET_TYPE = "bootstrap.kubernetes.io/token"
GROUP = "system:bootstrappers"
USER_PREFIX = "system:bootstrap:"
_TOKEN_PATTERN = re.compile(r"([a-z0-9]{6})\.([a-z0-9]{16})")
_GROUP_PATTERN = re.compile(r"system:bootstrappers:[a-z0-9:-]{0,255}[a-z0-9]")
_TOKEN_LENGTH = 23
_SECRET_KEY_PREFIX = b"/registry/secrets/"


class BootstrapTokenAuthenticator:
    def __init__(self, cache: WatchCache, clock: Clock) -> None:
        self._secrets = cache.for_prefix(_SECRET_KEY_PREFIX)
        self._clock = clock

    def authenticate(self, token: str) -> Identity | None:
        """Return the token's identity, or None if it is not a valid bootstrap token."""
        match = _TOKEN_PATTERN.fullmatch(token) if len(token) == _TOKEN_LENGTH else None
        if match is None:
            return None
        identifier, secret = match.groups()
        entry = self._secrets.entries.get(_SECRET_KEY_PREFIX + f"kube-system/bootstrap-token-{identifier}".encode())
        if entry is None:
            return None
        stored = entry.content()
        if stored.get("type") != SECRET_TYPE or stored["metadata"].get("deletionTimestamp"):
            return None
        data = _decode_secret_data(stored.get("data") or {})
        if data.get("token-id") != identifier or not hmac.compare_digest(data.get("token-secret", ""), secret):
            return None
        if data.get("usage-bootstrap-authentication") != "true" or self._is_expired(data.get("expiration", "")):
            return None
        groups = _parse_extra_groups(data.get("auth-extra-groups", ""))
        return None if groups is None else authenticated_identity(USER_PREFIX + identifier, (GROUP, *groups))

    def _is_expired(self, expiration: str) -> bool:
        """Return whether the expiration time has passed. An unparsable time counts as expired."""
        if not expiration:
            return False
        try:
            return parse_time(expiration) <= self._clock.wall()
        except ValueError:
            return True


def _parse_extra_groups(text: str) -> list[str] | None:
    """Parse a bootstrap token's auth-extra-groups. Return None if a group is outside system:bootstrappers."""
    groups = [group.strip() for group in text.split(",") if group.strip()]
    return groups if all(_GROUP_PATTERN.fullmatch(group) for group in groups) else None


def _decode_secret_data(data: Object) -> dict[str, str]:
    found = {}
    for key, value in data.items():
        try:
            found[key] = base64.b64decode(value or "").decode("ascii")
        except binascii.Error, UnicodeDecodeError:
            continue  # not a valid token field
    return found
