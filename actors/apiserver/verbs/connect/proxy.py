"""The handler for pods/proxy, services/proxy and nodes/proxy.

The method, query, headers and body are forwarded unchanged, except for hop-by-hop headers and client credentials.
Redirects and links in HTML that lead to the same server are rewritten to go through the proxy. Protocol upgrades, such
as WebSocket, are supported.
"""

import asyncio
import zlib
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack
from typing import cast

from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse, UpgradeResponse
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.resource_version import wait_for_version
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.verbs.connect import command
from kubus.actors.apiserver.verbs.connect import target as targets
from kubus.actors.apiserver.verbs.connect.exchange import (
    HeaderPairs,
    HttpExchange,
    encode_request_head,
)
from kubus.actors.apiserver.verbs.connect.links import CONTENT_ENCODINGS, PageRewriter, ProxyLocation, clean_path
from kubus.actors.apiserver.verbs.connect.pipe import Pipe, PipeError, TcpPipe, TlsPipe, TunnelPipe
from kubus.actors.apiserver.verbs.connect.proxied_response import forwarded_request_headers, proxied_response
from kubus.actors.apiserver.verbs.connect.target import ProxyTarget
from kubus.actors.apiserver.verbs.connect.tunnel import open_tunnel
from kubus.actors.apiserver.verbs.subresources.log import find_external_kubelet
from kubus.actors.kubelet.messages import NodeRequest, TunnelRequest
from kubus.api import errors
from kubus.bus import BusError
from kubus.runtime.time_slice import TimeSlice

RESPONSE_TIMEOUT_S = 600.0  # timeout for the response headers; long polling can take minutes
PAGE_CHUNK_BYTES = 64 << 10  # of a rewritten page, per write; each write also wakes the client
REDIRECT_STATUS = 301
PARTIAL_CONTENT = 206  # a range of a page must keep its length
# A proxied server must not decide which other sites may read responses of the API server.
CORS_HEADERS = frozenset(f"access-control-allow-{name}" for name in ("credentials", "headers", "methods", "origin"))


async def handle_proxy(
    server: Server, call: ApiCall, info: RequestInfo, resource: Resource
) -> ApiResponse | StreamResponse:
    """Proxy a request to a Pod, Service or Node."""
    await wait_for_version(server, "")
    prefix, path = _split_proxy_path(call.raw_path, info)
    wanted = targets.parse_target_name(info.name)
    if resource.plural == "nodes":
        target = targets.node_target(server, resource, wanted)
    elif resource.plural == "pods":
        target = targets.pod_target(server, resource, info.namespace, wanted)
    else:
        target = targets.service_target(server, resource, info.namespace, wanted, server.random)
    if not path and call.method in ("GET", "HEAD") and not call.upgrade:
        query = f"?{call.query}" if call.query else ""
        return ApiResponse(REDIRECT_STATUS, b"", "text/plain", {"Location": f"{call.raw_path}/{query}"})
    _add_forwarding_headers(call, prefix, path)
    if target.address:
        response = await _forward_request(server, call, target, path or "/")
    elif kubelet := find_external_kubelet(server, target.node):
        response = await kubelet.forward(call, f"{path or '/'}?{call.query}")
    else:
        response = await _proxy_to_kubelet(server, call, target, path)
    if isinstance(response, UpgradeResponse):
        return response
    return await _rewrite_response(response, ProxyLocation(prefix, _server_host(target), call.header("host")))


async def _forward_request(
    server: Server, call: ApiCall, target: ProxyTarget, path: str
) -> ApiResponse | StreamResponse:
    stack = AsyncExitStack()
    try:
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            pipe = await _connect_to_target(server, target, stack)
            exchange = HttpExchange(pipe, call.method, may_upgrade=bool(call.upgrade))
            await exchange.send_request(_build_request_head(call, target, path), call.body)
    except TimeoutError:
        await stack.aclose()
        raise errors.timeout("the proxied server did not respond in time") from None
    except (PipeError, BusError) as error:
        await stack.aclose()
        raise errors.unavailable(f"error trying to reach service: {error}") from error
    except BaseException:
        await stack.aclose()
        raise
    return await proxied_response(exchange, pipe, stack)


async def _connect_to_target(server: Server, target: ProxyTarget, stack: AsyncExitStack) -> Pipe:
    """Connect to the Pod, Service endpoint or Node of a proxy request. Closing `stack` closes the connection."""
    pipe: Pipe
    if target.pod and server.kubelets.uses_message_bus(target.node):
        request = TunnelRequest(target.namespace, target.pod, target.port, False, target.uid)
        pipe = TunnelPipe(await stack.enter_async_context(open_tunnel(server.kubelets, target.node, request)))
    else:
        pipe = await TcpPipe.open(target.address, target.port)
    stack.callback(pipe.close)
    if target.scheme == "https":
        secured = TlsPipe(pipe, target.address)
        await secured.handshake()
        return secured
    return pipe


