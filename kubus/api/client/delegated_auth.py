"""Authentication and authorization for the HTTPS servers of components, by TokenReview and SubjectAccessReview.

A client certificate signed by the cluster CA needs no TokenReview. Results are cached for as long as in Kubernetes, so
that repeated scrapes do not load the API server.
"""

import asyncio
import hashlib
from collections import OrderedDict
from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.bus import BusError
from kubus.runtime.clock import Clock

TOKEN_TTL_S = 120.0  # the cache TTL of TokenReview results, including failures
ALLOWED_TTL_S, DENIED_TTL_S = 300.0, 30.0
CACHE_SIZE = 1000  # the size of each cache; the oldest entry is evicted
MAX_CONCURRENT_REVIEWS = 8  # keeps floods of unknown tokens from reaching the API server


class ReviewFailedError(Exception):
    """A failed TokenReview or SubjectAccessReview request."""


@dataclass(frozen=True, slots=True)
class User:
    name: str
    uid: str = ""
    groups: tuple[str, ...] = ()
    extra: Mapping[str, list[str]] = field(default_factory=dict, compare=False)


def user_from_certificate(certificate: Mapping[str, Any] | None) -> User | None:
    """Return the user named by a verified client certificate, given in `getpeercert` format."""
    subject = [pair for relative_name in (certificate or {}).get("subject", ()) for pair in relative_name]
    name = next((value for attribute, value in subject if attribute == "commonName"), "")
    groups = tuple(value for attribute, value in subject if attribute == "organizationName")
    return User(name, groups=(*groups, "system:authenticated")) if name else None


class DelegatedAuth:
    def __init__(self, api: ApiClient, clock: Clock):
        self._api = api
        self._users: _TtlCache[User | None] = _TtlCache(clock)
        self._decisions: _TtlCache[bool] = _TtlCache(clock)
        self._review_slots = asyncio.Semaphore(MAX_CONCURRENT_REVIEWS)

    async def authenticate(self, by_certificate: User | None, authorization: str) -> User | None:
        """Return a request's authenticated user, or None. Raises `ReviewFailedError` if the TokenReview fails."""
        kind, _, token = authorization.partition(" ")
        if by_certificate is not None or kind.lower() != "bearer" or not token.strip():
            return by_certificate
        key = hashlib.sha256(token.strip().encode("latin-1")).digest()
        if key not in self._users:
            review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token.strip()}}
            status = await self._create_review("tokenreviews.authentication.k8s.io", review)
            self._users.put(key, _user_from_review(status), TOKEN_TTL_S)
        return self._users.get(key)

    async def authorize(self, user: User, kind: str, **attributes: str) -> bool:
        """Return whether a user is authorized. Raises `ReviewFailedError` if the review fails.

        `kind` is "resourceAttributes" or "nonResourceAttributes".
        """
        extra = frozenset((name, tuple(values)) for name, values in user.extra.items())  # a User's equality omits it
        key = (user, extra, *attributes.items())
        if key not in self._decisions:
            spec = {"user": user.name, "uid": user.uid, "groups": list(user.groups), "extra": dict(user.extra)}
            review = {
                "apiVersion": "authorization.k8s.io/v1",
                "kind": "SubjectAccessReview",
                "spec": {**spec, kind: attributes},
            }
            status = await self._create_review("subjectaccessreviews.authorization.k8s.io", review)
            allowed = bool(status.get("allowed"))
            self._decisions.put(key, allowed, ALLOWED_TTL_S if allowed else DENIED_TTL_S)
        return self._decisions.get(key)

    async def _create_review(self, resource: str, review: dict[str, Any]) -> dict[str, Any]:
        try:
            async with self._review_slots:
                return dict((await self._api.create(resource, review)).get("status") or {})
        except (ApiError, BusError) as error:
            raise ReviewFailedError(str(error)) from error


def _user_from_review(status: Mapping[str, Any]) -> User | None:
    found = status.get("user") or {}
    if not status.get("authenticated") or not found.get("username"):
        return None
    groups: Iterable[str] = found.get("groups") or ()
    return User(found["username"], found.get("uid") or "", tuple(groups), found.get("extra") or {})


class _TtlCache[CachedValue]:
    """A size-limited cache whose entries expire."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._entries: OrderedDict[Hashable, tuple[float, CachedValue]] = OrderedDict()

    def __contains__(self, key: Hashable) -> bool:
        return key in self._entries and self._entries[key][0] > self._clock.monotonic()

    def get(self, key: Hashable) -> CachedValue:
        return self._entries[key][1]

    def put(self, key: Hashable, cached: CachedValue, ttl_s: float) -> None:
        self._entries.pop(key, None)
        self._entries[key] = self._clock.monotonic() + ttl_s, cached
        if len(self._entries) > CACHE_SIZE:
            self._entries.popitem(last=False)
