"""Proxies requests to one extension API server.

The API server authenticates with the front proxy client certificate and passes the user in the X-Remote-User,
X-Remote-Group, X-Remote-Uid and X-Remote-Extra-KEY headers. Such headers from the client are dropped. The server
certificate must be valid for NAME.NAMESPACE.svc and is verified against the APIService's caBundle.
"""

import asyncio
import base64
from contextlib import AsyncExitStack
from pathlib import Path
from urllib.parse import quote

from kubus.actors.apiserver.admission.webhooks.addresses import NoEndpointError, choose_endpoint_address
from kubus.actors.apiserver.admission.webhooks.configuration import ServiceReference
from kubus.actors.apiserver.http.client.certificates import InvalidCaBundleError
from kubus.actors.apiserver.http.client.trust import TlsContext, TlsSettings, tls_context
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, Identity, StreamResponse
from kubus.actors.apiserver.request.dependencies import Dependencies
from kubus.actors.apiserver.verbs.connect.exchange import (
    HeaderList,
    HttpExchange,
    encode_request_head,
)
from kubus.actors.apiserver.verbs.connect.pipe import PipeError, TcpPipe, TlsPipe
from kubus.actors.apiserver.verbs.connect.proxied_response import forwarded_request_headers, proxied_response
from kubus.api import errors
from kubus.api.meta import Object
from kubus.runtime.system.files import Fingerprint, file_fingerprint

RESPONSE_TIMEOUT_S = 60.0  # timeout for the response headers; the body of a watch has no timeout
MAX_DOCUMENT_BYTES = 16 << 20  # for discovery and OpenAPI documents that the API server reads itself
REMOTE_HEADER_PREFIX = "x-remote-"


class FrontProxy:
    """The paths of the front proxy's client certificate, key and CA."""

    def __init__(self, pki: Path) -> None:
        self.certificate = pki / "front-proxy-client.crt"
        self.key = pki / "front-proxy-client.key"
        self.authority = pki / "front-proxy-ca.crt"


class ExtensionServer:
    """A client for the extension API server of one APIService."""

    def __init__(self, api_service: Object, proxy: FrontProxy | None) -> None:
        spec = api_service["spec"]
        service = spec["service"]
        self.reference = ServiceReference(service["namespace"], service["name"], service.get("port") or 443)
        self.group: str = spec.get("group", "")
        self.version: str = spec["version"]
        self._bundle = base64.b64decode(spec.get("caBundle") or "")
        self._is_insecure = bool(spec.get("insecureSkipTLSVerify"))
        self._proxy = proxy
        self._tls: TlsContext | None = None
        self._fingerprint: Fingerprint = None

    async def forward(self, deps: Dependencies, call: ApiCall) -> ApiResponse | StreamResponse:
        """Proxy a request. Raises ApiError if the server cannot be reached."""
        async with AsyncExitStack() as stack:
            try:
                async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                    pipe = await self._open_tls_connection(deps, stack)
                    exchange = HttpExchange(pipe, call.method, may_upgrade=bool(call.upgrade))
                    await exchange.send_request(self._build_request_head(call), call.body)
            except TimeoutError:
                raise errors.timeout(f"{self.reference.host} did not respond in time") from None
            except (PipeError, NoEndpointError, InvalidCaBundleError, OSError) as error:
                raise errors.unavailable(f"error trying to reach service: {error}") from error
            return await proxied_response(exchange, pipe, stack.pop_all())

    async def get(self, deps: Dependencies, path: str, accept: str, identity: Identity) -> ApiResponse | StreamResponse:
        """Send a GET request and return the response once its headers arrive. Raises ApiError unless it succeeds."""
        response = await self.forward(deps, ApiCall(identity, "GET", path, accept=accept))
        if 200 <= response.status < 300:
            return response
        if isinstance(response, StreamResponse):
            await response.close()
        raise errors.unavailable(f"bad status from https://{self.reference.host}{path}: {response.status}")

    async def _open_tls_connection(self, deps: Dependencies, stack: AsyncExitStack) -> TlsPipe:
        tls = self._tls_context()
        address, port = choose_endpoint_address(deps.cache, self.reference, deps.random)
        below = await TcpPipe.open(address, port)
        stack.callback(below.close)
        pipe = TlsPipe(below, self.reference.host, tls)
        await pipe.handshake()
        return pipe

    def _tls_context(self) -> TlsContext:
        own = self._proxy
        fingerprint = file_fingerprint(own.certificate) if own is not None else None
        if self._tls is None or fingerprint != self._fingerprint:  # reload after certificate renewal
            self._fingerprint = fingerprint
            certificate, key = (own.certificate.read_bytes(), own.key.read_bytes()) if own is not None else (b"", b"")
            self._tls = tls_context(TlsSettings(self._bundle, certificate, key, is_insecure=self._is_insecure))
        return self._tls

    def _build_request_head(self, call: ApiCall) -> bytes:
        headers = [pair for pair in forwarded_request_headers(call) if not pair[0].startswith(REMOTE_HEADER_PREFIX)]
        headers += identity_headers(call.identity)
        target = f"{call.raw_path}?{call.query}" if call.query else call.raw_path
        host = f"{self.reference.host}:{self.reference.port}"
        return encode_request_head(call.method, target, host, headers, len(call.body), call.upgrade)


def identity_headers(identity: Identity) -> HeaderList:
    """Return the X-Remote headers that identify a user."""
    result: HeaderList = [("X-Remote-User", identity.user)]
    result += [("X-Remote-Group", group) for group in identity.groups]
    if identity.uid:
        result.append(("X-Remote-Uid", identity.uid))
    for key, values in identity.extra.items():
        result += [(f"X-Remote-Extra-{quote(key, safe='')}", value) for value in values]
    return [(name, _header_value(value)) for name, value in result]


def _header_value(value: str) -> str:
    """Prepare text for an HTTP header: remove line breaks, and encode it so that it is sent as UTF-8, as in Go."""
    return value.replace("\r", "").replace("\n", "").encode().decode("latin-1")


async def read_body(response: ApiResponse | StreamResponse) -> bytes:
    """Read a complete response body. Raises ApiError if it is truncated or too large."""
    if not isinstance(response, StreamResponse):
        return response.body
    parts, size = [], 0
    try:
        async for chunk in response.chunks:
            parts.append(chunk)
            size += len(chunk)
            if size > MAX_DOCUMENT_BYTES:
                raise errors.unavailable(
                    f"the extension API server's response is larger than {MAX_DOCUMENT_BYTES} bytes"
                )
    finally:
        await response.close()
    return b"".join(parts)
