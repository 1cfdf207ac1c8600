"""ZeroMQ's wire protocol, ZMTP 3.1, for DEALER and ROUTER sockets without encryption. This module does no I/O.

Each side sends a greeting and a READY command, and then messages. A frame has a byte of flags, a size of one or eight
bytes, and a body.
"""

import struct
from collections import deque
from collections.abc import Callable, Sequence

from kubus.bus.errors import ProtocolViolation
from kubus.bus.frames import MAX_BODY_BYTES

MORE, LONG, COMMAND = 1, 2, 4  # the flags of a frame
MAX_SHORT_BYTES = 255
MAX_FRAMES = 8  # bounds the memory of an unfinished message; those of the bus have two frames
GREETING = struct.pack("B8xBBB20s32x", 0xFF, 0x7F, 3, 1, b"NULL")  # signature, version and security mechanism
READY, PING, PONG = b"\x05READY", b"\x04PING", b"\x04PONG"

_MAJOR_VERSION, _MECHANISM = 10, slice(12, 32)  # in a greeting
_PING_CONTEXT = slice(7, 23)
_SHORT_HEAD, _LONG_HEAD = struct.Struct("BB"), struct.Struct(">BQ")


def encode_handshake(socket_type: bytes) -> bytes:
    return GREETING + _encode_command(READY + b"\x0bSocket-Type" + len(socket_type).to_bytes(4) + socket_type)


def encode_message(frames: Sequence[bytes]) -> bytes:
    parts: list[bytes] = []
    left = len(frames)
    for frame in frames:
        left -= 1
        flags, size = MORE if left else 0, len(frame)
        parts += _LONG_HEAD.pack(flags | LONG, size) if size > MAX_SHORT_BYTES else _SHORT_HEAD.pack(flags, size), frame
    return b"".join(parts)


def _encode_command(body: bytes) -> bytes:
    return _SHORT_HEAD.pack(COMMAND, len(body)) + body


class Decoder:
    """Splits the bytes of one connection into `messages`, each of which starts with the frames of `envelope`.

    `on_ready` is called when the peer has finished its handshake, and `on_ping` with the response to a heartbeat.
    """

    def __init__(
        self, envelope: Sequence[bytes], on_ready: Callable[[], None], on_ping: Callable[[bytes], None]
    ) -> None:
        self.messages: deque[list[bytes]] = deque()
        self._is_ready = False
        self._envelope, self._on_ready, self._on_ping = envelope, on_ready, on_ping
        self._has_greeting = False
        self._message = [*envelope]
        self._chunks: list[bytes] = []  # of an incomplete frame; they are joined only once
        self._missing_bytes = len(GREETING)

    def feed(self, data: bytes) -> None:
        """Decode more bytes. Raises ProtocolViolation, after which the connection must be closed."""
        if self._missing_bytes > 0:
            self._chunks.append(data)
            self._missing_bytes -= len(data)
            if self._missing_bytes > 0:
                return
            data, self._chunks = b"".join(self._chunks), []
        start, available = 0 if self._has_greeting else self._accept_greeting(data), len(data)
        while start < available:
            head = _LONG_HEAD if data[start] & LONG else _SHORT_HEAD
            end = body = start + head.size
            if body <= available:
                flags, size = head.unpack_from(data, start)
                if size > MAX_BODY_BYTES:
                    raise ProtocolViolation(f"frame of {size} bytes; at most {MAX_BODY_BYTES} are allowed")
                end += size
            if end > available:
                self._chunks, self._missing_bytes = [data[start:]], end - available
                return
            self._accept_frame(flags, data[body:end])
            start = end

    def _accept_greeting(self, data: bytes) -> int:
        if data[0] != GREETING[0] or data[_MAJOR_VERSION] < 3 or data[_MECHANISM] != GREETING[_MECHANISM]:
            raise ProtocolViolation("the peer does not use ZMTP 3 without encryption")
        self._has_greeting = True
        return len(GREETING)

    def _accept_frame(self, flags: int, body: bytes) -> None:
        if not self._is_ready:
            if not (flags & COMMAND and body.startswith(READY)):
                raise ProtocolViolation("the peer did not finish the handshake")
            self._is_ready = True
            self._on_ready()
        elif not flags & COMMAND:
            self._message.append(body)
            if not flags & MORE:
                self.messages.append(self._message)
                self._message = [*self._envelope]
            elif len(self._message) >= MAX_FRAMES:
                raise ProtocolViolation(f"a message has more than {MAX_FRAMES} frames")
        elif body.startswith(PING):
            self._on_ping(_encode_command(PONG + body[_PING_CONTEXT]))
