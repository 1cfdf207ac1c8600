"""API errors: exceptions that correspond to Kubernetes `Status` objects.

The API server raises them and responds with `status()`. The client converts a response back with `from_status`.
Reasons, codes, message formats and field order match Kubernetes, because some clients compare the text. Empty `details`
are serialized, and missing ones are omitted.
"""

from collections.abc import Awaitable, Sequence
from dataclasses import dataclass
from typing import Any, Self

import msgspec

from kubus.errors import KubusError
from kubus.runtime.objects import ReadOnlyObject

MAX_CAUSES = 200  # maximum causes in one response
NO_QUORUM_CAUSE = "NoQuorum"  # the reason in `details.causes` of an API error
UNKNOWN_OUTCOME_NOTE = "; the outcome of the write is unknown"

# Exceptions that an unexpectedly shaped object can trigger. They must be reported and fail only the work on that
# object, not crash the process.
DATA_ERRORS = (LookupError, TypeError, ValueError, msgspec.DecodeError, AttributeError, ArithmeticError)


@dataclass(frozen=True, slots=True)
class Cause:
    """One validation error for one field. `reason` is a CauseType such as FieldValueRequired."""

    reason: str
    message: str
    field: str = ""

    def to_dict(self) -> dict[str, str]:
        made = {"reason": self.reason, "message": self.message, "field": self.field}
        return {name: text for name, text in made.items() if text}


OVERLOAD_CODES = frozenset({429, 503, 504})  # components emit no Event for these, which would add to the load
WEBHOOK_FAILURE = "failed calling webhook"  # as in Kubernetes, only these words of its message identify that error
VERSION_TOO_LARGE = "ResourceVersionTooLarge"  # the cause of a 504 from a server that is behind the client


class ApiError(KubusError):
    """An error response of the Kubernetes API. `retry_after_s` is set for transient errors.

    It has the response's `code`, `reason`, `message` and `details`.
    """

    def __init__(self, code: int, reason: str, message: str, details: dict[str, Any] | None = None):
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.message = message
        self.details = details or {}
        self._has_details = details is not None
        self.metadata: dict[str, Any] = {}  # the ListMeta of the Status

    def __reduce__(self) -> tuple[object, ...]:
        """Let a worker process raise this error. multiprocessing's pool hangs if it cannot rebuild an exception."""
        return ApiError, (self.code, self.reason, self.message), vars(self)

    @property
    def retry_after_s(self) -> int:
        return int(self.details.get("retryAfterSeconds", 0))

    @property
    def is_version_too_large(self) -> bool:
        return any(cause.get("reason") == VERSION_TOO_LARGE for cause in self.details.get("causes") or ())

    def status(self) -> dict[str, Any]:
        """Return this error as a `Status` object."""
        status: dict[str, Any] = {
            "kind": "Status",
            "apiVersion": "v1",
            "metadata": self.metadata,
            "status": "Failure",
            "message": self.message,
        }
        if self.reason:
            status["reason"] = self.reason
        if self.details or self._has_details:
            status["details"] = self.details
        status["code"] = self.code
        return status

    @classmethod
    def from_status(cls, status: dict[str, Any], code: int = 500) -> Self:
        """Create an error from a `Status` object."""
        return cls(
            int(status.get("code") or code),
            str(status.get("reason") or "Unknown"),
            str(status.get("message") or "the API server returned an error without a message"),
            status.get("details"),
        )


def _resource_details(resource: str, name: str = "", **more: Any) -> dict[str, Any]:
    plural, _, group = resource.partition(".")
    details: dict[str, Any] = {}
    if name:
        details["name"] = name
    if group:
        details["group"] = group
    if plural:
        details["kind"] = plural
    return details | more


def bad_request(message: str) -> ApiError:
    return ApiError(400, "BadRequest", message)


def unauthorized(message: str = "Unauthorized") -> ApiError:
    return ApiError(401, "Unauthorized", message)


def forbidden(resource: str, name: str, why: str) -> ApiError:
    """Return a 403 Forbidden error for an object. `resource` has the form plural[.group]."""
    what = f'{resource} "{name}"' if name else resource
    return ApiError(403, "Forbidden", f"{what} is forbidden: {why}", _resource_details(resource, name))


