"""The handlers for pods/exec, pods/attach and pods/portforward, which upgrade the connection to WebSocket or SPDY.

Errors such as a missing permission, Pod or container, a simulated node, or an unsupported protocol are returned as a
Status before the upgrade. WebSocket clients use GET, which is authorized as `get`. As in Kubernetes since 1.35, they
also need `create`, like SPDY clients.
"""

from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any
from urllib.parse import parse_qs

from msgspec import structs

from kubus.actors.apiserver.admission import chain
from kubus.actors.apiserver.admission.attributes import CONNECT, AdmissionAttributes
from kubus.actors.apiserver.authorization.authorizer import authorization_attributes
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse, UpgradeResponse
from kubus.actors.apiserver.request.integers import MAX_PORT, require_port
from kubus.actors.apiserver.request.request_info import RequestInfo, is_true
from kubus.actors.apiserver.request.resource_version import wait_for_version
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.verbs.connect import channels, tunnel
from kubus.actors.apiserver.verbs.connect import command as outcome
from kubus.actors.apiserver.verbs.connect.command import (
    SpdyCommandClient,
    SpdyStreams,
    WebSocketCommandClient,
    relay_command_streams,
)
from kubus.actors.apiserver.verbs.connect.port_channels import MAX_PORTS, PortChannels
from kubus.actors.apiserver.verbs.connect.port_forward import PortForward
from kubus.actors.apiserver.verbs.connect.stream_options import (
    PORT_FORWARD,
    SPDY_COMMAND_PROTOCOLS,
    SPDY_TUNNEL_PROTOCOL,
    STREAM_PROTOCOL,
    StdioOptions,
)
from kubus.actors.apiserver.verbs.connect.upgraded_connection import UpgradedConnection, run_with_spdy_session
from kubus.actors.apiserver.verbs.connect.websocket import (
    WebSocket,
    WebSocketByteStream,
    check_handshake,
    handshake_response_headers,
    offered_subprotocols,
)
from kubus.actors.apiserver.verbs.subresources.log import choose_container, find_external_kubelet
from kubus.actors.kubelet.messages import AttachRequest, CheckStreamRequest, ExecStreamRequest, TunnelRequest
from kubus.api import errors, features
from kubus.api.spdy.connection import Role
from kubus.api.spdy.session import Session
from kubus.bus import BusError, Duplex

WEBSOCKET, SPDY = "websocket", "spdy/3.1"

CommandRequest = ExecStreamRequest | AttachRequest


@dataclass(frozen=True, slots=True)
class TargetPod:
    """The target Pod of a request and the node that runs it."""

    name: str
    namespace: str
    uid: str
    node: str
    document: dict[str, Any]


async def handle_exec(server: Server, call: ApiCall, info: RequestInfo, pods: Resource) -> ApiResponse | StreamResponse:
    """Run a command in a container."""
    fields = parse_qs(call.query, keep_blank_values=True)
    stdio = _parse_stdio_options(fields)
    command = fields.get("command", [])
    if not command:
        raise errors.bad_request("you must specify at least one command for the container")
    options = {"kind": "PodExecOptions", "apiVersion": "v1", **_admission_options(fields, stdio), "command": command}
    pod = await _authorize_and_admit(server, call, info, pods, options)
    container = choose_container(pod.document, options["container"])
    if kubelet := find_external_kubelet(server, pod.node):
        _requested_upgrade_protocol(call)
        return await kubelet.run_command(call, f"/exec/{pod.namespace}/{pod.name}/{container}", command, stdio)
    request = ExecStreamRequest(
        pod.namespace, pod.name, container, command, stdio.stdin, stdio.stdout, stdio.stderr, stdio.tty, pod.uid
    )
    return await _start_command_session(server, call, pod, request, stdio)


async def handle_attach(
    server: Server, call: ApiCall, info: RequestInfo, pods: Resource
) -> ApiResponse | StreamResponse:
    """Attach to the main process of a container."""
    fields = parse_qs(call.query, keep_blank_values=True)
    stdio = _parse_stdio_options(fields)
    options = {"kind": "PodAttachOptions", "apiVersion": "v1", **_admission_options(fields, stdio)}
    pod = await _authorize_and_admit(server, call, info, pods, options)
    container = choose_container(pod.document, options["container"])
    stdio = replace(stdio, tty=stdio.tty and _has_terminal(pod.document, container))  # no other can be resized
    if kubelet := find_external_kubelet(server, pod.node):
        _requested_upgrade_protocol(call)
        return await kubelet.run_command(call, f"/attach/{pod.namespace}/{pod.name}/{container}", (), stdio)
    request = AttachRequest(pod.namespace, pod.name, container, stdio.stdin, stdio.stdout, stdio.stderr, pod.uid)
    return await _start_command_session(server, call, pod, request, stdio)


