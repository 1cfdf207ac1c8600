"""A watch that delivers every change once and in order, also across a failover, or raises an error."""

import asyncio
import re
from collections.abc import AsyncGenerator, Awaitable, Generator
from contextlib import aclosing
from functools import cached_property
from typing import Any, Literal, NamedTuple, Self
from urllib.parse import urlencode

import orjson

from kubus.api.client import ApiClient, path_of
from kubus.api.client.paths import path_segment
from kubus.api.errors import OVERLOAD_CODES, ApiError
from kubus.bus.errors import DeadlineExceeded, Overloaded, StreamLost, Unavailable
from kubus.client.resource_names import names_object, request_resource
from kubus.cluster.client.time_limits import TimeLimitError, with_deadline
from kubus.runtime.objects import Object, ReadOnlyObject

RESUME_DELAY_S = 0.1  # keeps a watch that fails at once from using a whole core


class WatchEvent[ObjectT: ReadOnlyObject = Object](NamedTuple):
    """A change of an object. For a deletion, `object` is its last state.

    Its `type` is "ADDED", "MODIFIED" or "DELETED".
    """

    type: Literal["ADDED", "MODIFIED", "DELETED"]
    object: ObjectT


class _Listing(NamedTuple):
    path: str
    objects: Object  # the List
    field_selector: str


class Watch[ObjectT: ReadOnlyObject = Object](AsyncGenerator[WatchEvent[ObjectT]]):
    """Yields an ADDED event for each existing object, and then the changes. Awaiting it waits for the initial list.

    Raises TimeoutError after `timeout_s`, ApiError, with code 410 if the changes since the last event were compacted,
    or BusError if no API server responds.
    """

    def __init__(
        self,
        api: ApiClient,
        resource: str,
        namespace: str | None,
        label_selector: str,
        field_selector: str,
        timeout_s: float | None = None,
        *,
        name: str | None = None,
    ) -> None:
        if name is not None:
            field_selector = _with_name(field_selector, name)
        self._api, self._resource, self._namespace, self._has_name = api, resource, namespace, name is not None
        self._labels, self._fields, self._timeout_s = label_selector or "", field_selector or "", timeout_s
        self._timeout_message = f"the watch of {resource} has reached its limit of {timeout_s} s"
        self._deadline_s: float | None = None

    @cached_property
    def listing(self) -> asyncio.Task[_Listing]:
        """The initial list, from whose revision the changes are reported. The first access starts the watch."""
        if self._timeout_s is not None:
            self._deadline_s = asyncio.get_running_loop().time() + self._timeout_s
        return asyncio.create_task(self._list())

    def __await__(self) -> Generator[object, None, Self]:
        yield from self.listing.__await__()
        return self

    async def asend(self, value: None) -> WatchEvent[ObjectT]:
        return await self._events.asend(value)

    async def athrow(self, *error: Any) -> WatchEvent[ObjectT]:
        return await self._events.athrow(*error)

    async def aclose(self) -> None:
        self.listing.cancel()
        await self._events.aclose()

    async def _list(self) -> _Listing:
        resource, namespace, fields = self._resource, self._namespace, self._fields

        async def list_at(served: str, scope: str | None) -> _Listing:
            listed = await self._api.list(served, scope, label_selector=self._labels, field_selector=fields)
            return _Listing(path_of(served, scope), listed, fields)

        try:
            async with asyncio.timeout_at(self._deadline_s):
                if await names_object(self._api, resource):
                    resource, _, name = resource.partition("/")
                    namespace = "default" if namespace is None else namespace
                    fields = _with_name(fields, name)
                elif not self._has_name:
                    namespace = namespace or None
                return await request_resource(self._api, resource, namespace, list_at)
        except TimeoutError:
            raise TimeLimitError(self._timeout_message) from None

    @cached_property
    def _events(self) -> AsyncGenerator[WatchEvent[ObjectT]]:
        listing = self.listing  # sets the deadline, unless the watch has started
        return with_deadline(_follow(self._api, listing, self._labels), self._deadline_s, self._timeout_message)


def _with_name(field_selector: str, name: str) -> str:
    path_segment("resource name", name)
    escaped = re.sub(r"[\\,=]", r"\\\g<0>", name)
    return f"metadata.name={escaped},{field_selector}" if field_selector else f"metadata.name={escaped}"


async def _follow[ObjectT: ReadOnlyObject](
    api: ApiClient, listing: Awaitable[_Listing], label_selector: str
) -> AsyncGenerator[WatchEvent[ObjectT]]:
    path, listed, field_selector = await listing
    now_s = asyncio.get_running_loop().time
    heard_s, is_resumed = now_s(), False
    head = {"apiVersion": listed["apiVersion"], "kind": listed["kind"].removesuffix("List")}
    for item in listed["items"]:
        yield WatchEvent("ADDED", head | item)
    query = {"labelSelector": label_selector, "fieldSelector": field_selector, "allowWatchBookmarks": "true"}
    version = listed["metadata"]["resourceVersion"]
    while True:
        try:
            chunks = api.stream(
                path,
                urlencode(query | {"watch": "true", "resourceVersion": version}),
                heard_s=heard_s if is_resumed else None,
            )
            async with aclosing(chunks):
                async for chunk in chunks:
                    heard_s = now_s()
                    for event in map(orjson.loads, chunk.splitlines()):
                        if event["type"] == "ERROR":
                            raise ApiError.from_status(event["object"])
                        version = event["object"]["metadata"]["resourceVersion"]
                        if event["type"] != "BOOKMARK":
                            yield WatchEvent(event["type"], event["object"])
        except ApiError as error:
            if error.code not in OVERLOAD_CODES:
                raise
        except StreamLost, Unavailable, DeadlineExceeded, Overloaded:
            await api.call("GET", "/version")  # waits for any API server, and raises if none comes back
        await asyncio.sleep(RESUME_DELAY_S)
        is_resumed = True
