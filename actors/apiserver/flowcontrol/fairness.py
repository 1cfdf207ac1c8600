"""The core of API Priority and Fairness, which executes, queues or rejects each request.

Without contention, a request costs one table lookup and a few counter updates. A released seat goes to the level with
the lowest utilization, so lenders get their seats back before borrowers get more. The module does no I/O. `now` is in
monotonic seconds, and newly seated requests are returned for `gate` to wake.
"""

from collections.abc import Iterable, Mapping
from typing import Any

from kubus.actors.apiserver.flowcontrol import defaults
from kubus.actors.apiserver.flowcontrol.queues import FairQueues, QueuedRequest
from kubus.actors.apiserver.flowcontrol.schemas import FlowSchema, RequestClassifier
from kubus.actors.apiserver.flowcontrol.seats import PriorityLevel, SeatPool
from kubus.actors.apiserver.request.call import Identity
from kubus.actors.apiserver.request.request_info import RequestInfo

CONCURRENCY_LIMIT, QUEUE_FULL, TIME_OUT, CANCELLED = "concurrency-limit", "queue-full", "time-out", "cancelled"
FALLBACK_LEVEL = "catch-all"
_NO_REQUESTS: tuple[QueuedRequest, ...] = ()


class RequestRejectedError(Exception):
    """API Priority and Fairness can neither run nor queue a request. `args[0]` is the reason."""


class FairnessDispatcher:
    def __init__(self, seats: int) -> None:
        self.seats = SeatPool(seats)
        self._queues: dict[str, FairQueues] = {}
        self._schemas: dict[str, FlowSchema] = {}
        self.waiting = 0
        self.configure((), ())

    def configure(
        self, schemas: Iterable[Mapping[str, Any]], levels: Iterable[Mapping[str, Any]]
    ) -> list[QueuedRequest]:
        """Apply FlowSchemas and PriorityLevelConfigurations, and return the requests that get seats as a result.

        Running requests continue. Waiting requests are requeued under the new settings of their level.
        """
        waiting = [request for queues in self._queues.values() for request in queues.waiting_requests()]
        specs = {
            obj["metadata"]["name"]: (obj["metadata"].get("uid", ""), obj.get("spec") or {})
            for obj in (*defaults.MANDATORY_LEVELS, *levels)
        }
        self.seats.configure(specs)
        self._queues = {name: FairQueues(_queuing_config(spec)) for name, (_, spec) in specs.items()}
        self._compile_flow_schemas((*defaults.MANDATORY_SCHEMAS, *schemas))
        seated = [
            request
            for request in sorted(waiting, key=lambda request: request.arrived)
            if not self._requeue_request(request)
        ]
        return seated + self._dispatch_waiting_requests(max((request.arrived for request in waiting), default=0.0))

    def seat_or_enqueue(self, identity: Identity, info: RequestInfo, width: int, now: float) -> QueuedRequest:
        """Let a request run, or queue it if its priority level is busy. Raises RequestRejectedError otherwise."""
        schema = self.classifier.classify(identity, info)
        level = self.seats.levels[schema.level]
        request = QueuedRequest(schema, level, 1 if width <= 1 else max(1, min(width, level.nominal)), now)
        if (
            not level.waiting
            and self._can_bypass_queue(level, request.width)
            and self.seats.try_acquire(level, request.width)
        ):
            request.seated = True
            schema.dispatched += 1
            return request
        queues = self._queues[schema.level]
        if queues.is_queuing_disabled:
            raise self._record_rejection(schema, CONCURRENCY_LIMIT)
        request.flow = (schema.name, schema.flow_distinguisher(identity, info))
        if not queues.enqueue(request):
            raise self._record_rejection(schema, QUEUE_FULL)
        level.waiting += 1
        self.waiting += 1
        return request

    def finish_request(self, request: QueuedRequest, now: float) -> Iterable[QueuedRequest]:
        """Release a finished request's seats (concurrency units), and return the queued requests that can now run."""
        self.seats.release(request.level, request.width)
        if request.queue is not None:
            request.queue.correct_virtual_finish_time(request, now - request.started)
        return self._dispatch_waiting_requests(now) if self.waiting else _NO_REQUESTS

    def cancel_waiting(self, request: QueuedRequest, reason: str = TIME_OUT) -> None:
        """Remove a waiting request that timed out or whose client disconnected."""
        self._queues[request.level.name].remove_waiting(request)
        request.level.waiting -= 1
        self.waiting -= 1
        self._record_rejection(request.schema, reason)

    def _compile_flow_schemas(self, objects: Iterable[Mapping[str, Any]]) -> None:
        """Compile the FlowSchemas, ignoring those whose priority level does not exist."""
        known, self._schemas = self._schemas, {}
        for obj in objects:
            schema = self._schemas[obj["metadata"]["name"]] = FlowSchema(obj)
            if schema.name in known:
                schema.dispatched, schema.rejected = known[schema.name].dispatched, known[schema.name].rejected
        usable = [schema for schema in self._schemas.values() if schema.level in self._queues]
        self.classifier = RequestClassifier(usable, self._schemas[FALLBACK_LEVEL])

    def _dispatch_waiting_requests(self, now: float) -> list[QueuedRequest]:
        seated: list[QueuedRequest] = []
        while self.waiting:
            request = self._allocate_seats_to_next_request()
            if request is None:
                break
            self._queues[request.level.name].dispatch(request)
            request.level.waiting -= 1
            self.waiting -= 1
            request.started, request.seated = now, True
            request.schema.dispatched += 1
            seated.append(request)
        return seated

    def _allocate_seats_to_next_request(self) -> QueuedRequest | None:
        """Allocate seats to the next request of the least loaded priority level, and return that request.

        No level may borrow seats while another level waits for its own. Otherwise a request that needs many seats could
        starve.
        """
        levels = sorted((one for one in self.seats.levels.values() if one.waiting), key=lambda one: one.utilization)
        is_owed = False
        for level in levels:
            request = self._queues[level.name].peek()
            assert request is not None, "a waiting request must be in a queue"
            is_own = level.in_use + request.width <= level.nominal
            if (is_own or not is_owed) and self.seats.try_acquire(level, request.width):
                return request
            is_owed = is_owed or is_own
        return None

    def _can_bypass_queue(self, level: PriorityLevel, width: int) -> bool:
        """Return whether a new request may run ahead of queued ones, because it takes no capacity that they need."""
        if not self.waiting or level.is_exempt or level.in_use + width <= level.nominal:
            return True
        return not any(one.waiting and one.in_use < one.nominal for one in self.seats.levels.values())

    def _requeue_request(self, request: QueuedRequest) -> bool:
        """Queue a waiting request again after a configuration change, and return whether that succeeded.

        If the queues are full, the request gets its seats instead, because it was already admitted.
        """
        request.level.waiting -= 1
        self.waiting -= 1
        request.queue = None
        request.level = self.seats.levels.get(request.level.name) or self.seats.levels[FALLBACK_LEVEL]
        queues = self._queues.get(request.level.name)
        if queues is not None and not queues.is_queuing_disabled and queues.enqueue(request):
            request.level.waiting += 1
            self.waiting += 1
            return True
        self.seats.force_acquire(request.level, request.width)
        request.seated = True
        return False

    def _record_rejection(self, schema: FlowSchema, reason: str) -> RequestRejectedError:
        schema.rejected[reason] = schema.rejected.get(reason, 0) + 1
        return RequestRejectedError(reason)


def _queuing_config(spec: Mapping[str, Any]) -> Mapping[str, Any] | None:
    return ((spec.get("limited") or {}).get("limitResponse") or {}).get("queuing")
