"""The client side of HTTP/1.1: the response reader that all of Kubus' clients share, and requests on asyncio streams.

httptools decides where a response ends, so a server may keep its connection open. The reader accepts what Go's client
accepts, because users' servers are tested with that client.
"""

import asyncio
import contextlib
import re
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from urllib.parse import quote, urlsplit

import httptools

from kubus.runtime.stream_writes import write

# For the headers of a response together with its interim responses, and again for its trailers. Go allows 10 MB, but
# typical servers send a few hundred bytes.
MAX_HEAD_BYTES = 64 * 1024
READ_BYTES = 128 * 1024
SWITCHING_PROTOCOLS = 101
_BODYLESS_STATUSES = (SWITCHING_PROTOCOLS, 204, 304)
_URL_SAFE_CHARS = "%/?&=+$,:;@!*'()[]"  # not escaped, because the path or query may already be encoded
_END_OF_HEAD = re.compile(rb"\n\r?\n")
_LINE_BREAK = re.compile(rb"\r?\n")


class InvalidResponseError(ValueError):
    """A response is malformed, truncated or too large."""


class ResponseReader:
    """Reads one response. `status` and `headers` are set after `read_head` returns.

    `read` returns the next bytes of the connection, or b"" at EOF. The methods pass its exceptions on, and raise
    `error_type` if the response is malformed, truncated or has too large headers.
    """

    def __init__(
        self, read: Callable[[], Awaitable[bytes]], method: str, error_type: type[Exception] = InvalidResponseError
    ) -> None:
        self._read, self._method, self._error_type = read, method, error_type
        self._parser: httptools.HttpResponseParser  # each interim response has its own
        self._chunks: deque[bytes] = deque()
        self._framing_bytes = 0  # received since the last byte of the body
        self._is_keep_alive = False
        self._has_surplus = False  # unexpected data follows the response
        self.has_response_started = False
        self.status = 0
        self.headers: list[tuple[str, str]] = []  # with lowercase names
        self.is_complete = False
        self.early = b""  # data of the upgraded protocol that `read` returned with the headers

    @property
    def is_reusable(self) -> bool:
        """Whether the connection can carry another request."""
        return self.is_complete and self._is_keep_alive and not self._has_surplus

    def header(self, name: str) -> str:
        """Return the first value of the header with this lowercase name, or ""."""
        return next((value for key, value in self.headers if key == name), "")

    async def read_head(self) -> None:
        """Read the status and headers of the final response, skipping interim responses such as 103."""
        buffer, start, searched = bytearray(), 0, 0
        while not self.status:
            if not b"HTTP/".startswith(buffer[start : start + 5]):
                raise self._error_type(f"malformed HTTP response {bytes(buffer[start : start + 40])!r}")
            if end := _END_OF_HEAD.search(buffer, searched, MAX_HEAD_BYTES):
                self._parse_head(bytes(buffer[start : end.start()]))
                start = searched = end.end()
            elif len(buffer) >= MAX_HEAD_BYTES:
                raise self._error_type("the server's response headers are too large")
            elif data := await self._read():
                self.has_response_started, searched = True, max(start, len(buffer) - 2)
                buffer += data
            else:
                raise self._error_type("unexpected EOF" if buffer else "EOF")
        if self.status == SWITCHING_PROTOCOLS:
            self.early = bytes(buffer[start:])
        elif start < len(buffer):
            self._parse_body(bytes(buffer[start:]))

    async def body(self) -> AsyncGenerator[bytes]:
        """Yield the body as it arrives."""
        while True:
            while self._chunks:
                yield self._chunks.popleft()
            if self.is_complete:
                return
            if data := await self._read():
                self._parse_body(data)
            elif self.header("content-length") or "chunked" in self.header("transfer-encoding").lower():
                raise self._error_type("unexpected EOF")
            else:
                return

    async def read_body_start(self, max_bytes: int) -> bytes:
        """Return the body, or its first `max_bytes` without waiting for the rest."""
        content = bytearray()
        async with contextlib.aclosing(self.body()) as chunks:
            async for chunk in chunks:
                content += chunk
                if len(content) >= max_bytes:
                    break
        del content[max_bytes:]
        return bytes(content)

    async def read_body(self, max_bytes: int) -> bytes:
        """Return the whole body. It is an error if the body is larger than `max_bytes`."""
        content = await self.read_body_start(max_bytes + 1)
        if len(content) > max_bytes:
            raise self._error_type(f"the response is larger than {max_bytes} bytes")
        return content

    def complete_body(self) -> bytes | None:
        """Return the body if it has arrived completely, or else None."""
        return b"".join(self._chunks) if self.is_complete else None

    def _parse_head(self, head: bytes) -> None:
        self.headers.clear()
        self._parser = httptools.HttpResponseParser(self)
        self._parser.set_dangerous_leniencies(
            lenient_version=True,
            lenient_chunked_length=True,
            lenient_spaces_after_chunk_size=True,
            lenient_optional_cr_before_lf=True,
        )
        with contextlib.suppress(httptools.HttpParserUpgrade):
            self._feed(_normalize_head(head))

    def _parse_body(self, data: bytes) -> None:
        if self.is_complete:
            self._has_surplus = True
            return
        self._framing_bytes += len(data)
        with contextlib.suppress(httptools.HttpParserUpgrade):  # in surplus data
            self._feed(data)
        if self._framing_bytes > MAX_HEAD_BYTES and not self.is_complete:
            raise self._error_type("the server's response trailers are too large")

    def _feed(self, data: bytes) -> None:
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserError as error:
            if not self.is_complete:
                raise self._error_type(f"malformed HTTP response: {error}") from error
            self._has_surplus = True

    # The callbacks of httptools. They ignore trailers, and whatever follows the response.

    def on_message_begin(self) -> None:
        self._has_surplus = self.is_complete

    def on_header(self, name: bytes, value: bytes) -> None:
        if not self.status:
            self.headers.append((name.decode("latin-1").lower(), value.strip(b" \t").decode("latin-1")))

    def on_headers_complete(self) -> None:
        status = self._parser.get_status_code()
        if not self.status and (status >= 200 or status == SWITCHING_PROTOCOLS):
            self.status, self._is_keep_alive = status, self._parser.should_keep_alive()
            self.is_complete = self._method == "HEAD" or status in _BODYLESS_STATUSES

    def on_body(self, data: bytes) -> None:
        if not self.is_complete:
            self._framing_bytes = 0
            self._chunks.append(data)

    def on_message_complete(self) -> None:
        self.is_complete = bool(self.status)


