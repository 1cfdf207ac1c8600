"""An event loop with virtual time, which jumps to the next timer instead of sleeping.

Code on this loop must not wait for a real socket, thread or process, because time would jump ahead. A run is
deterministic as long as nothing reads the real clock or unseeded randomness. Inject `VirtualClock` into the components
under test.
"""

import asyncio
import selectors
from collections.abc import Coroutine
from typing import Any

EPOCH_S = 1_700_000_000.0  # the wall time at which every simulation begins

# How early a timer may fire. asyncio's default of 1 ns is lost to float rounding after three months of virtual time.
# The value must stay below the wall clock's 240 ns resolution, or a task that waits for a wall time would wake early
# forever.
TIMER_TOLERANCE_S = 1e-8


class DeadlockError(Exception):
    """All tasks are blocked and no timer is pending."""


class _VirtualTimeSelector(selectors.SelectSelector):
    """A selector that advances the virtual time instead of sleeping."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 0.0

    def select(self, timeout: float | None = None) -> Any:
        if timeout is None:
            raise DeadlockError("all tasks are blocked and no timer is pending")
        self.now += max(0.0, timeout)
        return []


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._jumping = _VirtualTimeSelector()
        super().__init__(self._jumping)
        self._clock_resolution = TIMER_TOLERANCE_S

    def time(self) -> float:
        return self._jumping.now


class VirtualClock:
    """A `kubus.runtime.clock.Clock` based on a loop's virtual time. `skew_s` offsets its wall clock."""

    def __init__(self, loop: asyncio.AbstractEventLoop, skew_s: float = 0.0):
        self._loop = loop
        self.skew_s = skew_s

    def monotonic(self) -> float:
        return self._loop.time()

    def wall(self) -> float:
        return EPOCH_S + self._loop.time() + self.skew_s


def run[Result](main: Coroutine[Any, Any, Result]) -> Result:
    """Run a coroutine to completion in virtual time. Raises DeadlockError if it can never complete."""
    with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
        return runner.run(main)
