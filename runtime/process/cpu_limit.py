"""CPU time limits, so that one expensive object cannot stall the processing of all others.

`CpuLimit` limits work on the event loop's thread with a CPU-time timer. `InterruptibleCall` wraps work in another
thread so that the event loop can interrupt it. Both raise `CpuLimitExceededError` between Python instructions, so a
call into C finishes first. Limited work must have no important side effects, except inside `defer_cpu_limit`.
"""

import _weakrefset
import asyncio
import ctypes
import gc
import signal
import threading
import types
import weakref
from collections.abc import Callable, Coroutine, Generator, Iterator
from concurrent.futures import Executor
from contextlib import contextmanager
from typing import Any

from kubus.runtime import environment
from kubus.runtime.background import spawn
from kubus.runtime.linux.processes import thread_cpu_s

UNLIMITED_S = float("inf")
TIMER_RETRY_S = 0.001
OLDEST_GENERATION = 2
# Finalizers, callbacks of the garbage collector, and the stall monitor's signal handler, which must send its probe.
UNINTERRUPTIBLE_FUNCTIONS = frozenset({"__del__", "_exempt_full_collection", "_on_gc_event", "_on_cpu_timer"})
WEAKREF_MODULES = frozenset({weakref.__file__, _weakrefset.__file__})


class CpuLimitExceededError(Exception):
    """The work was interrupted because it exceeded its CPU time limit."""


class CpuLimit:
    """A context manager that raises CpuLimitExceededError if its block uses too much CPU time.

    It has no effect outside the main thread. `renew` restarts the limit, and can also be called after the error.
    """

    _running: CpuLimit | None = None

    def __init__(self, most_s: float) -> None:
        self._most_s = most_s
        self._ends_s = UNLIMITED_S
        self._is_armed = False
        self._deferrals = 0
        self._is_overdue = False
        self._collection_began_s: float | None = None

    def __enter__(self) -> CpuLimit:
        if threading.current_thread() is threading.main_thread():
            if signal.getsignal(signal.SIGPROF) is not _on_timer:
                signal.signal(signal.SIGPROF, _on_timer)
                if _exempt_full_collection not in gc.callbacks:
                    gc.callbacks.append(_exempt_full_collection)
            CpuLimit._running = self
            self.renew()
        return self

    def __exit__(self, *_: object) -> None:
        self.disable()
        if self._is_armed:
            self._is_armed = False
            signal.setitimer(signal.ITIMER_PROF, 0)
        CpuLimit._running = None

    def renew(self) -> None:
        """Restart the CPU time limit for the next unit of work."""
        if CpuLimit._running is self:
            self._is_overdue = False
            self._ends_s = environment.cpu_time() + self._most_s
            if not self._is_armed:
                self._is_armed = True
                signal.setitimer(signal.ITIMER_PROF, self._most_s)

    def disable(self) -> None:
        """Disable the limit, so that the remaining work is not interrupted."""
        self._ends_s = UNLIMITED_S

    def raise_if_exceeded(self) -> None:
        """Raise CpuLimitExceededError if this thread has used up its CPU time. Otherwise restart the timer."""
        self._is_armed = False
        if self._ends_s == UNLIMITED_S:
            return
        left_s = self._ends_s - environment.cpu_time()
        if left_s > 0:
            self._is_armed = True
            signal.setitimer(signal.ITIMER_PROF, left_s)
        elif self._deferrals:
            self._is_overdue = True
        else:
            self.disable()
            raise CpuLimitExceededError(f"processing took more than {self._most_s:g} s of CPU time")

    @contextmanager
    def defer_interruption(self) -> Iterator[None]:
        self._deferrals += 1
        try:
            yield
        finally:
            self._deferrals -= 1
        if self._is_overdue and not self._deferrals:
            self.raise_if_exceeded()


def _exempt_full_collection(phase: str, info: dict[str, int]) -> None:
    """Extend the limit by the time of a full garbage collection, which depends on the heap and not on the work."""
    limit = CpuLimit._running
    if (
        limit is None
        or info["generation"] < OLDEST_GENERATION
        or threading.get_ident() != threading.main_thread().ident
    ):
        return
    if phase == "start":
        limit._collection_began_s = environment.cpu_time()
    elif limit._collection_began_s is not None:
        limit._ends_s += environment.cpu_time() - limit._collection_began_s
        limit._collection_began_s = None


