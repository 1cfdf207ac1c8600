"""Event loops that share one thread and one virtual clock.

Each simulated process has its own loop, so it can be paused or killed without its cooperation. The `Timeline` runs the
loops that have work, and then jumps to the next timer. Nothing here reads a real clock or waits for a real resource.
"""

import asyncio
import contextlib
import contextvars
import errno
import gc
import heapq
import itertools
import math
import sys
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterator
from functools import partial
from random import Random
from typing import Any, NoReturn

import msgspec

from kubus.simulation.world.disk import SimulatedCrashError

# A float resolves wall time to 240 ns. Without a delay, a task that sleeps until a wall time could wake early forever.
TIMER_LATENCY_S = 1e-6
# The virtual duration of a time slice. Messages that arrive meanwhile are handled together, as in a busy process.
SLICE_S = 0.0002
MAX_ITERATIONS_PER_SLICE = 200  # so that time passes for a task that polls with `sleep(0)`
THREAD_DELAY_S = (0.0001, 0.002)  # the range of the duration of a call in a thread
MAX_CANCELLATIONS = 20  # when a loop is closed, for tasks that await again after each one


class DeadlockError(Exception):
    """All processes are blocked and no timer is pending."""


class _Handle(msgspec.Struct, eq=False):
    """A scheduled callback. A Struct is constructed in C, which matters for the 150,000 handles of a run."""

    callback: Callable[..., object] | None
    arguments: Any
    context: contextvars.Context
    due_s: float = 0.0

    def cancel(self) -> None:
        self.callback = self.arguments = None

    def cancelled(self) -> bool:
        return self.callback is None

    def when(self) -> float:
        return self.due_s


class Timeline:
    """The virtual clock, and the order in which the loops run."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.sequence = itertools.count()  # orders simultaneous events
        self.events: list[tuple[float, int, SimulatedLoop, _Handle | None]] = []  # None: the loop has ready callbacks
        self.is_collecting_garbage = False
        self.is_running = False

    def run_until(self, is_done: Callable[[], object], deadline_s: float = math.inf) -> None:
        """Run until a condition, which is checked after each time slice, or a deadline. Raises DeadlockError."""
        if self.is_running:
            raise RuntimeError("a simulated process cannot make a blocking call into its simulation")
        self.is_running = True
        gc.callbacks.append(self._on_garbage_collection)
        try:
            with _suspended_caller():
                self._run_events(is_done, deadline_s)
        finally:
            gc.callbacks.remove(self._on_garbage_collection)
            self.is_running = False

    def _run_events(self, is_done: Callable[[], object], deadline_s: float) -> None:
        events = self.events
        while not is_done():
            if not events or events[0][0] > deadline_s:
                if deadline_s == math.inf:
                    raise DeadlockError("all processes are blocked and no timer is pending")
                self.now_s = max(self.now_s, deadline_s)
                return
            self.now_s, _, loop, timer = heapq.heappop(events)
            if timer is None:
                loop.run_slice()
            elif timer.callback is not None:
                loop.fire(timer)

    def _on_garbage_collection(self, phase: str, info: dict[str, int]) -> None:
        self.is_collecting_garbage = phase == "start"


@contextlib.contextmanager
def _suspended_caller() -> Iterator[None]:
    """Set aside the caller's event loop and task. All loops of a thread share one current task."""
    loop, hooks = asyncio._get_running_loop(), sys.get_asyncgen_hooks()
    task = asyncio.current_task() if loop is not None else None
    if task is not None:
        asyncio.tasks._leave_task(task.get_loop(), task)
    try:
        yield
    finally:
        asyncio._set_running_loop(loop)
        sys.set_asyncgen_hooks(*hooks)
        if task is not None:
            asyncio.tasks._enter_task(task.get_loop(), task)


class _Task(asyncio.Task[Any]):
    """A task whose position in a set does not depend on its memory address."""

    def __init__(self, coroutine: Any, number: int, **options: Any) -> None:
        self._number = number
        super().__init__(coroutine, **options)

    def __hash__(self) -> int:
        return self._number


_EventLoop: Any = asyncio.AbstractEventLoop  # its type stubs demand every socket, pipe and subprocess method


