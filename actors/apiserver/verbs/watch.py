"""The watch handler, which streams changes until the client disconnects, the watch times out, or the server stops.

    resourceVersion=N              changes after N; 410 if the cache no longer has them
    resourceVersion=0 or absent    existing objects as ADDED events, then changes
    sendInitialEvents=true         the same, at least as new as resourceVersion, with a BOOKMARK in between

There is no await between reading the initial state and subscribing, so no event is missed or duplicated. Existing
objects and past events are encoded in small batches while new changes wait in the watcher's buffer.
"""

import asyncio
from collections.abc import AsyncGenerator, Iterable, Iterator
from contextlib import aclosing

from kubus.actors.apiserver.request.call import ApiCall, StreamResponse
from kubus.actors.apiserver.request.integers import parse_int_param
from kubus.actors.apiserver.request.request_info import RequestInfo, is_true
from kubus.actors.apiserver.request.resource_version import (
    is_from_another_history,
    parse_resource_version,
    wait_for_revision,
    wait_for_version,
)
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.validation.field import forbidden, not_supported
from kubus.actors.apiserver.serializer.negotiation import TABLE, negotiate
from kubus.actors.apiserver.serializer.representation import Representation
from kubus.actors.apiserver.storage.cache.channel import WatchChannel
from kubus.actors.apiserver.storage.cache.entry import encode_error_event
from kubus.actors.apiserver.storage.cache.lookup import current_candidates, update_index
from kubus.actors.apiserver.storage.cache.selection import parse_selectors
from kubus.actors.apiserver.storage.cache.watcher import Watcher
from kubus.actors.apiserver.verbs.list import NOT_OLDER_THAN, VERSION_MATCH_PARAM, storage_prefix
from kubus.actors.apiserver.verbs.write_requests import invalid_options_error
from kubus.api import errors, features
from kubus.api.messages import VERSION_AGE_PARAM
from kubus.runtime import environment

MIN_TIMEOUT_S = 1800  # without timeoutSeconds, a random timeout of up to twice this applies, as in Kubernetes
BOOKMARK_PERIOD_S = 60.0
CHUNK_BYTES = 256 << 10  # approximate size of a chunk of initial events; a stalled client holds one chunk
CHUNK_ENTRIES = 256  # maximum events per chunk before yielding to the event loop
INITIAL_EVENTS_END = {"k8s.io/initial-events-end": "true"}
NO_STREAMING_LISTS = forbidden(
    "sendInitialEvents", "sendInitialEvents is forbidden for watch unless the WatchList feature gate is enabled"
)


