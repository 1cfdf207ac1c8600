"""Authenticates HTTPS requests, passes them to the handler, and writes the responses.

A bearer token takes precedence, including one in the WebSocket subprotocols. Without a token, the client certificate is
used, and without either the request is anonymous. An invalid token gets 401 even if the certificate is valid.
"""

import asyncio
import struct
from collections.abc import AsyncIterator
from itertools import count
from typing import Any

from isal import isal_zlib

from kubus.actors.apiserver.authentication.bearer import BearerTokenAuthenticator, extract_websocket_token
from kubus.actors.apiserver.authentication.impersonation import impersonate
from kubus.actors.apiserver.authentication.joined_nodes import JoinedNodes
from kubus.actors.apiserver.authorization.authorizer import Authorizer, authorization_attributes
from kubus.actors.apiserver.flowcontrol.limits import RETRY_AFTER_S, ReleaseFunction
from kubus.actors.apiserver.http.connection import Connection
from kubus.actors.apiserver.http.open_streams import OpenStreams
from kubus.actors.apiserver.http.request import Request
from kubus.actors.apiserver.request.call import (
    ANONYMOUS,
    MAX_BODY_BYTES,
    ApiCall,
    ApiResponse,
    Identity,
    LargeResponse,
    StreamResponse,
    UpgradeResponse,
)
from kubus.actors.apiserver.request.handler import RequestHandler
from kubus.actors.apiserver.request.request_info import parse_request_info
from kubus.actors.apiserver.resources.prepare import new_uid
from kubus.actors.apiserver.verbs.connect.upgraded_connection import ConnectionClosedError
from kubus.api import errors

MIN_GZIP_BYTES = 128 << 10  # larger responses are compressed, as in Kubernetes
GZIP_LEVEL = 1
_GZIP_FORMAT = 16 + isal_zlib.MAX_WBITS
_GZIP_START = b"\x1f\x8b\x08\0\0\0\0\0\0\xff"  # a header without optional fields (RFC 1952)
_LAST_DEFLATE_BLOCK = b"\x03\0"
GZIP_HEADERS = b"content-encoding: gzip\r\nvary: accept-encoding\r\n"


def should_compress(request: Request, response: ApiResponse) -> bool:
    """Return whether a response is large and not yet encoded, and the client accepts gzip.

    The gzip level is 1, as in Kubernetes, because higher levels cost several times more CPU for little gain.
    Compression runs in a thread. A long list is compressed in chunks, so it is never fully in memory.
    """
    return (
        response.size_bytes > MIN_GZIP_BYTES
        and request.method != "HEAD"
        and _accepts_gzip(request)
        and not any(name.lower() == "content-encoding" for name in response.headers)
    )


_ZERO_WEIGHTS = (b"q=0", b"q=0.", b"q=0.0", b"q=0.00", b"q=0.000")  # all spellings of a zero quality value


def _accepts_gzip(request: Request) -> bool:
    for name, value in request.others:
        if name == b"accept-encoding":
            for choice in value.lower().split(b","):
                coding, _, weight = choice.partition(b";")
                if coding.strip() == b"gzip" and weight.replace(b" ", b"") not in _ZERO_WEIGHTS:
                    return True
    return False


async def compress_response(response: ApiResponse) -> ApiResponse:
    body = await asyncio.to_thread(isal_zlib.compress, response.body, GZIP_LEVEL, _GZIP_FORMAT)
    return ApiResponse(response.status, body, response.content_type, response.headers, response.warnings)


async def compress_chunks(response: LargeResponse) -> AsyncIterator[bytes]:
    """Yield the compressed body of a long response in chunks, some of which may be empty."""
    compressor = isal_zlib.compressobj(GZIP_LEVEL, isal_zlib.DEFLATED, _GZIP_FORMAT)
    for piece in response.pieces():
        yield await asyncio.to_thread(compressor.compress, piece)
    yield compressor.flush()


