"""Subscribes to containerd's events, and confirms that the subscription is active.

containerd does not acknowledge subscriptions, so a marker event is published until it arrives on the stream. Earlier
events are kept. After that, the kubelet can list containers without missing a change.
"""

import asyncio
import contextlib
import uuid
from collections.abc import AsyncGenerator, Sequence
from typing import Any, Protocol

from google.protobuf.any_pb2 import Any as AnyMessage

from kubus.actors.kubelet.containerd.cri.replies import parse_runtime_event
from kubus.actors.kubelet.runtime.runtime import RuntimeEvent, RuntimeUnreachableError
from kubus.containerd.proto import events_pb2

EVENT_TOPICS = ("/tasks/start", "/tasks/exit", "/tasks/oom", "/containers/delete")
SUBSCRIBE_TIMEOUT_S = 10.0  # for the marker to arrive, which normally takes milliseconds
MARKER_PUBLISH_INTERVAL_S = 0.02  # between two markers


class EventConnection(Protocol):
    """The methods of a containerd gRPC connection that are needed to subscribe to containerd's events."""

    async def call(self, method: str, request: Any, timeout_s: float) -> Any: ...

    def stream(self, method: str, request: Any) -> AsyncGenerator[Any]: ...


async def subscribe(connection: EventConnection) -> AsyncGenerator[RuntimeEvent]:
    """Return an iterator of containerd's events. The caller must close it. A disconnect raises
    RuntimeUnreachableError.
    """
    marker = f"/kubus/{uuid.uuid4().hex}"
    filters = [f'topic=="{topic}"' for topic in (*EVENT_TOPICS, marker)]
    stream = connection.stream("Events.Subscribe", events_pb2.SubscribeRequest(filters=filters))
    try:
        async with asyncio.timeout(SUBSCRIBE_TIMEOUT_S):
            early = await _wait_until_subscription_is_active(connection, stream, marker)
    except BaseException as error:
        await stream.aclose()
        if isinstance(error, TimeoutError):
            raise RuntimeUnreachableError(
                "timed out subscribing to containerd events, although containerd responds"
            ) from error
        raise
    return _iter_runtime_events(stream, early)


async def _wait_until_subscription_is_active(
    connection: EventConnection, stream: AsyncGenerator[Any], marker: str
) -> list[events_pb2.Envelope]:
    """Publish a marker event until the subscription receives it, and return the events that arrived before it."""
    early: list[events_pb2.Envelope] = []
    publish = events_pb2.PublishRequest(topic=marker, event=AnyMessage(type_url="kubus.Marker", value=b""))
    while True:
        next_event = asyncio.ensure_future(anext(stream))
        try:
            while not next_event.done():
                await connection.call("Events.Publish", publish, SUBSCRIBE_TIMEOUT_S)
                await asyncio.wait([next_event], timeout=MARKER_PUBLISH_INTERVAL_S)
        finally:
            if not next_event.done():
                next_event.cancel()
                await asyncio.wait([next_event])
        try:
            envelope = next_event.result()
        except StopAsyncIteration as error:
            raise RuntimeUnreachableError("containerd closed its event stream") from error
        if envelope.topic == marker:
            return early
        early.append(envelope)


async def _iter_runtime_events(
    stream: AsyncGenerator[Any], early: Sequence[events_pb2.Envelope]
) -> AsyncGenerator[RuntimeEvent]:
    async with contextlib.aclosing(stream):
        for envelope in early:
            event = parse_runtime_event(envelope)
            if event is not None:
                yield event
        async for envelope in stream:
            event = parse_runtime_event(envelope)
            if event is not None:
                yield event
    raise RuntimeUnreachableError("containerd closed its event stream")
