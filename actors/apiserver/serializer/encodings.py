"""Re-encode JSON responses as YAML, Protobuf or indented JSON.

The response has the first media type in the Accept header that can represent it. For example, a Go client that prefers
Protobuf gets JSON for custom resources. As in Kubernetes, `?pretty`, browsers, curl and wget get indented JSON. Verb
handlers produce JSON, which this module converts afterwards. Only lists are encoded as Protobuf earlier, in `lists`.

A Protobuf watch is a stream of frames. Each event is encoded once for all watchers that receive it. Large responses are
encoded in a thread, because YAML for 1,000 Pods takes half a second.
"""

from collections.abc import AsyncGenerator, Callable
from functools import lru_cache, partial

import orjson

from kubus.actors.apiserver.request.call import (
    JSON,
    ApiCall,
    ApiResponse,
    ResponseEncoding,
    StreamResponse,
    error_response,
)
from kubus.actors.apiserver.request.request_info import is_true
from kubus.actors.apiserver.serializer.cache import ENCODINGS
from kubus.actors.apiserver.serializer.negotiation import (
    JSON_TYPES,
    METADATA,
    METADATA_LIST,
    OBJECT,
    TABLE,
    NegotiatedFormat,
    negotiate,
    not_acceptable_message,
    parse_accept,
)
from kubus.actors.apiserver.serializer.protobuf import encode as protobuf
from kubus.actors.apiserver.serializer.protobuf.catalog import package_for_api_version
from kubus.actors.apiserver.serializer.protobuf.wire import MEDIA_TYPE as PROTOBUF
from kubus.actors.apiserver.storage.cache.entry import encode_error_event
from kubus.api import errors
from kubus.runtime.user_files.writing import dump_api_yaml

YAML = "application/yaml"
NOT_ACCEPTABLE = 406  # these errors are always sent as JSON
FRAME_CACHE_SIZE = 16  # encoded watch chunks that are cached while they are sent to one watcher after another
MAX_CACHED_CHUNK_BYTES = 256 << 10  # larger chunks are not cached
EVENT_CACHE_SIZE = 128  # encoded events that are cached for watches that receive them in different chunks
MAX_CACHED_EVENT_BYTES = 32 << 10  # larger events are not cached
MAX_INLINE_BYTES = 64 << 10  # largest JSON body to re-encode on the event loop (about 30 ms for YAML, the slowest)
_ADDED_PREFIX = b'{"type":"ADDED","object":'
_PRETTY_USER_AGENTS = ("curl/", "Wget/", "Mozilla/5.0")  # user agents


class PreEncodedResponse(ApiResponse):
    """A response that is already available as Protobuf. Its JSON body is rendered only if the audit log needs it."""

    __slots__ = ("_render_json", "encoded")

    def __init__(self, encoded: ApiResponse, render_json: Callable[[], bytes], content_type: str) -> None:
        self.status = encoded.status
        self.content_type = content_type
        self.headers = encoded.headers
        self.warnings = None
        self.encoded = encoded
        self._render_json = render_json

    @property
    def body(self) -> bytes:  # type: ignore[override]
        return self._render_json()


