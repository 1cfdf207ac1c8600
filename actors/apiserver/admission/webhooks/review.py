"""Builds AdmissionReview requests and parses the responses (admission.k8s.io/v1 and v1beta1)."""

import base64
import binascii
from dataclasses import dataclass, field
from typing import Any

import orjson

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.resources.resource import Resource
from kubus.api.errors import ApiError
from kubus.api.meta import Object

API_VERSION, KIND = "admission.k8s.io/v1", "AdmissionReview"
MAX_WARNING_CHARS = 4096  # total length of the warnings in one response, as in Kubernetes


class UndecodablePatchError(ValueError):
    """A webhook's response is valid, but its patch is not a JSON Patch."""


class InvalidReviewError(ValueError):
    """A webhook's response is not a valid AdmissionReview for the request that was sent."""


@dataclass(frozen=True, slots=True)
class AdmissionReviewKinds:
    """The resource and kind that a webhook receives, together with the resource and kind that the client requested."""

    resource: Resource
    requested: Resource
    kind: Object
    requested_kind: Object


@dataclass(frozen=True, slots=True)
class WebhookResponse:
    """A webhook's response. `patch` holds JSON Patch operations, and `status` holds the reason for a denial."""

    allowed: bool
    status: Object = field(default_factory=dict)
    patch: list[Any] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)


def build_request(
    attrs: AdmissionAttributes, kinds: AdmissionReviewKinds, uid: str, obj: Object | None, old: Object | None
) -> Object:
    """Return the `request` field of an AdmissionReview."""
    request: Object = {
        "uid": uid,
        "kind": kinds.kind,
        "resource": _group_version_resource(kinds.resource),
        "requestKind": kinds.requested_kind,
        "requestResource": _group_version_resource(kinds.requested),
    }
    if attrs.subresource:
        request["subResource"] = request["requestSubResource"] = attrs.subresource
    if attrs.name:
        request["name"] = attrs.name
    if attrs.namespace:
        request["namespace"] = attrs.namespace
    return request | {
        "operation": attrs.operation,
        "userInfo": attrs.identity.user_info(),
        "object": obj,
        "oldObject": old,
        "dryRun": attrs.dry_run,
        "options": attrs.options,
    }


def encode_review(request: Object, version: str) -> bytes:
    return orjson.dumps({"kind": KIND, "apiVersion": f"admission.k8s.io/{version}", "request": request})


def parse_response(body: bytes, uid: str, *, mutating: bool, version: str = "v1") -> WebhookResponse:
    """Parse a webhook's response. Raises InvalidReviewError if it is invalid, or UndecodablePatchError."""
    try:
        reply = orjson.loads(body)
    except orjson.JSONDecodeError as error:
        raise InvalidReviewError(f"couldn't get version/kind; json parse error: {error}") from error
    if not isinstance(reply, dict):
        raise InvalidReviewError("couldn't get version/kind; json parse error: not an object")
    if version == "v1" and (reply.get("apiVersion") != API_VERSION or reply.get("kind") != KIND):
        found = f"{reply.get('apiVersion', '')}, Kind={reply.get('kind', '')}"
        raise InvalidReviewError(f"expected webhook response of {API_VERSION}, Kind={KIND}, got {found}")
    response = reply.get("response")
    if not isinstance(response, dict):
        raise InvalidReviewError("webhook response was absent")
    if version == "v1beta1":  # which requires neither the UID nor the patch type, and ignores a validator's patch
        encoded = response.get("patch") if mutating else None
        response |= {"patch": encoded, "patchType": "JSONPatch" if encoded else None}
    elif response.get("uid") != uid:
        raise InvalidReviewError(f'expected response.uid="{uid}", got "{response.get("uid", "")}"')
    allowed, patch = response.get("allowed") is True, _decode_patch(response, mutating=mutating)
    return WebhookResponse(
        allowed=allowed,
        status=dict_or_empty(response.get("status")),
        patch=_parse_patch_operations(patch) if allowed else [],
        warnings=_parse_warnings(response.get("warnings")),
        annotations={str(key): str(value) for key, value in dict_or_empty(response.get("auditAnnotations")).items()},
    )


def denial_error(hook: str, status: Object) -> ApiError:
    """Return the error for a webhook's denial. A status code outside 400 to 599 is replaced by 400."""
    denied = f'admission webhook "{hook}" denied the request'
    message, reason = status.get("message"), status.get("reason")
    code = status.get("code")
    code = code if isinstance(code, int) and 400 <= code < 600 else 400
    if message:
        text = f"{denied}: {message}"
    else:
        text = f"{denied}: {reason}" if reason else f"{denied} without explanation"
    return ApiError(code, str(reason or ""), text, dict_or_empty(status.get("details")))


def truncate_warnings(warnings: list[str]) -> list[str]:
    """Shorten a webhook's warnings so that together they have at most MAX_WARNING_CHARS characters."""
    left, kept = MAX_WARNING_CHARS, []
    for warning in warnings:
        if left <= 0:
            break
        kept.append(warning[:left])
        left -= len(warning)
    return kept


def _group_version_resource(resource: Resource) -> dict[str, str]:
    return {"group": resource.group, "version": resource.version, "resource": resource.plural}


def dict_or_empty(value: Any) -> Object:
    return value if isinstance(value, dict) else {}


def _parse_warnings(value: Any) -> list[str]:
    return truncate_warnings([one for one in value if isinstance(one, str)]) if isinstance(value, list) else []


def _decode_patch(response: Object, *, mutating: bool) -> bytes:
    """Return the patch in a webhook's response. Raises InvalidReviewError if it is malformed or not allowed."""
    patch, kind = response.get("patch"), response.get("patchType")
    if not mutating:
        for name in ("patch", "patchType"):
            if response.get(name):
                raise InvalidReviewError(f"validating webhook may not return response.{name}")
        return b""
    if patch and kind is None:
        raise InvalidReviewError("webhook returned response.patch but not response.patchType")
    if not patch and kind is not None:
        raise InvalidReviewError("webhook returned response.patchType but not response.patch")
    if patch and kind != "JSONPatch":
        raise InvalidReviewError(f'webhook returned invalid response.patchType of "{kind}"')
    try:
        return base64.b64decode(patch.replace("\n", "").replace("\r", ""), validate=True) if patch else b""
    except (binascii.Error, ValueError, AttributeError) as error:
        raise InvalidReviewError(f"response.patch is not in base64: {error}") from error


def _parse_patch_operations(patch: bytes) -> list[Any]:
    """Parse a JSON Patch, treating `null` as empty. Raises UndecodablePatchError."""
    try:
        operations = orjson.loads(patch) if patch else []
    except orjson.JSONDecodeError as error:
        raise UndecodablePatchError(f"response.patch is not JSON: {error}") from error
    if operations is None:
        return []
    if not isinstance(operations, list) or not all(isinstance(one, dict | None) for one in operations):
        raise UndecodablePatchError("response.patch is not a list of operations")
    return operations
