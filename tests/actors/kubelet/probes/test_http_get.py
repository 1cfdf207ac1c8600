"""Tests for the probe HTTP client, against servers with scripted responses."""

import asyncio

import pytest

from kubus.actors.kubelet.probes.http_get import MAX_HEAD_BYTES, HttpProbeError, _insecure_tls_context, http_get


def answer_to(*responses: bytes) -> tuple[int, bytes]:
    """Send a GET to a server that returns the given responses, one per request."""
    answers = iter(responses)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(next(answers))
        writer.close()

    async def send_request() -> tuple[int, bytes]:
        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        async with server:
            return await http_get("http", "127.0.0.1", server.sockets[0].getsockname()[1], "/")

    return asyncio.run(send_request())


def test_http_response_is_parsed():
    assert answer_to(b"HTTP/1.1 200 OK\r\nX: y\r\n\r\nbody") == (200, b"body")


def test_bare_lf_line_endings_are_accepted():
    assert answer_to(b"HTTP/1.0 200 OK\r\nContent-Type: text/plain\n\nbody") == (200, b"body")


def test_a_redirect_is_followed():
    moved = b"HTTP/1.1 302 Found\r\nLocation: /there\r\n\r\n"
    assert answer_to(moved, b"HTTP/1.1 204 No Content\r\n\r\n") == (204, b"")


@pytest.mark.parametrize(
    ("response", "why"),
    [
        (b"", "unexpected EOF"),
        (b"HTTP/1.1 200 OK\r\nX: y", "unexpected EOF"),
        (b"hello\r\n\r\n", "malformed HTTP response"),
        (b"HTTP/1.1 200 OK\r\n" + b"X: y\r\n" * MAX_HEAD_BYTES, "headers exceed"),
    ],
)
def test_invalid_response_raises_an_error(response: bytes, why: str):
    with pytest.raises(HttpProbeError, match=why):
        answer_to(response)


def test_tls_context_loads_no_ca_certificates():
    assert _insecure_tls_context().cert_store_stats() == {"x509": 0, "crl": 0, "x509_ca": 0}
    assert _insecure_tls_context() is _insecure_tls_context()
