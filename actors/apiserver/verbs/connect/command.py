"""Relays an exec or attach session between a WebSocket or SPDY client and the kubelet, with backpressure.

When the command exits, its Status is the last message to the client. If the client disconnects, its remaining input is
still forwarded and the command keeps running. Clients that copy files into Pods rely on this.
"""

import asyncio
import json
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing, suppress
from typing import Any, Protocol

from kubus.actors.apiserver.verbs.connect import channels
from kubus.actors.apiserver.verbs.connect.channels import Channel, ChannelError, CommandDecoder, TerminalSizeReader
from kubus.actors.apiserver.verbs.connect.upgraded_connection import ConnectionClosedError, cancel_and_wait
from kubus.actors.apiserver.verbs.connect.websocket import WebSocket
from kubus.actors.kubelet.messages import (
    BAD_REQUEST,
    FAILED,
    MAX_DISCARDED_OUTPUT_BYTES,
    NOT_FOUND,
    NOT_RUNNING,
    UNREACHABLE,
    UNSUPPORTED,
    Accepted,
    Exited,
    HangUp,
    Input,
    InputEnd,
    Output,
    ProcessInput,
)
from kubus.api import errors
from kubus.api.spdy.session import Session, SessionEnded, SpdyStream
from kubus.bus import BusError, Overloaded, RemoteError

NON_ZERO_EXIT_CODE = "NonZeroExitCode"  # the Status reason
EXIT_CODE = "ExitCode"  # the reason of the cause that holds the exit code

_BAD_REQUEST_KINDS = frozenset({BAD_REQUEST, NOT_RUNNING, UNSUPPORTED})


def exit_status(exit_code: int) -> dict[str, Any]:
    """Return the Status of a command that exited with this code."""
    if exit_code == 0:
        return {"metadata": {}, "status": "Success"}
    return {
        "metadata": {},
        "status": "Failure",
        "message": f"command terminated with non-zero exit code: exit status {exit_code}",
        "reason": NON_ZERO_EXIT_CODE,
        "details": {"causes": [{"reason": EXIT_CODE, "message": str(exit_code)}]},
    }


def kubelet_error(error: BusError, node: str, pod: str) -> errors.ApiError:
    """Convert an error from a kubelet, or a failure to reach it, to an ApiError."""
    if isinstance(error, RemoteError):
        if error.kind == NOT_FOUND:
            return errors.ApiError(404, "NotFound", error.message, {"name": pod, "kind": "pods"})
        if error.kind in _BAD_REQUEST_KINDS:
            return errors.bad_request(error.message)
        if error.kind == UNREACHABLE:
            return errors.unavailable(error.message)
        if error.kind == FAILED:
            return errors.internal(f"error executing command in container: {error.message}")
        return errors.internal(error.message)
    if isinstance(error, Overloaded):
        return errors.too_many_requests(f"the kubelet of node {node} is overloaded", 1)
    return errors.unavailable(f"the kubelet of node {node} is not responding: {error}")


STREAM_CREATION_TIMEOUT_S = 30.0  # timeout for an SPDY client to open its streams, as in Kubernetes
SPDY_STREAM_TYPES = ("error", "stdin", "stdout", "stderr", "resize")


class CommandClient(Protocol):
    def inputs(self) -> AsyncGenerator[ProcessInput]:
        """Yield the client's input until it has disconnected and all input is consumed."""

    async def send_output(self, data: bytes, is_stderr: bool) -> None:
        """Send output. Raises ConnectionClosedError or SessionEnded if the client has disconnected."""

    async def finish(self, status: dict[str, Any]) -> None:
        """Send the command's exit Status and close the session."""

    def disconnect(self) -> None:
        """Close the connection after the client has ended the session."""


class KubeletStream(Protocol):
    """A bidirectional stream to a kubelet over Kubus' message bus."""

    def __aiter__(self) -> AsyncIterator[Any]: ...

    async def send(self, record: Any) -> None: ...


