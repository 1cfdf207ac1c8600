"""The request handler, which authorizes a request, resolves its resource, runs the verb, and converts errors to a
Status.

Client errors are raised as ApiError. Datastore and bus failures become 429, 503 or 504. Any other exception is a bug,
which is logged with its traceback and returned as 500 so that one request cannot stop the server. Only a broken watch
cache ends the process.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from kubus.actors.apiserver.flowcontrol.disconnects import hold_unless_client_leaves, was_cancelled_by_disconnect
from kubus.actors.apiserver.flowcontrol.gate import FlowControlGate
from kubus.actors.apiserver.flowcontrol.limits import HeartbeatLimiter, InFlightLimiter, estimate_write_memory
from kubus.actors.apiserver.flowcontrol.pacing import CPU_PER_ITERATION_S, RequestPacer, may_be_heartbeat
from kubus.actors.apiserver.monitoring.audit.auditor import Auditor
from kubus.actors.apiserver.monitoring.metrics import RequestMetrics
from kubus.actors.apiserver.request import nonresource, simulation_warnings
from kubus.actors.apiserver.request.call import (
    ANONYMOUS,
    JSON,
    MAX_BODY_BYTES,
    PUBLIC_PATHS,
    ApiCall,
    ApiResponse,
    ResponseEncoding,
    StreamResponse,
    UpgradeResponse,
    error_response,
)
from kubus.actors.apiserver.request.deadlines import RequestDeadlines
from kubus.actors.apiserver.request.offload import offload_if_large
from kubus.actors.apiserver.request.request_info import RequestInfo, parse_request_info
from kubus.actors.apiserver.request.routing import VerbHandler, handler_for
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.serializer import encodings
from kubus.actors.apiserver.serializer.negotiation import negotiate
from kubus.actors.apiserver.serializer.protobuf import wire
from kubus.actors.apiserver.storage.client import LostQuorum
from kubus.actors.state.messages import COMPACTED, NO_SPACE, NOT_LEADER, REQUEST_TOO_LARGE
from kubus.api import errors
from kubus.bus import BusError, DeadlineExceeded, Overloaded, RemoteError, Unavailable

if TYPE_CHECKING:
    from kubus.actors.apiserver.fault_injection.injector import FaultInjector

RETRY_AFTER_S = 1  # Retry-After for requests that are safe to retry
SAMPLE_PERIOD_S = 0.1  # at most one request per period is published as a sample

_READ_METHODS = frozenset({"GET", "HEAD"})
_WITHOUT_TABLE = frozenset(  # (resource, subresource) for which Kubernetes has no Table form
    {
        ("pods", "ephemeralcontainers"),
        ("pods", "resize"),
        ("apiservices.apiregistration.k8s.io", "status"),
        ("certificatesigningrequests.certificates.k8s.io", "approval"),
        ("customresourcedefinitions.apiextensions.k8s.io", "status"),
        ("resourceclaims.resource.k8s.io", "status"),
    }
)
# subresources with a streaming response
_STREAMING_SUBRESOURCES = frozenset({"log", "exec", "attach", "portforward", "proxy"})

MAX_ENCODING_THREADS = 2  # concurrent threads that encode large responses as YAML or Protobuf
DRAIN_TIMEOUT_S = 2.0  # how long bus requests may take at shutdown, after HTTPS has drained

# Takes the pacer and the flow of the request.
type _Work[Result] = Callable[[RequestPacer, tuple[str, str]], Awaitable[Result]]


class RequestHandler:
    """The handler of all API requests, whether they arrive over HTTPS or over Kubus' message bus."""

    def __init__(
        self,
        server: Server,
        metrics: RequestMetrics,
        readiness_checks: Callable[[], dict[str, str]],
        publish_sample: Callable[[dict[str, Any]], None] | None = None,
    ) -> None:
        self.server = server
        self._publish_sample = publish_sample
        self._next_sample_at = 0.0
        self.metrics = metrics
        self.auditor: Auditor | None = None
        self.injector: FaultInjector | None = None
        self.deadlines = RequestDeadlines(server.clock)
        self._readiness_checks = readiness_checks
        self.in_flight = InFlightLimiter()
        self.memory = server.memory
        config = server.config.apiserver
        seats = max(1, config.max_requests_inflight // config.processes)
        self.gate = FlowControlGate(server.cache, server.registry, server.clock, seats)
        self.pacer = RequestPacer(CPU_PER_ITERATION_S)
        self._heartbeat_pacer = RequestPacer()
        self._lease_requests, self._health_checks = HeartbeatLimiter(), HeartbeatLimiter()
        self.stopping = False
        self._encoding_threads = asyncio.Semaphore(MAX_ENCODING_THREADS)

    async def handle(self, call: ApiCall) -> ApiResponse | StreamResponse:
        """Handle an API request and return its response. Errors other than cancellation become error responses."""
        info, trail, began = None, None, self.server.clock.monotonic()
        call.began_s = began
        try:
            info = parse_request_info(call.method, call.raw_path, call.query)
            if self.auditor is not None:
                trail = self.auditor.begin(call, info)
            response = await self._begin_request(call, info)
        except asyncio.CancelledError:
            if not was_cancelled_by_disconnect():
                raise
            # The response only reaches the audit log and the metrics.
            response = error_response(errors.timeout("the client disconnected while the request was queued"))
        except errors.ApiError as error:
            response = error_response(error)
            response.warnings = call.error_warnings
            if error.code == 403:
                call.lacks_permission = isinstance(error, errors.PermissionDeniedError)
                self.server.denials.record(call.identity, error.message, self.server.clock.wall())
        except BusError as error:
            response = error_response(api_error_from_bus(error, is_write=call.method not in ("GET", "HEAD")))
        except ValueError as error:
            if info is not None:
                response = self._report_internal_error(call, error)
            else:
                response = error_response(errors.bad_request(f"the query string is invalid: {error}"))
        except Exception as error:  # noqa: BLE001 - a bug in one request must not stop the server
            response = self._report_internal_error(call, error)
        if trail is not None:
            trail.record_response(response)
        if call.encoding is not None:
            response = await self._encode_response(response, call.encoding)
        self.record_metrics(call, info, response, began)
        return response

    async def _encode_response(
        self, response: ApiResponse | StreamResponse, encoding: ResponseEncoding
    ) -> ApiResponse | StreamResponse:
        if not encoding.needs_thread(response):
            return encoding.encode_response(response)
        async with hold_unless_client_leaves(self._encoding_threads):
            return await asyncio.to_thread(encoding.encode_response, response)

    async def wait_until_drained(self) -> None:
        """Wait up to DRAIN_TIMEOUT_S for the running requests to finish."""
        await self.deadlines.wait_until_idle(DRAIN_TIMEOUT_S)

    def reject_request(self, call: ApiCall, error: errors.ApiError) -> ApiResponse:
        """Return the response for a request that failed before handling, and record it in the audit log and metrics."""
        response = error_response(error)
        if error.code == 401:
            self.metrics.unauthenticated += 1
        if self.auditor is not None:
            with contextlib.suppress(ValueError):  # an unparsable query is still counted below
                trail = self.auditor.begin(call, parse_request_info(call.method, call.raw_path, call.query))
                if trail is not None:
                    trail.record_response(response)
        self.record_metrics(call, None, response, self.server.clock.monotonic())
        return response

    def record_metrics(
        self, call: ApiCall, info: RequestInfo | None, response: ApiResponse | StreamResponse, began: float
    ) -> None:
        now = self.server.clock.monotonic()
        series = self.metrics.count_request(call, info, response.status)
        if series is not None and isinstance(response, ApiResponse):
            series.observe(now - began, response.size_bytes)
        elif series is not None and isinstance(response, StreamResponse):
            response.add_close_callback(lambda: series.observe(self.server.clock.monotonic() - began, 0))
        if self._publish_sample is not None and now >= self._next_sample_at:
            self._next_sample_at = now + SAMPLE_PERIOD_S
            self._publish_sample(_build_request_sample(call, response))

    def _begin_request(self, call: ApiCall, info: RequestInfo) -> Awaitable[ApiResponse | StreamResponse]:
        """Return an awaitable that handles the request. Raises ApiError if it is rejected up front.

        The steps of request handling are plain functions where possible, because every nested coroutine adds overhead
        to each wake-up.
        """
        identity = call.identity
        if call.accept != JSON or call.user_agent or "pretty" in call.query:
            self._choose_encoding(call, info)
        if identity is ANONYMOUS:
            self._check_anonymous_allowed(info.path)
        if len(call.body) > MAX_BODY_BYTES:
            raise errors.too_large(f"limit is {MAX_BODY_BYTES} bytes")
        if call.content_type.startswith(wire.MEDIA_TYPE):
            return self._handle_protobuf_request(call, info)
        return self._dispatch_request(call, info)

    async def _handle_protobuf_request(self, call: ApiCall, info: RequestInfo) -> ApiResponse | StreamResponse:
        call.body, call.content_type = await offload_if_large(len(call.body), wire.to_json, call.body), JSON
        call.was_protobuf = True
        return await self._dispatch_request(call, info)

    def _dispatch_request(self, call: ApiCall, info: RequestInfo) -> Awaitable[ApiResponse | StreamResponse]:
        if call.upgrade and info.is_resource and (info.verb == "watch" or info.subresource == "log"):
            return self._handle_websocket_read(call, info)
        return self._dispatch_with_faults(call, info)

    async def _handle_websocket_read(self, call: ApiCall, info: RequestInfo) -> ApiResponse | StreamResponse:
        """Upgrade the connection last, so that fault injection sees the same stream with each transport."""
        from kubus.actors.apiserver.verbs.connect import websocket_watch  # few clients use it

        is_watch = info.verb == "watch"
        protocol = websocket_watch.negotiate_subprotocol(call, is_watch=is_watch)
        response = await self._dispatch_with_faults(call, info)
        if protocol is None or isinstance(response, UpgradeResponse):
            return response
        upgraded = websocket_watch.upgrade_to_websocket(call, response, protocol, is_watch=is_watch)
        if isinstance(response, ApiResponse):  # it becomes a stream only now
            self.in_flight.admit_stream()
            upgraded.add_close_callback(self._on_stream_closed)
        return upgraded

    def _dispatch_with_faults(self, call: ApiCall, info: RequestInfo) -> Awaitable[ApiResponse | StreamResponse]:
        if self.injector is not None and call.identity.user == self.injector.user:
            return self.injector.handle(call, info, self._dispatch_without_faults)
        return self._dispatch_without_faults(call, info)

    def _dispatch_without_faults(self, call: ApiCall, info: RequestInfo) -> Awaitable[ApiResponse | StreamResponse]:
        if info.is_resource and (info.verb == "watch" or info.subresource in _STREAMING_SUBRESOURCES):
            return self._handle_streaming_request(call, info)
        return self.run_with_limits(call, info, lambda pacer, flow: self._authorize_and_route(call, info))

    def run_with_limits[Result](self, call: ApiCall, info: RequestInfo, work: _Work[Result]) -> Awaitable[Result]:
        """Return an awaitable that does a non-streaming request's work when it is that request's turn."""
        if may_be_heartbeat(call, info) and self.gate.enter_as_heartbeat(call, info):
            return self._handle_heartbeat(call, info, work)
        return self._handle_with_flow_control(call, info, work)

    async def preauthorize(self, call: ApiCall) -> bool:
        """Authorize a request without running it. Return False if it is malformed. Raises ApiError if it is denied."""
        try:
            info = parse_request_info(call.method, call.raw_path, call.query)
        except ValueError:
            return False
        if call.identity is ANONYMOUS:
            self._check_anonymous_allowed(info.path)
        await self.server.authorizer.check_request(call, info)
        return True

    def _check_anonymous_allowed(self, path: str) -> None:
        """Raise ApiError (Unauthorized) unless anonymous requests are enabled for this path."""
        paths = self.server.anonymous_paths
        if paths is not None and path not in paths:
            raise errors.unauthorized()

    def _choose_encoding(self, call: ApiCall, info: RequestInfo) -> None:
        """Select a non-JSON response encoding if the client requests one. Verb handlers still produce JSON."""
        encoding = encodings.requested_encoding(call)
        if encoding is None or (
            info.subresource in _STREAMING_SUBRESOURCES if info.is_resource else not _is_discovery_path(info.path)
        ):
            return
        call.encoding, call.accept = encoding, encoding.accept

    async def _handle_with_flow_control[Result](self, call: ApiCall, info: RequestInfo, work: _Work[Result]) -> Result:
        """Handle a non-streaming request under the in-flight limit, its timeout, and API Priority and Fairness."""
        limits, gate = self.in_flight, self.gate
        is_read = call.method in _READ_METHODS
        limits.admit(is_read)
        try:
            task = self.deadlines.track(info, call.task)
            try:
                request = gate.enter(call, info)
                if not request.seated:
                    await gate.wait(request)
                try:
                    flow = request.level.name, call.identity.user
                    if not self.pacer.try_start():
                        await self.pacer.wait(flow)
                    return await work(self.pacer, flow)
                finally:
                    gate.release(request)
            except asyncio.CancelledError as cancelled:
                raise self.deadlines.timeout_error_if_overdue(task, cancelled) from None
            finally:
                self.deadlines.untrack(task)
        finally:
            limits.release(is_read)

    async def _handle_heartbeat[Result](self, call: ApiCall, info: RequestInfo, work: _Work[Result]) -> Result:
        """Handle a Lease request or a health check, which shares no queue or limit with ordinary requests."""
        pacer, authorizer, user = self._heartbeat_pacer, self.server.authorizer, call.identity.user
        limits = self._lease_requests if info.is_resource else self._health_checks
        limits.admit(user)
        try:
            task = self.deadlines.track(info, call.task)
            try:
                if not pacer.try_start():
                    if info.path not in PUBLIC_PATHS:  # a denied request must not take a place in the queue
                        await authorizer.check_request(call, info)
                    await pacer.wait((info.resource, user))
                return await work(pacer, (info.resource, user))
            except asyncio.CancelledError as cancelled:
                raise self.deadlines.timeout_error_if_overdue(task, cancelled) from None
            finally:
                self.deadlines.untrack(task)
        finally:
            limits.release(user)

    async def _start_watch(self, call: ApiCall, info: RequestInfo) -> ApiResponse | StreamResponse:
        """Start a watch. The watch occupies an API Priority and Fairness seat only while it is being set up."""
        request = self.gate.enter(call, info)
        if not request.seated:
            await self.gate.wait(request)
        try:
            if not self.pacer.try_start():
                await self.pacer.wait((request.level.name, call.identity.user))
            return await self._authorize_and_route(call, info)
        finally:
            self.gate.release(request)

    async def _handle_streaming_request(self, call: ApiCall, info: RequestInfo) -> ApiResponse | StreamResponse:
        limits = self.in_flight
        if self.stopping:
            raise errors.unavailable("the API server is stopping", RETRY_AFTER_S)
        is_watch = info.verb == "watch"
        limits.admit_stream()
        response: ApiResponse | StreamResponse | None = None
        try:
            response = await (self._start_watch(call, info) if is_watch else self._authorize_and_route(call, info))
        finally:
            if not isinstance(response, StreamResponse):
                limits.streams -= 1
        if isinstance(response, ApiResponse):
            return response
        response.add_close_callback(self._on_stream_closed)
        return response

    def _on_stream_closed(self) -> None:
        self.in_flight.streams -= 1

    def _authorize_and_route(self, call: ApiCall, info: RequestInfo) -> Awaitable[ApiResponse | StreamResponse]:
        """Authorize a request and return an awaitable that handles it. Raises ApiError if it is denied."""
        server = self.server
        if not info.is_resource:
            return self._handle_nonresource(call, info)
        if server.authorizer.allows_at_once(call.identity, info):
            return self._route_resource_request(call, info)
        return self._route_after_decision(call, info)

    async def _route_after_decision(self, call: ApiCall, info: RequestInfo) -> ApiResponse | StreamResponse:
        await self.server.authorizer.check_request(call, info)
        return await self._route_resource_request(call, info)

    def _route_resource_request(self, call: ApiCall, info: RequestInfo) -> Awaitable[ApiResponse | StreamResponse]:
        """Return an awaitable that handles an authorized resource request."""
        server = self.server
        if server.aggregator is not None and info.group:
            extension_server = server.aggregator.extension_server_for(info.group, info.version)
            if extension_server is not None:
                return extension_server.forward(server, encodings.restore_accept_header(call))
        resource = server.registry.lookup(info.group, info.version, info.resource)
        if resource is None or resource.warning or not _is_schema_ready(resource, call):
            return self._route_request_slow_path(call, info, resource)
        verb = handler_for(info, resource)
        if call.accept != JSON or call.encoding is not None:
            _check_accept_header(call, info, resource)
            if "as=Table" in call.accept:
                simulation_warnings.warn_about_table(server, call, resource.group_resource, info.name)
        return self._run_verb_handler(verb, call, info, resource)

    def _run_verb_handler(
        self, verb: VerbHandler, call: ApiCall, info: RequestInfo, resource: Resource
    ) -> Awaitable[ApiResponse | StreamResponse]:
        """Return an awaitable that runs a verb handler. A write of a large object first waits for memory."""
        server, call.was_routed = self.server, True
        if (
            call.method in _READ_METHODS
            or info.subresource in _STREAMING_SUBRESOURCES
            or info.verb == "deletecollection"
        ):
            return verb(server, call, info, resource)  # deletecollection waits for each of its objects
        needed_bytes = estimate_write_memory(call.body, call.content_type)
        if info.name and not resource.is_virtual:
            stored = server.cache.for_prefix(resource.storage_prefix).entries.get(
                resource.key(info.namespace, info.name)
            )
            needed_bytes += estimate_write_memory(stored.body) if stored is not None else 0
        return self.memory.run_within_memory_budget(
            call.identity.user, needed_bytes, partial(verb, server, call, info, resource)
        )

    async def _handle_nonresource(self, call: ApiCall, info: RequestInfo) -> ApiResponse | StreamResponse:
        server = self.server
        if info.path not in PUBLIC_PATHS:
            await server.authorizer.check_request(call, info)
        extension_server = nonresource.extension_server_for(server, info.path)
        if extension_server is not None:
            return await extension_server.forward(server, encodings.restore_accept_header(call))
        return await nonresource.serve_nonresource_path(server, call, info, self._readiness_checks)

    async def _route_request_slow_path(
        self, call: ApiCall, info: RequestInfo, resource: Resource | None
    ) -> ApiResponse | StreamResponse:
        """Handle a request for a resource that is deprecated, not compiled yet, or unknown.

        An unknown resource is looked up again, because its CRD may have just been established through another API
        server.
        """
        server = self.server
        if resource is None and call.identity.is_builtin:
            resource = server.registry.internal.get((info.group, info.version, info.resource))
        if resource is None and "." in info.group:
            await server.barrier.wait_until_fresh()
            resource = server.registry.lookup(info.group, info.version, info.resource)
        if resource is None:
            is_served = any(
                one.custom is None for one in server.registry.resources_in_group_version(info.group, info.version)
            )
            raise errors.path_not_found() if is_served else errors.PageNotFound()
        verb = handler_for(info, resource)
        _check_accept_header(call, info, resource)
        if resource.custom is not None and not _is_schema_ready(resource, call):
            await resource.custom.shape.compile_in_thread(is_write=True)
        if resource.warning:
            call.add_error_warnings([resource.warning])
        response = await self._run_verb_handler(verb, call, info, resource)
        if resource.warning:
            self.metrics.deprecated.record_request(resource, info.subresource)
            if isinstance(response, ApiResponse):
                response.warnings = [resource.warning, *(response.warnings or ())]
        return response

    def _report_internal_error(self, call: ApiCall, error: Exception) -> ApiResponse:
        self.server.log.error(
            "request failed", method=call.method, path=call.raw_path, error=repr(error), exc_info=error
        )
        return error_response(errors.internal(f"{type(error).__name__} while handling the request"))


def _is_discovery_path(path: str) -> bool:
    return path.startswith("/api")


def _is_schema_ready(resource: Resource, call: ApiCall) -> bool:
    """Return False if a request writes a custom object whose CRD schema is not compiled yet, and otherwise True."""
    return resource.custom is None or call.method in _READ_METHODS or resource.custom.shape.is_compiled(is_write=True)


def _check_accept_header(call: ApiCall, info: RequestInfo, resource: Resource) -> None:
    """Reject a request before it has any effect if no accepted media type can represent the response."""
    if info.subresource in _STREAMING_SUBRESOURCES:
        return
    if (resource.group_resource, info.subresource) in _WITHOUT_TABLE:
        call.accept = negotiate(call.accept, has_table=False).content_type
    else:
        negotiate(call.accept)
    if call.encoding is not None:
        part = resource.subresources.get(info.subresource)
        api_version, kind = (part.group_version, part.kind) if part else (resource.api_version, resource.kind)
        call.encoding.check(api_version, kind, info.verb == "watch")


def _build_request_sample(call: ApiCall, response: ApiResponse | StreamResponse) -> dict[str, Any]:
    """Return a request summary, without body or query, to publish on the message bus topic `apiserver.requests`."""
    return {"user": call.identity.user, "method": call.method, "path": call.raw_path, "status": response.status}


def api_error_from_bus(error: BusError, is_write: bool) -> errors.ApiError:
    """Convert a datastore error to an ApiError. After a write times out, its outcome is unknown."""
    outcome = errors.UNKNOWN_OUTCOME_NOTE if is_write else ""
    if isinstance(error.detail, LostQuorum):
        # Retry-After lets kubectl and client-go outlast a short outage, but they hide the message while they retry.
        message, retry_after_s = error.detail.message, 0 if error.detail.is_lasting else RETRY_AFTER_S
        if isinstance(error, DeadlineExceeded):
            lost = errors.timeout(message + outcome, 0 if is_write else retry_after_s)
        else:
            lost = errors.unavailable(message, retry_after_s)
        lost.details["causes"] = [errors.Cause(errors.NO_QUORUM_CAUSE, message).to_dict()]
        return lost
    if isinstance(error, DeadlineExceeded):
        return errors.timeout(f"the datastore did not respond in time{outcome}", 0 if is_write else RETRY_AFTER_S)
    if isinstance(error, Overloaded):
        return errors.too_many_requests("the datastore is overloaded", max(1, error.retry_after_ms // 1000))
    if isinstance(error, Unavailable):
        return errors.unavailable("the datastore is unreachable", RETRY_AFTER_S)
    if isinstance(error, RemoteError):
        if error.kind == REQUEST_TOO_LARGE:
            return errors.too_large(f"the object is too large to be stored: {error.message}")
        if error.kind == COMPACTED:
            return errors.gone(f"the requested revision has been compacted: {error.message}")
        if error.kind == NOT_LEADER:
            return errors.unavailable("the datastore has no leader", RETRY_AFTER_S)
        if error.kind == NO_SPACE:
            return errors.internal(f"the datastore has no space left: {error.message}")
    return errors.internal(f"the datastore rejected the request: {error.message}")