class Encoding:
    """The encoding of one response, other than compact JSON, such as YAML or Protobuf.

    `original_accept` is the client's Accept header. `accept` is that header rewritten to JSON for the verb handlers.
    `fallback` is the media type for a response that has no Protobuf form, or "" if the client accepts no other type.
    """

    def __init__(self, media_type: str, accept: str, original_accept: str, fallback: str = "") -> None:
        self.media_type = media_type
        self.accept = accept
        self.original_accept = original_accept
        self._fallback = fallback
        self._is_pretty = media_type == JSON

    def check(self, api_version: str, kind: str, is_watch: bool) -> None:
        """Switch to the fallback, or raise ApiError (406), if a kind cannot be sent in this encoding.

        Call this before any side effect.
        """
        if self.media_type == PROTOBUF and not _has_protobuf_form(negotiate(self.accept), api_version, kind):
            if not self._fallback:
                raise errors.not_acceptable(not_acceptable_message(is_watch))
            self.media_type = self._fallback
        if self.media_type == YAML and is_watch:
            raise errors.not_acceptable(not_acceptable_message(is_watch=True))

    def needs_thread(self, response: ApiResponse | StreamResponse) -> bool:
        """Return whether the response is large enough to be encoded in a thread."""
        if isinstance(response, PreEncodedResponse) or self._is_compact_json():
            return False
        return isinstance(response, ApiResponse) and response.size_bytes > MAX_INLINE_BYTES

    def encode_response(self, response: ApiResponse | StreamResponse) -> ApiResponse | StreamResponse:
        """Return the response in this encoding. Non-JSON responses are unchanged. Safe to call from any thread."""
        if not response.content_type.startswith(JSON) or response.status == NOT_ACCEPTABLE or self._is_compact_json():
            return response
        if isinstance(response, StreamResponse):
            return _to_protobuf_stream(response) if self.media_type == PROTOBUF and response.status == 200 else response
        if isinstance(response, PreEncodedResponse):
            response.encoded.warnings = response.warnings
            return response.encoded
        write = {JSON: _to_indented_json, YAML: _to_yaml, PROTOBUF: protobuf.encode_json}[self.media_type]
        try:
            body = write(response.body)
        except protobuf.ProtobufEncodeError as error:
            if not self._fallback:
                return error_response(errors.not_acceptable(f"{not_acceptable_message()} ({error})"))
            self.media_type = self._fallback
            return self.encode_response(response)
        content_type = self.media_type + response.content_type.removeprefix(JSON)
        return ApiResponse(response.status, body, content_type, response.headers, response.warnings)

    def _is_compact_json(self) -> bool:
        return self.media_type == JSON and not self._is_pretty


def requested_encoding(call: ApiCall) -> Encoding | None:
    """Return the encoding that a request needs, or None for plain JSON."""
    media_type, accept, fallback = _choose_media_type(call.accept)
    if media_type == JSON:
        if "pretty" not in call.query and not call.user_agent.startswith(_PRETTY_USER_AGENTS):
            return None
        if not _wants_pretty(call):
            return None
    return Encoding(media_type, accept, call.accept, fallback)


def sends_protobuf(encoding: ResponseEncoding | None) -> bool:
    return isinstance(encoding, Encoding) and encoding.media_type == PROTOBUF


def protobuf_form(api_version: str, kind: str) -> str:
    """Return the name under which `cache` holds the results of `encode_item` for a kind."""
    return f"{api_version} {kind}"


def _has_protobuf_form(wanted: NegotiatedFormat, api_version: str, kind: str) -> bool:
    if wanted.form != OBJECT:
        return wanted.form != TABLE and wanted.version == "v1"
    return bool(package_for_api_version(api_version)) and protobuf.is_supported_kind(api_version, kind)


def restore_accept_header(call: ApiCall) -> ApiCall:
    """Restore the original Accept header of a request that is forwarded to another server."""
    if call.encoding is not None:
        call.accept, call.encoding = call.encoding.original_accept, None
    return call


def _wants_pretty(call: ApiCall) -> bool:
    for field in call.query.split("&"):
        name, _, value = field.partition("=")
        if name == "pretty":
            return is_true(value)
    return call.user_agent.startswith(_PRETTY_USER_AGENTS)


@lru_cache(maxsize=256)
def _choose_media_type(accept: str) -> tuple[str, str, str]:
    """Return the preferred media type, the Accept header for the verb handlers, and the fallback for Protobuf."""
    choices = [
        (JSON if media in JSON_TYPES else media, parameters)
        for media, parameters in parse_accept(accept)
        if media in JSON_TYPES or media in (YAML, PROTOBUF)
    ]
    others = [choice for choice in choices if choice[0] != PROTOBUF]
    if others and choices[0][0] == PROTOBUF:
        # The form is chosen before the fallback, so both media types must be listed with the same form.
        if _form_parameters(choices[0][1]) == _form_parameters(others[0][1]):
            return PROTOBUF, _as_json_accept_header(choices), others[0][0]
        if choices[0][1].get("as") in (METADATA, METADATA_LIST) and choices[0][1].get("v") == "v1":
            return PROTOBUF, _as_json_accept_header(choices), others[0][0]  # all kinds have metadata in Protobuf
        choices = others
    if not choices or choices[0][0] == JSON:
        return JSON, accept, ""
    media_type = choices[0][0]
    return media_type, _as_json_accept_header([choice for choice in choices if choice[0] == media_type]), ""


