"""The API errors that a test injects into the requests of one user."""

from typing import Annotated, Literal

import msgspec

from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.api.errors import ApiError

REASONS = {
    403: "Forbidden",
    404: "NotFound",
    409: "Conflict",
    429: "TooManyRequests",
    500: "InternalError",
    503: "ServiceUnavailable",
    504: "Timeout",
}


class Fault(msgspec.Struct, forbid_unknown_fields=True, rename="camel"):
    """An error for matching requests. An empty verb, resource or namespace matches all."""

    user: Annotated[str, msgspec.Meta(min_length=1)]
    verb: Literal["", "get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"] = ""
    resource: str = ""  # such as deployments.apps or pods/status
    namespace: str = ""
    code: int = 500
    times: Annotated[int, msgspec.Meta(ge=0)] = 0  # 0 means until the fault is removed
    after_write: bool = False  # perform the write, and replace only its response
    hits: int = 0

    def __post_init__(self) -> None:
        if self.code not in REASONS:
            raise ValueError(f"the code must be one of {', '.join(map(str, REASONS))}")
        if self.after_write and self.verb in ("", "get", "list", "watch"):
            raise ValueError("afterWrite needs the verb of a write")

    def matches(self, user: str, info: RequestInfo) -> bool:
        return (
            user == self.user
            and info.is_resource
            and (not self.times or self.hits < self.times)
            and self.verb in ("", info.verb)
            and self.resource in ("", f"{info.group_resource}/{info.subresource}".removesuffix("/"))
            and self.namespace in ("", info.namespace)
        )

    def error(self) -> ApiError:
        """Return the error. It has no Retry-After header, with which client-go would hide it from the caller."""
        return ApiError(self.code, REASONS[self.code], "the test injected this error")
