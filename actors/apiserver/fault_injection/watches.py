"""Delays and expires the watches of one user, and serves an older state as a lagging API server does.

Only a list or watch with resourceVersion=0 can see an older state. Kubernetes guarantees that other reads are current.
That includes streaming lists, so the lagging server refuses them, as Kubernetes 1.33 does. client-go then falls back to
a list with resourceVersion=0.
"""

import asyncio
import copy
from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable

import orjson

from kubus.actors.apiserver.fault_injection.messages import ALL_RESOURCES, WatchFault
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse, UpgradeResponse
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.storage.cache.entry import ADDED, encode_error_event, encode_event
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.actors.apiserver.verbs.watch import NO_STREAMING_LISTS
from kubus.actors.apiserver.verbs.write_requests import invalid_options_error
from kubus.api import errors
from kubus.api.integers import parse_int64

Dispatch = Callable[[ApiCall, RequestInfo], Awaitable[ApiResponse | StreamResponse]]


class WatchFaults:
    def __init__(self, cache: WatchCache) -> None:
        self.has_fired = False
        self._cache = cache
        self._fault: WatchFault | None = None
        self._is_delaying = False
        self._ended = asyncio.Event()  # of the current fault
        self._open: Counter[str] = Counter()
        self._oldest_revisions: dict[str, int] = {}  # from which a watch of a resource can resume after it expired

    def inject(self, fault: WatchFault | None) -> None:
        if self._is_delaying and self._fault is not None and self._fault.expire:
            self._oldest_revisions[self._fault.resource] = self._cache.revision
        self._ended.set()
        self._fault, self._ended = fault, asyncio.Event()
        self._is_delaying = fault is not None and not fault.after_write

    def note_write(self) -> None:
        self._is_delaying = self._fault is not None

    def forget_open_watches(self) -> None:
        """Disregard the watches of a killed process, which the server may not have closed yet."""
        self._open = Counter()

    def watched_resources(self) -> list[str]:
        return sorted(+self._open)

    async def read(self, call: ApiCall, info: RequestInfo, dispatch: Dispatch) -> ApiResponse | StreamResponse:
        fault = self._fault
        stale = fault.stale_revision if fault and fault.resource in (info.group_resource, ALL_RESOURCES) else 0
        is_stale = bool(stale) and info.query.get("resourceVersion") == "0" and "continue" not in info.query
        if info.verb == "list" and is_stale:
            self.has_fired = True
            return await dispatch(call, _list_at(info, stale))
        if info.verb != "watch":
            return await dispatch(call, info)
        if stale and "sendInitialEvents" in info.query:
            raise invalid_options_error(info, NO_STREAMING_LISTS)
        first, version = b"", parse_int64(info.query.get("resourceVersion", "")) or 0
        oldest = self._oldest_revisions.get(info.group_resource, 0)
        if is_stale and not info.name and "as=" not in call.accept:
            self.has_fired = True
            first = _added_events(await dispatch(call, _list_at(info, stale)))
            info = _with_query(info, info.query | {"resourceVersion": str(stale)})
        response = await dispatch(call, info)
        if isinstance(response, StreamResponse) and not isinstance(response, UpgradeResponse):
            if 0 < version < oldest and "sendInitialEvents" not in info.query:
                await response.close()
                return StreamResponse(_expired_stream(), response.content_type)
            self._intercept(response, info.group_resource, first)
        return response

    def _intercept(self, response: StreamResponse, resource: str, first: bytes) -> None:
        watches = self._open
        watches[resource] += 1
        response.add_close_callback(lambda: watches.subtract([resource]))
        response.push_to = None
        response.chunks = self._delay(response.chunks, resource, first, watches)

    async def _delay(
        self, chunks: AsyncGenerator[bytes], resource: str, first: bytes, watches: Counter[str]
    ) -> AsyncGenerator[bytes]:
        try:
            if first:
                yield first
            async for chunk in chunks:
                if watches is not self._open:
                    return
                fault = self._fault
                if self._is_delaying and fault is not None and fault.resource in (resource, ALL_RESOURCES):
                    self.has_fired = self.has_fired or not fault.stale_revision
                    await self._ended.wait()
                    if fault.expire:
                        yield _expired_event()
                        return
                yield chunk
        finally:
            await chunks.aclose()


def _expired_event() -> bytes:
    return encode_error_event(errors.gone("too old resource version"))


async def _expired_stream() -> AsyncGenerator[bytes]:
    yield _expired_event()


def _with_query(info: RequestInfo, query: dict[str, str]) -> RequestInfo:
    changed = copy.copy(info)  # the original is cached
    changed.query = query
    return changed


def _list_at(info: RequestInfo, revision: int) -> RequestInfo:
    """Return a request for the same objects at a revision. As a watch cache may, it ignores the limit."""
    selectors = {name: info.query[name] for name in ("labelSelector", "fieldSelector") if name in info.query}
    listing = _with_query(info, selectors | {"resourceVersion": str(revision), "resourceVersionMatch": "Exact"})
    listing.verb = "list"
    return listing


def _added_events(response: ApiResponse | StreamResponse) -> bytes:
    assert isinstance(response, ApiResponse), "a list is not a stream"
    found = orjson.loads(response.body)
    types = {"kind": found["kind"].removesuffix("List"), "apiVersion": found["apiVersion"]}
    return b"".join(encode_event(ADDED, orjson.dumps(types | item)) for item in found.get("items") or ())
