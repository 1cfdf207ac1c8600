"""Authentication and authorization for the kubelet API, using TokenReview and SubjectAccessReview.

A client certificate signed by the cluster CA needs no TokenReview. Each path maps to a Node subresource, such as
`nodes/metrics`, `nodes/stats` or `nodes/log`. The fine-grained `nodes/pods`, `nodes/healthz` and `nodes/configz` are
checked before `nodes/proxy` (KEP-2862). Results are cached for as long as in Kubernetes, so that repeated scrapes do
not load the API server.
"""

import asyncio
import hashlib
from collections import OrderedDict
from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.bus import BusError
from kubus.runtime.clock import Clock

TOKEN_TTL_S = 120.0  # the cache TTL of TokenReview results, including failures
ALLOWED_TTL_S, DENIED_TTL_S = 300.0, 30.0
CACHE_SIZE = 1000  # the size of each cache; the oldest entry is evicted
MAX_CONCURRENT_REVIEWS = 8  # keeps floods of unknown tokens from reaching the API server
VERB_BY_HTTP_METHOD = {
    "GET": "get",
    "HEAD": "get",
    "POST": "create",
    "PUT": "update",
    "PATCH": "patch",
    "DELETE": "delete",
}
_SUBRESOURCE_BY_PATH = {"stats": "stats", "metrics": "metrics", "logs": "log", "checkpoint": "checkpoint"}
_PATHS_REQUIRING_CREATE = frozenset({"exec", "attach", "run", "portForward"})
_FINE_GRAINED_SUBRESOURCE_BY_PATH = {"pods": "pods", "runningpods": "pods", "healthz": "healthz", "configz": "configz"}

CachedValue = TypeVar("CachedValue")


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


def subresources_for_path(path: str) -> list[str]:
    """Return the Node subresources for a URL path. Permission on any one of them grants access."""
    first = _first_segment(path)
    if first in _SUBRESOURCE_BY_PATH:
        return [_SUBRESOURCE_BY_PATH[first]]
    return (
        [_FINE_GRAINED_SUBRESOURCE_BY_PATH[first], "proxy"] if first in _FINE_GRAINED_SUBRESOURCE_BY_PATH else ["proxy"]
    )


def _first_segment(path: str) -> str:
    return path.strip("/").partition("/")[0]


def authorization_verb(method: str, path: str) -> str:
    """Return the authorization verb. Exec, attach and similar paths need `create`, even with a WebSocket GET."""
    return "create" if _first_segment(path) in _PATHS_REQUIRING_CREATE else VERB_BY_HTTP_METHOD.get(method, "")


class AccessControl:
    def __init__(self, node: str, api: ApiClient, clock: Clock):
        self._node, self._api = node, api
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

    async def is_authorized(self, user: User, method: str, path: str) -> bool:
        """Return whether the user is authorized for a request. Raises `ReviewFailedError` if the review fails."""
        verb = authorization_verb(method, path)
        for subresource in subresources_for_path(path):
            key = (user, verb, subresource)
            if key not in self._decisions:
                allowed = await self._review_access(user, verb, subresource)
                self._decisions.put(key, allowed, ALLOWED_TTL_S if allowed else DENIED_TTL_S)
            if self._decisions.get(key):
                return True
        return False

    async def _review_access(self, user: User, verb: str, subresource: str) -> bool:
        asked = {"verb": verb, "version": "v1", "resource": "nodes", "subresource": subresource, "name": self._node}
        spec = {"user": user.name, "uid": user.uid, "groups": list(user.groups), "extra": dict(user.extra)}
        review = {
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SubjectAccessReview",
            "spec": {**spec, "resourceAttributes": asked},
        }
        status = await self._create_review("subjectaccessreviews.authorization.k8s.io", review)
        return bool(status.get("allowed"))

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


class _TtlCache(Generic[CachedValue]):
    """A size-limited cache whose entries expire."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._answers: OrderedDict[Hashable, tuple[float, CachedValue]] = OrderedDict()

    def __contains__(self, key: Hashable) -> bool:
        return key in self._answers and self._answers[key][0] > self._clock.monotonic()

    def get(self, key: Hashable) -> CachedValue:
        return self._answers[key][1]

    def put(self, key: Hashable, answer: CachedValue, good_for_s: float) -> None:
        self._answers.pop(key, None)
        self._answers[key] = self._clock.monotonic() + good_for_s, answer
        if len(self._answers) > CACHE_SIZE:
            self._answers.popitem(last=False)
