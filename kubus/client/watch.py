"""A watch that delivers every change once and in order, also across a failover, or raises an error."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from typing import Any, Generic, Literal, NamedTuple
from urllib.parse import urlencode

import orjson

from kubus.api.client import ApiClient, path_of
from kubus.api.errors import OVERLOAD_CODES, ApiError
from kubus.bus.errors import DeadlineExceeded, Overloaded, StreamLost, Unavailable
from kubus.client.resource_names import request_resource
from kubus.runtime.objects import Object, ObjectT

RESUME_DELAY_S = 0.1  # keeps a watch that fails at once from using a whole core


class WatchEvent(NamedTuple, Generic[ObjectT]):
    """A change of an object. For a deletion, `object` is its last state."""

    type: Literal["ADDED", "MODIFIED", "DELETED"]
    object: ObjectT


async def watch_objects(
    api: ApiClient, resource: str, namespace: str | None, label_selector: str, field_selector: str
) -> AsyncGenerator[WatchEvent[Any]]:
    """Yield an ADDED event for each existing object, and then the changes.

    Raises ApiError, with code 410 if the changes since the last event were compacted, or BusError if no API server
    responds.
    """

    async def list_at(served: str, scope: str | None) -> tuple[str, Object]:
        listed = await api.list(served, scope, label_selector=label_selector, field_selector=field_selector)
        return path_of(served, scope), listed

    path, listed = await request_resource(api, resource, namespace, list_at)
    head = {"apiVersion": listed["apiVersion"], "kind": listed["kind"].removesuffix("List")}
    for item in listed["items"]:
        yield WatchEvent("ADDED", head | item)
    query = {"labelSelector": label_selector, "fieldSelector": field_selector, "allowWatchBookmarks": "true"}
    version = listed["metadata"]["resourceVersion"]
    while True:
        try:
            async for chunk in api.stream(path, urlencode(query | {"watch": "true", "resourceVersion": version})):
                for event in map(orjson.loads, chunk.splitlines()):
                    if event["type"] == "ERROR":
                        raise ApiError.from_status(event["object"])
                    version = event["object"]["metadata"]["resourceVersion"]
                    if event["type"] != "BOOKMARK":
                        yield WatchEvent(event["type"], event["object"])
        except ApiError as error:
            if error.code not in OVERLOAD_CODES:
                raise
        except (StreamLost, Unavailable, DeadlineExceeded, Overloaded):
            await api.call("GET", "/version")  # waits for any API server, and raises if none comes back
        await asyncio.sleep(RESUME_DELAY_S)


async def with_time_limit(
    events: AsyncGenerator[WatchEvent[Any]], limit_s: float | None, resource: str
) -> AsyncGenerator[WatchEvent[Any]]:
    """Raise TimeoutError at the limit. If the events just ended, a loop that searches them would seem to succeed."""
    deadline = None if limit_s is None else asyncio.get_running_loop().time() + limit_s
    async with contextlib.aclosing(events):
        while True:
            try:
                async with asyncio.timeout_at(deadline):
                    event = await anext(events)
            except TimeoutError:
                raise TimeoutError(f"the watch of {resource} has reached its limit of {limit_s} s") from None
            yield event
