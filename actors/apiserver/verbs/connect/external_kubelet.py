"""The HTTPS client for a kubelet that is not on the bus, such as the upstream kubelet.

The API server connects to the address and port in the Node's status, and authenticates with its kubelet client
certificate. As in Kubernetes, it verifies the kubelet's certificate only if a CA is configured, because a kubelet signs
its own certificate by default.

Upgraded connections are passed through. Container runtimes may lack the two WebSocket protocols that kubectl prefers,
so these are translated to SPDY.
"""

import asyncio
import json
from collections.abc import AsyncGenerator, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from typing import Any
from urllib.parse import urlencode

from kubus.actors.apiserver.http.client.certificates import InvalidCaBundleError
from kubus.actors.apiserver.http.client.trust import TlsContext, TlsSettings, tls_context
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse, UpgradeResponse
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.verbs.connect import channels
from kubus.actors.apiserver.verbs.connect.command import WebSocketCommandClient
from kubus.actors.apiserver.verbs.connect.exchange import (
    HeaderList,
    HttpExchange,
    copy_bidirectionally,
    encode_request_head,
)
from kubus.actors.apiserver.verbs.connect.pipe import Pipe, PipeError, TcpPipe, TlsPipe
from kubus.actors.apiserver.verbs.connect.proxied_response import proxied_response
from kubus.actors.apiserver.verbs.connect.stream_options import (
    PORT_FORWARD,
    SPDY_COMMAND_PROTOCOLS,
    SPDY_TUNNEL_PROTOCOL,
    STREAM_PROTOCOL,
    StdioOptions,
)
from kubus.actors.apiserver.verbs.connect.target import kubelet_address
from kubus.actors.apiserver.verbs.connect.upgraded_connection import (
    UpgradedConnection,
    cancel_and_wait,
    run_with_spdy_session,
)
from kubus.actors.apiserver.verbs.connect.websocket import (
    WebSocket,
    WebSocketByteStream,
    handshake_response_headers,
    offered_subprotocols,
)
from kubus.actors.kubelet.messages import Input, InputEnd, LogsRequest, Resize
from kubus.api import errors
from kubus.api.spdy.connection import Role
from kubus.api.spdy.session import Session, SessionEnded, SpdyStream
from kubus.runtime.user_files.files import UserFileError, read_bytes

CLIENT_CERTIFICATE = "apiserver-kubelet-client"  # in DATA/pki
RESPONSE_TIMEOUT_S = 600.0  # for the response headers; a kubelet may delay them until a container logs something
MAX_ERROR_BYTES = 16 * 1024  # of an error response, and of the Status of a command
TRANSLATED_COMMAND_PROTOCOL = "v5.channel.k8s.io"


