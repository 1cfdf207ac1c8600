"""Port forwarding over SPDY, with a data stream and an error stream per connection.

The client opens the error stream first, and both streams have the same `requestid` and `port` headers. A kubelet tunnel
carries the data, and either direction may close first. A failed connection is reported on its error stream and does not
affect the others. Data that the client has sent still reaches the Pod after the client disconnects.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import AbstractAsyncContextManager, suppress
from typing import Any, Protocol

from kubus.actors.apiserver.request.integers import parse_port
from kubus.actors.apiserver.verbs.connect.upgraded_connection import (
    ConnectionClosedError,
    cancel_and_wait,
    run_session_until_closed,
)
from kubus.actors.kubelet.messages import MAX_DISCARDED_OUTPUT_BYTES, TunnelData
from kubus.api.spdy.connection import Role
from kubus.api.spdy.session import ByteStream, Session, SessionEnded, SpdyStream
from kubus.bus import BusError

STREAM_PAIR_TIMEOUT_S = 30.0  # timeout for opening the second stream of a pair, as in Kubernetes
LINGER_TIMEOUT_S = 30.0  # how long the Pod may keep reading after the client disconnects


class TunnelStream(Protocol):
    """An open TCP connection to a Pod. An empty TunnelData means that the Pod has closed its direction.

    The iteration ends when both directions are closed. It and `send` raise BusError.
    """

    def __aiter__(self) -> AsyncIterator[Any]: ...

    async def send(self, record: Any) -> None: ...

    def end(self) -> None: ...


OpenTunnel = Callable[[int], AbstractAsyncContextManager[TunnelStream]]


class PortForward:
    """The TCP connections that one port-forward client has open over an SPDY session."""

    def __init__(self, below: ByteStream, open_tunnel: OpenTunnel, target: str) -> None:
        self._session = Session(Role.SERVER, below, self._on_stream)
        self._open_tunnel = open_tunnel
        self._target = target
        self._waiting: dict[str, SpdyStream] = {}  # error streams that have no data stream yet, by request ID
        self._forwarding: set[asyncio.Task[None]] = set()
        self._tasks: set[asyncio.Task[None]] = set()  # tasks other than forwarding

    async def run(self) -> None:
        """Forward connections until the client has disconnected and the Pod has received its data."""
        try:
            await run_session_until_closed(self._session)
            if self._forwarding:
                await asyncio.wait(self._forwarding, timeout=LINGER_TIMEOUT_S)
        finally:
            await cancel_and_wait(*self._forwarding, *self._tasks)

    def _on_stream(self, stream: SpdyStream) -> None:
        kind = stream.headers.get("streamtype", "")
        # Old clients send no request ID and open the data stream right after the error stream.
        request_id = stream.headers.get("requestid") or str(stream.id if kind == "error" else stream.id - 2)
        if kind == "error":
            self._waiting[request_id] = stream
            self._start_tracked_task(self._reset_unpaired_stream(request_id), self._tasks)
        elif kind == "data" and request_id in self._waiting:
            self._start_tracked_task(self._forward_connection(stream, self._waiting.pop(request_id)), self._forwarding)
        else:
            self._start_tracked_task(stream.reset(), self._tasks)

    def _start_tracked_task(self, work: Coroutine[Any, Any, None], tasks: set[asyncio.Task[None]]) -> None:
        task = asyncio.ensure_future(work)
        tasks.add(task)
        task.add_done_callback(tasks.discard)

    async def _reset_unpaired_stream(self, request_id: str) -> None:
        """Reset an error stream whose data stream is not opened in time."""
        stream = self._waiting[request_id]
        await asyncio.sleep(STREAM_PAIR_TIMEOUT_S)
        if self._waiting.get(request_id) is stream:
            del self._waiting[request_id]
            await stream.reset()

    async def _forward_connection(self, data: SpdyStream, error: SpdyStream) -> None:
        port = data.headers.get("port", "")
        try:
            number = parse_port(port)
            if number is None:
                raise BusError(f'"{port[:64]}" is not a valid port')
            async with self._open_tunnel(number) as tunnel:
                await _copy_both_directions(data, tunnel, self._session.ended)
        except BusError as failure:
            message = f"error forwarding port {port} to pod {self._target}: {failure.message}"
            with suppress(SessionEnded, ConnectionClosedError):
                await error.write(message.encode())
        except SessionEnded, ConnectionClosedError:
            return
        finally:
            try:
                await data.end()
            finally:
                await error.end()


async def _copy_both_directions(data: SpdyStream, tunnel: TunnelStream, client_gone: asyncio.Event) -> None:
    """Copy data in both directions until both are closed or the client resets the stream."""
    incoming = asyncio.ensure_future(_copy_to_pod(data, tunnel))
    outgoing = asyncio.ensure_future(_copy_to_client(data, tunnel, client_gone))
    try:
        await asyncio.wait([incoming, outgoing], return_when=asyncio.FIRST_COMPLETED)
        if incoming.done() and data.was_reset and not client_gone.is_set():
            return
        await outgoing
    finally:
        await cancel_and_wait(incoming, outgoing)


async def _copy_to_pod(data: SpdyStream, tunnel: TunnelStream) -> None:
    try:
        while piece := await data.read():
            await tunnel.send(TunnelData(piece))
        tunnel.end()
    except BusError:
        return  # the other direction reports the tunnel's failure


async def _copy_to_client(data: SpdyStream, tunnel: TunnelStream, client_gone: asyncio.Event) -> None:
    discarded_bytes = 0
    async for item in tunnel:
        if discarded_bytes:
            discarded_bytes += len(item.data)
        elif item.data:
            try:
                await data.write(item.data)
            except (SessionEnded, ConnectionClosedError) as error:
                if isinstance(error, SessionEnded) and not client_gone.is_set():
                    return  # the client reset only this stream
                discarded_bytes = len(item.data)
        else:
            await data.end()
        if discarded_bytes > MAX_DISCARDED_OUTPUT_BYTES:
            return