async def _proxy_to_kubelet(server: Server, call: ApiCall, target: ProxyTarget, path: str) -> ApiResponse:
    """Forward a nodes/proxy request to a kubelet over Kubus' message bus instead of the kubelet's HTTPS port."""
    # rejected by the kubelet with its own message
    is_checkpoint = call.method == "POST" and path.startswith("/checkpoint/")
    if call.method not in ("GET", "HEAD") and not is_checkpoint:
        raise errors.method_not_allowed()
    try:
        reply = await server.kubelets.request(
            target.node, NodeRequest(target.node, path or "/", call.query, call.accept)
        )
    except BusError as error:
        raise command.kubelet_error(error, target.node, "") from error
    return ApiResponse(reply.status, reply.body, reply.content_type)


# Paths and headers


def _split_proxy_path(raw_path: str, info: RequestInfo) -> tuple[str, str]:
    """Split a URL path into the part up to `/proxy` and the rest, without percent-decoding either."""
    own = 1 + (3 if info.group else 2) + (2 if info.namespace else 0) + 3
    parts = raw_path.split("/", own)
    return "/".join(parts[:own]), f"/{parts[own]}" if len(parts) > own else ""


def _server_host(target: ProxyTarget) -> str:
    return f"[{target.address}]:{target.port}" if ":" in target.address else f"{target.address}:{target.port}"


def _add_forwarding_headers(call: ApiCall, prefix: str, path: str) -> None:
    """Tell the server the client's address and, unless the request is an upgrade, the path that the client used."""
    added = {}
    if call.source:
        added[b"x-forwarded-for"] = ", ".join(filter(None, (call.header("x-forwarded-for"), call.source)))
    if not call.upgrade:
        added[b"x-forwarded-uri"] = prefix + clean_path(path)
    kept = [(name, value) for name, value in call.others if name not in added]
    call.others = kept + [(name, value.encode("latin-1")) for name, value in added.items()]


def _build_request_head(call: ApiCall, target: ProxyTarget, path: str) -> bytes:
    host, headers = call.header("host") or _server_host(target), forwarded_request_headers(call)
    request_target = f"{path}?{call.query}" if call.query else path
    return encode_request_head(call.method, request_target, host, headers, len(call.body), call.upgrade)


async def _rewrite_response(
    response: ApiResponse | StreamResponse, location: ProxyLocation
) -> ApiResponse | StreamResponse:
    """Remove the CORS headers, and rewrite the Location or else the links of a page."""
    headers = [
        (name, location.rewrite(value) if name == "location" else value)
        for name, value in response.headers.items()
        if name not in CORS_HEADERS
    ]
    response.headers = cast("dict[str, str]", HeaderPairs(headers))
    by_name = dict(headers)
    encoding = by_name.get("content-encoding", "")
    is_page = response.content_type.partition(";")[0].strip() == "text/html" and response.status != PARTIAL_CONTENT
    if not is_page or by_name.get("location") or encoding not in CONTENT_ENCODINGS:
        return response
    rewriter = PageRewriter(location, encoding)
    if isinstance(response, StreamResponse):
        response.chunks, response.size_bytes = _rewrite_page(response.chunks, rewriter), None
    elif encoding and response.body:  # its size after decompression is unknown
        pieces = _rewrite_page(_as_stream(response.body), rewriter)
        stream = StreamResponse(pieces, response.content_type, response.status, allows_pauses=True)
        stream.headers = response.headers
        return stream
    else:
        response.body = b"".join([piece async for piece in _rewrite_page(_as_stream(response.body), rewriter)])
    return response


async def _as_stream(body: bytes) -> AsyncGenerator[bytes]:
    yield body


async def _rewrite_page(chunks: AsyncGenerator[bytes], rewriter: PageRewriter) -> AsyncGenerator[bytes]:
    time_slice = TimeSlice()
    try:
        async for chunk in chunks:
            ready = b""
            for piece in rewriter.feed(chunk):
                ready += piece
                if len(ready) >= PAGE_CHUNK_BYTES:
                    yield ready
                    ready = b""
                if time_slice.has_ended():
                    await time_slice.wait_for_next()
            if ready:
                yield ready
        if rest := rewriter.finish():
            yield rest
    except zlib.error as error:
        raise errors.unavailable(f"cannot decompress the page of the proxied server: {error}") from error
    finally:
        await chunks.aclose()
