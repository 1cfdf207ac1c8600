"""The handler for pods/proxy, services/proxy and nodes/proxy.

The method, query, headers and body are forwarded unchanged, except for hop-by-hop headers and client credentials.
Redirects to the same server are rewritten to go through the proxy. Protocol upgrades, such as WebSocket, are supported.
"""

import asyncio
from contextlib import AsyncExitStack
from urllib.parse import urlsplit, urlunsplit

from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.resource_version import wait_for_version
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.verbs.connect import command
from kubus.actors.apiserver.verbs.connect import target as targets
from kubus.actors.apiserver.verbs.connect.exchange import (
    HeaderList,
    HttpExchange,
    encode_request_head,
)
from kubus.actors.apiserver.verbs.connect.pipe import Pipe, PipeError, TcpPipe, TlsPipe, TunnelPipe
from kubus.actors.apiserver.verbs.connect.proxied_response import forwarded_request_headers, proxied_response
from kubus.actors.apiserver.verbs.connect.target import ProxyTarget
from kubus.actors.apiserver.verbs.subresources.log import find_external_kubelet
from kubus.actors.kubelet.messages import NodeRequest, TunnelRequest
from kubus.api import errors
from kubus.bus import BusError

RESPONSE_TIMEOUT_S = 600.0  # timeout for the response headers; long polling can take minutes
REDIRECT_STATUS = 301


async def handle_proxy(
    server: Server, call: ApiCall, info: RequestInfo, resource: Resource
) -> ApiResponse | StreamResponse:
    """Proxy a request to a Pod, Service or Node."""
    await wait_for_version(server, "")
    prefix, path = _split_proxy_path(call.raw_path, info)
    wanted = targets.parse_target_name(info.name)
    if resource.plural == "nodes":
        target = targets.node_target(server, resource, wanted)
        if not target.address:
            if kubelet := find_external_kubelet(server, target.node):
                return await kubelet.forward(call, f"{path or '/'}?{call.query}")
            return await _proxy_to_kubelet(server, call, target, path)
    elif resource.plural == "pods":
        target = targets.pod_target(server, resource, info.namespace, wanted)
    else:
        target = targets.service_target(server, resource, info.namespace, wanted, server.random)
    if not path and call.method in ("GET", "HEAD") and not call.upgrade:
        query = f"?{call.query}" if call.query else ""
        return ApiResponse(REDIRECT_STATUS, b"", "text/plain", {"Location": f"{call.raw_path}/{query}"})
    return await _forward_request(server, call, target, prefix, path or "/")


async def _forward_request(
    server: Server, call: ApiCall, target: ProxyTarget, prefix: str, path: str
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
    return await proxied_response(
        exchange, pipe, stack, _response_headers(exchange.forwarded_headers(), target, prefix)
    )


async def _connect_to_target(server: Server, target: ProxyTarget, stack: AsyncExitStack) -> Pipe:
    """Connect to the Pod, Service endpoint or Node of a proxy request. Closing `stack` closes the connection."""
    pipe: Pipe
    if target.pod and server.kubelets.uses_message_bus(target.node):
        request = TunnelRequest(target.namespace, target.pod, target.port, False, target.uid)
        tunnel = TunnelPipe(await stack.enter_async_context(server.kubelets.open_duplex_stream(target.node, request)))
        await tunnel.wait_until_connected()
        pipe = tunnel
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


def _build_request_head(call: ApiCall, target: ProxyTarget, path: str) -> bytes:
    host = f"[{target.address}]" if ":" in target.address else target.address
    headers = forwarded_request_headers(call)
    request_target = f"{path}?{call.query}" if call.query else path
    return encode_request_head(
        call.method, request_target, f"{host}:{target.port}", headers, len(call.body), call.upgrade
    )


def _response_headers(headers: HeaderList, target: ProxyTarget, prefix: str) -> HeaderList:
    return [
        (name, _rewrite_location(value, target, prefix) if name == "location" else value) for name, value in headers
    ]


def _rewrite_location(location: str, target: ProxyTarget, prefix: str) -> str:
    """Rewrite a redirect to go through the proxy if it points to the same server."""
    try:
        parts = urlsplit(location)
        elsewhere = parts.netloc and (parts.hostname != target.address or parts.port not in (None, target.port))
    except ValueError:
        return location
    if elsewhere or not parts.path.startswith("/"):
        return location
    return urlunsplit(("", "", prefix + parts.path, parts.query, parts.fragment))
