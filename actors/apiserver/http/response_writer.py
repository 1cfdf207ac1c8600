"""Writes HTTP responses to a connection: in one piece, in chunks with a known length, or as a stream.

Chunked writes wait while the client reads too slowly. A client that stops reading for too long is disconnected.
Each chunk is encrypted while the client reads the previous one.
"""

import asyncio
from functools import lru_cache
from http import HTTPStatus
from typing import cast

from kubus.actors.apiserver.request.call import ApiResponse, LargeResponse


class _StatusLines(dict[int, bytes]):
    """A map from HTTP status codes to status lines. The line for a non-standard code is generated on demand."""

    def __missing__(self, status: int) -> bytes:
        return b"HTTP/1.1 %d Unknown\r\n" % status


STATUS_LINES = _StatusLines(
    {status.value: f"HTTP/1.1 {status.value} {status.phrase}\r\n".encode() for status in HTTPStatus}
)
CONTINUE_RESPONSE = b"HTTP/1.1 100 Continue\r\n\r\n"
BAD_REQUEST_RESPONSE = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"
HEADERS_TOO_LARGE_RESPONSE = (
    b"HTTP/1.1 431 Request Header Fields Too Large\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"
)
COMMON_HEADERS = b"cache-control: no-cache, private\r\n"
CONNECTION_CLOSE_HEADER = b"connection: close\r\n"


def encode_chunk(data: bytes) -> bytes:
    return b"%x\r\n%b\r\n" % (len(data), data)


# cached, because the same event goes to many watchers in a row
encode_chunk_cached = lru_cache(maxsize=1)(encode_chunk)


STALLED_READER_TIMEOUT_S = 60.0  # how long a client may leave the send buffer full
# The same for the output of a Pod, which a pager or an import reads with pauses. Kubernetes keeps idle streams as long.
PAUSED_READER_TIMEOUT_S = 4 * 3600.0
SEPARATE_BODY_WRITE_BYTES = 32 << 10  # larger bodies are written separately from the headers, to avoid a copy


class ResponseWriter(asyncio.Protocol):
    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._drained: asyncio.Future[None] | None = None  # set while writing is paused
        self._chunked = True  # use chunked encoding for streams; false for HTTP/1.0
        self._encodes_chunks = True  # in the current stream
        self.closing = False  # close after the current response
        self.is_streaming = False
        self._allows_pauses = False  # until the next request

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def pause_writing(self) -> None:
        if self._drained is None:
            self._drained = self._loop.create_future()

    def resume_writing(self) -> None:
        drained, self._drained = self._drained, None
        if drained is not None and not drained.done():
            drained.set_result(None)

    @property
    def is_disconnected(self) -> bool:
        return self._transport.is_closing()

    def write_response(self, response: ApiResponse, headers: bytes, *, is_head: bool) -> None:
        """Write a complete response. `headers` holds additional header lines, each ending in CRLF."""
        transport, body = self._transport, b"" if is_head else response.body
        if transport.is_closing():
            return
        head = self._response_head(response, headers)
        if not body:
            transport.write(head)
        elif len(body) < SEPARATE_BODY_WRITE_BYTES:
            transport.write(head + body)
        else:
            transport.write(head)
            transport.write(body)

    async def write_large_response(self, response: LargeResponse, headers: bytes) -> None:
        """Write a large response in chunks, waiting for buffer space and yielding to the event loop between them."""
        if await self._wait_writable():
            self._transport.write(self._response_head(response, headers))
        for piece in response.pieces():
            if not await self._wait_writable():
                return
            self._transport.write(piece)
            await asyncio.sleep(0)

    def begin_stream(self, status: int, content_type: str, headers: bytes = b"", size_bytes: int | None = None) -> None:
        """Write the headers of a response whose body follows in chunks. Clients read a known length faster."""
        self.is_streaming, self._encodes_chunks = True, self._chunked and size_bytes is None
        if size_bytes is not None:
            headers += b"content-length: %d\r\n" % size_bytes
        if not self._transport.is_closing():
            self._transport.write(
                b"%b%bcontent-type: %b\r\n%b%b%b\r\n"
                % (
                    STATUS_LINES[status],
                    COMMON_HEADERS,
                    content_type.encode("latin-1"),
                    b"transfer-encoding: chunked\r\n" if self._encodes_chunks else b"",
                    headers,
                    CONNECTION_CLOSE_HEADER if self.closing else b"",
                )
            )

    def push_chunk(self, data: bytes) -> bool:
        """Write a stream chunk without waiting. Return False if writing is paused or the connection is closed."""
        if self._drained is not None or self._transport.is_closing():
            return False
        self._transport.write(encode_chunk_cached(data) if self._encodes_chunks else data)
        return True

    async def write_chunk(self, data: bytes) -> None:
        """Write a stream chunk, waiting for buffer space first."""
        if await self._wait_writable() and data:
            self._transport.write(encode_chunk(data) if self._encodes_chunks else data)

    def end_stream(self, *, whole: bool) -> None:
        """End a streamed response. If it is incomplete, close the connection so that the client detects that."""
        self.is_streaming = False
        if self._transport.is_closing():
            return
        if not whole or not self._chunked:
            self._transport.close()
        elif self._encodes_chunks:
            self._transport.write(b"0\r\n\r\n")

    def _response_head(self, response: ApiResponse, headers: bytes) -> bytes:
        return b"%b%bcontent-type: %b\r\ncontent-length: %d\r\n%b%b\r\n" % (
            STATUS_LINES[response.status],
            b"" if b"cache-control:" in headers else COMMON_HEADERS,
            response.content_type.encode("latin-1"),
            response.size_bytes,
            headers,
            CONNECTION_CLOSE_HEADER if self.closing else b"",
        )

    async def _wait_writable(self) -> bool:
        """Wait for buffer space, and abort the connection if the client stalls. Return False if it is closed."""
        drained = self._drained
        if drained is not None:
            try:
                async with asyncio.timeout(
                    PAUSED_READER_TIMEOUT_S if self._allows_pauses else STALLED_READER_TIMEOUT_S
                ):
                    await drained
            except TimeoutError:
                self._transport.abort()
        return not self._transport.is_closing()
