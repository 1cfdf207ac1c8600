"""Moves the decisions for very large objects from the event loop to a thread.

A decision reads every existing Pod of its object, so no burst limit bounds its time. If it exceeded the event loop's
CPU limit once, it would do so on every retry. A higher limit would delay the renewal of the leader Lease instead.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from kubus.runtime import environment
from kubus.runtime.process.cpu_limit import run_in_thread_with_cpu_limit

# Stops only a decision that would never finish. A workload takes tens of microseconds for each Pod.
THREAD_CPU_LIMIT_S = 120.0
THREAD_POOL_SIZE = 2  # for all controllers; more threads would starve the event loop of the GIL

_thread_pool = ThreadPoolExecutor(THREAD_POOL_SIZE, "slow decision")  # starts its threads on first use


class SlowKeys:
    """The keys of one controller whose decisions run in a thread."""

    def __init__(self, loop_limit_s: float) -> None:
        self._fast_s = loop_limit_s / 4  # well below the limit, so that a key does not alternate
        self._cpu_s: dict[str, float] = {}  # used in threads since the key's last complete decision

    def __contains__(self, key: str) -> bool:
        return key in self._cpu_s

    def add(self, key: str) -> None:
        self._cpu_s[key] = 0.0

    async def run_in_thread[T](self, key: str, function: Callable[[], T]) -> T:
        """Call a function for a slow key. Raises CpuLimitExceededError after THREAD_CPU_LIMIT_S."""

        def call_and_measure() -> tuple[T, float]:
            began_s = environment.cpu_time()
            return function(), environment.cpu_time() - began_s

        result, cpu_s = await run_in_thread_with_cpu_limit(_thread_pool, THREAD_CPU_LIMIT_S, call_and_measure)
        self._cpu_s[key] += cpu_s
        return result

    def finish_decision(self, key: str) -> float:
        """Return the decision's CPU time in threads. Move the key back to the event loop if that was short."""
        if key not in self._cpu_s:
            return 0.0
        if (cpu_s := self._cpu_s.pop(key)) >= self._fast_s:
            self.add(key)
        return cpu_s
