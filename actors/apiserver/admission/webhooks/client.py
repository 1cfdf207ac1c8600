"""The HTTPS client for admission and conversion webhooks. Its error messages match Kubernetes.

The server certificate must be valid for the URL's host, or for NAME.NAMESPACE.svc if the webhook uses a Service. It is
verified against the webhook's caBundle, or against the system CAs if there is none. A 429 or 5xx response with
Retry-After is retried until the call times out.
"""

import asyncio
import ssl
from collections.abc import Callable
from typing import Protocol

from kubus.actors.apiserver.admission.webhooks.addresses import NoEndpointError
from kubus.actors.apiserver.admission.webhooks.configuration import ServiceReference
from kubus.actors.apiserver.admission.webhooks.errors import WebhookCallError, WebhookClientError
from kubus.actors.apiserver.http.client.certificates import InvalidCaBundleError
from kubus.actors.apiserver.http.client.client import Client, Reply, Request, RequestFailedError
from kubus.actors.apiserver.http.client.error_messages import error_message
from kubus.actors.apiserver.http.client.trust import TlsSettings
from kubus.api.integers import parse_digits

MAX_RESPONSE_BYTES = 3 << 20  # minimum limit on the response size; equal to the limit for API requests
# the limit grows to this multiple of the request size, because a conversion returns every object
RESPONSE_SIZE_FACTOR = 4
MAX_RETRIES = 10  # after responses with Retry-After

_HEADERS = [("Content-Type", "application/json"), ("Accept", "application/json, */*"), ("User-Agent", "kube-apiserver")]

ServiceResolver = Callable[[ServiceReference], tuple[str, int]]


class Endpoint(Protocol):
    """The connection settings of a webhook."""

    @property
    def url(self) -> str: ...
    @property
    def service(self) -> ServiceReference | None: ...
    @property
    def ca_bundle(self) -> bytes: ...
    @property
    def timeout_s(self) -> int: ...


class WebhookClient:
    def __init__(self, locate: ServiceResolver) -> None:
        self._locate = locate
        self._client = Client()

    async def call(self, hook: Endpoint, body: bytes, timeout_s: float) -> bytes:
        """Send a request to a webhook and return the response body. Raises WebhookCallError."""
        url, service = f"{hook.url}?timeout={hook.timeout_s}s", hook.service
        most = max(MAX_RESPONSE_BYTES, RESPONSE_SIZE_FACTOR * len(body))
        locate = None if service is None else lambda: self._locate(service)
        request = Request("POST", url, _HEADERS, TlsSettings(hook.ca_bundle), body, most, locate)
        try:
            reply = await self._send_with_retries(request, timeout_s)
        except (InvalidCaBundleError, ssl.SSLError) as error:
            raise WebhookClientError(str(error)) from error
        except (RequestFailedError, NoEndpointError) as error:
            raise WebhookCallError(f'Post "{url}": {error}') from error
        if not 200 <= reply.status <= 206:
            raise WebhookCallError(error_message(reply))
        return reply.body

    async def _send_with_retries(self, request: Request, timeout_s: float) -> Reply:
        loop = asyncio.get_running_loop()
        until = loop.time() + timeout_s
        for _ in range(MAX_RETRIES):
            reply = await self._client.send(request, until - loop.time())
            pause_s = parse_digits(reply.header("retry-after"))
            if (reply.status != 429 and reply.status < 500) or pause_s is None:
                return reply
            if loop.time() + pause_s >= until:
                return reply
            await asyncio.sleep(pause_s)
        return await self._client.send(request, until - loop.time())

    async def close(self) -> None:
        self._client.close()
