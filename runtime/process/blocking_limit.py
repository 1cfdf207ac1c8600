"""A limit on the time that user code may block the event loop's thread, which no CPU limit covers.

Elapsed time would also interrupt correct code on a busy machine. A timer therefore samples the thread, and counts only
the intervals in which it went to sleep by itself and hardly ran.
"""

import inspect
import resource
import signal
import threading
import traceback
from collections.abc import Callable
from types import CodeType, FrameType

SAMPLE_INTERVAL_S = 0.1
_THIS_THREAD = getattr(resource, "RUSAGE_THREAD", resource.RUSAGE_SELF)  # macOS counts only for the whole process


class BlockedError(BaseException):
    """The code has blocked for too long. This is no `Exception`, so that a retry loop does not swallow it."""


def call_with_blocking_limit[T](function: Callable[[], T], limit_s: float, catcher: CodeType) -> T:
    """Call a function. BlockedError is raised only in the code that `catcher` calls, and only in the main thread."""
    if threading.current_thread() is not threading.main_thread():
        return function()
    blocked_s, before, own_frame_id = 0.0, resource.getrusage(_THIS_THREAD), id(inspect.currentframe())

    def sample(number: int, frame: FrameType | None) -> None:
        nonlocal blocked_s, before
        stack = [each for each, _ in traceback.walk_stack(frame)]
        if own_frame_id not in map(id, stack[1:]):  # the call has not begun or has ended, so the timer must end too
            return
        signal.setitimer(signal.ITIMER_REAL, SAMPLE_INTERVAL_S)
        now = resource.getrusage(_THIS_THREAD)
        # A thread that computes also sleeps, while another has the GIL. If it hardly ran, it has been preempted too.
        has_only_slept = now.ru_nvcsw > before.ru_nvcsw and now.ru_nivcsw == before.ru_nivcsw
        if has_only_slept and now.ru_utime - before.ru_utime < SAMPLE_INTERVAL_S / 2:
            blocked_s += SAMPLE_INTERVAL_S
        before = now
        if blocked_s >= limit_s and any(each.f_code is catcher for each in stack[1:]):
            raise BlockedError(f"it has blocked for {limit_s:g} s")

    other_handler = signal.signal(signal.SIGALRM, sample)
    other_timer = signal.setitimer(signal.ITIMER_REAL, SAMPLE_INTERVAL_S)  # such as a test's, around a simulation
    try:
        return function()
    finally:
        signal.setitimer(signal.ITIMER_REAL, *other_timer)
        signal.signal(signal.SIGALRM, other_handler)
