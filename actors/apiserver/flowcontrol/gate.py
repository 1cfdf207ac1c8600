"""Connects API Priority and Fairness to the server: configuration, waiting for seats, 429 responses and metrics.

A request holds its seats while it is processed. A watch releases them once it has started, and logs and other streams
need none, and neither do heartbeats (see `pacing`). Changes to FlowSchemas and PriorityLevelConfigurations apply from
the next request.
"""

import asyncio
from collections.abc import Iterator
from typing import Any

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from kubus.actors.apiserver.flowcontrol import defaults
from kubus.actors.apiserver.flowcontrol.disconnects import cancel_if_client_leaves
from kubus.actors.apiserver.flowcontrol.fairness import CANCELLED, FairnessDispatcher, RequestRejectedError
from kubus.actors.apiserver.flowcontrol.pacing import HEARTBEAT_LEVELS
from kubus.actors.apiserver.flowcontrol.queues import QueuedRequest
from kubus.actors.apiserver.flowcontrol.schemas import FlowSchema
from kubus.actors.apiserver.request.call import ApiCall
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.resources.kinds.access.flow_control import GROUP
from kubus.actors.apiserver.resources.resource import Registry
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api import errors
from kubus.api.integers import parse_int64
from kubus.runtime.clock import Clock

MAX_WAIT_S = 15.0  # a quarter of the request timeout, as in Kubernetes
RETRY_AFTER_S = 1
OBJECTS_PER_SEAT = 25  # listing this many objects costs about as much as a get, which takes one seat
MAX_SEATS = 100  # per list request, unless its priority level has fewer
LEVELS_PREFIX = f"/registry/{GROUP}/prioritylevelconfigurations/".encode()
SCHEMAS_PREFIX = f"/registry/{GROUP}/flowschemas/".encode()


