"""Authenticates the non-expiring tokens in Secrets of type kubernetes.io/service-account-token.

These tokens are discouraged, but many Helm charts still use them. A token is valid while its Secret contains exactly
this token and its ServiceAccount exists with the same UID, unless a label of the Secret marks it as invalid. This is
checked on every request.
"""

import base64
import binascii
import hmac
from typing import Any

import jwt

from kubus.actors.apiserver.authentication.identities import authenticated_identity
from kubus.actors.apiserver.authentication.tokens import ServiceAccountTokens
from kubus.actors.apiserver.request.call import Identity
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache

ISSUER = "kubernetes/serviceaccount"
CLAIM_PREFIX = "kubernetes.io/serviceaccount/"
INVALID_SINCE_LABEL = "kubernetes.io/legacy-token-invalid-since"
MAX_TOKEN_BYTES = 16 << 10
_SECRETS, _ACCOUNTS = b"/registry/secrets/", b"/registry/serviceaccounts/"


class LegacyTokenAuthenticator:
    def __init__(self, tokens: ServiceAccountTokens, cache: WatchCache) -> None:
        """Create the authenticator. `tokens` provides the public keys that verify ServiceAccount token signatures."""
        self._tokens = tokens
        self._cache = cache

    def authenticate(self, token: str) -> Identity | None:
        """Return the token's identity, or None if it is not a valid legacy token."""
        if len(token) > MAX_TOKEN_BYTES or token.count(".") != 2:
            return None
        try:
            claims = self._tokens.keys.claims_of(token, issuer=ISSUER)
            namespace, secret = claims[CLAIM_PREFIX + "namespace"], claims[CLAIM_PREFIX + "secret.name"]
            name, uid = claims[CLAIM_PREFIX + "service-account.name"], claims[CLAIM_PREFIX + "service-account.uid"]
        except jwt.PyJWTError, KeyError:
            return None
        if not self._secret_has_valid_token(f"{namespace}/{secret}", token) or not self._account_exists(
            f"{namespace}/{name}", uid
        ):
            return None
        groups = ("system:serviceaccounts", f"system:serviceaccounts:{namespace}")
        return authenticated_identity(f"system:serviceaccount:{namespace}:{name}", groups, uid)

    def _secret_has_valid_token(self, name: str, token: str) -> bool:
        stored = self._get_unless_terminating(_SECRETS, name)
        if ((stored.get("metadata") or {}).get("labels") or {}).get(INVALID_SINCE_LABEL):
            return False
        try:
            stored_token = base64.b64decode((stored.get("data") or {}).get("token") or "")
        except binascii.Error:
            return False
        return hmac.compare_digest(stored_token, token.encode())

    def _account_exists(self, name: str, uid: str) -> bool:
        account = self._get_unless_terminating(_ACCOUNTS, name)
        return (account.get("metadata") or {}).get("uid") == uid

    def _get_unless_terminating(self, prefix: bytes, name: str) -> dict[str, Any]:
        obj = self._cache.get_content(prefix, name)
        return {} if (obj.get("metadata") or {}).get("deletionTimestamp") else obj