async def relay_command_streams(client: CommandClient, kubelet: KubeletStream, node: str, pod: str) -> None:
    """Relay data between an exec or attach client and the kubelet.

    The relay ends when the command exits, or when the client has disconnected and the kubelet has received all its
    input.
    """
    feeding = asyncio.ensure_future(_forward_input(client, kubelet))
    running = asyncio.ensure_future(_forward_output(client, kubelet, node, pod))
    try:
        await asyncio.wait([feeding, running], return_when=asyncio.FIRST_COMPLETED)
        if feeding.done() and not running.done():
            feeding.result()
            client.disconnect()
            await running
            return
        status = await running
        await cancel_and_wait(feeding)
        await client.finish(status)
    except ConnectionClosedError, SessionEnded:
        return  # the client disconnected
    finally:
        await cancel_and_wait(feeding, running)


async def _forward_input(client: CommandClient, kubelet: KubeletStream) -> None:
    """Send the client's input to the kubelet, and notify the kubelet when the client disconnects.

    A failure of the kubelet's stream is left for `_forward_output` to detect.
    """
    is_open = True
    async with aclosing(client.inputs()) as items:
        async for item in items:
            is_open = is_open and await _try_send_to_kubelet(kubelet, item)
    if is_open:
        await _try_send_to_kubelet(kubelet, HangUp())


async def _try_send_to_kubelet(kubelet: KubeletStream, item: ProcessInput) -> bool:
    try:
        await kubelet.send(item)
    except BusError:
        return False
    return True


async def _forward_output(client: CommandClient, kubelet: KubeletStream, node: str, pod: str) -> dict[str, Any]:
    """Forward the command's output while the client is connected, and return the exit Status."""
    discarded_bytes = 0
    try:
        async for item in kubelet:
            match item:
                case Output(data, is_stderr):
                    if discarded_bytes or not await _try_send_output(client, data, is_stderr):
                        discarded_bytes += len(data)
                    if discarded_bytes > MAX_DISCARDED_OUTPUT_BYTES:
                        break
                case Exited(exit_code):
                    return exit_status(exit_code)
                case Accepted():
                    continue
    except BusError as error:
        return kubelet_error(error, node, pod).status()
    return kubelet_error(BusError("the kubelet closed the stream before the command exited"), node, pod).status()


async def _try_send_output(client: CommandClient, data: bytes, is_stderr: bool) -> bool:
    """Send output to the client, and return whether it is still connected."""
    try:
        await client.send_output(data, is_stderr)
    except ConnectionClosedError, SessionEnded:
        return False
    return True


class WebSocketCommandClient:
    """An exec or attach client that uses a WebSocket channel protocol."""

    def __init__(self, socket: WebSocket, protocol: channels.Protocol) -> None:
        self._socket = socket
        self._protocol = protocol

    async def send_ready_message(self, first: Channel) -> None:
        """Send an empty message to signal that the connection is established."""
        await self._send_on_channel(first, b"")

    async def inputs(self) -> AsyncGenerator[ProcessInput]:
        decoder = CommandDecoder(self._protocol)
        try:
            while (piece := await self._socket.receive()) is not None:
                for item in decoder.feed(piece):
                    yield item
        except ChannelError, ConnectionClosedError:
            return

    async def send_output(self, data: bytes, is_stderr: bool) -> None:
        await self._send_on_channel(Channel.STDERR if is_stderr else Channel.STDOUT, data)

    async def finish(self, status: dict[str, Any]) -> None:
        last = b""
        if self._protocol.has_status:
            last = channels.encode_message(self._protocol, Channel.ERROR, json.dumps(status).encode())
        elif status["status"] != "Success":
            last = channels.encode_message(self._protocol, Channel.ERROR, status["message"].encode())
        await self._socket.close(last, text=self._protocol.is_base64)

    def disconnect(self) -> None:
        self._socket.disconnect()

    async def _send_on_channel(self, channel: Channel, data: bytes) -> None:
        await self._socket.send(
            *channels.encode_in_chunks(self._protocol, channel, data), text=self._protocol.is_base64
        )


