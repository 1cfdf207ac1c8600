"""Authenticates ID tokens from an OpenID Connect (OIDC) provider.

The provider's keys are fetched through its discovery document at startup and when a token uses an unknown key, at most
once per MIN_KEY_REFRESH_INTERVAL_S. If the provider is unreachable or returns invalid data, the error is logged and the
fetch is retried. Meanwhile, cached keys stay valid and tokens signed with other keys get 401.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import jwt
import orjson

from kubus.actors.apiserver.authentication.jwt_issuers import InvalidClaimsError, Issuer
from kubus.actors.apiserver.http.client.client import Client, Request, RequestFailedError
from kubus.actors.apiserver.http.client.trust import TlsSettings, tls_context
from kubus.actors.apiserver.request.call import Identity
from kubus.runtime import cluster_time
from kubus.runtime.clock import Clock
from kubus.runtime.user_files.files import read_bytes

FETCH_TIMEOUT_S = 10.0
MAX_DOCUMENT_BYTES = 1 << 20  # for a discovery document or a key set
RETRY_INTERVAL_S = 10.0  # retry interval until the first successful fetch
# minimum interval between fetches, so that anonymous clients cannot flood the provider
MIN_KEY_REFRESH_INTERVAL_S = 5.0
MAX_TOKEN_BYTES = 16 << 10
LEEWAY_S = 10
CACHE_TTL_S = 10.0  # how long a verified token is cached, as in Kubernetes
CACHE_SIZE = 2048
_HEADERS = [("Accept", "application/json"), ("User-Agent", "kube-apiserver")]
_DISCOVERY_PATH = "/.well-known/openid-configuration"

FetchJsonFunction = Callable[[str], Awaitable[dict[str, Any]]]  # raises ProviderError


class ProviderError(Exception):
    """The OIDC provider returned no usable response."""


class OidcAuthenticator:
    """The authenticator for the ID tokens of one issuer."""

    def __init__(self, issuer: Issuer, fetch: FetchJsonFunction, clock: Clock, log: Any) -> None:
        self._issuer = issuer
        self._fetch = fetch
        self._clock = clock
        self._log = log
        self._keys: dict[str | None, jwt.PyJWK] = {}
        self._fetched = float("-inf")
        self._fetching: asyncio.Lock = asyncio.Lock()
        self._known: OrderedDict[str, tuple[float, Identity]] = OrderedDict()

    async def run(self) -> None:
        """Fetch the provider's keys, retrying until that succeeds."""
        while not self._keys:
            await self.refresh_signing_keys()
            if not self._keys:
                await asyncio.sleep(RETRY_INTERVAL_S)

    def authenticate(self, token: str) -> Identity | None:
        """Return the token's identity, or None if it cannot be verified with the cached keys."""
        now = self._clock.wall() - cluster_time.of_process().offset_s  # the issuer's clock does not follow an advance
        known = self._known.get(token)
        if known is not None and known[0] > now:
            return known[1]
        if not self._has_issuer_claim(token):
            return None
        key = self._keys.get(_key_id(token))
        if key is None:
            return None
        try:
            claims = self._verify_claims(token, key, now)
            identity = self._issuer.identity_from_claims(claims)
        except (jwt.PyJWTError, InvalidClaimsError) as error:
            self._log.info("ID token rejected", error=str(error))
            return None
        self._cache_identity(token, min(now + CACHE_TTL_S, _time_claim(claims, "exp")), identity)
        return identity

    def has_unknown_signing_key(self, token: str) -> bool:
        """Return whether the token is from this issuer and is signed with a key that is not cached."""
        return self._has_issuer_claim(token) and _key_id(token) not in self._keys

    async def refresh_signing_keys(self) -> None:
        """Fetch the provider's signing keys, at most once per MIN_KEY_REFRESH_INTERVAL_S."""
        async with self._fetching:
            now = self._clock.monotonic()
            if now - self._fetched < MIN_KEY_REFRESH_INTERVAL_S:
                return
            self._fetched = now
            try:
                url = self._issuer.discovery_url or self._issuer.url.rstrip("/") + _DISCOVERY_PATH
                document = await self._fetch(url)
                if document.get("issuer") != self._issuer.url:
                    raise ProviderError(f"the discovery document is for issuer {document.get('issuer')!r}")
                self._keys = _signing_keys(await self._fetch(str(document.get("jwks_uri", ""))))
            except ProviderError as error:
                self._log.warning("could not fetch the OIDC provider's keys", issuer=self._issuer.url, error=str(error))

    def _has_issuer_claim(self, token: str) -> bool:
        if len(token) > MAX_TOKEN_BYTES or token.count(".") != 2:
            return False
        try:
            claims = jwt.decode(token, options={"verify_signature": False})
        except jwt.PyJWTError:
            return False
        return claims.get("iss") == self._issuer.url

    def _verify_claims(self, token: str, key: jwt.PyJWK, now: float) -> dict[str, Any]:
        claims = jwt.decode(
            token,
            key,
            algorithms=list(self._issuer.algorithms),
            audience=self._issuer.audiences,
            issuer=self._issuer.url,
            options={"require": ["exp", "iss", "aud"], "verify_exp": False, "verify_nbf": False, "verify_iat": False},
        )
        if not _time_claim(claims, "exp") > now:
            raise InvalidClaimsError("the token has expired")
        if claims.get("nbf") is not None and _time_claim(claims, "nbf") > now + LEEWAY_S:
            raise InvalidClaimsError("the token is not valid yet")
        return claims

    def _cache_identity(self, token: str, until: float, identity: Identity) -> None:
        self._known[token] = (until, identity)
        if len(self._known) > CACHE_SIZE:
            self._known.popitem(last=False)