class ExternalKubelet:
    """A client for one request to a Node's kubelet. Its methods raise ApiError."""

    def __init__(self, server: Server, node: str) -> None:
        self._server = server
        self._address, self._port = kubelet_address(server, node)
        self._host = f"[{self._address}]:{self._port}" if ":" in self._address else f"{self._address}:{self._port}"

    async def logs(self, request: LogsRequest) -> AsyncGenerator[bytes]:
        """Yield a container's log. The first chunk is empty, so that a client gets the response headers at once."""
        options = {
            "follow": request.follow and "true",
            "previous": request.previous and "true",
            "timestamps": request.timestamps and "true",
            "tailLines": request.tail_lines is not None and str(request.tail_lines),
            "sinceSeconds": request.since_seconds,
            "sinceTime": request.since_time,
            "limitBytes": request.limit_bytes,
            "stream": request.stream_name != "All" and request.stream_name,
        }
        query = urlencode({name: value for name, value in options.items() if value})
        path = f"/containerLogs/{request.namespace}/{request.pod}/{request.container}?{query}"
        exchange, _, stack = await self._send_request("GET", path, [], expected=200)
        async with stack:
            yield b""
            try:
                async for chunk in exchange.body():
                    yield chunk
            except PipeError as error:
                raise errors.unavailable(f"error reading the log from {self._host}: {error}") from error

    async def forward(self, call: ApiCall, path: str) -> ApiResponse | StreamResponse:
        """Proxy a request to the kubelet, without the client's credentials, and return the kubelet's response."""
        headers = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in call.others]
        headers += [pair for pair in (("accept", call.accept), ("content-type", call.content_type)) if pair[1]]
        exchange, pipe, stack = await self._send_request(call.method, path, headers, call.upgrade, call.body)
        return await proxied_response(exchange, pipe, stack)

    async def run_command(
        self, call: ApiCall, path: str, command: Sequence[str], stdio: StdioOptions
    ) -> ApiResponse | StreamResponse:
        """Start an exec or attach session."""
        streams = {"input": stdio.stdin, "output": stdio.stdout, "error": stdio.stderr, "tty": stdio.tty}
        query = [("command", word) for word in command] + [(name, "1") for name, wanted in streams.items() if wanted]
        path = f"{path}?{urlencode(query)}"
        if TRANSLATED_COMMAND_PROTOCOL not in offered_subprotocols(call):
            return await self.forward(call, path)
        protocol = channels.choose_protocol([TRANSLATED_COMMAND_PROTOCOL], channels.COMMAND_PROTOCOLS)
        assert protocol is not None
        headers = handshake_response_headers(call, protocol.name)
        exchange, pipe, stack = await self._upgrade_to_spdy(path, SPDY_COMMAND_PROTOCOLS[0])

        async def translate_to_spdy(wire: UpgradedConnection) -> None:
            session = Session(Role.CLIENT, _SpdyTransport(pipe, exchange.early))
            client = WebSocketCommandClient(WebSocket(wire), protocol)
            await run_with_spdy_session(session, _relay_command(client, session, stdio), lambda: None)

        return UpgradeResponse(headers, translate_to_spdy, stack.aclose)

    async def forward_ports(self, call: ApiCall, path: str, ports: Sequence[int]) -> ApiResponse | StreamResponse:
        if SPDY_TUNNEL_PROTOCOL not in offered_subprotocols(call):
            return await self.forward(call, f"{path}?{urlencode([('port', port) for port in ports])}")
        headers = handshake_response_headers(call, SPDY_TUNNEL_PROTOCOL)
        exchange, pipe, stack = await self._upgrade_to_spdy(path, PORT_FORWARD)
        return UpgradeResponse(
            headers,
            lambda wire: copy_bidirectionally(WebSocketByteStream(WebSocket(wire)), pipe, exchange.early),
            stack.aclose,
        )

    async def _upgrade_to_spdy(self, path: str, protocol: str) -> tuple[HttpExchange, Pipe, AsyncExitStack]:
        return await self._send_request("POST", path, [(STREAM_PROTOCOL, protocol)], "SPDY/3.1", expected=101)

    async def _send_request(
        self, method: str, path: str, headers: HeaderList, upgrade: str = "", body: bytes = b"", expected: int = 0
    ) -> tuple[HttpExchange, Pipe, AsyncExitStack]:
        """Send a request to the kubelet and read the response headers. The returned exit stack owns the connection."""
        tls = self._tls_context()
        async with AsyncExitStack() as stack:
            try:
                async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                    pipe = TlsPipe(await TcpPipe.open(self._address, self._port), self._address, tls)
                    stack.callback(pipe.close)
                    await pipe.handshake()
                    exchange = HttpExchange(pipe, method, may_upgrade=bool(upgrade))
                    head = encode_request_head(method, path, self._host, headers, len(body), upgrade)
                    await exchange.send_request(head, body)
                    if expected and exchange.status != expected:
                        raise await _response_error(exchange)
            except TimeoutError:
                raise errors.timeout(f"the kubelet at {self._host} did not respond in time") from None
            except PipeError as error:
                raise errors.unavailable(f"error dialing the kubelet at {self._host}: {error}") from error
            return exchange, pipe, stack.pop_all()

    def _tls_context(self) -> TlsContext:
        """Return a TLS context from the current certificate files, so that a renewal takes effect at once."""
        data_dir = self._server.data_dir
        authority = self._server.config.apiserver.kubelet_certificate_authority or ""
        own = data_dir / "pki" / CLIENT_CERTIFICATE
        try:
            bundle = read_bytes(data_dir / authority) if authority else b""
            if authority and not bundle:  # an empty bundle would select the system's CAs
                raise InvalidCaBundleError(f"{data_dir / authority} is empty")
            certificate, key = own.with_suffix(".crt").read_bytes(), own.with_suffix(".key").read_bytes()
            return tls_context(TlsSettings(bundle, certificate, key, is_insecure=not authority))
        except (OSError, UserFileError, InvalidCaBundleError) as error:
            raise errors.internal(f"cannot load the certificates for connections to kubelets: {error}") from error


