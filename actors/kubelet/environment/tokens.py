"""A cache of service account tokens for projected volumes.

As in Kubernetes, a token is renewed after 80 % of its lifetime or after one day. If renewal fails, the old token is
used until it expires.
"""

import asyncio
import itertools
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.pods import pod as pods
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import parse_time, rfc3339
from kubus.bus import BusError
from kubus.runtime.clock import Clock

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Pod, ServiceAccountTokenProjection
    from kubus.api_types.storage_v1 import TokenRequest

    TokenSource = ServiceAccountTokenProjection | TokenRequest  # of a projected volume, or of a CSIDriver

DEFAULT_EXPIRATION_S = 3600
RENEW_AT_LIFETIME_FRACTION = 0.8  # a fraction of the token's lifetime
RENEW_AFTER_S = 86_400.0
MAX_CONCURRENT_REQUESTS = 100  # concurrent token requests per Pod

_TokenKey = tuple[str, str, int]  # pod uid, audience, lifetime


@dataclass(frozen=True, slots=True)
class _Token:
    text: str
    issued_s: float
    expires_s: float

    def next_refresh_time_s(self, now_s: float) -> float:
        if now_s < self.issued_s:  # the clock was set back, so the token is not yet valid
            return now_s
        return min(
            self.issued_s + (self.expires_s - self.issued_s) * RENEW_AT_LIFETIME_FRACTION, self.issued_s + RENEW_AFTER_S
        )


class TokenCache:
    def __init__(self, api: ApiClient, clock: Clock, log: FilteringBoundLogger):
        self._api, self._clock, self._log = api, clock, log
        self._tokens: dict[_TokenKey, _Token] = {}

    async def acquire(self, pod: Pod, sources: Iterable[TokenSource]) -> None:
        """Ensure that each serviceAccountToken volume of a Pod has a valid token. Raises ApiError or BusError."""
        wanted = list({_token_cache_key(pod, source): source for source in sources}.items())
        for some in itertools.batched(wanted, MAX_CONCURRENT_REQUESTS, strict=False):
            await asyncio.gather(*(self._ensure_valid_token(pod, key, source) for key, source in some))

    def get(self, pod: Pod, source: TokenSource) -> str:
        """Return the cached token for a serviceAccountToken volume source. Raises `ConfigError` if there is none."""
        token = self._tokens.get(_token_cache_key(pod, source))
        if token is None:
            raise ConfigError("failed to fetch token: the API server has not issued one")
        return token.text

    def status(self, pod: Pod, source: TokenSource) -> dict[str, str]:
        """Return the token and expiry time for a serviceAccountToken volume source, as a TokenRequest status."""
        token = self._tokens[_token_cache_key(pod, source)]
        return {"token": token.text, "expirationTimestamp": rfc3339(token.expires_s)}

    def next_refresh_time_s(self, pod: Pod, sources: Iterable[TokenSource]) -> float | None:
        """Return the earliest wall-clock time at which one of the given service account tokens must be renewed."""
        known = (self._tokens.get(_token_cache_key(pod, source)) for source in sources)
        now_s = self._clock.wall()
        return min((token.next_refresh_time_s(now_s) for token in known if token is not None), default=None)

    def release(self, uid: str) -> None:
        for key in [key for key in self._tokens if key[0] == uid]:
            del self._tokens[key]

    async def _ensure_valid_token(self, pod: Pod, key: _TokenKey, source: TokenSource) -> None:
        token, now_s = self._tokens.get(key), self._clock.wall()
        if token is not None and now_s < token.next_refresh_time_s(now_s):
            return
        try:
            self._tokens[key] = await self._request_token(pod, source, now_s)
        except (ApiError, BusError) as error:
            if token is None or now_s >= token.expires_s:
                raise
            self._log.warning("could not renew a service account token", pod=pods.key(pod), error=str(error))

    async def _request_token(self, pod: Pod, source: TokenSource, now_s: float) -> _Token:
        request = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "spec": {
                "audiences": [source["audience"]] if source.get("audience") else [],
                "expirationSeconds": source.get("expirationSeconds") or DEFAULT_EXPIRATION_S,
                "boundObjectRef": {
                    "apiVersion": "v1",
                    "kind": "Pod",
                    "name": pods.name(pod),
                    "uid": pod["metadata"]["uid"],
                },
            },
        }
        account = pod["spec"].get("serviceAccountName") or "default"
        response = await self._api.create(
            "serviceaccounts", request, pods.namespace(pod), subresource="token", name=account
        )
        return _Token(response["status"]["token"], now_s, parse_time(response["status"]["expirationTimestamp"]))


def _token_cache_key(pod: Pod, source: TokenSource) -> _TokenKey:
    return pods.uid(pod), source.get("audience") or "", source.get("expirationSeconds") or DEFAULT_EXPIRATION_S
