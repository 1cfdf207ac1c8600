"""Transport-independent types for API requests and responses.

The HTTPS and bus front ends build an `ApiCall`, and the handler returns an `ApiResponse` or a `StreamResponse`.
"""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol

import orjson

from kubus.api.errors import ApiError, PageNotFound

if TYPE_CHECKING:
    from kubus.actors.apiserver.verbs.connect.upgraded_connection import UpgradedConnection
    from kubus.api.messages import LeaderTerm, Trigger
    from kubus.runtime.messages import SpanRecord

JSON = "application/json"
TEXT = "text/plain; charset=utf-8"
NO_HEADERS: Mapping[str, str] = {}
MAX_BODY_BYTES = 3 << 20  # the same as in Kubernetes; larger request bodies get 413

AUTHENTICATED = "system:authenticated"
UNAUTHENTICATED = "system:unauthenticated"
SYSTEM_MASTERS_GROUP = "system:masters"
ANONYMOUS_USER = "system:anonymous"
# These paths need no permission. Unless configured otherwise, they are the only ones that accept anonymous requests.
PUBLIC_PATHS = frozenset({"/healthz", "/livez", "/readyz", "/version", "/version/"})


@dataclass(frozen=True, slots=True)
class Identity:
    """An authenticated user. For a kubelet, `nodes` holds the names of the Nodes that it manages."""

    user: str
    groups: tuple[str, ...] = ()
    uid: str = ""
    extra: Mapping[str, list[str]] = field(default_factory=dict)
    nodes: frozenset[str] = frozenset()
    is_builtin: bool = field(default=False, compare=False)  # one of Kubus' own components; see `Registry.internal`

    @property
    def is_master(self) -> bool:
        return SYSTEM_MASTERS_GROUP in self.groups

    def user_info(self) -> dict[str, Any]:
        """Return the identity as an authentication.k8s.io UserInfo."""
        info: dict[str, Any] = {"username": self.user}
        if self.uid:
            info["uid"] = self.uid
        info["groups"] = list(self.groups)
        if self.extra:
            info["extra"] = {key: list(values) for key, values in self.extra.items()}
        return info


ANONYMOUS = Identity(ANONYMOUS_USER, (UNAUTHENTICATED,))  # a client without credentials; compare with `is`


class ResponseEncoding(Protocol):
    """A response encoding other than compact JSON, such as YAML or Protobuf."""

    original_accept: str  # the client's original Accept header

    def check(self, api_version: str, kind: str, is_watch: bool) -> None:
        """Raise ApiError (NotAcceptable) if objects of the given kind cannot be sent in this encoding."""

    def needs_thread(self, response: ApiResponse | StreamResponse) -> bool:
        """Return whether encoding this response is slow enough to need a thread."""

    def encode_response(self, response: ApiResponse | StreamResponse) -> ApiResponse | StreamResponse:
        """Return the response in this encoding."""


@dataclass(frozen=True, slots=True)
class Decision:
    """An authorization decision. `allowed` is None for no opinion, and `failure` is the error of a failed webhook."""

    allowed: bool | None
    reason: str = ""
    failure: str = ""


class ApiCall:
    """An API request, as received over HTTPS or the bus.

    `method` is the HTTP method, and `raw_path` is percent-encoded.
    `upgrade` is the protocol that the client wants to upgrade to. `others` holds the remaining headers, with lowercase
    names.
    """

    __slots__ = (
        "_warning_lists",
        "accept",
        "annotations",
        "audit_id",
        "began_s",
        "body",
        "cause",
        "content_type",
        "decision",
        "encoding",
        "has_updated",
        "identity",
        "impersonation_constraint",
        "impersonator",
        "lacks_permission",
        "method",
        "others",
        "over_bus",
        "query",
        "raw_path",
        "response_headers",
        "source",
        "span",
        "task",
        "term",
        "trigger",
        "unhurried",
        "upgrade",
        "user_agent",
        "was_protobuf",
        "was_routed",
    )  # fmt: skip

    def __init__(
        self,
        identity: Identity,
        method: str,
        raw_path: str,
        query: str = "",
        *,
        content_type: str = "",
        accept: str = "",
        body: bytes = b"",
        user_agent: str = "",
        upgrade: str = "",
        others: Sequence[tuple[bytes, bytes]] = (),
    ) -> None:
        self.identity = identity
        self.method = method
        self.raw_path = raw_path
        self.lacks_permission = False  # whether it failed for that reason
        self.has_updated: bool | None = None  # whether an update or a deletion had an effect; None without one
        self.was_routed = False  # whether the request was authorized and has reached the handler of a resource
        self.was_protobuf = False  # whether `body` has been converted from Protobuf to JSON
        self.query = query
        self.content_type = content_type
        self.accept = accept
        self.body = body
        self.user_agent = user_agent
        self.upgrade = upgrade
        self.others = others
        self.audit_id = ""  # identifies the request in the audit log and to the client
        self.annotations: dict[str, str] = {}  # audit annotations
        self._warning_lists: list[Sequence[str]] | None = None
        self.response_headers = b""  # additional response header lines, already encoded
        self.impersonator: Identity | None = None  # the real user if `identity` is impersonated
        self.impersonation_constraint = ""  # the verb that allowed a constrained impersonation
        self.decision: Decision | None = None  # of the authorizers, unless they allowed the request at once
        self.source = ""  # the client's IP address
        self.over_bus = False  # whether the client is an actor or the Python API
        self.unhurried = False  # watch events may be delayed by a few milliseconds
        self.encoding: ResponseEncoding | None = None  # response encoding; None for JSON as stored
        self.task: asyncio.Task[None] | None = None  # the task that handles the request, if known
        self.trigger: Trigger | None = None  # the watch event that made a controller send this request
        self.term: LeaderTerm | None = None  # of the leader that sends this request; see `storage.fence`
        self.began_s = 0.0  # on the monotonic clock
        self.cause: SpanRecord | None = None  # the traced step that has sent this request
        self.span: SpanRecord | None = None  # set by the first traced write

    def add_error_warnings(self, warnings: Sequence[str]) -> None:
        """Send these warnings if the request fails. The list is read only then, so later steps can extend it."""
        if self._warning_lists is None:
            self._warning_lists = []
        self._warning_lists.append(warnings)

    @property
    def error_warnings(self) -> list[str] | None:
        """The warnings of the steps before a failure, such as an unknown field that may explain a missing one."""
        return list(dict.fromkeys(text for texts in self._warning_lists or () for text in texts)) or None

    def header(self, name: str) -> str:
        """Return a request header from `others`, the headers without a dedicated attribute, or "" if it is absent."""
        wanted = name.encode()
        return ", ".join(value.decode("latin-1") for key, value in self.others if key == wanted)


