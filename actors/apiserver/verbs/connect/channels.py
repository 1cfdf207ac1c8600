"""The Kubernetes WebSocket channel protocols (KEP-4006). The first byte of each message selects the stream.

    0 stdin   1 stdout   2 stderr   3 error   4 resize   255 close (v5 only, followed by the channel to close)

The base64 protocols use text messages with a digit as the channel. A client that requests no protocol gets the oldest
one. On the error channel, v4 and v5 send a Status, and older versions send a message only on failure.
"""

import base64
import binascii
import enum
import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from kubus.actors.apiserver.verbs.connect.websocket import OUTGOING_MESSAGE_BYTES, Fragment
from kubus.actors.kubelet.messages import Input, InputEnd, ProcessInput, Resize

MAX_TEXT_BYTES = 1024 * 1024  # for a base64 message, which is buffered until it is complete
MAX_RESIZE_BYTES = 1024
MAX_TERMINAL_DIMENSION = 65_535  # maximum terminal width or height, in characters


class Channel(enum.IntEnum):
    STDIN = 0
    STDOUT = 1
    STDERR = 2
    ERROR = 3
    RESIZE = 4
    CLOSE = 255


class ChannelError(Exception):
    """A WebSocket message violates the Kubernetes streaming protocol (channel.k8s.io)."""


@dataclass(frozen=True, slots=True)
class Protocol:
    """A WebSocket subprotocol for exec, attach or port forwarding.

    If `has_status` is set, the result is sent as a Status. If `has_close` is set, the client can close stdin.
    """

    name: str
    is_base64: bool = False
    has_status: bool = False
    has_close: bool = False
    priority: int = 0  # counts before the order of the client's offers


COMMAND_PROTOCOLS = (
    Protocol("v5.channel.k8s.io", has_status=True, has_close=True, priority=1),  # kube-apiserver looks for it first
    Protocol("v4.channel.k8s.io", has_status=True),
    Protocol("v4.base64.channel.k8s.io", is_base64=True, has_status=True),
    Protocol("v3.channel.k8s.io", priority=-1),  # Kubernetes has these two only over SPDY
    Protocol("v2.channel.k8s.io", priority=-1),
    Protocol("channel.k8s.io"),
    Protocol("base64.channel.k8s.io", is_base64=True),
    Protocol(""),
)
PORT_PROTOCOLS = (Protocol("v4.channel.k8s.io"), Protocol("v4.base64.channel.k8s.io", is_base64=True), Protocol(""))


def choose_protocol(offered: Sequence[str], known: Sequence[Protocol]) -> Protocol | None:
    """Return the WebSocket subprotocol to use among the client's offers, or None. No offer selects the oldest."""
    by_name = {protocol.name: protocol for protocol in known}
    supported = (by_name[name] for name in offered or [""] if name in by_name)
    return max(supported, key=lambda protocol: protocol.priority, default=None)


def encode_message(protocol: Protocol, channel: int, data: bytes) -> bytes:
    """Encode data as one WebSocket message for a stream, such as stdout, of an exec or port-forward session."""
    if protocol.is_base64:
        return str(channel).encode() + base64.b64encode(data)
    return bytes((channel,)) + data


def encode_in_chunks(protocol: Protocol, channel: int, data: bytes) -> Iterator[bytes]:
    """Yield data as messages of at most `OUTGOING_MESSAGE_BYTES`. Empty data gives one empty message."""
    room = OUTGOING_MESSAGE_BYTES - 1
    if protocol.is_base64:
        room = room // 4 * 3
    for at in range(0, len(data) or 1, room):
        yield encode_message(protocol, channel, data[at : at + room])


class ChannelDecoder:
    """A decoder of WebSocket fragments into (stream number, data). It buffers base64 messages until they end."""

    def __init__(self, protocol: Protocol) -> None:
        self._protocol = protocol
        self._channel = -1
        self._text = bytearray()

    def feed(self, piece: Fragment) -> Iterator[tuple[int, bytes]]:
        """Decode a WebSocket fragment and yield the (stream number, data) in it. Raises ChannelError."""
        if self._protocol.is_base64:
            yield from self._decode_base64_fragment(piece)
            return
        data = piece.data
        if piece.begins:
            self._channel = -1
        if self._channel < 0:
            if not data:
                return
            self._channel, data = data[0], data[1:]
        yield self._channel, data

    def _decode_base64_fragment(self, piece: Fragment) -> Iterator[tuple[int, bytes]]:
        if piece.begins:
            self._text.clear()
        self._text += piece.data
        if len(self._text) > MAX_TEXT_BYTES:
            raise ChannelError(f"base64 WebSocket message exceeds {MAX_TEXT_BYTES} bytes")
        if not piece.ends or not self._text:
            return
        digit = self._text[:1]
        if not digit.isdigit():
            raise ChannelError("base64 WebSocket message must start with a channel digit")
        try:
            yield int(digit), base64.b64decode(self._text[1:])
        except binascii.Error as error:
            raise ChannelError(f"not base64: {error}") from error


class CommandDecoder:
    """A decoder from message fragments to the input of an exec or attach session."""

    def __init__(self, protocol: Protocol) -> None:
        self._protocol = protocol
        self._decoder = ChannelDecoder(protocol)
        self.sizes = TerminalSizeReader()

    def feed(self, piece: Fragment) -> Iterator[ProcessInput]:
        """Yield stdin data, stdin EOF and resize events, ignoring other channels. Raises ChannelError."""
        for channel, data in self._decoder.feed(piece):
            if channel == Channel.STDIN:
                if data:
                    yield Input(data)
            elif channel == Channel.RESIZE:
                yield from self.sizes.feed(data)
            elif channel == Channel.CLOSE and self._protocol.has_close and data[:1] == bytes((Channel.STDIN,)):
                yield InputEnd()


class TerminalSizeReader:
    """An incremental parser for terminal sizes, which arrive as a sequence of JSON documents."""

    def __init__(self) -> None:
        self._text = ""
        self._decoder = json.JSONDecoder()

    def feed(self, data: bytes) -> Iterator[Resize]:
        """Yield each complete size. Invalid data is dropped, because a terminal works without resizing."""
        self._text = (self._text + data.decode("latin-1")).lstrip()
        while self._text:
            try:
                document, end = self._decoder.raw_decode(self._text)
            except ValueError, RecursionError:
                if len(self._text) > MAX_RESIZE_BYTES:
                    self._text = ""
                return
            self._text = self._text[end:].lstrip()
            size = _parse_terminal_size(document)
            if size is not None:
                yield size


def _parse_terminal_size(document: object) -> Resize | None:
    if not isinstance(document, dict):
        return None
    width, height = document.get("Width"), document.get("Height")
    if (
        type(width) is int
        and type(height) is int
        and 0 < width <= MAX_TERMINAL_DIMENSION
        and 0 < height <= MAX_TERMINAL_DIMENSION
    ):
        return Resize(width, height)
    return None