async def _response_error(exchange: HttpExchange) -> errors.ApiError:
    """Convert a kubelet's error response to an ApiError. Statuses other than 400 and 404 become internal errors."""
    message = (await exchange.read_body_start(MAX_ERROR_BYTES)).decode(errors="replace").strip()
    if exchange.status == 400:
        return errors.bad_request(message)
    if exchange.status == 404:
        return errors.ApiError(404, "NotFound", message)
    return errors.internal(f"the kubelet responded with status {exchange.status}: {message}")


class _SpdyTransport:
    """An adapter that runs SPDY over a kubelet connection. `early` is data already read after the HTTP headers."""

    def __init__(self, pipe: Pipe, early: bytes) -> None:
        self._pipe = pipe
        self._early = early

    async def read(self) -> bytes:
        early, self._early = self._early, b""
        try:
            return early or await self._pipe.read()
        except PipeError as error:
            raise SessionEnded(str(error)) from error

    async def write(self, data: bytes) -> None:
        try:
            await self._pipe.write(data)
        except PipeError as error:
            raise SessionEnded(str(error)) from error


async def _relay_command(client: WebSocketCommandClient, session: Session, stdio: StdioOptions) -> None:
    """Relay a command's streams until it exits or the client disconnects."""
    streams = {kind: await session.open({"streamtype": kind}) for kind in sorted(stdio.spdy_streams())}
    await client.send_ready_message(stdio.first_output_channel)
    feeding = asyncio.ensure_future(_copy_input(client, streams))
    outputs = [_copy_output(client, streams[kind], kind == "stderr") for kind in streams.keys() & {"stdout", "stderr"}]
    status = asyncio.ensure_future(_read_status(streams["error"]))
    running: list[asyncio.Future[Any]] = [status, *(asyncio.ensure_future(job) for job in outputs)]
    exited = asyncio.ensure_future(asyncio.wait(running))
    try:
        await asyncio.wait([feeding, exited], return_when=asyncio.FIRST_COMPLETED)
    finally:
        has_exited = exited.done()
        await cancel_and_wait(feeding, exited, *running)
    for task in (*running, feeding):
        if not task.cancelled():
            task.result()  # raises the task's exception
    if has_exited:
        await client.finish(status.result())


async def _copy_input(client: WebSocketCommandClient, streams: dict[str, SpdyStream]) -> None:
    async with aclosing(client.inputs()) as items:
        async for item in items:
            with suppress(SessionEnded):  # the command has exited, and its output is still being delivered
                match item:
                    case Input(data) if "stdin" in streams:
                        await streams["stdin"].write(data)
                    case InputEnd() if "stdin" in streams:
                        await streams["stdin"].end()
                    case Resize(width, height) if "resize" in streams:
                        await streams["resize"].write(json.dumps({"Width": width, "Height": height}).encode())


async def _copy_output(client: WebSocketCommandClient, stream: SpdyStream, is_stderr: bool) -> None:
    while data := await stream.read():
        await client.send_output(data, is_stderr)


async def _read_status(stream: SpdyStream) -> dict[str, Any]:
    """Return the command's Status, or a failure if the kubelet did not send one."""
    text = b""
    while data := await stream.read():
        text = (text + data)[:MAX_ERROR_BYTES]
    with suppress(ValueError, RecursionError):
        if isinstance(status := json.loads(text), dict):
            return status
    return errors.internal("the kubelet closed the stream without reporting the command's exit status").status()
