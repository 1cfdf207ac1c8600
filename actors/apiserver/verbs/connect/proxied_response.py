"""Converts the response of a proxied server to an API server response, streaming it unless it is already complete."""

from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack
from typing import cast

from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse, UpgradeResponse
from kubus.actors.apiserver.verbs.connect.exchange import HeaderList, HeaderPairs, HttpExchange, copy_bidirectionally
from kubus.actors.apiserver.verbs.connect.pipe import Pipe, PipeError
from kubus.api import errors


def forwarded_request_headers(call: ApiCall) -> HeaderList:
    """Return the client's headers for a proxied request. They include no credentials."""
    headers = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in call.others]
    parsed = (("accept", call.accept), ("content-type", call.content_type), ("user-agent", call.user_agent))
    return headers + [(name, value) for name, value in parsed if value]


async def proxied_response(exchange: HttpExchange, pipe: Pipe, stack: AsyncExitStack) -> ApiResponse | StreamResponse:
    """Convert a proxied server's response to an API response. When the response ends, `stack` is closed."""
    if exchange.is_upgraded:
        pairs = [(name, value) for name, value in exchange.headers if name != "content-length"]
        return UpgradeResponse(
            cast("dict[str, str]", HeaderPairs(pairs)),
            lambda wire: copy_bidirectionally(wire, pipe, exchange.early),
            stack.aclose,
        )
    passed = cast("dict[str, str]", HeaderPairs(exchange.forwarded_headers()))
    content_type = exchange.header("content-type") or "application/octet-stream"
    whole = exchange.complete_body()
    if whole is not None:
        await stack.aclose()
        return ApiResponse(exchange.status, whole, content_type, passed)
    response = StreamResponse(
        _stream_response_body(exchange), content_type, exchange.status, release=stack.aclose, allows_pauses=True
    )
    response.headers = passed
    if (length := exchange.header("content-length")) and not exchange.header("transfer-encoding"):
        response.size_bytes = int(length)  # the parser has checked it
    return response


async def _stream_response_body(exchange: HttpExchange) -> AsyncGenerator[bytes]:
    try:
        async for piece in exchange.body():
            yield piece
    except PipeError as error:
        raise errors.unavailable(str(error)) from error
