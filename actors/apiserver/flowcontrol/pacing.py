"""Limits how many requests start in one event loop iteration, so that heartbeats never wait behind a backlog.

The event loop runs all ready tasks before it reads its sockets again, and a request needs several iterations. Without a
limit, every iteration would run all requests that hold a seat, and those of the exempt priority level.

Heartbeats and ordinary requests each have their own `RequestPacer`, so neither class can starve the other.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Hashable

from kubus.actors.apiserver.flowcontrol.disconnects import cancel_if_client_leaves
from kubus.actors.apiserver.monitoring.health import is_health_path
from kubus.actors.apiserver.request.call import ANONYMOUS, ApiCall
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.runtime import environment
from kubus.runtime.round_robin import RoundRobinQueue

REQUESTS_PER_ITERATION = 64  # of each class; enough to spread the cost of a datastore message over many writes
MIN_WOKEN_REQUESTS = 4
# CPU time of an iteration after which no further ordinary request starts. Elapsed time would shrink the batches on a
# busy machine, and so raise the cost of each request.
CPU_PER_ITERATION_S = 0.01

MAX_HEARTBEAT_BYTES = 4096  # a Lease takes less than 1 KB, so all heartbeats are cheap
HEARTBEAT_LEVELS = frozenset({"exempt", "leader-election", "node-high"})
_HEARTBEAT_VERBS = frozenset({"get", "create", "update", "patch"})


def may_be_heartbeat(call: ApiCall, info: RequestInfo) -> bool:
    """Return whether a request is a health check of an authenticated client, or a small request for one Lease.

    Such a request is a heartbeat if its priority level is one of HEARTBEAT_LEVELS.
    """
    if not info.is_resource:
        return call.identity is not ANONYMOUS and is_health_path(info.path)
    return (
        info.resource == "leases"
        and info.group == "coordination.k8s.io"
        and info.verb in _HEARTBEAT_VERBS
        and len(call.body) <= MAX_HEARTBEAT_BYTES
    )


class _Waiter:
    __slots__ = ("woken",)

    woken: asyncio.Future[None]


class RequestPacer:
    """Starts a limited number of requests in each event loop iteration, and serves the waiting flows in turn.

    A started request holds nothing, so slow and nested requests cannot block others. With `cpu_limit_s`, no further
    request starts once the iteration has used that much CPU time since it started the first one.
    """

    def __init__(self, cpu_limit_s: float | None = None, cpu_time: Callable[[], float] = environment.cpu_time) -> None:
        self._cpu_limit_s = cpu_limit_s
        self._cpu_time = cpu_time
        self._waiting: RoundRobinQueue[_Waiter] = RoundRobinQueue()
        self._postponed: deque[_Waiter] = deque()  # woken after the CPU time was used up; these go first
        self._started = 0  # in this iteration
        self._cpu_deadline_s = 0.0
        self._is_reset_due = False
        self.waiting = 0

    def try_start(self) -> bool:
        """Return whether a new request may start now. Otherwise the caller must call `wait`."""
        return not self.waiting and self.try_continue()

    async def wait(self, flow: Hashable) -> None:
        """Wait until a request may start."""
        loop, waiter = asyncio.get_running_loop(), _Waiter()
        self._waiting.append(flow, waiter)
        self.waiting += 1
        try:
            while True:
                waiter.woken = loop.create_future()
                self._schedule_reset()
                with cancel_if_client_leaves():
                    await waiter.woken
                if self.try_continue():
                    return
                self._postponed.append(waiter)
        finally:
            self.waiting -= 1

    def try_continue(self) -> bool:
        """Like `try_start`, for a caller whose turn it is.

        A batch keeps its turn until the iteration is full. Otherwise two batches would each start one item in an
        iteration, and need a datastore message and a disk sync for it.
        """
        if self._started >= REQUESTS_PER_ITERATION:
            return False
        if self._cpu_limit_s is not None:
            if not self._started:
                self._cpu_deadline_s = self._cpu_time() + self._cpu_limit_s
            elif self._cpu_time() >= self._cpu_deadline_s:
                return False
        self._started += 1
        self._schedule_reset()
        return True

    def _schedule_reset(self) -> None:
        if not self._is_reset_due:
            self._is_reset_due = True
            asyncio.get_running_loop().call_soon(self._begin_iteration)

    def _begin_iteration(self) -> None:
        """Reset the limits and wake the next requests, which run in the following iteration."""
        # A new flow waits behind the postponed requests, so wake only a few more than can probably start.
        woken, limit = 0, min(REQUESTS_PER_ITERATION, max(MIN_WOKEN_REQUESTS, 2 * self._started))
        self._is_reset_due, self._started = False, 0
        while woken < limit and (self._postponed or self._waiting):
            waiter = self._postponed.popleft() if self._postponed else self._waiting.pop(self._waiting.next_flow)
            if not waiter.woken.cancelled():
                waiter.woken.set_result(None)
                woken += 1
        if woken:
            self._schedule_reset()
