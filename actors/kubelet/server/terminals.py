"""Exec and attach over WebSocket on the kubelet's port, with versions 4 and 5 of the channel protocol (KEP-4006).

A message's first byte is its channel: 0 stdin, 1 stdout, 2 stderr, 3 the final Status, 4 the terminal size. Version 5
adds 255, followed by the number of a closed channel. Requests through the API server do not use this module.
"""

import asyncio
import json
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from typing import TYPE_CHECKING

from websockets.frames import CloseCode, Frame, Opcode
from websockets.protocol import Protocol, Side, State
from websockets.utils import accept_key

from kubus.actors.kubelet.messages import (
    AttachRequest,
    ExecStreamRequest,
    Exited,
    Input,
    InputEnd,
    Output,
    ProcessInput,
    ProcessOutput,
    Resize,
)
from kubus.bus import RemoteError
from kubus.runtime.http_server import Request, encode_response_head
from kubus.runtime.stream_writes import write

if TYPE_CHECKING:
    from kubus.api_types.meta_v1 import Status

WEBSOCKET_SUBPROTOCOLS = ("v5.channel.k8s.io", "v4.channel.k8s.io")
MAX_MESSAGE_BYTES = 1 << 20
READ_BYTES = 64 << 10
STDIN, STDOUT, STDERR, ERROR, RESIZE, CLOSE = 0, 1, 2, 3, 4, 255


def upgrade_error(request: Request) -> str:
    """Return why a request cannot be upgraded to a WebSocket, or an empty string."""
    if request.headers.get("upgrade", "").lower() != "websocket" or "sec-websocket-key" not in request.headers:
        return "Upgrade request required: use a WebSocket"
    if _negotiate_subprotocol(request) is None:
        return f"unsupported WebSocket subprotocol; use one of {', '.join(WEBSOCKET_SUBPROTOCOLS)}"
    return ""


def parse_stream_request(request: Request) -> ExecStreamRequest | AttachRequest | None:
    """Parse /exec/NAMESPACE/POD[/UID]/CONTAINER or the same /attach path into a request, or return None."""
    kind, *segments = request.path.strip("/").split("/")
    if kind not in ("exec", "attach") or len(segments) not in (3, 4):
        return None
    namespace, pod, *uid, container = segments
    options = request.options()
    stdin, stdout, stderr, tty = (
        any(options.get(name, "").lower() in ("1", "true") for name in names)
        for names in (("input", "stdin"), ("output", "stdout"), ("error", "stderr"), ("tty",))
    )
    if kind == "attach":
        return AttachRequest(namespace, pod, container, stdin, stdout, stderr, "".join(uid))
    command = request.query_values("command")
    return ExecStreamRequest(namespace, pod, container, command, stdin, stdout, stderr, tty, "".join(uid))


def upgrade_response(request: Request) -> bytes:
    """Return the 101 response that completes the WebSocket handshake."""
    headers = {
        "Upgrade": "websocket",
        "Connection": "Upgrade",
        "Sec-WebSocket-Accept": accept_key(request.headers["sec-websocket-key"].strip()),
        "Sec-WebSocket-Protocol": _negotiate_subprotocol(request) or "",
    }
    return encode_response_head(101, headers)


def _negotiate_subprotocol(request: Request) -> str | None:
    offered = [name.strip() for name in request.headers.get("sec-websocket-protocol", "").split(",")]
    return next((name for name in offered if name in WEBSOCKET_SUBPROTOCOLS), None)


class ChannelWebSocket:
    """A WebSocket with multiplexed channels. One task can read while another writes."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter):
        self._reader, self._writer = reader, writer
        self._socket = Protocol(Side.SERVER, state=State.OPEN, max_size=MAX_MESSAGE_BYTES)
        self._message = bytearray()

    async def inputs(self) -> AsyncGenerator[ProcessInput]:
        """Yield the client's input until it closes the WebSocket or disconnects."""
        while self._socket.state is State.OPEN:
            if data := await self._reader.read(READ_BYTES):
                self._socket.receive_data(data)
            else:
                self._socket.receive_eof()
            for frame in self._socket.events_received():
                assert isinstance(frame, Frame), "expected a WebSocket frame after the handshake"
                if frame.opcode in (Opcode.TEXT, Opcode.BINARY, Opcode.CONT):
                    self._message += frame.data
                    if frame.fin:
                        message, self._message = bytes(self._message), bytearray()
                        if (item := decode_input(message)) is not None:
                            yield item
            await self._flush()

    async def send(self, channel: int, data: bytes) -> None:
        if self._socket.state is State.OPEN:
            self._socket.send_binary(bytes((channel,)) + data)
            await self._flush()

    async def send_status_and_close(self, status: Status) -> None:
        await self.send(ERROR, json.dumps(status).encode())
        if self._socket.state is State.OPEN:
            self._socket.send_close(CloseCode.NORMAL_CLOSURE)
            await self._flush()

    async def _flush(self) -> None:
        for data in self._socket.data_to_send():
            if data:
                write(self._writer, data)
        await self._writer.drain()


def decode_input(message: bytes) -> ProcessInput | None:
    """Decode a client message into process input, or return None if it should be ignored."""
    channel, data = (message[0], message[1:]) if message else (ERROR, b"")
    if channel == STDIN and data:
        return Input(data)
    if channel == CLOSE and data[:1] == bytes((STDIN,)):
        return InputEnd()
    if channel == RESIZE:
        try:
            size = json.loads(data)
            return Resize(int(size["Width"]), int(size["Height"]))
        except ValueError, TypeError, KeyError, OverflowError:
            return None  # an invalid size is harmless
    return None


async def forward_output(terminal: ChannelWebSocket, outputs: AsyncIterator[ProcessOutput]) -> None:
    """Send a process's output to the client, followed by its exit status."""
    status: Status = {"metadata": {}, "status": "Success"}
    try:
        async with aclosing(outputs) as items:  # type: ignore[type-var]
            async for item in items:
                if isinstance(item, Output):
                    await terminal.send(STDERR if item.is_stderr else STDOUT, item.data)
                elif isinstance(item, Exited) and item.exit_code:
                    status = _exit_status(item.exit_code)
    except RemoteError as error:
        status = {"metadata": {}, "status": "Failure", "message": error.message, "reason": "InternalError", "code": 500}
    await terminal.send_status_and_close(status)


def _exit_status(exit_code: int) -> Status:
    return {
        "metadata": {},
        "status": "Failure",
        "message": f"command terminated with non-zero exit code: exit status {exit_code}",
        "reason": "NonZeroExitCode",
        "details": {"causes": [{"reason": "ExitCode", "message": str(exit_code)}]},
    }
