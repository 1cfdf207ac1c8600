"""Backpressure in the API client: a limit on the requests that one client has sent and that have no response yet.

Further requests wait in the sender. The limit bounds the work that a process can queue at the API server, and the
number of responses that it must handle in one event loop iteration.

A flow is a kind of request, such as the creation of Pods. Waiting flows are served in turn. A flow without a request in
flight may always send one, so a request never waits for slow requests of another kind. Otherwise an admission webhook
could not call the API while the requests that wait for the webhook fill the window.
"""

import asyncio
from collections.abc import Hashable

from kubus.runtime.round_robin import RoundRobinQueue


class RequestWindow:
    def __init__(self, size: int) -> None:
        self._size = size
        self._total = 0
        self._in_flight: dict[Hashable, int] = {}  # by flow
        self._waiting: RoundRobinQueue[asyncio.Future[None]] = RoundRobinQueue()

    def try_acquire(self, flow: Hashable) -> bool:
        """Take a slot if one is available to the flow. Return True on success."""
        if self._total >= self._size and flow in self._in_flight:
            return False
        self._take_slot(flow)
        return True

    async def acquire(self, flow: Hashable) -> None:
        """Wait for a slot. The caller must release it."""
        if self.try_acquire(flow):
            return
        granted = asyncio.get_running_loop().create_future()
        self._waiting.append(flow, granted)
        try:
            await granted
        except asyncio.CancelledError:
            if not granted.cancelled():
                self.release(flow)
            raise

    def release(self, flow: Hashable) -> None:
        self._total -= 1
        self._in_flight[flow] -= 1
        if not self._in_flight[flow]:
            del self._in_flight[flow]
        waiting = self._waiting
        while flow in waiting and flow not in self._in_flight:
            self._grant_slot(flow)
        while waiting and self._total < self._size:
            self._grant_slot(waiting.next_flow)

    def _grant_slot(self, flow: Hashable) -> None:
        granted = self._waiting.pop(flow)
        if not granted.cancelled():
            self._take_slot(flow)
            granted.set_result(None)

    def _take_slot(self, flow: Hashable) -> None:
        self._total += 1
        self._in_flight[flow] = self._in_flight.get(flow, 0) + 1