async def handle_port_forward(
    server: Server, call: ApiCall, info: RequestInfo, pods: Resource
) -> ApiResponse | StreamResponse:
    """Forward TCP connections to a Pod's ports."""
    fields = parse_qs(call.query, keep_blank_values=True)
    ports = _parse_ports(fields)
    options = {"kind": "PodPortForwardOptions", "apiVersion": "v1", "ports": ports}
    pod = await _authorize_and_admit(server, call, info, pods, options)
    kind = _requested_upgrade_protocol(call)
    if kubelet := find_external_kubelet(server, pod.node):
        return await kubelet.forward_ports(call, f"/portForward/{pod.namespace}/{pod.name}", ports)

    def open_tunnel(port: int) -> AbstractAsyncContextManager[Any]:
        if not 0 < port <= MAX_PORT:
            raise BusError(f"{port} is not a valid port")
        request = TunnelRequest(pod.namespace, pod.name, port, True, pod.uid)
        return tunnel.open_tunnel(server.kubelets, pod.node, request)

    target = f"{pod.name}, uid {pod.uid}"
    if kind == SPDY:
        chosen = _negotiate_spdy_protocol(call, (PORT_FORWARD,))
        return UpgradeResponse(_spdy_headers(chosen), lambda wire: PortForward(wire, open_tunnel, target).run())
    offered = offered_subprotocols(call)
    if SPDY_TUNNEL_PROTOCOL in offered:
        headers = handshake_response_headers(call, SPDY_TUNNEL_PROTOCOL)
        return UpgradeResponse(
            headers, lambda wire: PortForward(WebSocketByteStream(WebSocket(wire)), open_tunnel, target).run()
        )
    protocol = _negotiate_websocket_protocol(offered, channels.PORT_PROTOCOLS)
    if not ports:
        raise errors.bad_request('query parameter "port" is required')
    headers = handshake_response_headers(call, protocol.name)
    return UpgradeResponse(
        headers, lambda wire: PortChannels(WebSocket(wire), protocol, ports, open_tunnel, target).run()
    )


# Request parsing


def _parse_stdio_options(fields: dict[str, list[str]]) -> StdioOptions:
    stdin, stdout, stderr, tty = (
        is_true(fields.get(name, ["false"])[0]) for name in ("stdin", "stdout", "stderr", "tty")
    )
    stderr = stderr and not tty  # a terminal merges stderr into stdout
    if not (stdin or stdout or stderr):
        raise errors.bad_request("you must specify at least 1 of stdin, stdout, stderr")
    return StdioOptions(stdin, stdout, stderr, tty)


def _has_terminal(pod: dict[str, Any], container: str) -> bool:
    lists = (pod["spec"].get(name) or () for name in ("containers", "initContainers", "ephemeralContainers"))
    return any(each["name"] == container and each.get("tty") for containers in lists for each in containers)


def _admission_options(fields: dict[str, list[str]], stdio: StdioOptions) -> dict[str, Any]:
    return asdict(stdio) | {"container": fields.get("container", [""])[0]}


def _parse_ports(fields: dict[str, list[str]]) -> list[int]:
    texts = [text for value in fields.get("ports", []) + fields.get("port", []) for text in value.split(",") if text]
    if len(texts) > MAX_PORTS:
        raise errors.bad_request(f"at most {MAX_PORTS} ports may be forwarded by one request")
    return [require_port(text) for text in texts]


async def _authorize_and_admit(
    server: Server, call: ApiCall, info: RequestInfo, pods: Resource, options: dict[str, Any]
) -> TargetPod:
    """Authorize and admit an exec, attach or port-forward request, and return its target Pod. Raises ApiError."""
    attrs = authorization_attributes(info)
    if attrs.verb != "create" and features.enabled("AuthorizePodWebsocketUpgradeCreatePermission"):
        attrs = replace(attrs, verb="create")
        await server.authorizer.check(call.identity, attrs)
    if not call.upgrade:
        raise errors.bad_request("Upgrade request required")
    await wait_for_version(server, "")
    entry = server.cache.require(pods, info.namespace, info.name)
    admission = AdmissionAttributes(
        server, call.identity, pods, info.namespace, info.name, info.subresource, operation=CONNECT, options=None,
        annotations=call.annotations, call=call,
    )  # fmt: skip
    await chain.admit_subresource_body(server.hooks, admission, options)
    document = entry.content()
    node = (document.get("spec") or {}).get("nodeName", "")
    if not node:
        raise errors.bad_request(f"pod {info.name} does not have a host assigned")
    return TargetPod(info.name, info.namespace, document["metadata"]["uid"], node, document)


# Protocol negotiation and relaying