class FlowControlGate:
    def __init__(self, cache: WatchCache, registry: Registry, clock: Clock, seats: int) -> None:
        self._cache = cache
        self._registry = registry
        self._clock = clock
        self._schemas, self._levels = cache.for_prefix(SCHEMAS_PREFIX), cache.for_prefix(LEVELS_PREFIX)
        self._configured = (-1, -1)
        self._heads: dict[str, bytes] = {}
        self._waiting: dict[QueuedRequest, asyncio.Future[None]] = {}
        self.fairness = FairnessDispatcher(seats)
        self.waited_s: dict[str, float] = {}  # total queue time of dispatched requests, by priority level

    def enter(self, call: ApiCall, info: RequestInfo) -> QueuedRequest:
        """Admit a request or queue it, in which case the caller must call `wait`. Raises ApiError (429) if rejected."""
        if (self._schemas.changed_revision, self._levels.changed_revision) != self._configured:
            self._reload_configuration()
        width = self._seats_for_list_request(info) if info.verb == "list" else 1
        try:
            request = self.fairness.seat_or_enqueue(call.identity, info, width, self._clock.monotonic())
        except RequestRejectedError as rejected:
            raise _too_many_requests_error(rejected.args[0]) from rejected
        call.response_headers += self._heads[request.schema.name]
        return request

    def enter_as_heartbeat(self, call: ApiCall, info: RequestInfo) -> bool:
        """Admit a request without a seat if its priority level is one for heartbeats. Return whether it is."""
        if (self._schemas.changed_revision, self._levels.changed_revision) != self._configured:
            self._reload_configuration()
        schema = self.fairness.classifier.classify(call.identity, info)
        if schema.level not in HEARTBEAT_LEVELS:
            return False
        schema.dispatched += 1
        call.response_headers += self._heads[schema.name]
        return True

    def count_dispatched(self, call: ApiCall, info: RequestInfo, count: int) -> None:
        """Count further requests that ran with the seat of this one."""
        self.fairness.classifier.classify(call.identity, info).dispatched += count

    async def wait(self, request: QueuedRequest) -> None:
        """Wait until a queued request may run. Raises ApiError (TooManyRequests) after MAX_WAIT_S."""
        seat = asyncio.get_running_loop().create_future()
        self._waiting[request] = seat
        try:
            async with asyncio.timeout(MAX_WAIT_S):
                with cancel_if_client_leaves():
                    await seat
        except TimeoutError:
            if not request.seated:
                self.fairness.cancel_waiting(request)
                raise _too_many_requests_error("time-out") from None
        except asyncio.CancelledError:
            if request.seated:
                self.release(request)
            else:
                self.fairness.cancel_waiting(request, CANCELLED)
            raise
        finally:
            self._waiting.pop(request, None)
        level = request.level.name
        self.waited_s[level] = self.waited_s.get(level, 0.0) + request.started - request.arrived

    def release(self, request: QueuedRequest) -> None:
        """Release a finished request's seats (concurrency units), and wake the queued requests that can now run."""
        if self.fairness.waiting or request.queue is not None:
            self._wake_seated_requests(self.fairness.finish_request(request, self._clock.monotonic()))
        else:
            self.fairness.finish_request(request, request.started)

    def _wake_seated_requests(self, seated: Any) -> None:
        for request in seated:
            seat = self._waiting.get(request)
            if seat is not None and not seat.done():
                seat.set_result(None)

    def _reload_configuration(self) -> None:
        self._configured = (self._schemas.changed_revision, self._levels.changed_revision)
        # A suggested object applies until its stored version replaces it. Otherwise the first requests of a new cluster
        # would all go to the priority level catch-all, which rejects a burst instead of queuing it.
        schemas = [*defaults.suggested_schemas(), *(entry.content() for entry in self._schemas.entries.values())]
        levels = [*defaults.SUGGESTED_LEVELS, *(entry.content() for entry in self._levels.entries.values())]
        self._wake_seated_requests(self.fairness.configure(schemas, levels))
        classifier = self.fairness.classifier
        self._heads = {
            schema.name: self._response_headers(schema) for schema in (*classifier.schemas, classifier.fallback)
        }

    def _response_headers(self, schema: FlowSchema) -> bytes:
        """Return the response headers that identify the request's FlowSchema and priority level."""
        level = self.fairness.seats.levels[schema.level].uid
        if not schema.uid or not level:
            return b""  # a default object that is not stored yet
        return (
            f"x-kubernetes-pf-flowschema-uid: {schema.uid}\r\nx-kubernetes-pf-prioritylevel-uid: {level}\r\n"
        ).encode("latin-1")

    def _seats_for_list_request(self, info: RequestInfo) -> int:
        """Return how many seats (concurrency units) a list request takes, based on how many objects it may return."""
        resource = self._registry.lookup(info.group, info.version, info.resource)
        if resource is None or resource.is_virtual:
            return 1
        cache = self._cache.for_prefix(resource.storage_prefix)  # per-version caches may not exist yet
        if info.namespace and resource.namespaced:
            prefix = cache.prefix + f"{info.namespace}/".encode()
            count = cache.count(prefix, prefix)
        else:
            count = len(cache.entries)
        limit = parse_int64(info.query.get("limit", "")) or 0
        if limit > 0:
            count = min(count, limit)
        return max(1, min(MAX_SEATS, -(-count // OBJECTS_PER_SEAT)))

    def dump_priority_levels(self) -> list[dict[str, Any]]:
        """Return the current state of each priority level, for debugging."""
        return [
            {
                "priorityLevel": level.name, "nominalSeats": level.nominal, "sureSeats": level.reserved,
                "seatsInUse": level.in_use, "executing": level.executing, "waiting": level.waiting,
                "isExempt": level.is_exempt,
            }
            for level in self.fairness.seats.levels.values()
        ]  # fmt: skip


class FairnessCollector:
    """A Prometheus collector for the API Priority and Fairness metrics, with the upstream metric names."""

    def __init__(self, gate: FlowControlGate) -> None:
        self._gate = gate

    def collect(self) -> Iterator[Metric]:
        fairness = self._gate.fairness
        labels = ["priority_level", "flow_schema"]
        dispatched = CounterMetricFamily(
            "apiserver_flowcontrol_dispatched_requests",
            "Requests dispatched by API Priority and Fairness.",
            labels=labels,
        )
        rejected = CounterMetricFamily(
            "apiserver_flowcontrol_rejected_requests",
            "Requests rejected by API Priority and Fairness.",
            labels=[*labels, "reason"],
        )
        for schema in fairness.classifier.schemas:
            dispatched.add_metric([schema.level, schema.name], schema.dispatched)
            for reason, count in schema.rejected.items():
                rejected.add_metric([schema.level, schema.name, reason], count)
        yield dispatched
        yield rejected
        levels = fairness.seats.levels.values()
        for name, description, attribute in _LEVEL_GAUGES:
            gauge = GaugeMetricFamily(f"apiserver_flowcontrol_{name}", description, labels=["priority_level"])
            for level in levels:
                gauge.add_metric([level.name], getattr(level, attribute))
            yield gauge
        waited = CounterMetricFamily(
            "apiserver_flowcontrol_request_wait_seconds", "Total queue time of dispatched requests.", labels=labels[:1]
        )
        for deleted in self._gate.waited_s.keys() - {level.name for level in levels}:
            del self._gate.waited_s[deleted]
        for level_name, seconds in self._gate.waited_s.items():
            waited.add_metric([level_name], seconds)
        yield waited


_LEVEL_GAUGES = (
    ("nominal_limit_seats", "Nominal seats of a priority level.", "nominal"),
    ("lower_limit_seats", "Seats that a priority level never lends.", "reserved"),
    ("upper_limit_seats", "Maximum seats of a priority level, with borrowed seats.", "ceiling"),
    ("current_executing_requests", "Requests that are executing.", "executing"),
    ("current_executing_seats", "Seats in use.", "in_use"),
    ("current_inqueue_requests", "Requests that are waiting in a queue.", "waiting"),
)


def _too_many_requests_error(reason: str) -> errors.ApiError:
    message = f"too many requests, please try again later ({reason})"
    return errors.too_many_requests(message, RETRY_AFTER_S)
