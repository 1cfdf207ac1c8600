"""Authenticates bearer tokens of all kinds (ServiceAccount, bootstrap, static, OIDC) for requests and TokenReviews."""

import base64
import binascii
from collections.abc import Sequence
from typing import Any

from kubus.actors.apiserver.authentication.bootstrap_tokens import BootstrapTokenAuthenticator
from kubus.actors.apiserver.authentication.legacy_tokens import LegacyTokenAuthenticator
from kubus.actors.apiserver.authentication.oidc import OidcAuthenticator
from kubus.actors.apiserver.authentication.tokens import ServiceAccountTokens, StaticTokenAuthenticator
from kubus.actors.apiserver.request.call import Identity
from kubus.api import errors

TOKEN_PROTOCOL_PREFIX = "base64url.bearer.authorization.k8s.io."
PROTOCOL_HEADER = b"sec-websocket-protocol"

Headers = Sequence[tuple[bytes, bytes]]


def extract_websocket_token(headers: Headers) -> tuple[bytes, list[tuple[bytes, bytes]]]:
    """Extract a bearer token from the WebSocket subprotocols, which browsers use because they cannot set headers.

    Return an Authorization header value (empty if there is no token) and the headers with the token removed. Raises
    ApiError (Unauthorized) if the token is malformed or is the only subprotocol. The server must respond with one of
    the subprotocols and must not echo the token.
    """
    names = [
        name.strip()
        for header, value in headers
        if header == PROTOCOL_HEADER
        for name in value.decode("latin-1").split(",")
        if name.strip()
    ]
    tokens = [name.removeprefix(TOKEN_PROTOCOL_PREFIX) for name in names if name.startswith(TOKEN_PROTOCOL_PREFIX)]
    if not tokens:
        return b"", list(headers)
    others = [name for name in names if not name.startswith(TOKEN_PROTOCOL_PREFIX)]
    if len(tokens) > 1 or not others:
        raise errors.unauthorized()
    try:
        token = base64.b64decode(tokens[0] + "=" * (-len(tokens[0]) % 4), altchars=b"-_", validate=True)
    except binascii.Error as error:
        raise errors.unauthorized() from error
    kept = [(header, value) for header, value in headers if header != PROTOCOL_HEADER]
    return b"Bearer " + token, [*kept, (PROTOCOL_HEADER, ", ".join(others).encode("latin-1"))]


class BearerTokenAuthenticator:
    def __init__(
        self,
        accounts: ServiceAccountTokens,
        bootstrap: BootstrapTokenAuthenticator,
        static: StaticTokenAuthenticator | None = None,
        issuers: Sequence[OidcAuthenticator] = (),
        legacy: LegacyTokenAuthenticator | None = None,
    ) -> None:
        self._accounts = accounts
        self._bootstrap = bootstrap
        self._static = static or StaticTokenAuthenticator(None)
        self.issuers = tuple(issuers)
        self._legacy = legacy

    def authenticate(self, token: str) -> Identity | None:
        """Return the user that a token identifies, or None if the token cannot be verified without a network call."""
        return (
            self._accounts.authenticate(token)
            or self._bootstrap.authenticate(token)
            or self._static.authenticate(token)
            or self._authenticate_oidc(token)
            or (self._legacy.authenticate(token) if self._legacy is not None else None)
        )

    async def authenticate_with_key_refresh(self, token: str) -> Identity | None:
        """Refresh the OIDC issuer's keys if the token uses an unknown key, and then return its identity or None."""
        for issuer in self.issuers:
            if issuer.has_unknown_signing_key(token):
                await issuer.refresh_signing_keys()
                return issuer.authenticate(token)
        return None

    def _authenticate_oidc(self, token: str) -> Identity | None:
        for issuer in self.issuers:
            found = issuer.authenticate(token)
            if found is not None:
                return found
        return None

    async def review_token(self, token: str, audiences: Sequence[str]) -> dict[str, Any]:
        """Return the status of a TokenReview. A token without audiences is valid for the API server's audiences."""
        wanted = list(audiences) or list(self._accounts.audiences)
        verified = self._accounts.verify_token(token)
        if verified is not None:
            identity, token_audiences = verified.identity, verified.audiences
        else:
            found = self.authenticate(token) or await self.authenticate_with_key_refresh(token)
            if found is None:
                return _unauthenticated_status("invalid bearer token")
            identity, token_audiences = found, self._accounts.audiences
        shared = [audience for audience in wanted if audience in token_audiences]
        if not shared:
            return _unauthenticated_status(
                f"token audiences {list(token_audiences)} is invalid for the target audiences {wanted}"
            )
        return {"authenticated": True, "user": identity.user_info(), "audiences": shared}


def _unauthenticated_status(reason: str) -> dict[str, Any]:
    return {"user": {}, "error": reason}