async def _start_command_session(
    server: Server, call: ApiCall, pod: TargetPod, request: CommandRequest, stdio: StdioOptions
) -> UpgradeResponse:
    """Negotiate a protocol, and return the response that relays between the client and the kubelet."""
    if _requested_upgrade_protocol(call) == SPDY:
        chosen = _negotiate_spdy_protocol(call, SPDY_COMMAND_PROTOCOLS)
        await _check_command(server, pod, request)
        return UpgradeResponse(_spdy_headers(chosen), partial(_relay_over_spdy, server, pod, request, stdio, chosen))
    protocol = _negotiate_websocket_protocol(offered_subprotocols(call), channels.COMMAND_PROTOCOLS)

    async def relay_over_websocket(wire: UpgradedConnection) -> None:
        client = WebSocketCommandClient(WebSocket(wire), protocol)
        await client.send_ready_message(stdio.first_output_channel)
        await relay_command_streams(client, kubelet, pod.node, pod.name)

    async with AsyncExitStack() as stack:
        kubelet = await _start_command(server, pod, request, stack)
        headers = handshake_response_headers(call, protocol.name)
        return UpgradeResponse(headers, relay_over_websocket, stack.pop_all().aclose)


async def _check_command(server: Server, pod: TargetPod, request: CommandRequest) -> None:
    """Raise the ApiError that `_start_command` would, without starting anything."""
    command = request.command if isinstance(request, ExecStreamRequest) else []
    check = CheckStreamRequest(pod.namespace, pod.name, request.container, command, pod.uid)
    try:
        await server.kubelets.request(pod.node, check)
    except BusError as error:
        raise outcome.kubelet_error(error, pod.node, pod.name) from error


async def _start_command(server: Server, pod: TargetPod, request: CommandRequest, stack: AsyncExitStack) -> Duplex:
    """Return the stream of a command that the kubelet has accepted. `stack` closes it. Raises ApiError."""
    try:
        kubelet = await stack.enter_async_context(server.kubelets.open_duplex_stream(pod.node, request))
        await anext(aiter(kubelet))  # Accepted, or the kubelet's error
    except BusError as error:
        raise outcome.kubelet_error(error, pod.node, pod.name) from error
    return kubelet


async def _relay_over_spdy(
    server: Server,
    pod: TargetPod,
    request: CommandRequest,
    stdio: StdioOptions,
    protocol: str,
    wire: UpgradedConnection,
) -> None:
    """Start the command only when the client has opened its streams, because these decide what is connected."""
    streams, expected = SpdyStreams(), stdio.spdy_streams(protocol)
    session = Session(Role.SERVER, wire, streams.on_stream)
    client = SpdyCommandClient(session, streams, has_status=protocol.startswith("v4"))

    async def relay_when_streams_open() -> None:
        try:
            if not await streams.wait_for_count(len(expected)):
                missing = ", ".join(sorted(expected.difference(streams.found)))
                raise errors.bad_request(f"the client did not open the streams that its URL requests: {missing}")
            # The client may still open more streams. Output without a stream is dropped.
            connected = structs.replace(request, stdin="stdin" in streams.found, stdout=True, stderr=True)
            async with AsyncExitStack() as stack:
                kubelet = await _start_command(server, pod, connected, stack)
                await relay_command_streams(client, kubelet, pod.node, pod.name)
        except errors.ApiError as error:
            if "error" in streams.found:  # client-go takes a session that ends without a Status for a success
                await client.finish(error.status())

    await run_with_spdy_session(session, relay_when_streams_open(), streams.stop_waiting)


def _requested_upgrade_protocol(call: ApiCall) -> str:
    """Return the requested upgrade protocol. Raises ApiError if it is unsupported or the handshake is invalid."""
    kind = call.upgrade.lower()
    if kind == WEBSOCKET:
        check_handshake(call)
    elif kind != SPDY:
        raise errors.bad_request(f"cannot upgrade to {call.upgrade}: only websocket and SPDY/3.1 are supported")
    return kind


def _negotiate_websocket_protocol(offered: list[str], known: tuple[channels.Protocol, ...]) -> channels.Protocol:
    chosen = channels.choose_protocol(offered, known)
    if chosen is None:
        names = ", ".join(protocol.name for protocol in known if protocol.name)
        raise errors.ApiError(
            403, "Forbidden", f"unable to upgrade: subprotocols {offered} are not supported; use one of {names}"
        )
    return chosen


def _negotiate_spdy_protocol(call: ApiCall, known: tuple[str, ...]) -> str:
    """Return the first supported streaming protocol that an SPDY client offers. No offer selects the oldest."""
    offered = [name.strip() for name in call.header(STREAM_PROTOCOL).split(",") if name.strip()]
    chosen = next((name for name in offered or known[-1:] if name in known), None)
    if chosen is None:
        message = (
            f"unable to upgrade: unable to negotiate protocol: client supports {offered}, server accepts {list(known)}"
        )
        raise errors.ApiError(403, "Forbidden", message)
    return chosen


def _spdy_headers(protocol: str) -> dict[str, str]:
    return {"Upgrade": "SPDY/3.1", "Connection": "Upgrade", "X-Stream-Protocol-Version": protocol}