def _key_id(token: str) -> str | None:
    try:
        return jwt.get_unverified_header(token).get("kid")
    except jwt.PyJWTError:
        return None


def _time_claim(claims: dict[str, Any], name: str) -> float:
    """Return a time claim in seconds since the epoch. Raises InvalidClaimsError if it is not a number."""
    try:
        return float(claims[name])
    except (TypeError, ValueError, OverflowError) as error:
        raise InvalidClaimsError(f"the claim {name} is not a valid time") from error


def _signing_keys(document: dict[str, Any]) -> dict[str | None, jwt.PyJWK]:
    """Return the signing keys of a key set by key ID, skipping invalid and unsupported keys."""
    found: dict[str | None, jwt.PyJWK] = {}
    keys = document.get("keys")
    for one in keys if isinstance(keys, list) else ():
        if not isinstance(one, dict) or not isinstance(one.get("kid"), str | None):
            continue
        try:
            key = jwt.PyJWK(one)
        # the last three are for fields of the wrong type
        except jwt.PyJWTError, TypeError, ValueError, AttributeError:
            continue
        if key.public_key_use in (None, "sig"):
            found[key.key_id] = key
    if not found:
        raise ProviderError("the key set has no usable signing key")
    return found


def create_https_fetcher(ca_file: str, authority: str = "") -> FetchJsonFunction:
    """Return a function that fetches a JSON document over HTTPS.

    The function trusts the CAs in `ca_file` or in the PEM text `authority`, or else the system CAs.

    Raises OSError or UserFileError if the file is unreadable, and InvalidCaBundleError if it contains no certificate.
    """
    trust, client = TlsSettings(read_bytes(Path(ca_file)) if ca_file else authority.encode()), Client()
    tls_context(trust)

    async def fetch_json(url: str) -> dict[str, Any]:
        if not url.startswith("https://"):
            raise ProviderError(f"{url!r} is not an https URL")
        try:
            reply = await client.send(Request("GET", url, _HEADERS, trust, b"", MAX_DOCUMENT_BYTES), FETCH_TIMEOUT_S)
        except RequestFailedError as error:
            raise ProviderError(f'Get "{url}": {error}') from error
        if reply.status != 200:
            raise ProviderError(f"{url} returned status {reply.status}")
        return _parse_json_document(url, reply.body)

    return fetch_json


def _parse_json_document(url: str, body: bytes) -> dict[str, Any]:
    try:
        document = orjson.loads(body)
    except orjson.JSONDecodeError as error:
        raise ProviderError(f"{url}: not JSON: {error}") from error
    if not isinstance(document, dict):
        raise ProviderError(f"{url}: not a JSON object")
    return document
