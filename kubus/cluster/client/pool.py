"""Runs the coroutines of an asyncio connection for callers that block.

An event loop serves one blocking call at a time. Each call or open iterator therefore borrows a connection with its own
loop, and the pool opens another one if all are in use: by other threads, or by the call whose callback is running.
"""

import asyncio
import atexit
import os
import selectors
import sys
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterator
from contextlib import contextmanager
from typing import Protocol, Self, cast

from kubus.bus.blocking import BlockingClient
from kubus.bus.client import Client

CLOSED_MESSAGE = "the client is closed"


class Connection(Protocol):
    async def close(self) -> None: ...
    def _connect_again(self) -> Self: ...


def _create_loop() -> asyncio.AbstractEventLoop:
    """Avoid epoll. A forked child shares its registrations, and would remove the parent's when it exits."""
    return asyncio.SelectorEventLoop(selectors.PollSelector() if hasattr(selectors, "EpollSelector") else None)


class _Worker[ConnectionT: Connection]:
    """A connection and its event loop. Only the process that created them may use or close them."""

    def __init__(self, connection: ConnectionT) -> None:
        self._connection = connection
        self._runner = BlockingClient("", loop_factory=_create_loop)  # only its loop is used
        self._running = threading.RLock()
        self._task: asyncio.Task[object] | None = None
        self._pid = os.getpid()
        self._is_closed = False

    @property
    def is_usable(self) -> bool:
        return not self._is_closed and self._pid == os.getpid()

    @property
    def is_idle(self) -> bool:
        return self._task is None

    def run[Result](self, work: Callable[[ConnectionT], Awaitable[Result]]) -> Result:
        async def run_until_closed(_: Client) -> Result:
            self._task = asyncio.current_task()
            try:
                self._check_usable()  # `close` sets its flag before it reads `_task`, so one of the two takes effect
                return await work(self._connection)
            except asyncio.CancelledError:
                self._check_usable()
                raise
            finally:
                self._task = None

        self._check_usable()  # after a fork, the lock can belong to a thread that no longer exists
        with self._running:
            self._check_usable()
            return self._runner.run(run_until_closed)

    def close(self) -> None:
        """Close the connection. A call that another thread is making raises RuntimeError."""
        if not self.is_usable:
            return
        self._is_closed = True
        if task := self._task:
            task.get_loop().call_soon_threadsafe(task.cancel)
        with self._running, self._runner:
            self._runner.run(lambda _: self._connection.close())

    def _check_usable(self) -> None:
        if self._pid != os.getpid():
            raise RuntimeError("this iterator belongs to the parent process; create another one after the fork")
        if self._is_closed:
            raise RuntimeError(CLOSED_MESSAGE)


class ConnectionPool[ConnectionT: Connection]:
    """It takes no lock, which a fork could copy while it is held, and relies on atomic list operations instead."""

    def __init__(self, first: ConnectionT) -> None:
        self._first = first
        self._workers = [_Worker(first)]  # includes inherited ones, whose finalizers must not run
        self._idle = list(self._workers)
        self._is_closed = False

    def run[Result](self, work: Callable[[ConnectionT], Awaitable[Result]]) -> Result:
        with self._borrow() as worker:
            return worker.run(work)

    def iterate[Result](self, start: Callable[[ConnectionT], Awaitable[AsyncGenerator[Result]]]) -> Iterator[Result]:
        """Call `start` now, and return an iterator over its result."""

        def generate() -> Generator[Result | None]:
            with self._borrow() as worker:
                items = worker.run(start)

                def close_items() -> None:
                    if not sys.is_finalizing() and worker.is_usable and worker.is_idle:
                        worker.run(lambda _: items.aclose())

                atexit.register(close_items)  # later, the interpreter destroys the loop and the sockets in any order
                try:
                    yield None  # only a generator that has started cleans up when it is discarded
                    while True:
                        yield worker.run(lambda _: anext(items))
                except StopAsyncIteration:
                    return
                finally:
                    atexit.unregister(close_items)
                    close_items()

        next(started := generate())
        return cast(Iterator[Result], started)

    def close(self) -> None:
        self._is_closed = True
        for worker in self._workers[::-1]:
            worker.close()

    @contextmanager
    def _borrow(self) -> Iterator[_Worker[ConnectionT]]:
        worker = self._take_worker()
        try:
            yield worker
        finally:
            self._idle.append(worker)

    def _take_worker(self) -> _Worker[ConnectionT]:
        while not self._is_closed:
            worker = self._pop_idle()
            if worker is None:
                self._workers.append(worker := _Worker(self._first._connect_again()))
                if self._is_closed:
                    worker.close()
            if worker.is_usable:
                return worker
        raise RuntimeError(CLOSED_MESSAGE)

    def _pop_idle(self) -> _Worker[ConnectionT] | None:
        try:
            return self._idle.pop()
        except IndexError:
            return None
