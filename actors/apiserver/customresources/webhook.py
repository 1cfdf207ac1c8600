"""Call conversion webhooks (ConversionReview over HTTPS) and validate their responses.

A response must contain the same objects in the same order, in the requested version. Of the metadata, a webhook may
change only labels and annotations. An invalid response or an unreachable webhook fails the API request with status 500
and the upstream error message.
"""

import base64
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import orjson

from kubus.actors.apiserver.admission.webhooks.configuration import (
    ServiceReference,
    preferred_review_version,
    service_reference,
)
from kubus.actors.apiserver.admission.webhooks.dispatch import create_webhook_client
from kubus.actors.apiserver.admission.webhooks.errors import WebhookCallError
from kubus.actors.apiserver.admission.webhooks.review import dict_or_empty
from kubus.actors.apiserver.http.client.urls import normalize_url
from kubus.actors.apiserver.request.dependencies import Dependencies
from kubus.actors.apiserver.resources.prepare import new_uid
from kubus.api import errors
from kubus.api.errors import ApiError
from kubus.api.meta import Object

if TYPE_CHECKING:
    from kubus.actors.apiserver.admission.webhooks.client import WebhookClient

TIMEOUT_S = 30  # the upstream timeout for conversion
_IMMUTABLE_METADATA = ("name", "namespace", "uid")
_MUTABLE_METADATA = ("labels", "annotations")


@dataclass(frozen=True, slots=True)
class _WebhookEndpoint:
    """The webhook settings that `WebhookClient` needs."""

    url: str
    service: ServiceReference | None
    ca_bundle: bytes
    timeout_s: int = TIMEOUT_S


class ConversionWebhooks:
    """A factory for CRD converters. They share one HTTP client, which is created on the first call."""

    def __init__(self, deps: Dependencies) -> None:
        self._deps = deps
        self._client: WebhookClient | None = None

    def converter_for(self, definition: Object) -> WebhookConverter | None:
        """Return the webhook converter of a CRD, or None if its conversion strategy is not Webhook."""
        conversion = definition["spec"].get("conversion") or {}
        if conversion.get("strategy") != "Webhook":
            return None
        version = preferred_review_version(conversion["webhook"].get("conversionReviewVersions"))
        return WebhookConverter(self, definition["metadata"]["name"], conversion["webhook"]["clientConfig"], version)

    async def call(self, endpoint: _WebhookEndpoint, body: bytes) -> bytes:
        if self._client is None:
            self._client = create_webhook_client(self._deps)
        return await self._client.call(endpoint, body, TIMEOUT_S)

    async def close(self) -> None:
        if self._client is not None:
            await self._client.close()


class WebhookConverter:
    """A callable that converts the objects of one CRD through its webhook."""

    def __init__(self, webhooks: ConversionWebhooks, name: str, client: Object, review_version: str = "v1") -> None:
        self._review_version = review_version
        self._webhooks = webhooks
        self._name = name
        service = service_reference(client)
        url = normalize_url(client["url"]) if service is None else service.url(client["service"].get("path") or "")
        self._endpoint = _WebhookEndpoint(url, service, base64.b64decode(client.get("caBundle") or ""))

    async def __call__(self, objects: Sequence[Object], api_version: str) -> list[Object]:
        """Convert objects to `api_version`, in order. Objects already in that version are not sent. Raises ApiError."""
        others = [obj for obj in objects if obj["apiVersion"] != api_version]
        if not others:
            return list(objects)
        uid = new_uid()
        request = {"uid": uid, "desiredAPIVersion": api_version, "objects": others}
        review = {
            "kind": "ConversionReview",
            "apiVersion": f"apiextensions.k8s.io/{self._review_version}",
            "request": request,
        }
        try:
            response = await self._webhooks.call(self._endpoint, orjson.dumps(review))
        except WebhookCallError as error:
            raise self._conversion_error(others[0], str(error)) from error
        converted = iter(self._parse_response(response, uid, others, api_version))
        return [obj if obj["apiVersion"] == api_version else next(converted) for obj in objects]

    def _parse_response(self, body: bytes, uid: str, objects: list[Object], api_version: str) -> list[Object]:
        """Validate a webhook response and return its objects, with their protected metadata restored."""
        try:
            response = dict_or_empty(dict_or_empty(orjson.loads(body)).get("response"))
        except orjson.JSONDecodeError as error:
            raise self._conversion_error(objects[0], f"invalid response: {error}") from error
        if self._review_version == "v1" and response.get("uid") != uid:  # v1beta1 does not require it
            raise self._conversion_error(objects[0], f'expected response.uid="{uid}", got "{response.get("uid", "")}"')
        result = dict_or_empty(response.get("result"))
        if result.get("status") != "Success":
            raise self._conversion_error(objects[0], result.get("message") or "response.result.status must be Success")
        converted = response.get("convertedObjects")
        converted = converted if isinstance(converted, list) else []
        if len(converted) != len(objects):
            why = f"expected {len(objects)} converted objects, got {len(converted)}"
            raise self._conversion_error(
                objects[0], f"webhook returned {len(converted)} objects, expected {len(objects)}: {why}"
            )
        return [self._restore_metadata(old, new, api_version) for old, new in zip(objects, converted, strict=True)]

    def _restore_metadata(self, old: Object, new: Any, api_version: str) -> Object:
        if type(new) is not dict or type(new.get("metadata")) is not dict:
            raise self._conversion_error(old, "the converted object must be a JSON object with metadata")
        for name, wanted in (("apiVersion", api_version), ("kind", old["kind"])):
            if new.get(name) != wanted:
                raise self._conversion_error(old, f"returned object has {name} {new.get(name)!r}, expected {wanted!r}")
        metadata, given = dict(old["metadata"]), new["metadata"]
        for name in _IMMUTABLE_METADATA:
            if given.get(name) != metadata.get(name):
                raise self._conversion_error(old, f"returned object with metadata.{name} changed: {given.get(name)!r}")
        for name in _MUTABLE_METADATA:
            if given.get(name):
                metadata[name] = given[name]
            else:
                metadata.pop(name, None)
        return {**new, "metadata": metadata}

    def _conversion_error(self, obj: Object, why: str) -> ApiError:
        group, _, version = obj["apiVersion"].rpartition("/")
        return errors.internal(f"conversion webhook for {group}/{version}, Kind={obj['kind']} failed: {why}")
