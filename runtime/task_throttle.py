"""A throttle that lets only a few tasks proceed in each event-loop iteration.

The event loop runs all ready tasks before it polls sockets and timers again. Waking thousands of tasks together would
delay health checks and Lease renewals until the last one has run.
"""

import asyncio
from collections import deque

TASKS_PER_ITERATION = 16  # tasks per iteration; at up to 1 ms each, other work waits about 10 ms


class TaskThrottle:
    """A first-in, first-out throttle that tasks await before doing CPU-heavy work."""

    def __init__(self) -> None:
        self._waiting: deque[tuple[asyncio.Future[None], int]] = deque()
        self._admitted = 0  # tasks admitted in this event-loop iteration

    async def acquire(self, weight: int = 1) -> None:
        """Wait until the calling task may proceed. It counts as `weight` tasks in its event loop iteration."""
        if self._admitted < TASKS_PER_ITERATION:
            self._count_admitted_task(weight)
            return
        waiter = asyncio.get_running_loop().create_future()
        self._waiting.append((waiter, weight))
        await waiter

    def _count_admitted_task(self, weight: int) -> None:
        if not self._admitted:
            asyncio.get_running_loop().call_soon(self._on_next_iteration)
        self._admitted += weight

    def _on_next_iteration(self) -> None:
        self._admitted = 0
        while self._waiting and self._admitted < TASKS_PER_ITERATION:
            waiter, weight = self._waiting.popleft()
            if not waiter.done():  # otherwise its task was cancelled
                waiter.set_result(None)
                self._count_admitted_task(weight)
