"""Tests for the probe HTTP client, against servers with scripted responses."""

import asyncio

import pytest

from kubus.actors.kubelet.probes.http_get import MAX_BODY_BYTES, HttpProbeError, _insecure_tls_context, http_get
from kubus.runtime.http_client import MAX_HEAD_BYTES


def answer_to(*responses: bytes, stays_open: bool = False) -> tuple[int, bytes]:
    """Send a GET to a server that returns the given responses, one per request."""
    answers = iter(responses)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(next(answers))
        if stays_open:
            await reader.read()
        writer.close()

    async def send_request() -> tuple[int, bytes]:
        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        async with server, asyncio.timeout(30):
            return await http_get("http", "127.0.0.1", server.sockets[0].getsockname()[1], "/")

    return asyncio.run(send_request())


def test_http_response_is_parsed():
    assert answer_to(b"HTTP/1.1 200 OK\r\nX: y\r\n\r\nbody") == (200, b"body")


def test_bare_lf_line_endings_are_accepted():
    assert answer_to(b"HTTP/1.0 200 OK\r\nContent-Type: text/plain\n\nbody") == (200, b"body")


@pytest.mark.parametrize(
    ("response", "expected"),
    [
        (b"HTTP/1.1 204 No Content\r\n\r\n", (204, b"")),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", (200, b"")),
        (b"HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", (200, b"ok")),
        (b"HTTP/1.1 500 No\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nno\r\n0\r\n\r\n", (500, b"no")),
        (b"HTTP/1.1 200 OK\r\n\r\n" + b"x" * MAX_BODY_BYTES + b"y", (200, b"x" * MAX_BODY_BYTES)),
    ],
    ids=["204", "empty", "103", "chunked", "endless"],
)
def test_a_server_may_keep_the_connection_open(response, expected):
    assert answer_to(response, stays_open=True) == expected


def test_a_redirect_is_followed():
    moved = b"HTTP/1.1 302 Found\r\nLocation: /there\r\n\r\n"
    assert answer_to(moved, b"HTTP/1.1 204 No Content\r\n\r\n") == (204, b"")


@pytest.mark.parametrize(
    ("response", "why"),
    [
        (b"", ": EOF"),
        (b"HTTP/1.1 200 OK\r\nX: y", "unexpected EOF"),
        (b"hello\r\n\r\n", "malformed HTTP response"),
        (b"HTTP/1.1 200 OK\r\n" + b"X: y\r\n" * MAX_HEAD_BYTES, "headers are too large"),
    ],
)
def test_invalid_response_raises_an_error(response: bytes, why: str):
    with pytest.raises(HttpProbeError, match=why):
        answer_to(response)


def test_tls_context_loads_no_ca_certificates():
    assert _insecure_tls_context().cert_store_stats() == {"x509": 0, "crl": 0, "x509_ca": 0}
    assert _insecure_tls_context() is _insecure_tls_context()