class SpdyCommandClient:
    """An exec or attach client that uses SPDY, as kubectl before 1.31 and many libraries do."""

    def __init__(self, session: Session, streams: SpdyStreams, has_status: bool) -> None:
        self._session = session
        self._streams = streams
        self._has_status = has_status

    async def inputs(self) -> AsyncGenerator[ProcessInput]:
        """Yield stdin data and resize events until the session has ended and both streams are drained."""
        items: asyncio.Queue[ProcessInput | None] = asyncio.Queue(1)
        pumps = [
            asyncio.ensure_future(self._queue_stdin_data(items)),
            asyncio.ensure_future(self._queue_resize_events(items)),
        ]
        ending = asyncio.ensure_future(self._end_input_after_session(items, pumps))
        try:
            while (item := await items.get()) is not None:
                yield item
        finally:
            await cancel_and_wait(*pumps, ending)

    async def _end_input_after_session(
        self, items: asyncio.Queue[ProcessInput | None], pumps: list[asyncio.Task[None]]
    ) -> None:
        await self._session.ended.wait()
        await asyncio.wait(pumps)
        await items.put(None)

    async def _queue_stdin_data(self, items: asyncio.Queue[ProcessInput | None]) -> None:
        stream = await self._streams.wait_for("stdin")
        if stream is not None:
            while data := await stream.read():
                await items.put(Input(data))
            await items.put(InputEnd())

    async def _queue_resize_events(self, items: asyncio.Queue[ProcessInput | None]) -> None:
        stream = await self._streams.wait_for("resize")
        sizes = TerminalSizeReader()
        while stream is not None and (data := await stream.read()):
            for size in sizes.feed(data):
                await items.put(size)

    async def send_output(self, data: bytes, is_stderr: bool) -> None:
        stream = self._streams.found.get("stderr" if is_stderr else "stdout")
        if stream is not None:
            await stream.write(data)

    async def finish(self, status: dict[str, Any]) -> None:
        stream = self._streams.found["error"]
        if self._has_status:
            await stream.write(json.dumps(status).encode())
        elif status["status"] != "Success":
            await stream.write(status["message"].encode())
        for one in list(self._streams.found.values()):
            await one.end()
        await self._session.go_away()

    def disconnect(self) -> None:
        """Do nothing, because an SPDY session ends together with its connection."""


class SpdyStreams:
    """The streams that an SPDY client has opened, by stream type.

    client-go derives the URL and the streams from separate options, which can disagree. Kubernetes starts the command
    when their numbers match, whatever the types are, and programs rely on that.
    """

    def __init__(self) -> None:
        self.found: dict[str, SpdyStream] = {}
        self._changed = asyncio.Event()
        self._has_session_ended = False
        self._unwanted: set[asyncio.Task[None]] = set()

    def on_stream(self, stream: SpdyStream) -> None:
        kind = stream.headers.get("streamtype", "")
        if kind in SPDY_STREAM_TYPES and kind not in self.found:
            self.found[kind] = stream
            self._changed.set()
        else:
            task = asyncio.ensure_future(stream.reset())
            self._unwanted.add(task)
            task.add_done_callback(self._unwanted.discard)

    def stop_waiting(self) -> None:
        self._has_session_ended = True
        self._changed.set()

    async def wait_for(self, kind: str) -> SpdyStream | None:
        """Return a stream once it is open, or None if the session ends without it."""
        await self._wait_until(lambda: kind in self.found)
        return self.found.get(kind)

    async def wait_for_count(self, count: int) -> bool:
        """Return whether the client opens this many streams in time, including the one for errors."""
        with suppress(TimeoutError):
            async with asyncio.timeout(STREAM_CREATION_TIMEOUT_S):
                return await self._wait_until(lambda: "error" in self.found and len(self.found) >= count)
        return False

    async def _wait_until(self, condition: Callable[[], bool]) -> bool:
        while not condition() and not self._has_session_ended:
            self._changed.clear()
            await self._changed.wait()
        return condition()
