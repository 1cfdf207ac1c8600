"""The response reader ends a response where Go's client does, however the bytes are divided."""

import asyncio
import itertools

import pytest

from kubus.runtime.http_client import (
    MAX_HEAD_BYTES,
    InvalidResponseError,
    ResponseReader,
    read_response_head,
    request_target,
)

OK, LENGTH, CHUNKED = b"HTTP/1.1 200 OK\r\n", b"Content-Length: 2\r\n\r\nok", b"Transfer-Encoding: chunked\r\n"
EOF = b""

SELF_DELIMITED = {
    "length": (OK + LENGTH, 200, b"ok"),
    "empty": (OK + b"Content-Length: 0\r\n\r\n", 200, b""),
    "204": (b"HTTP/1.1 204 No Content\r\n\r\n", 204, b""),
    "304 with a length": (b"HTTP/1.1 304 Not Modified\r\nContent-Length: 9\r\n\r\n", 304, b""),
    "interim": (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 X\r\nContent-Length: 9\r\n\r\n" + OK + LENGTH, 200, b"ok"),
    "chunks and trailers": (OK + CHUNKED + b"\r\n1;a=b\r\no\r\n1\r\nk\r\n0\r\nA: b\r\n\r\n", 200, b"ok"),
    "space after a chunk size": (OK + CHUNKED + b"\r\n2 \r\nok\r\n0\r\n\r\n", 200, b"ok"),
    "chunks and a length": (OK + b"Content-Length: 9\r\n" + CHUNKED + b"\r\n2\r\nok\r\n0\r\n\r\n", 200, b"ok"),
    "bare line feeds": (b"HTTP/1.1 200 OK\nContent-Length: 2\n\nok", 200, b"ok"),
    "HTTP/1.0": (b"HTTP/1.0 200 OK\r\n" + LENGTH, 200, b"ok"),
    "HTTP/1.0 has no chunks": (b"HTTP/1.0 200 OK\r\n" + CHUNKED + LENGTH, 200, b"ok"),
    "HTTP/1.2": (b"HTTP/1.2 200 OK\r\n" + LENGTH, 200, b"ok"),
    "no reason": (b"HTTP/1.1 200\r\n" + LENGTH, 200, b"ok"),
    "odd status line": (b"HTTP/1.1   799 \xe9\x01\r\n" + LENGTH, 799, b"ok"),
    "repeated length": (OK + b"content-length:2 \r\n" + LENGTH, 200, b"ok"),
    "folded header": (OK + b"A: b\r\n\tc\r\n" + LENGTH, 200, b"ok"),
    "space in a name": (OK + b"A b: c\r\nContent-Length : 9\r\n" + LENGTH, 200, b"ok"),
    "odd values": (OK + b"A:\r\nB: \xff\r\n" + LENGTH, 200, b"ok"),
    "offered upgrade": (OK + b"Connection: Upgrade\r\nUpgrade: h2c\r\n" + LENGTH, 200, b"ok"),
    "surplus": (OK + LENGTH + b"\r\nmore", 200, b"ok"),
}
INVALID = {
    "nothing": (b"", "^EOF"),
    "half of the headers": (OK + b"A: b", "unexpected EOF"),
    "half of the body": (OK + LENGTH[:-1], "unexpected EOF"),
    "no last chunk": (OK + CHUNKED + b"\r\n2\r\nok\r\n", "unexpected EOF"),
    "another protocol": (b"SSH-2.0\r\n", "malformed"),
    "no status": (b"HTTP/1.1 OK\r\n\r\n", "malformed"),
    "no colon": (OK + b"a b\r\n" + LENGTH, "malformed"),
    "different lengths": (OK + b"Content-Length: 1\r\n" + LENGTH, "malformed"),
    "negative length": (OK + b"Content-Length: -1\r\n\r\n", "malformed"),
    "bad chunk size": (OK + CHUNKED + b"\r\nx\r\n", "malformed"),
}


def receive(chunks, method="GET"):
    """Read a response from `chunks`. A further read is an error, because an open connection would block it."""
    remaining = iter(chunks)

    async def read():
        chunk = next(remaining, None)
        assert chunk is not None, "the reader waits for more than the response"
        return chunk

    async def run():
        response = ResponseReader(read, method)
        await response.read_head()
        return response, await response.read_body(MAX_HEAD_BYTES)

    return asyncio.run(run())


def divisions(data):
    return [data] if data else [], [data[i : i + 1] for i in range(len(data))]


@pytest.mark.parametrize("case", SELF_DELIMITED)
def test_a_response_ends_without_the_end_of_its_connection(case):
    data, status, body = SELF_DELIMITED[case]
    for chunks in divisions(data):
        response, received = receive(chunks)
        assert (response.status, received) == (status, body)


@pytest.mark.parametrize("case", INVALID)
def test_an_invalid_response_is_an_error(case):
    data, message = INVALID[case]
    for chunks in divisions(data):
        with pytest.raises(InvalidResponseError, match=message):
            receive([*chunks, EOF])


def test_a_response_without_a_length_ends_with_its_connection():
    response, body = receive([OK + b"\r\no", b"k", EOF])
    assert (body, response.is_reusable) == (b"ok", False)


def test_a_response_to_head_has_no_body():
    assert receive([OK + b"Content-Length: 9\r\n\r\n"], "HEAD")[1] == b""


def test_headers_are_unfolded_and_exclude_interim_responses_and_trailers():
    response, _ = receive([b"HTTP/1.1 103 X\nA: 1\n\n" + OK + b"B: 2\r\n 3 \r\n" + CHUNKED + b"\r\n0\r\nC: 4\r\n\r\n"])
    assert response.headers == [("b", "2 3"), ("transfer-encoding", "chunked")]


@pytest.mark.parametrize(("surplus", "is_reusable"), [(b"", True), (b"x", False), (OK + LENGTH, False)])
def test_a_connection_with_surplus_data_is_not_reused(surplus, is_reusable):
    response, body = receive([OK + LENGTH + surplus])
    assert (body, response.is_reusable) == (b"ok", is_reusable)


@pytest.mark.parametrize(
    ("start", "repeated"),
    [
        (OK + b"A: ", b"x"),
        (b"", b"HTTP/1.1 103 Early Hints\r\n\r\n"),
        (OK + CHUNKED + b"\r\n1;", b"x"),
        (OK + CHUNKED + b"\r\n0\r\n", b"A: b\r\n"),
        (OK + b"\r\n", b"x"),
    ],
    ids=["header", "interim responses", "chunk extension", "trailers", "body"],
)
def test_every_part_of_a_response_is_bounded(start, repeated):
    with pytest.raises(InvalidResponseError, match="large"):
        receive([start + repeated, *itertools.repeat(repeated * 1024, 100)])


def test_the_data_of_an_upgraded_protocol_is_not_lost():
    switched = b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\nframe\n"
    assert receive([switched])[0].early == b"frame\n"

    async def read_from_stream():
        reader = asyncio.StreamReader()
        reader.feed_data(switched)
        return (await read_response_head(reader, "POST")).status, await reader.readline()

    assert asyncio.run(read_from_stream()) == (101, b"frame\n")


def test_a_request_target_is_encoded_once():
    assert request_target("http://h/a b/%2F/é?q=a b&r=%20") == "/a%20b/%2F/%C3%A9?q=a%20b&r=%20"