async def compress_stream(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Yield a gzip stream in which a client can decode each chunk as soon as it arrives."""
    checksum = size_bytes = 0
    yield _GZIP_START
    async for chunk in chunks:
        checksum, size_bytes = isal_zlib.crc32(chunk, checksum), size_bytes + len(chunk)
        yield await asyncio.to_thread(_deflate, chunk) if len(chunk) > MIN_GZIP_BYTES else _deflate(chunk)
    yield _LAST_DEFLATE_BLOCK + struct.pack("<II", checksum, size_bytes & 0xFFFFFFFF)


def _deflate(chunk: bytes) -> bytes:
    """Each chunk has its own compressor, so that an idle watch does not hold the 256 KiB of its state."""
    compressor = isal_zlib.compressobj(GZIP_LEVEL, isal_zlib.DEFLATED, -isal_zlib.MAX_WBITS)
    return compressor.compress(chunk) + compressor.flush(isal_zlib.Z_SYNC_FLUSH)


MAX_AUDIT_ID_CHARS = 64  # a longer client-supplied Audit-ID is ignored, so that it cannot fill the log
MAX_WARNINGS = 20  # Warning headers per response; more could exceed the client's header limit


class HttpDispatcher:
    def __init__(
        self,
        handler: RequestHandler,
        authorizer: Authorizer,
        bearer: BearerTokenAuthenticator,
        log: Any,
        nodes: JoinedNodes | None = None,
    ) -> None:
        """Create the dispatcher. It uses `nodes` to reject the client certificates of removed nodes."""
        self._handler = handler
        self._authorizer = authorizer
        self._bearer = bearer
        self._log = log
        self._nodes = nodes
        self.request_count = 0
        self.user_request_count = 0  # without those of components, ServiceAccounts and anonymous clients
        self.streams = OpenStreams()
        drawn = new_uid()  # one UID plus a counter, which is faster than a new UID per request
        self._audit_prefix, self._audit_numbers = drawn[:-12], count(int(drawn[-12:], 16) >> 1)

    async def serve(self, connection: Connection, request: Request) -> None:
        """Handle one request and write its response to the connection."""
        response: ApiResponse | StreamResponse
        self.request_count += 1
        call = _to_api_call(request)
        call.audit_id = _client_audit_id(request) or f"{self._audit_prefix}{next(self._audit_numbers):012x}"
        call.source = connection.source
        call.task = connection.worker
        try:
            if request.upgrades and not request.authorization:
                request.authorization, call.others = extract_websocket_token(request.others)
            identity = self._authenticate(connection, request.authorization)
            if identity is None:
                identity = await self._authenticate_with_key_refresh(connection.token or "")
            self.user_request_count += not identity.user.startswith("system:")
            if not connection.is_authenticated and identity is not ANONYMOUS:
                connection.mark_authenticated()
            await self._set_identity_and_check_request(call, identity, request)
        except errors.ApiError as error:
            response = self._handler.reject_request(call, error)
        else:
            response = await self._handler.handle(call)
        if isinstance(response, ApiResponse):
            if self._handler.stopping:
                connection.closing = True
            head = b"audit-id: %b\r\n%b%b" % (
                call.audit_id.encode("latin-1"),
                call.response_headers,
                _encode_response_headers(response),
            )
            if response.size_bytes > MIN_GZIP_BYTES and should_compress(request, response):
                await self._write_compressed(connection, response, head + GZIP_HEADERS)
            elif isinstance(response, LargeResponse) and request.method != "HEAD":
                await connection.write_large_response(response, head)
            else:
                connection.write_response(response, head, is_head=request.method == "HEAD")
        elif isinstance(response, UpgradeResponse):
            with self.streams.track(connection.source, connection.source_port):
                await self._run_upgraded_protocol(connection, response)
        else:
            head = b"audit-id: %b\r\n%b%b" % (
                call.audit_id.encode("latin-1"),
                _encode_response_headers(response),
                call.response_headers,
            )
            with self.streams.track(connection.source, connection.source_port):
                await self._write_stream(
                    connection, response, head, response.is_compressible and _accepts_gzip(request)
                )

    async def preauthorize(self, connection: Connection, request: Request) -> bool:
        """Return whether the request is authorized based on its headers. `serve` reports any error later."""
        call = _to_api_call(request)
        try:
            if request.upgrades and not request.authorization:
                request.authorization, call.others = extract_websocket_token(request.others)
            identity = self._authenticate(connection, request.authorization)
            if identity is None:
                identity = await self._authenticate_with_key_refresh(connection.token or "")
            await self._set_identity_and_check_request(call, identity, request)
            request.user = call.identity.user
            return await self._handler.preauthorize(call)
        except errors.ApiError:
            return False

    async def reserve_body_memory(self, request: Request, size_bytes: int) -> ReleaseFunction:
        """Wait until memory is reserved for the body of an authorized request."""
        return await self._handler.memory.bodies.reserve(request.user, size_bytes)

    def report_error(self, error: BaseException) -> None:
        """Log an internal error that closed a connection."""
        self._log.error("a connection failed", error=repr(error), exc_info=error)

    async def _set_identity_and_check_request(self, call: ApiCall, identity: Identity, request: Request) -> None:
        """Set the user of a request, applying impersonation. Raises ApiError if the request is denied or invalid."""
        call.identity = identity
        if request.impersonation:
            try:
                attributes = authorization_attributes(parse_request_info(call.method, call.raw_path, call.query))
            except ValueError as error:
                raise errors.bad_request(f"the query string is invalid: {error}") from error
            call.identity, call.impersonation_constraint = await impersonate(
                self._authorizer, identity, request.impersonation, attributes
            )
            call.impersonator = identity
        if request.has_body_memory_timed_out:
            raise errors.too_many_requests("too many large requests, please try again later", RETRY_AFTER_S)
        if request.body is None:
            raise errors.too_large(f"limit is {MAX_BODY_BYTES} bytes")
        if not call.raw_path.startswith("/"):
            raise errors.bad_request("the request's target must be a path")

    def _authenticate(self, connection: Connection, authorization: bytes) -> Identity | None:
        """Return the client's identity, or None if its token cannot be verified locally.

        Raises ApiError for the certificate of a removed node.
        """
        if authorization != connection.authorization:
            connection.authorization, connection.token = authorization, _parse_bearer_token(authorization)
        if connection.token is None:
            return self._certificate_identity(connection)
        return self._bearer.authenticate(connection.token)

    def _certificate_identity(self, connection: Connection) -> Identity:
        """Return the client certificate's identity. Raises ApiError (Unauthorized) if its node was removed."""
        identity, nodes = connection.identity or ANONYMOUS, self._nodes
        if nodes is not None and any(
            nodes.is_revoked(node, connection.certificate_issued_s) for node in identity.nodes
        ):
            raise errors.unauthorized()
        return identity

    async def _authenticate_with_key_refresh(self, token: str) -> Identity:
        """Authenticate a token after refreshing the OIDC keys. Raises ApiError (Unauthorized) if it is invalid."""
        found = await self._bearer.authenticate_with_key_refresh(token)
        if found is None:
            raise errors.unauthorized()
        return found

    async def _write_compressed(self, connection: Connection, response: ApiResponse, head: bytes) -> None:
        """Write a gzip-compressed response. A long response is streamed, because its compressed length is unknown."""
        if not isinstance(response, LargeResponse):
            connection.write_response(await compress_response(response), head, is_head=False)
            return
        whole = False
        try:
            connection.begin_stream(response.status, response.content_type, head)
            async for piece in compress_chunks(response):
                await connection.write_chunk(piece)
                if connection.is_disconnected:
                    return
            whole = True
        finally:
            connection.end_stream(whole=whole)

    async def _run_upgraded_protocol(self, connection: Connection, response: UpgradeResponse) -> None:
        """Hand the connection to the upgraded protocol, and close it when that finishes."""
        try:
            await response.run(connection.switch_protocols(_encode_response_headers(response)))
        except ConnectionClosedError:
            return
        except asyncio.CancelledError:
            if not connection.is_disconnected:
                raise
        finally:
            await response.close()

    async def _write_stream(
        self, connection: Connection, response: StreamResponse, head: bytes, compresses: bool
    ) -> None:
        if response.allows_pauses:
            connection.allow_pauses()
        whole = False
        try:
            head += GZIP_HEADERS if compresses else b""
            connection.begin_stream(response.status, response.content_type, head, response.size_bytes)
            if response.push_to is not None and not compresses:
                response.push_to(connection.push_chunk)
            async for chunk in compress_stream(response.chunks) if compresses else response.chunks:
                await connection.write_chunk(chunk)
                if connection.is_disconnected:
                    return
            whole = True
        except errors.ApiError as error:
            self._log.info("streaming response failed", error=error.message)  # too late to send a Status
        except asyncio.CancelledError:
            if not connection.is_disconnected:
                raise
        finally:
            try:
                await response.close()
            finally:
                connection.end_stream(whole=whole)


def _to_api_call(request: Request) -> ApiCall:
    """Convert an HTTP request to an ApiCall with the anonymous identity."""
    path, _, query = request.url.partition(b"?")
    return ApiCall(
        ANONYMOUS,
        request.method,
        path.decode("latin-1"),
        query.decode("latin-1"),
        content_type=request.content_type,
        accept=request.accept,
        body=request.body or b"",
        user_agent=request.user_agent,
        upgrade=_upgrade_header(request) if request.upgrades else "",
        others=request.others,
    )


def _client_audit_id(request: Request) -> str:
    """Return the Audit-ID that the client supplied, or ""."""
    for name, value in request.others:
        if name == b"audit-id" and len(value) <= MAX_AUDIT_ID_CHARS:
            return value.decode("latin-1")
    return ""


def _upgrade_header(request: Request) -> str:
    return next((value.decode("latin-1").strip() for name, value in request.others if name == b"upgrade"), "")


def _encode_response_headers(response: ApiResponse | StreamResponse) -> bytes:
    warnings = response.warnings if isinstance(response, ApiResponse) else None
    if not response.headers and not warnings:
        return b""
    lines = [f"{name.lower()}: {value}\r\n".encode("latin-1") for name, value in response.headers.items()]
    lines += [b"warning: " + _format_warning_header(text) + b"\r\n" for text in (warnings or ())[:MAX_WARNINGS]]
    return b"".join(lines)


def _parse_bearer_token(authorization: bytes) -> str | None:
    """Return the bearer token in an Authorization header, or None if the header has another scheme or is empty."""
    return authorization[7:].strip().decode("latin-1") if authorization[:7].lower() == b"bearer " else None


def _format_warning_header(text: str) -> bytes:
    """Return a Warning header value with code 299, which kubectl prints."""
    quoted = text.replace("\\", "\\\\").replace('"', '\\"')
    printable = "".join(c if c.isprintable() else " " for c in quoted)
    return f'299 - "{printable}"'.encode()
