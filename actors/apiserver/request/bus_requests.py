"""Serves the Kubernetes API over the bus, with the same requests and responses as over HTTPS.

The sender's role, which the bus has authenticated, determines the user. Watches require `api.stream`. A finite stream,
such as a short log, can also be fetched with `api.request`.
"""

from collections.abc import AsyncIterator, Callable
from http import HTTPStatus
from urllib.parse import quote

import orjson

from kubus.actors.apiserver.authentication.bus_identity import BusIdentities, controller_identity
from kubus.actors.apiserver.monitoring.health import HEALTH_PATHS, is_health_path
from kubus.actors.apiserver.request.call import TEXT, ApiCall, ApiResponse, StreamResponse, error_response
from kubus.actors.apiserver.request.handler import RequestHandler
from kubus.actors.apiserver.request.request_info import parse_request_info
from kubus.api import errors
from kubus.api.messages import (
    MAX_BATCH_ITEMS,
    MAX_RENEWALS,
    STATUS,
    ApiBatchReply,
    ApiBatchRequest,
    ApiChunk,
    ApiReply,
    ApiRequest,
    ApiStreamRequest,
    ContactReply,
    ContactRequest,
    RenewLeasesReply,
    RenewLeasesRequest,
)
from kubus.bus import Context, Overloaded, Refused, RemoteError
from kubus.runtime.tracing import decode_cause

USER_AGENT_OF_ROLE = {  # the upstream field manager names
    "controller-manager": "kube-controller-manager",
    "proxy": "kube-proxy",
    "scheduler": "kube-scheduler",
}
CONTROLLER_DENIED = "a controller was denied a request"
NODE_LEASES_PATH = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/"
STOPPING_RETRY_MS = 100  # retry delay suggested during shutdown; another API server can respond immediately
MAX_BUFFERED_RESPONSE_BYTES = 16 << 20  # for a stream that is fetched with api.request