def _form_parameters(parameters: dict[str, str]) -> list[str | None]:
    return [parameters.get(name) for name in ("as", "g", "v")]


def _as_json_accept_header(choices: list[tuple[str, dict[str, str]]]) -> str:
    """Return an Accept header that has the parameters of `choices`, with each media type replaced by JSON."""
    return ",".join(
        ";".join([JSON, *(f"{key}={value}" for key, value in parameters.items())]) for _, parameters in choices
    )


def _to_indented_json(body: bytes) -> bytes:
    return orjson.dumps(orjson.loads(body), option=orjson.OPT_INDENT_2)


def _to_yaml(body: bytes) -> bytes:
    return dump_api_yaml(orjson.loads(body)).encode()


def _to_protobuf_stream(response: StreamResponse) -> StreamResponse:
    """Convert a watch stream from JSON lines to Protobuf frames."""

    async def encode_frames(lines: AsyncGenerator[bytes]) -> AsyncGenerator[bytes]:
        try:
            async for chunk in lines:
                yield _to_protobuf_frames(chunk)
        except protobuf.ProtobufEncodeError as error:
            yield _to_protobuf_frames(encode_error_event(errors.internal(str(error))))
        finally:
            await lines.aclose()

    response.chunks, response.size_bytes = encode_frames(response.chunks), None
    if (push_to := response.push_to) is not None:
        response.push_to = lambda sink: push_to(partial(_push_frames, sink))
    response.content_type = f"{PROTOBUF};stream=watch"
    return response


def _push_frames(sink: Callable[[bytes], bool], lines: bytes) -> bool:
    try:
        return sink(_to_protobuf_frames(lines))
    except protobuf.ProtobufEncodeError:
        return False  # the watch's own task then reads the chunk and reports the error


def _to_protobuf_frames(lines: bytes) -> bytes:
    return _encode_chunk(lines) if len(lines) > MAX_CACHED_CHUNK_BYTES else _encode_chunk_cached(lines)


def _encode_chunk(lines: bytes) -> bytes:
    frames = []
    for line in lines.split(b"\n")[:-1]:
        if line.startswith(_ADDED_PREFIX):
            frames.append(_encode_added_event(line[len(_ADDED_PREFIX) : -1]))
        else:
            frames.append(_encode_event(line) if len(line) > MAX_CACHED_EVENT_BYTES else _encode_event_cached(line))
    return b"".join(frames)


def _encode_added_event(body: bytes) -> bytes:
    """Return the frame of an ADDED event. Watches start with such events, so they share the cache of lists."""
    api_version, kind = protobuf.read_type_meta(body)
    form = protobuf_form(api_version, kind)
    item = ENCODINGS.get(body, form)
    if item is None:
        item = protobuf.encode_item(api_version, kind, body)
        ENCODINGS.add(body, form, item, len(item))
    return protobuf.encode_watch_frame(b"ADDED", protobuf.wrap_item(api_version, kind, item))


def _encode_event(line: bytes) -> bytes:
    head, _, rest = line.partition(b'","object":')
    return protobuf.encode_watch_frame(head.removeprefix(b'{"type":"'), protobuf.encode_json(rest[:-1]))


_encode_chunk_cached = lru_cache(maxsize=FRAME_CACHE_SIZE)(_encode_chunk)
_encode_event_cached = lru_cache(maxsize=EVENT_CACHE_SIZE)(_encode_event)
