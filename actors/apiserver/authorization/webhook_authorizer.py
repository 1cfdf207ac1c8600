"""The webhook authorizer, which sends SubjectAccessReviews over HTTPS and caches the decisions.

A webhook allows, denies, or has no opinion. The failurePolicy determines the result if the call fails or the response
is invalid. Match conditions select the requests that are sent to the webhook.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from typing import Any

import orjson

from kubus.actors.apiserver.authorization.authorization_config import (
    MatchConditionError,
    WebhookConfig,
    WebhookEndpoint,
)
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.http.client.client import Client, Request, RequestFailedError
from kubus.actors.apiserver.http.client.error_messages import error_message
from kubus.actors.apiserver.http.client.trust import TlsSettings, tls_context
from kubus.actors.apiserver.http.client.urls import normalize_url
from kubus.actors.apiserver.request.call import Decision, Identity
from kubus.runtime.clock import Clock

MAX_RESPONSE_BYTES = 1 << 20
CACHE_SIZE = 10_240  # cached decisions per webhook, as in Kubernetes
MAX_CACHED_BYTES = 10_000  # larger reviews are not cached, as in Kubernetes
REQUEST_TIMEOUT_S = 30.0  # upper bound for the configured timeout
RETRY_AFTER_S = (0.5, 0.75, 1.125, 1.6875)  # backoff after a connection reset or an overloaded webhook
_HEADERS = [("Content-Type", "application/json"), ("Accept", "application/json"), ("User-Agent", "kube-apiserver")]

ReviewSender = Callable[[bytes], Awaitable[bytes]]  # raises WebhookError


class WebhookError(Exception):
    """An authorization webhook returned no usable response."""


class RetryableWebhookError(WebhookError):
    """A webhook call failed with a temporary error and may be retried."""


class WebhookAuthorizer:
    def __init__(self, webhook: WebhookConfig, post: ReviewSender, clock: Clock, log: Any) -> None:
        self._webhook = webhook
        self._post = post
        self._clock = clock
        self._log = log
        self._known: OrderedDict[bytes, tuple[float, Decision]] = OrderedDict()

    async def decide(self, identity: Identity, attrs: Attributes) -> Decision:
        """Return the webhook's decision for a request, from the cache if possible."""
        webhook, whole = self._webhook, review_spec(identity, attrs)
        condition_error = ""
        for condition in webhook.conditions:
            try:
                if not condition(whole):
                    return Decision(None)  # a false condition overrides errors in the others
            except MatchConditionError as error:
                condition_error = condition_error or f"match condition {error}"
        if condition_error:
            return self._decision_on_failure(condition_error)
        spec = without_empty_fields(whole)
        body = orjson.dumps(spec, option=orjson.OPT_SORT_KEYS)
        known = self._known.get(body)
        if known is not None and known[0] > self._clock.monotonic():
            return known[1]
        try:
            found = parse_decision(await self._post_with_retries(spec))
        except WebhookError as error:
            return self._decision_on_failure(str(error))
        self._cache_decision(body, found)
        return found

    async def _post_with_retries(self, spec: dict[str, Any]) -> bytes:
        body = orjson.dumps({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec})
        for pause in RETRY_AFTER_S:
            try:
                return await self._post_once(body)
            except RetryableWebhookError:
                await asyncio.sleep(pause)
        return await self._post_once(body)

    async def _post_once(self, body: bytes) -> bytes:
        try:
            async with asyncio.timeout(self._webhook.timeout_s):
                return await self._post(body)
        except TimeoutError:
            raise WebhookError("context deadline exceeded") from None

    def _decision_on_failure(self, reason: str) -> Decision:
        self._log.warning("authorization webhook call failed", webhook=self._webhook.name, error=reason)
        return Decision(False if self._webhook.denies_on_failure else None, failure=reason)

    def _cache_decision(self, body: bytes, found: Decision) -> None:
        ttl = self._webhook.authorized_ttl_s if found.allowed else self._webhook.unauthorized_ttl_s
        if ttl <= 0 or len(body) > MAX_CACHED_BYTES:
            return
        self._known[body] = (self._clock.monotonic() + ttl, found)
        if len(self._known) > CACHE_SIZE:
            self._known.popitem(last=False)


def review_spec(identity: Identity, attrs: Attributes) -> dict[str, Any]:
    """Return the SubjectAccessReview spec of a request, keeping empty fields so that CEL conditions can read them."""
    spec: dict[str, Any] = {"user": identity.user, "groups": list(identity.groups), "uid": identity.uid}
    spec["extra"] = {key: list(values) for key, values in identity.extra.items()}
    if not attrs.is_resource:
        return spec | {"nonResourceAttributes": {"path": attrs.path, "verb": attrs.verb}}
    attributes: dict[str, Any] = {
        "verb": attrs.verb, "group": attrs.group, "version": attrs.version, "resource": attrs.resource,
        "subresource": attrs.subresource, "namespace": attrs.namespace, "name": attrs.name,
    }  # fmt: skip
    if attrs.field_selector:
        attributes["fieldSelector"] = {"rawSelector": attrs.field_selector}
    return spec | {"resourceAttributes": attributes}


def without_empty_fields(spec: dict[str, Any]) -> dict[str, Any]:
    """Return a SubjectAccessReview spec without its empty fields."""
    found = {key: value for key, value in spec.items() if value or key == "groups"}
    if "resourceAttributes" in found:
        found["resourceAttributes"] = {key: value for key, value in found["resourceAttributes"].items() if value}
    return found


def parse_decision(response: bytes) -> Decision:
    """Parse a webhook's response. Raises WebhookError if it is invalid."""
    try:
        status = orjson.loads(response)["status"]
        allowed, denied, reason = status.get("allowed"), status.get("denied"), status.get("reason") or ""
    except (orjson.JSONDecodeError, KeyError, TypeError, AttributeError) as error:
        raise WebhookError(f"the response is not a SubjectAccessReview: {error}") from error
    if allowed and denied:
        raise WebhookError("webhook subject access review returned both allow and deny response")
    return Decision(True if allowed else False if denied else None, str(reason))


def create_review_sender(endpoint: WebhookEndpoint) -> ReviewSender:
    """Return a function that posts a SubjectAccessReview to a webhook. Raises SSLError or InvalidCaBundleError."""
    trust = TlsSettings(
        bundle=endpoint.authority.encode(),
        certificate=endpoint.certificate.encode(),
        key=endpoint.key.encode(),
        server_name=endpoint.server_name,
        is_insecure=endpoint.is_insecure,
    )
    tls_context(trust)
    headers = [*_HEADERS, *([("Authorization", f"Bearer {endpoint.token}")] if endpoint.token else [])]
    url, client = normalize_url(endpoint.url), Client()

    async def post_review(body: bytes) -> bytes:
        try:
            reply = await client.send(Request("POST", url, headers, trust, body, MAX_RESPONSE_BYTES), REQUEST_TIMEOUT_S)
        except RequestFailedError as error:
            kind = RetryableWebhookError if error.was_reset else WebhookError
            raise kind(f'Post "{url}": {error}') from error
        if not 200 <= reply.status < 300:
            may_recover = reply.status in (429, 500, 504) or reply.header("retry-after").isdecimal()
            raise (RetryableWebhookError if may_recover else WebhookError)(error_message(reply))
        return reply.body

    return post_review
