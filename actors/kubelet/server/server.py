"""The kubelet's HTTPS server, which authorizes each request and limits its size and time."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from kubus.actors.kubelet.messages import NodeReply
from kubus.actors.kubelet.server.access import AccessControl, authorization_verb, subresources_for_path
from kubus.actors.kubelet.server.handlers import HttpHandlers, text_response
from kubus.actors.kubelet.server.port import serving_cert_paths
from kubus.api.client.delegated_auth import ReviewFailedError, User, user_from_certificate
from kubus.api.integers import parse_digits
from kubus.runtime.http_server import MalformedRequestError, Request, encode_chunk, encode_response_head
from kubus.runtime.https_server import FIRST_REQUEST_TIMEOUT_S, BaseHttpsServer
from kubus.runtime.stream_writes import send, write
from kubus.runtime.tls import ReloadingContext

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

IDLE_TIMEOUT_S = 90.0  # keeps connections open for scrape intervals of up to a minute
WRITE_TIMEOUT_S = 60.0  # the write timeout
MAX_FORM_BYTES = 32 << 10


def load_tls_context(pki: Path) -> ReloadingContext:
    """Return the TLS context with the kubelet's certificate and the cluster CA. Raises `OSError` or `SSLError`."""
    return ReloadingContext(*serving_cert_paths(pki), pki / "ca.crt")


class HttpsServer(BaseHttpsServer):
    def __init__(
        self,
        listener: socket.socket,
        pki: Path,
        access: AccessControl,
        handlers: HttpHandlers,
        log: FilteringBoundLogger,
    ):
        super().__init__(listener, load_tls_context(pki), log)
        self._access, self._handlers = access, handlers

    async def serve_requests(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        tls = writer.get_extra_info("ssl_object")
        by_certificate = user_from_certificate(tls.getpeercert())
        keep_alive, is_known = True, False
        while keep_alive:
            async with asyncio.timeout(IDLE_TIMEOUT_S if is_known else FIRST_REQUEST_TIMEOUT_S):
                head = await reader.readuntil(b"\r\n\r\n")
            try:
                request = Request(head)
            except MalformedRequestError:
                await _write_response(writer, None, text_response(400, "400 Bad Request"), keep_alive=False)
                return
            denial = await self._check_access(request, by_certificate)
            if denial is not None:
                await _write_response(writer, request, denial, keep_alive=False)
                return
            self.mark_authorized()
            is_known, keep_alive = True, request.keep_alive and request.may_chunk
            if not await _read_form(reader, request):
                await _write_response(writer, request, text_response(413, "request body too large"), keep_alive=False)
                return
            if request.upgrades:
                await self._serve_upgrade(request, reader, writer)
                return
            response = await self._handlers.handle_request(request)
            if isinstance(response, NodeReply):
                await _write_response(writer, request, response, keep_alive)
            else:
                await _write_stream(writer, request, response, keep_alive)

    async def _serve_upgrade(
        self, request: Request, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Upgrade the connection to a WebSocket for exec or attach."""
        from kubus.actors.kubelet.server import terminals

        outputs = None
        terminal = terminals.ChannelWebSocket(reader, writer)
        wanted, reason = terminals.parse_stream_request(request), terminals.upgrade_error(request)
        if wanted is not None and not reason:
            outputs = await self._handlers.start_exec_or_attach(wanted, terminal.inputs())
        if not isinstance(outputs, AsyncIterator):
            await _write_response(
                writer,
                request,
                outputs or text_response(400, reason or "only /exec and /attach support upgrades"),
                keep_alive=False,
            )
            return
        write(writer, terminals.upgrade_response(request))
        async with _cancel_on_disconnect(writer):
            await terminals.forward_output(terminal, outputs)

    async def _check_access(self, request: Request, by_certificate: User | None) -> NodeReply | None:
        """Return an error response if authentication or authorization fails, or else None."""
        try:
            user = await self._access.authenticate(by_certificate, request.headers.get("authorization", ""))
            if user is None:
                return text_response(401, "Unauthorized")
            if await self._access.is_authorized(user, request.method, request.path):
                return None
        except ReviewFailedError as error:
            return text_response(500, f"Authorization error: {error}")
        attributes = f"verb={authorization_verb(request.method, request.path)}, resource=nodes"
        return text_response(
            403, f"Forbidden (user={user.name}, {attributes}, subresource(s)={subresources_for_path(request.path)})"
        )


async def _read_form(reader: asyncio.StreamReader, request: Request) -> bool:
    """Read the request body as a form. Return False if it is chunked, too large or has an invalid length."""
    length = parse_digits(request.headers.get("content-length", "0"))
    if "transfer-encoding" in request.headers or length is None or length > MAX_FORM_BYTES:
        return False
    if length:
        async with asyncio.timeout(FIRST_REQUEST_TIMEOUT_S):
            request.add_form(await reader.readexactly(length))
    return True


async def _write_response(
    writer: asyncio.StreamWriter, request: Request | None, response: NodeReply, keep_alive: bool
) -> None:
    headers = {"Content-Type": response.content_type, "Content-Length": str(len(response.body))}
    headers |= {} if keep_alive else {"Connection": "close"}
    body = b"" if request is not None and request.method == "HEAD" else response.body
    async with asyncio.timeout(WRITE_TIMEOUT_S):
        await send(writer, encode_response_head(response.status, headers) + body)


async def _write_stream(
    writer: asyncio.StreamWriter, request: Request, chunks: AsyncIterator[bytes], keep_alive: bool
) -> None:
    """Stream a response body. There is no write timeout, because a client that follows a log can pause."""
    headers = {"Content-Type": "text/plain"}
    headers |= {"Transfer-Encoding": "chunked"} if request.may_chunk else {}
    headers |= {} if keep_alive else {"Connection": "close"}
    write(writer, encode_response_head(200, headers))
    async with _cancel_on_disconnect(writer), aclosing(cast(Any, chunks)) as items:
        async for data in items:
            if data:
                await send(writer, encode_chunk(data) if request.may_chunk else data)
    if request.may_chunk:
        await send(writer, encode_chunk(b""))


@asynccontextmanager
async def _cancel_on_disconnect(writer: asyncio.StreamWriter) -> AsyncIterator[None]:
    """Cancel the current task when the client disconnects, which an idle stream would otherwise not notice."""
    task = cast("asyncio.Task[None]", asyncio.current_task())
    watch = asyncio.ensure_future(writer.wait_closed())

    def on_connection_lost(watch: asyncio.Future[None]) -> None:
        if not watch.cancelled():
            watch.exception()  # marks the exception as retrieved
            task.cancel()

    watch.add_done_callback(on_connection_lost)
    try:
        yield
    finally:
        watch.remove_done_callback(on_connection_lost)
        watch.cancel()
