"""Cluster time: the machine's time plus an offset, which a test can increase on a simulated cluster.

Timers whose effect a user can observe, such as schedules, backoffs and deadlines, use the functions of this module.
Timers of the infrastructure, such as request timeouts, Raft and health checks, use asyncio and stay on real time. While
the offset does not change, both kinds behave alike.

The offset and the timers belong to the process, like its event loop. The supervisor changes the offset of all actors
together (`kubus.cluster.time_advance`), and stores it in the data directory for actors that start later.
"""

import asyncio
import contextlib
import contextvars
import enum
import math
import weakref
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any, Protocol

from kubus.path_checks import is_symlink, path_exists
from kubus.runtime import environment

OFFSET_FILE = "time-offset"  # in the data directory; exists only after an advance
MAX_OFFSET_S = 100 * 365.25 * 24 * 3600  # container timestamps are 64-bit nanoseconds, which end in the year 2262


class Pace(enum.Enum):
    """How an advance treats a timer. An advance jumps from one step to the next, and each step has a cost."""

    DEADLINE = enum.auto()  # gets a step at its due time
    # A periodic check whose result depends only on API objects. It gets a step only if an object other than an Event
    # or a Lease has changed since the timer was set, and otherwise fires at the next step.
    POLL = enum.auto()
    CLEANUP = enum.auto()  # fires at the first step after its due time
    HEARTBEAT = enum.auto()  # stays on real time, but fires at the end of an advance that has passed its due time
    WATCHDOG = enum.auto()  # waits for heartbeats: like HEARTBEAT, and also fires at the end of a roll call


class Timer:
    """A callback that is scheduled in cluster time. `due_s` is on the monotonic clock, including the offset."""

    __slots__ = ("__weakref__", "_arguments", "_callback", "_context", "_handle", "due_s", "is_stale", "pace")

    def __init__(self, delay_s: float, pace: Pace, callback: Callable[..., object], arguments: tuple[Any, ...]) -> None:
        self.due_s, self.pace = monotonic() + delay_s, pace
        self.is_stale = False  # whether API objects have changed since the timer was set
        self._callback, self._arguments, self._context = callback, arguments, contextvars.copy_context()
        self._handle: asyncio.Handle | None = None
        self.schedule(delay_s)
        of_process().timers.add(self)

    def schedule(self, real_delay_s: float) -> None:
        if self._handle is not None:
            self._handle.cancel()
        self._handle = asyncio.get_running_loop().call_later(real_delay_s, self._fire, context=self._context)

    def cancel(self) -> None:
        if self._handle is not None:
            self._handle.cancel()
            self._handle = None
            of_process().timers.discard(self)

    def describe(self) -> str:
        """Return the name of the waiting task, or else the callback with its string arguments."""
        tasks = [each.get_name() for each in self._arguments if isinstance(each, asyncio.Task)]
        keys = [each for each in self._arguments if isinstance(each, str)]
        return f"task {tasks[0]}" if tasks else f"{getattr(self._callback, '__qualname__', 'timer')}({', '.join(keys)})"

    def _fire(self) -> None:
        self._handle = None
        of_process().timers.discard(self)
        of_process().fired += 1
        self._callback(*self._arguments)


class Queue(Protocol):
    def keys_in_progress(self) -> dict[Any, asyncio.Task[Any] | None]:
        """Return the keys that are being processed, each with its worker."""


class ProcessTime:
    """The cluster time of one process, and the work that must finish before that time may move."""

    def __init__(self) -> None:
        self.offset_s = 0.0
        self.roll_call_offset_s = 0.0
        self.fired = 0
        self.timers: weakref.WeakSet[Timer] = weakref.WeakSet()  # the event loop holds the strong references
        self.queues: weakref.WeakSet[Queue] = weakref.WeakSet()
        self.sleeping_tasks: set[asyncio.Task[Any] | None] = set()
        self.busy_reasons: list[str] = []

    def raise_offset(self, offset_s: float) -> None:
        """Move the clock. A smaller offset is ignored, so that a delayed request cannot move it back."""
        self.offset_s = max(self.offset_s, offset_s)

    def fire_due_timers(self, *, has_changes: bool, is_last_step: bool) -> None:
        """Fire the due timers in order, and reschedule the others for the current offset."""
        now_s = monotonic()
        for timer in sorted(self.timers, key=lambda timer: timer.due_s):
            timer.is_stale = timer.is_stale or has_changes
            if timer.pace not in (Pace.HEARTBEAT, Pace.WATCHDOG) or (is_last_step and timer.due_s <= now_s):
                timer.schedule(max(0.0, timer.due_s - now_s))

    def end_roll_call(self) -> None:
        """Note that every actor has been asked for its due heartbeats, so the time up to here counts as silence."""
        self.roll_call_offset_s = self.offset_s
        for timer in self.timers:
            if timer.pace is Pace.WATCHDOG:
                timer.schedule(0.0)


def of_process() -> ProcessTime:
    return environment.current().local(ProcessTime)


def read_offset_s(data_dir: Path) -> float:
    """Return the seconds by which a cluster's time has been advanced. Raises OSError or ValueError."""
    path = data_dir / OFFSET_FILE
    try:
        offset_s = float(path.read_bytes())
    except FileNotFoundError:
        return 0.0
    except ValueError:
        offset_s = math.nan
    if not 0 <= offset_s <= MAX_OFFSET_S:
        raise ValueError(f"{path} must contain the seconds by which time has been advanced, from 0 to 100 years")
    return offset_s


def prepare_offset_file(data_dir: Path) -> None:
    """Validate the stored offset, and let unprivileged actors read it. Raises OSError or ValueError."""
    read_offset_s(data_dir)
    path = data_dir / OFFSET_FILE
    if path_exists(path) and not is_symlink(path):
        path.chmod(0o644)  # a fork or a manual copy has the umask of its user


def monotonic() -> float:
    return environment.monotonic() + of_process().offset_s


def wall() -> float:
    return environment.wall() + of_process().offset_s


def call_later(delay_s: float, callback: Callable[..., object], *arguments: Any, pace: Pace = Pace.DEADLINE) -> Timer:
    """Call a function after a delay in cluster time."""
    return Timer(delay_s, pace, callback, arguments)


async def sleep(delay_s: float, pace: Pace = Pace.DEADLINE) -> None:
    """Wait for a delay in cluster time."""
    task, woken = asyncio.current_task(), asyncio.get_running_loop().create_future()
    timer = Timer(delay_s, pace, _wake, (woken, task))
    of_process().sleeping_tasks.add(task)
    try:
        await woken
    finally:
        of_process().sleeping_tasks.discard(task)
        timer.cancel()


@contextlib.asynccontextmanager
async def timeout(delay_s: float | None, pace: Pace = Pace.DEADLINE) -> AsyncIterator[None]:
    """Like `asyncio.timeout`, but in cluster time."""
    async with asyncio.timeout(None) as limit:
        timer = None if delay_s is None else Timer(delay_s, pace, _expire, (limit, asyncio.current_task()))
        try:
            yield
        finally:
            if timer is not None:
                timer.cancel()


@contextlib.contextmanager
def busy(reason: str) -> Iterator[None]:
    """Keep an advance waiting during work that it cannot detect, such as a pause in real time or a thread."""
    of_process().busy_reasons.append(reason)
    try:
        yield
    finally:
        of_process().busy_reasons.remove(reason)


def _wake(woken: asyncio.Future[None], task: object) -> None:
    if not woken.done():
        woken.set_result(None)


def _expire(limit: asyncio.Timeout, task: object) -> None:
    limit.reschedule(asyncio.get_running_loop().time())