async def handle_watch(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> StreamResponse:
    query, initial = info.query, _parse_send_initial_events(info)
    representation = Representation(resource, negotiate(call.accept), query, server.clock)
    selection = parse_selectors(resource, query, server.cache.selectable_fields(resource))
    version = query.get("resourceVersion", "")
    timeout_s = _watch_timeout_s(query.get("timeoutSeconds", ""))
    parse_int_param(query.get("limit", ""))  # validated only
    bookmarks = is_true(query.get("allowWatchBookmarks"))
    if version in ("", "0") or initial:
        await wait_for_version(server, version, resource)
    else:
        await _wait_until_resumable(server, resource, parse_resource_version(version), query.get(VERSION_AGE_PARAM, ""))
    sends_existing = initial or (version in ("", "0") and initial is not False)
    if sends_existing:
        await update_index(server.cache.for_resource(resource), selection)
    channel = server.cache.for_resource(resource).channel(
        storage_prefix(resource, info.namespace),
        selection,
        representation.name,
        representation.watch_event_renderer,
        unhurried=call.unhurried,
        is_internal=call.identity.is_builtin,
    )
    start: _InitialAddedEvents | _ReplayedEvents
    if sends_existing:
        start = _InitialAddedEvents(server, resource, channel, representation if initial and bookmarks else None)
    else:
        revision = parse_resource_version(version) if version else server.cache.revision
        start = _ReplayedEvents(server, resource, channel, revision)
    watcher = Watcher(lambda closed: server.cache.for_resource(resource).unsubscribe(channel, closed))
    if bookmarks:
        watcher.bookmark_due = server.clock.monotonic() + BOOKMARK_PERIOD_S
        watcher.bookmark = representation.bookmark
    if not start.error:
        server.cache.for_resource(resource).subscribe(channel, watcher)
    chunks, is_table = _stream_events(start, watcher, timeout_s), representation.wanted.form == TABLE
    return StreamResponse(
        _with_columns_once(chunks) if is_table else chunks,
        representation.content_type,
        on_close=watcher.close,
        push_to=None if is_table else watcher.set_sink,
        is_compressible=bool(initial and bookmarks) and features.enabled("WatchListCompression"),
    )


async def _wait_until_resumable(server: Server, resource: Resource, revision: int, age_ms: str) -> None:
    """Wait until the cache has a revision. Raises ApiError."""
    if (age := parse_int_param(age_ms)) is not None and is_from_another_history(server, revision, age / 1000):
        raise errors.gone(f"resource version {revision} is from before the datastore's data was replaced or reloaded")
    await wait_for_revision(server, revision, resource)


async def _with_columns_once(chunks: AsyncGenerator[bytes]) -> AsyncGenerator[bytes]:
    """Remove the column definitions from each Table event after the first. Watchers share the rendered events."""
    has_sent_columns = False
    async with aclosing(chunks):
        async for chunk in chunks:
            lines = chunk.splitlines(keepends=True)
            for i, line in enumerate(lines):
                head, key, rest = line.partition(b'"columnDefinitions":')
                if key and has_sent_columns:
                    lines[i] = head + key + b"null" + rest[rest.index(b',"rows":') :]
                has_sent_columns = True
            yield b"".join(lines)


class _InitialAddedEvents:
    """The ADDED events that a watch sends first, one for each existing object, optionally followed by a BOOKMARK."""

    error = b""

    def __init__(
        self, server: Server, resource: Resource, channel: WatchChannel, bookmark_format: Representation | None
    ) -> None:
        self._channel = channel
        server.cache.check_readable(channel.prefix)
        self._entries = current_candidates(server.cache.for_resource(resource), channel.prefix, channel.selection)
        self._end = bookmark_format.bookmark(server.cache.revision, INITIAL_EVENTS_END) if bookmark_format else b""

    def chunks(self) -> Iterator[bytes]:
        matches, encode = self._channel.selection.matches, self._channel.encode_initial_event
        yield from _join_into_chunks(encode(one) if matches(one) else b"" for one in _drain(self._entries))
        if self._end:
            yield self._end


class _ReplayedEvents:
    """The past events that a watch sends first when a client resumes from an earlier resourceVersion."""

    def __init__(self, server: Server, resource: Resource, channel: WatchChannel, revision: int) -> None:
        events = server.cache.for_resource(resource).events_since(revision)
        self.error = b""
        self._channel = channel
        self._events = events or []
        if events is None:
            oldest = server.cache.for_resource(resource).horizon
            self.error = encode_error_event(errors.gone(f"too old resource version: {revision} ({oldest})"))

    def chunks(self) -> Iterator[bytes]:
        encode = self._channel.encode_matching_events
        return _join_into_chunks(b"".join(encode((event,))) for event in _drain(self._events))


def _drain[ItemT](items: list[ItemT]) -> Iterator[ItemT]:
    """Remove and yield the items in order, so that a watch does not keep outdated objects in memory while it lasts."""
    items.reverse()
    while items:
        yield items.pop()


def _join_into_chunks(lines: Iterable[bytes]) -> Iterator[bytes]:
    pending: list[bytes] = []
    size_bytes = 0
    for one in lines:
        pending.append(one)
        size_bytes += len(one)
        if size_bytes >= CHUNK_BYTES or len(pending) >= CHUNK_ENTRIES:
            yield b"".join(pending)
            pending, size_bytes = [], 0
    if pending:
        yield b"".join(pending)


async def _stream_events(
    start: _InitialAddedEvents | _ReplayedEvents, watcher: Watcher, timeout_s: float
) -> AsyncGenerator[bytes]:
    timer = asyncio.get_running_loop().call_later(timeout_s, watcher.close)
    try:
        if start.error:
            yield start.error
            return
        for chunk in start.chunks():
            if chunk:
                yield chunk
            await asyncio.sleep(0)
        while True:
            data = watcher.take_buffered()
            if data:
                yield data
            elif watcher.closed:
                return
            else:
                await watcher.wait_for_data()
    finally:
        timer.cancel()
        watcher.close()


def _parse_send_initial_events(info: RequestInfo) -> bool | None:
    """Return sendInitialEvents, or None if it is absent. Raises ApiError (Invalid) for forbidden combinations."""
    given, match = info.query.get("sendInitialEvents"), info.query.get(VERSION_MATCH_PARAM, "")
    causes = []
    if given is not None and match != NOT_OLDER_THAN:
        detail = f"sendInitialEvents requires setting resourceVersionMatch to {NOT_OLDER_THAN}"
        causes.append(forbidden(VERSION_MATCH_PARAM, detail))
    if given is not None and not features.enabled("WatchList"):
        causes.append(NO_STREAMING_LISTS)
    if match and given is None:
        detail = "resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided"
        causes.append(forbidden(VERSION_MATCH_PARAM, detail))
    if match not in ("", NOT_OLDER_THAN):
        causes.append(not_supported(VERSION_MATCH_PARAM, match, [NOT_OLDER_THAN]))
    # Kubernetes defaults the match of a watch that starts with the existing objects.
    is_from_start = given is None and info.query.get("resourceVersion", "") in ("", "0")
    if info.query.get("continue") and (match or (is_from_start and features.enabled("WatchList"))):
        causes.append(forbidden(VERSION_MATCH_PARAM, "resourceVersionMatch is forbidden when continue is provided"))
    if causes:
        raise invalid_options_error(info, *causes)
    return None if given is None else is_true(given)


def _watch_timeout_s(text: str) -> float:
    seconds = parse_int_param(text) or 0
    return float(seconds) if seconds > 0 else MIN_TIMEOUT_S * (1 + environment.random().random())
