"""Serves watches and logs over WebSocket, as browser clients use them.

Each watch event is one message, regardless of the subprotocol. A log starts with an empty message that confirms the
request, followed by raw bytes, or base64 text with the base64 subprotocol. Client messages are ignored, and closing the
WebSocket cancels the stream.
"""

import asyncio
import base64
from collections.abc import Iterator

from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse, UpgradeResponse
from kubus.actors.apiserver.serializer.protobuf.wire import MEDIA_TYPE as PROTOBUF
from kubus.actors.apiserver.verbs.connect.upgraded_connection import (
    ConnectionClosedError,
    UpgradedConnection,
    cancel_and_wait,
)
from kubus.actors.apiserver.verbs.connect.websocket import (
    OUTGOING_MESSAGE_BYTES,
    WebSocket,
    check_handshake,
    handshake_response_headers,
    offered_subprotocols,
)
from kubus.api import errors

BINARY, BASE64 = "binary.k8s.io", "base64.binary.k8s.io"
WEBSOCKET = "websocket"


def negotiate_subprotocol(call: ApiCall, *, is_watch: bool) -> str | None:
    """Return the subprotocol to use (possibly ""), or None if this is not a WebSocket request. Raises ApiError."""
    if call.upgrade.lower() != WEBSOCKET:
        return None
    check_handshake(call)
    offered = offered_subprotocols(call)
    known = next((name for name in offered if name in (BINARY, BASE64)), "")
    if known or not offered:
        return known
    if is_watch:
        return offered[0]  # events are the same in every subprotocol, and browsers disconnect if none is selected
    message = f"requested protocol(s) are not supported: {offered}; supports {[BINARY, BASE64]}"
    raise errors.ApiError(403, "Forbidden", message)


def upgrade_to_websocket(
    call: ApiCall, response: ApiResponse | StreamResponse, protocol: str, *, is_watch: bool
) -> UpgradeResponse:
    """Wrap a watch or log response in a WebSocket upgrade."""
    if is_watch and call.encoding is not None:
        response = call.encoding.encode_response(response)

    async def stream_over_websocket(wire: UpgradedConnection) -> None:
        socket = WebSocket(wire)
        sending = asyncio.ensure_future(_send_response(socket, response, protocol, is_watch))
        listening = asyncio.ensure_future(_wait_for_close(socket))
        try:
            await asyncio.wait([sending, listening], return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel_and_wait(sending, listening)
        await socket.close()
        socket.disconnect()

    release = response.close if isinstance(response, StreamResponse) else None
    return UpgradeResponse(handshake_response_headers(call, protocol), stream_over_websocket, release)


async def _send_response(
    socket: WebSocket, response: ApiResponse | StreamResponse, protocol: str, is_watch: bool
) -> None:
    try:
        if not is_watch:
            await socket.send(b"", text=protocol == BASE64)
        if not isinstance(response, StreamResponse):
            await socket.send(*_split_into_messages(response.body, protocol), text=protocol == BASE64)
            return
        is_text = not response.content_type.startswith(PROTOBUF) if is_watch else protocol == BASE64
        async for chunk in response.chunks:
            messages = _split_watch_events(chunk, is_text) if is_watch else _split_into_messages(chunk, protocol)
            await socket.send(*messages, text=is_text)
    except ConnectionClosedError, errors.ApiError:
        return  # the client disconnected or the log failed; either way, just close


def _split_watch_events(chunk: bytes, is_text: bool) -> Iterator[bytes]:
    """Yield one message per event: a JSON line, or a Protobuf frame without its length prefix."""
    if is_text:
        yield from chunk.splitlines(keepends=True)
        return
    while chunk:
        end = 4 + int.from_bytes(chunk[:4], "big")
        yield chunk[4:end]
        chunk = chunk[end:]


def _split_into_messages(data: bytes, protocol: str) -> Iterator[bytes]:
    for at in range(0, len(data), OUTGOING_MESSAGE_BYTES):
        piece = data[at : at + OUTGOING_MESSAGE_BYTES]
        yield base64.b64encode(piece) if protocol == BASE64 else piece


async def _wait_for_close(socket: WebSocket) -> None:
    while await socket.receive() is not None:
        pass