class PermissionDeniedError(ApiError):
    """A 403 error because the user lacks a permission, and not because of a quota or a policy, for example."""


def permission_denied(resource: str, name: str, why: str) -> PermissionDeniedError:
    error = forbidden(resource, name, why)
    return PermissionDeniedError(error.code, error.reason, error.message, error.details)


def not_found(resource: str, name: str) -> ApiError:
    return ApiError(404, "NotFound", f'{resource} "{name}" not found', _resource_details(resource, name))


def path_not_found() -> ApiError:
    """Return the 404 error for an unknown path within a served group and version."""
    return ApiError(404, "NotFound", "the server could not find the requested resource", {})


class PageNotFound(ApiError):
    """A 404 error for a path with no handler. As in Go's HTTP server, the response is plain text, not a Status."""

    def __init__(self) -> None:
        super().__init__(404, "NotFound", "404 page not found", {})


def method_not_allowed() -> ApiError:
    return ApiError(405, "MethodNotAllowed", "the server does not allow this method on the requested resource", {})


def not_acceptable(message: str) -> ApiError:
    return ApiError(406, "NotAcceptable", message)


def already_exists(resource: str, name: str) -> ApiError:
    return ApiError(409, "AlreadyExists", f'{resource} "{name}" already exists', _resource_details(resource, name))


def conflict(resource: str, name: str, why: str = "") -> ApiError:
    why = why or "the object has been modified; please apply your changes to the latest version and try again"
    message = f'Operation cannot be fulfilled on {resource} "{name}": {why}'
    return ApiError(409, "Conflict", message, _resource_details(resource, name))


def gone(message: str) -> ApiError:
    """Return the 410 error for an expired resourceVersion. The client must list again."""
    return ApiError(410, "Expired", message)


def too_large(message: str) -> ApiError:
    return ApiError(413, "RequestEntityTooLarge", f"Request entity too large: {message}")


def unsupported_media_type(message: str) -> ApiError:
    return ApiError(415, "UnsupportedMediaType", message)


def invalid(kind: str, name: str, causes: Sequence[Cause], group: str = "") -> ApiError:
    """Return a 422 error that lists up to MAX_CAUSES causes in both the message and the details."""
    causes = causes[:MAX_CAUSES]
    qualified = f"{kind}.{group}" if group else kind
    details = _resource_details(qualified, name, causes=[cause.to_dict() for cause in causes])
    escaped = name.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return ApiError(422, "Invalid", f'{qualified} "{escaped}" is invalid: {format_causes(causes)}', details)


def format_causes(causes: Sequence[Cause]) -> str:
    messages = [f"{cause.field}: {cause.message}" if cause.field else cause.message for cause in causes]
    return messages[0] if len(messages) == 1 else "[" + ", ".join(messages) + "]"


def too_many_requests(message: str, retry_after_s: int = 1, causes: Sequence[Cause] = ()) -> ApiError:
    details: dict[str, Any] = {"causes": [cause.to_dict() for cause in causes]} if causes else {}
    return ApiError(429, "TooManyRequests", message, details | _retry_details(retry_after_s))


def internal(message: str) -> ApiError:
    details = {"causes": [{"message": message}]}
    return ApiError(500, "InternalError", f"Internal error occurred: {message}", details)


def unavailable(message: str, retry_after_s: int = 0) -> ApiError:
    """Return a 503 ServiceUnavailable error.

    Clients retry any request if `retry_after_s` is set. Set it only if the error is transient and the request had no
    effect.
    """
    return ApiError(503, "ServiceUnavailable", message, _retry_details(retry_after_s) or None)


def timeout(message: str, retry_after_s: int = 0) -> ApiError:
    """Return a 504 Timeout error.

    Clients retry if `retry_after_s` is set. Set it only for idempotent requests, because a write may have been applied.
    """
    return ApiError(504, "Timeout", f"Timeout: {message}", _retry_details(retry_after_s))


def _retry_details(after_s: int) -> dict[str, Any]:
    return {"retryAfterSeconds": after_s} if after_s else {}


async def none_if_not_found[ObjectT: ReadOnlyObject](request: Awaitable[ObjectT]) -> ObjectT | None:
    """Await an API request and return its result, or None if it fails with NotFound."""
    try:
        return await request
    except ApiError as error:
        if error.reason != "NotFound":
            raise
        return None
