"""The HTTPS server for the metrics of the scheduler and the controller manager.

As in Kubernetes, anonymous clients may call the health endpoints, and any other path requires permission for that
non-resource URL. The server presents the API server's certificate, which covers the addresses of the control plane.
"""

import asyncio
import socket
from pathlib import Path
from typing import Any

from kubus.api.client import ApiClient
from kubus.api.client.delegated_auth import DelegatedAuth, ReviewFailedError, User, user_from_certificate
from kubus.api.monitoring.targets import HEALTH_PATHS
from kubus.api.monitoring.zpages import ZPages
from kubus.runtime.clock import Clock
from kubus.runtime.http_server import (
    MalformedRequestError,
    PathHandler,
    Request,
    Response,
    build_response_bytes,
    encode_response,
)
from kubus.runtime.https_server import FIRST_REQUEST_TIMEOUT_S, BaseHttpsServer
from kubus.runtime.stream_writes import send
from kubus.runtime.tls import ReloadingContext


class SecureMetricsServer(BaseHttpsServer):
    """A server that responds to one request on each connection."""

    def __init__(
        self,
        listener: socket.socket,
        pki: Path,
        api: ApiClient,
        handler: PathHandler,
        clock: Clock,
        log: Any,
        zpages: ZPages | None = None,
    ) -> None:
        tls = ReloadingContext(pki / "apiserver.crt", pki / "apiserver.key", pki / "ca.crt")
        super().__init__(listener, tls, log)
        self._auth, self._handler, self._zpages = DelegatedAuth(api, clock), handler, zpages

    async def serve_requests(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        by_certificate = user_from_certificate(writer.get_extra_info("ssl_object").getpeercert())
        async with asyncio.timeout(FIRST_REQUEST_TIMEOUT_S):
            await send(writer, await self._respond(await reader.readuntil(b"\r\n\r\n"), by_certificate))

    async def _respond(self, head: bytes, by_certificate: User | None) -> bytes:
        try:
            request = Request(head)
        except MalformedRequestError:
            return encode_response(Response(400, b"Bad Request"))
        if request.path not in HEALTH_PATHS:
            if refusal := await self._check_access(request, by_certificate):
                return encode_response(refusal, request.method != "HEAD")
            self.mark_authorized()
        page = self._zpages.respond(request.path, request.headers.get("accept", "")) if self._zpages else None
        return build_response_bytes(lambda path: page or self._handler(path), request)

    async def _check_access(self, request: Request, by_certificate: User | None) -> Response | None:
        """Return an error response if authentication or authorization fails, or else None."""
        try:
            user = await self._auth.authenticate(by_certificate, request.headers.get("authorization", ""))
            if user is None:
                return Response(401, b"Unauthorized")
            if await self._auth.authorize(user, "nonResourceAttributes", verb="get", path=request.path):
                return None
        except ReviewFailedError as error:
            return Response(500, f"Authorization error: {error}".encode())
        return Response(403, f'forbidden: User "{user.name}" cannot get path "{request.path}"'.encode())
