"""Cancels a request that waits in a queue when its HTTPS client has disconnected.

Under overload, clients give up and retry. Running their abandoned requests would prolong the overload, and would apply
writes long after the client has reported a failure.

Every queue of the API server wraps its wait in `cancel_if_client_leaves`. A request that has sent a transaction to the
datastore is never cancelled in this way, because it may need further writes to leave a consistent state.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar
from typing import Any


class ClientPresence:
    """Whether the client of one connection is still connected, and whether its current request may be cancelled."""

    __slots__ = ("_is_gone", "_queued_task", "has_written", "task", "was_cancelled")

    def __init__(self) -> None:
        self.task: asyncio.Task[Any] | None = None  # handles the connection's requests
        self.has_written = False
        self.was_cancelled = False
        self._queued_task: asyncio.Task[Any] | None = None
        self._is_gone = False

    def begin_request(self) -> None:
        self._queued_task, self.has_written = None, False

    def enter_queue(self) -> None:
        if asyncio.current_task() is self.task:  # other tasks inherit `current_client`, but may serve many clients
            self._queued_task = self.task
            if self._is_gone:  # not immediately, because the request may not have to wait
                asyncio.get_running_loop().call_soon(self.disconnect)

    def leave_queue(self) -> None:
        if asyncio.current_task() is self.task:
            self._queued_task = None

    def disconnect(self) -> None:
        self._is_gone = True
        if self._queued_task is not None and not self.has_written and not self.was_cancelled:
            self.was_cancelled = self._queued_task.cancel()


current_client: ContextVar[ClientPresence | None] = ContextVar("current_client", default=None)  # None on the bus


@contextmanager
def cancel_if_client_leaves() -> Iterator[None]:
    """Mark a wait in a queue. The queue must free the request's place when the wait is cancelled."""
    client = current_client.get()
    if client is None:
        yield
        return
    client.enter_queue()
    try:
        yield
    finally:
        client.leave_queue()


@asynccontextmanager
async def hold_unless_client_leaves(lock: asyncio.Lock | asyncio.Semaphore) -> AsyncIterator[None]:
    """Hold a lock. A disconnect cancels only the wait for it."""
    with cancel_if_client_leaves():
        await lock.acquire()
    try:
        yield
    finally:
        lock.release()


def was_cancelled_by_disconnect() -> bool:
    client = current_client.get()
    return client is not None and client.was_cancelled