class BusRequestHandler:
    def __init__(
        self, handler: RequestHandler, identities: BusIdentities, datastore_silence_s: Callable[[], float] = lambda: 0.0
    ) -> None:
        self._datastore_silence_s = datastore_silence_s
        self._handler = handler
        self._identities = identities
        self.cli_request_count = 0  # from commands and the Python client

    async def handle_request(self, request: ApiRequest, context: Context) -> ApiReply:
        self._reject_if_stopping(request.path)
        call = self._call_for(request, context)
        response = await self._handler.handle(call)
        response = (
            await _read_whole_stream(response, call)
            if isinstance(response, StreamResponse)
            else _ensure_status_body(response)
        )
        if call.lacks_permission and context.role == "controller-manager":
            self._handler.server.log.warning(
                CONTROLLER_DENIED, user=call.identity.user, method=call.method, path=call.raw_path
            )
        silence_s = self._datastore_silence_s() if request.path in HEALTH_PATHS else 0.0
        return _as_reply(response, is_no_op=call.has_updated is False, silence_s=silence_s)

    async def handle_contact(self, request: ContactRequest, context: Context) -> ContactReply:
        if request.confirm:
            self._reject_if_stopping()
            await self._handler.server.barrier.wait_until_fresh()
        return ContactReply(self._datastore_silence_s())

    async def handle_batch(self, message: ApiBatchRequest, context: Context) -> ApiBatchReply:
        from kubus.actors.apiserver.request.batches import PodBatch  # an idle cluster sends no batches

        if not 0 < len(message.requests) <= MAX_BATCH_ITEMS:
            raise Refused(f"a batch must have 1 to {MAX_BATCH_ITEMS} requests")
        self._reject_if_stopping(message.requests[0].path)
        batch = PodBatch(self._handler, [self._call_for(request, context) for request in message.requests])
        await batch.run()
        return ApiBatchReply([_as_reply(response) if response else None for response in batch.responses])

    async def handle_renewals(self, request: RenewLeasesRequest, context: Context) -> RenewLeasesReply:
        from kubus.actors.apiserver.request.batches import RenewalBatch

        if not 0 < len(request.leases) <= MAX_RENEWALS or not all(
            name and "/" not in name for name, _ in request.leases
        ):
            raise Refused(f"a batch must name 1 to {MAX_RENEWALS} Leases")
        path = NODE_LEASES_PATH + quote(request.leases[0][0])
        self._reject_if_stopping(path)
        batch = RenewalBatch(self._handler, self._build_api_call(context, "PUT", path, ""), request)
        await batch.run()
        return RenewLeasesReply(batch.revisions)

    async def handle_stream(self, request: ApiStreamRequest, context: Context) -> AsyncIterator[ApiChunk]:
        self._reject_if_stopping(request.path)
        call = self._build_api_call(context, "GET", request.path, request.query)
        call.unhurried = request.unhurried
        response = await self._handler.handle(call)
        if isinstance(response, ApiResponse):
            if response.status >= 300:
                status = orjson.loads(_ensure_status_body(response).body)
                raise RemoteError(status["message"], status, STATUS)
            yield ApiChunk(response.body)
            return
        try:
            async for chunk in response.chunks:
                yield ApiChunk(chunk)
        except errors.ApiError as error:
            raise RemoteError(error.message, error.status(), STATUS) from error
        finally:
            await response.close()

    def _reject_if_stopping(self, path: str = "") -> None:
        """Reject new requests during shutdown, with an error that lets the caller safely retry on another server."""
        if self._handler.stopping and not is_health_path(path):
            raise Overloaded("the API server is stopping", {"retry_after_ms": STOPPING_RETRY_MS})

    def _call_for(self, request: ApiRequest, context: Context) -> ApiCall:
        call = self._build_api_call(context, request.verb, request.path, request.query)
        call.content_type = request.content_type
        call.accept = request.accept
        call.body = request.body
        call.over_bus = True
        call.term = request.term
        if request.service_account:
            if context.role != "controller-manager":
                raise Refused(f"bus sender {context.sender} may not act as a ServiceAccount")
            call.identity = controller_identity(request.service_account, self._handler.server.cache)
        if request.trigger is not None and context.role == "controller-manager":
            call.trigger = request.trigger
        if request.cause:
            call.cause = decode_cause(request.cause, context.sender)
        return call

    def _build_api_call(self, context: Context, method: str, path: str, query: str) -> ApiCall:
        identity = self._identities.for_sender(context.sender, context.role)
        if identity is None:
            raise Refused(f"bus sender {context.sender} is not mapped to an API user")
        self.cli_request_count += context.role == "cli"
        agent = USER_AGENT_OF_ROLE.get(context.role, context.role)
        return ApiCall(identity, method, path, query, accept="application/json", user_agent=agent)


def _as_reply(response: ApiResponse, *, is_no_op: bool = False, silence_s: float = 0.0) -> ApiReply:
    headers = dict(response.headers)
    if response.warnings:
        headers["Warning"] = "\n".join(response.warnings)
    return ApiReply(response.status, response.content_type, response.body, headers, is_no_op, silence_s)


def _ensure_status_body(response: ApiResponse) -> ApiResponse:
    """Convert a plain-text 404 response to a Status object, which message bus clients expect for every error."""
    if response.status == HTTPStatus.NOT_FOUND and response.content_type == TEXT:
        return error_response(errors.path_not_found())
    return response


async def _read_whole_stream(response: StreamResponse, call: ApiCall) -> ApiResponse:
    """Read a finite stream, such as a log or an extension API server's response, into one response."""
    try:
        if parse_request_info(call.method, call.raw_path, call.query).verb == "watch":
            return error_response(errors.bad_request("a watch must be requested with the bus method api.stream"))
        parts, size = [], 0
        async for chunk in response.chunks:
            parts.append(chunk)
            size += len(chunk)
            if size > MAX_BUFFERED_RESPONSE_BYTES:
                return error_response(
                    errors.too_large(f"the response exceeds {MAX_BUFFERED_RESPONSE_BYTES} bytes; use api.stream")
                )
        return ApiResponse(response.status, b"".join(parts), response.content_type)
    except errors.ApiError as error:
        return error_response(error)
    finally:
        await response.close()