class SimulatedLoop(_EventLoop):
    """The event loop of one simulated process. It has timers, tasks and a thread pool, and reaches no real socket."""

    def __init__(self, timeline: Timeline, random: Random, on_error: Callable[[Any, dict[str, Any]], None]) -> None:
        self.after_slice: Callable[[], None] | None = None
        self.signal_handlers: dict[int, Callable[[], object]] = {}
        self.thread_delay_s = THREAD_DELAY_S
        self.is_paused = False
        self.create_future: Callable[[], asyncio.Future[Any]] = partial(asyncio.Future, loop=self)
        self._timeline, self._random, self._on_error = timeline, random, on_error
        self._ready: deque[_Handle] = deque()
        self._is_scheduled = False  # running, or among the timeline's events
        self._busy_until_s = 0.0
        # Strong references, because the garbage collector would run their `finally` blocks at an arbitrary moment.
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._abandoned_generators: list[AsyncGenerator[Any, Any]] = []
        self._is_closed = False

    def fire(self, timer: _Handle) -> None:
        self._ready.append(timer)
        if not self._is_scheduled and self._busy_until_s <= self._timeline.now_s:
            self.run_slice()
        else:
            self._schedule()

    def run_slice(self) -> None:
        if self.is_paused:
            self._is_scheduled = False
            return
        self._is_scheduled = True
        asyncio._set_running_loop(self)
        sys.set_asyncgen_hooks(None, self._finalize_generator)
        try:
            self._run_ready_callbacks()
        finally:
            self._is_scheduled, self._busy_until_s = False, max(self._busy_until_s, self._timeline.now_s + SLICE_S)
            if self._ready:
                self._schedule()
        if self.after_slice is not None:
            self.after_slice()

    def resume(self) -> None:
        self.is_paused = False
        self._schedule()

    def close(self) -> None:
        """End all tasks, so that none is finalized later in another loop. The timeline must not run afterwards."""
        self._is_closed, self.is_paused = True, False
        with _suspended_caller():
            asyncio._set_running_loop(self)
            for _ in range(MAX_CANCELLATIONS):
                for task in self._tasks:
                    task.cancel()
                while self._abandoned_generators:
                    self.create_task(self._abandoned_generators.pop().aclose())
                self._run_ready_callbacks()

    def block(self, seconds: float) -> None:
        """Run no further callback for this long, as after a blocking call."""
        self._busy_until_s = max(self._busy_until_s, self._timeline.now_s) + seconds

    def thread_duration_s(self) -> float:
        return self._random.uniform(*self.thread_delay_s)

    def _schedule(self) -> None:
        if not self._is_scheduled and not self.is_paused:
            self._is_scheduled, timeline = True, self._timeline
            due_s = max(timeline.now_s, self._busy_until_s)
            heapq.heappush(timeline.events, (due_s, next(timeline.sequence), self, None))

    def _run_ready_callbacks(self) -> None:
        ready, iterations = self._ready, 0
        while ready and iterations < MAX_ITERATIONS_PER_SLICE:
            iterations += 1
            for _ in range(len(ready)):
                handle = ready.popleft()
                if handle.callback is not None:
                    try:
                        handle.context.run(handle.callback, *handle.arguments)
                    except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001 - reported as asyncio does
                        report = {"message": "a callback failed", "exception": error, "handle": handle.callback}
                        handle.context.run(self.call_exception_handler, report)
                    except SimulatedCrashError:
                        assert self.is_paused or self._is_closed, "only a process that has been killed raises this"
                    if self.is_paused:
                        return

    def _finalize_generator(self, generator: AsyncGenerator[Any, Any]) -> None:
        """Close a generator whose last reference was dropped. The cycle collector's timing is not reproducible."""
        if self._timeline.is_collecting_garbage or asyncio._get_running_loop() is not self:
            self._abandoned_generators.append(generator)
        else:
            self.create_task(generator.aclose())

    # -- asyncio's interface

    def time(self) -> float:
        return self._timeline.now_s

    def call_soon(self, callback: Callable[..., object], *arguments: Any, context: Any = None) -> _Handle:
        handle = _Handle(callback, arguments, contextvars.copy_context() if context is None else context)
        self._ready.append(handle)
        if not self._is_scheduled:
            self._schedule()
        return handle

    call_soon_threadsafe = call_soon

    def call_later(
        self, delay: float, callback: Callable[..., object], *arguments: Any, context: Any = None
    ) -> _Handle:
        return self._add_timer(self._timeline.now_s + delay, callback, arguments, context)

    def call_at(self, when: float, callback: Callable[..., object], *arguments: Any, context: Any = None) -> _Handle:
        return self._add_timer(when, callback, arguments, context)

    def _add_timer(self, when: float, callback: Callable[..., object], arguments: Any, context: Any) -> _Handle:
        timeline = self._timeline
        handle = _Handle(callback, arguments, contextvars.copy_context() if context is None else context, when)
        due_s = (when if when > timeline.now_s else timeline.now_s) + TIMER_LATENCY_S
        heapq.heappush(timeline.events, (due_s, next(timeline.sequence), self, handle))
        return handle

    def create_task(self, coroutine: Coroutine[Any, Any, Any], **options: Any) -> asyncio.Task[Any]:
        task = _Task(coroutine, next(self._timeline.sequence), loop=self, **options)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def run_in_executor(self, executor: object, function: Callable[..., Any], *arguments: Any) -> asyncio.Future[Any]:
        future = self.create_future()
        self.call_later(self.thread_duration_s(), _run_as_thread, future, function, arguments)
        return future

    def set_exception_handler(self, handler: Callable[[Any, dict[str, Any]], None]) -> None:
        self._on_error = handler

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if not self._is_closed:  # afterwards, tasks fail only because their network and disk are gone
            self._on_error(self, context)

    def add_signal_handler(self, number: int, callback: Callable[[], object]) -> None:
        self.signal_handlers[number] = callback

    def add_reader(self, descriptor: int, callback: Callable[..., object], *arguments: Any) -> None:
        """Accept only a simulated listener, which has no descriptor and never becomes readable."""
        if descriptor != -1:
            raise OSError(errno.EBADF, "a simulated process cannot wait for a real file descriptor")

    def remove_reader(self, descriptor: int) -> bool:
        return False

    async def _refuse(self, *arguments: Any, **options: Any) -> NoReturn:
        raise OSError(errno.ENETUNREACH, "a simulated process can reach only the message bus")

    create_connection = create_unix_connection = create_server = create_unix_server = _refuse
    create_datagram_endpoint = getaddrinfo = sock_connect = subprocess_exec = subprocess_shell = _refuse

    get_debug = bool  # returns False without a Python frame; every future calls it

    def is_running(self) -> bool:
        return not self._is_closed

    def is_closed(self) -> bool:
        return self._is_closed


def _run_as_thread(future: asyncio.Future[Any], function: Callable[..., Any], arguments: tuple[Any, ...]) -> None:
    """Call a function even if its future is cancelled, because a thread cannot be stopped."""
    try:
        result = function(*arguments)
    except Exception as error:  # noqa: BLE001 - raised in the task that awaits the future
        if not future.done():
            future.set_exception(error)
    else:
        if not future.done():
            future.set_result(result)