def _normalize_head(head: bytes) -> bytes:
    """Rewrite the deviations from RFC 9112 that Go accepts, and for which httptools has no option."""
    status_line, *lines = _LINE_BREAK.split(head.removesuffix(b"\r"))
    status_line = b" ".join(status_line.split(None, 2)[:2])  # extra spaces, or any bytes in the reason phrase
    unfolded: list[bytes] = []
    for line in lines:
        if unfolded and line.startswith((b" ", b"\t")):
            unfolded[-1] += b" " + line.lstrip(b" \t")
        else:
            unfolded.append(line)
    kept, lengths = [status_line + b" "], set()
    for line in unfolded:
        name, colon, value = line.lower().partition(b":")
        if (colon and b" " in name) or (name == b"transfer-encoding" and status_line.startswith(b"HTTP/1.0")):
            continue
        if name == b"content-length":
            if value.strip() in lengths:
                continue
            lengths.add(value.strip())
        kept.append(line)
    return b"\r\n".join(kept) + b"\r\n\r\n"


def request_target(url: str) -> str:
    """Return the path and query of a URL, percent-encoded for a request line."""
    parts = urlsplit(url)
    return quote((parts.path or "/") + (f"?{parts.query}" if parts.query else ""), safe=_URL_SAFE_CHARS)


async def send_request(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    method: str,
    url: str,
    headers: Sequence[tuple[str, str]],
) -> ResponseReader:
    """Send a request without a body, and read the response's status and headers.

    Raises OSError, or ValueError if a request header or the response is invalid.
    """
    write_request_head(writer, method, url, headers)
    return await read_response_head(reader, method)


def write_request_head(writer: asyncio.StreamWriter, method: str, url: str, headers: Sequence[tuple[str, str]]) -> None:
    """Write a request line and its headers. Raises OSError, or ValueError if a header is invalid."""
    lines = [f"{method} {request_target(url)} HTTP/1.1"]
    if not any(name.lower() == "host" for name, _ in headers):
        lines.append(f"Host: {urlsplit(url).netloc}")
    lines += [f"{name}: {value}" for name, value in headers]
    if any("\r" in line or "\n" in line for line in lines):
        raise ValueError("an HTTP header contains a line break")
    write(writer, ("\r\n".join(lines) + "\r\n\r\n").encode("latin-1", "replace"))


async def read_response_head(reader: asyncio.StreamReader, method: str) -> ResponseReader:
    """Read a response's status and headers. Raises OSError, or ValueError if the response is invalid.

    The headers are read line by line, so that all data of an upgraded protocol remains in `reader`.
    """
    response: ResponseReader = ResponseReader(
        lambda: reader.read(READ_BYTES) if response.status else reader.readline(), method
    )
    await response.read_head()
    return response