def _on_timer(_: int, frame: types.FrameType | None) -> None:
    if CpuLimit._running is None:
        return
    if CpuLimit._running._collection_began_s is not None or _is_in_finalizer(frame):
        signal.setitimer(signal.ITIMER_PROF, TIMER_RETRY_S)
    else:
        CpuLimit._running.raise_if_exceeded()


def _is_in_finalizer(frame: types.FrameType | None) -> bool:
    """Return whether a finalizer or weak reference callback is running, where Python would discard an exception."""
    while frame is not None:
        code = frame.f_code
        if code.co_name in UNINTERRUPTIBLE_FUNCTIONS or code.co_filename in WEAKREF_MODULES:
            return True
        frame = frame.f_back
    return False


@contextmanager
def defer_cpu_limit() -> Iterator[None]:
    """Protect a block from interruption. If the limit expires inside the block, the error is raised afterwards."""
    if CpuLimit._running is None:
        yield
    else:
        with CpuLimit._running.defer_interruption():
            yield


def call_interruptibly[T](function: Callable[[], T]) -> T:
    """Call a function that the limit may interrupt, even inside `defer_cpu_limit`. The caller must survive that."""
    limit = CpuLimit._running
    if limit is None:
        return function()
    deferrals = limit._deferrals
    try:
        limit._deferrals = 0
        if limit._is_overdue:
            limit.raise_if_exceeded()
        return function()
    finally:
        limit._deferrals = deferrals


@types.coroutine
def limit_cpu_per_step[T](limit: CpuLimit, work: Coroutine[Any, Any, T]) -> Generator[Any, Any, T]:
    """Await a coroutine, applying the CPU limit separately to each step between its awaits."""
    resume: Callable[[Any], Any] = work.send
    value: Any = None
    while True:
        try:
            with limit:
                awaited = resume(value)
        except StopIteration as end:
            return end.value
        try:
            resume, value = work.send, (yield awaited)
        except BaseException as error:  # noqa: BLE001 - forward cancellation to the coroutine too
            resume, value = work.throw, error


class InterruptibleCall[T]:
    """A function call that runs in a worker thread and that the event loop's thread can interrupt."""

    def __init__(self, do: Callable[[], T]) -> None:
        self._do = do
        self._lock = threading.Lock()
        self._thread = 0  # thread ID while running, otherwise 0
        self._began_s = 0.0
        self._is_interrupted = False

    def __call__(self) -> T:
        try:
            with self._lock:
                if self._is_interrupted:
                    raise CpuLimitExceededError("the call was interrupted before it started")
                self._began_s, self._thread = thread_cpu_s(threading.get_ident()), threading.get_ident()
            return self._do()
        finally:
            with self._lock:  # a pending interruption is raised here, not in the thread's next job
                self._thread = 0

    @property
    def cpu_s(self) -> float:
        """The CPU time that the function has used, or 0 if it is not running."""
        with self._lock:
            if not self._thread:
                return 0.0
            return thread_cpu_s(self._thread) - self._began_s

    def interrupt(self) -> None:
        """Make the function raise CpuLimitExceededError if it is running or has not started yet."""
        with self._lock:
            self._is_interrupted = True
            if self._thread:
                ctypes.pythonapi.PyThreadState_SetAsyncExc(
                    ctypes.c_ulong(self._thread), ctypes.py_object(CpuLimitExceededError)
                )


async def run_in_thread_with_cpu_limit[T](pool: Executor, limit_s: float, function: Callable[[], T]) -> T:
    """Call a function in a thread. Raises CpuLimitExceededError after `limit_s`. Cancellation frees the thread."""
    loop, call = asyncio.get_running_loop(), InterruptibleCall(function)
    watchdog = spawn(_interrupt_after(call, limit_s), "CPU limit")
    try:
        return await loop.run_in_executor(pool, call)
    except CpuLimitExceededError as error:  # an exception from another thread cannot carry a message
        raise CpuLimitExceededError(f"processing took more than {limit_s:g} s of CPU time") from error
    except asyncio.CancelledError:
        call.interrupt()
        raise
    finally:
        watchdog.cancel()


async def _interrupt_after(call: InterruptibleCall[Any], limit_s: float) -> None:
    left_s = limit_s
    while left_s > 0:
        await asyncio.sleep(left_s)
        left_s = limit_s - call.cpu_s
    call.interrupt()