class ApiResponse:
    """A complete response. `warnings` are sent as Warning headers."""

    __slots__ = ("body", "content_type", "headers", "status", "warnings")

    def __init__(
        self,
        status: int,
        body: bytes,
        content_type: str = JSON,
        headers: Mapping[str, str] = NO_HEADERS,
        warnings: list[str] | None = None,
    ) -> None:
        self.status = status
        self.body = body
        self.content_type = content_type
        self.headers = headers
        self.warnings = warnings

    @property
    def size_bytes(self) -> int:
        return len(self.body)


class LargeResponse(ApiResponse):
    """A large response whose chunks are generated as the client reads them."""

    __slots__ = ("_size_bytes", "pieces")

    def __init__(
        self,
        pieces: Callable[[], Iterator[bytes]],
        size_bytes: int,
        content_type: str = JSON,
        headers: Mapping[str, str] = NO_HEADERS,
    ) -> None:
        self.status = 200
        self.pieces = pieces
        self._size_bytes = size_bytes
        self.content_type = content_type
        self.headers = headers
        self.warnings = None

    @property
    def body(self) -> bytes:  # type: ignore[override]
        """The whole response body as one byte string, for callers that cannot process chunks."""
        return b"".join(self.pieces())

    @property
    def size_bytes(self) -> int:
        return self._size_bytes


async def _empty_stream() -> AsyncGenerator[bytes]:
    chunks: tuple[bytes, ...] = ()
    for chunk in chunks:
        yield chunk


class StreamResponse:
    """A streaming response, such as a watch or a log. `chunks` yields complete watch lines or arbitrary log bytes.

    The consumer must call `close`, even if it reads no chunk. `release` frees the resources of the stream.

    To save one task wake-up per chunk, the consumer may call `push_to` with a function that writes a chunk without
    blocking and returns whether it succeeded. Chunks are then passed to that function, in order, instead of being
    yielded.

    `allows_pauses` is for a stream that, unlike a watch, its client cannot resume. The server waits for a slow reader.
    `size_bytes` is the length of the stream, if that is known and the stream is not compressible.
    """

    __slots__ = (
        "_on_close",
        "_release",
        "allows_pauses",
        "chunks",
        "content_type",
        "headers",
        "is_compressible",
        "push_to",
        "size_bytes",
        "status",
    )

    def __init__(
        self,
        chunks: AsyncGenerator[bytes],
        content_type: str = JSON,
        status: int = 200,
        on_close: Callable[[], None] | None = None,
        push_to: Callable[[Callable[[bytes], bool]], None] | None = None,
        release: Callable[[], Awaitable[None]] | None = None,
        is_compressible: bool = False,
        allows_pauses: bool = False,
    ) -> None:
        self.chunks = chunks
        self.size_bytes: int | None = None
        self.allows_pauses = allows_pauses
        self.is_compressible = is_compressible
        self.content_type = content_type
        self.status = status
        self._on_close = [on_close] if on_close is not None else []
        self.push_to = push_to
        self.headers: Mapping[str, str] = NO_HEADERS
        self._release = release

    def add_close_callback(self, action: Callable[[], None]) -> None:
        """Register a callback for when the stream is closed for any reason."""
        self._on_close.append(action)

    async def close(self) -> None:
        """Stop the stream and release its resources. This is idempotent."""
        actions, self._on_close = self._on_close, []
        for action in actions:
            action()
        await self.chunks.aclose()
        release, self._release = self._release, None
        if release is not None:
            await release()


class UpgradeResponse(StreamResponse):
    """A 101 Switching Protocols response. After the headers are sent, the function `run` takes over the connection."""

    __slots__ = ("run",)

    def __init__(
        self,
        headers: Mapping[str, str],
        run: Callable[[UpgradedConnection], Awaitable[None]],
        release: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        super().__init__(_empty_stream(), status=101, release=release)
        self.headers = headers
        self.run = run


def object_response(obj: Any, status: int = 200, warnings: list[str] | None = None) -> ApiResponse:
    """Return a response with an object as JSON, followed by a newline as in Kubernetes."""
    return ApiResponse(status, orjson.dumps(obj, option=orjson.OPT_APPEND_NEWLINE), warnings=warnings)


def error_response(error: ApiError) -> ApiResponse:
    """Return the response for an error, with its Status and any Retry-After header."""
    if isinstance(error, PageNotFound):
        return ApiResponse(error.code, f"{error.message}\n".encode(), TEXT, {"X-Content-Type-Options": "nosniff"})
    response = object_response(error.status(), error.code)
    if retry_after_s := error.retry_after_s:
        response.headers = {"Retry-After": str(retry_after_s)}
    return response
