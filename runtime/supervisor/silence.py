"""Tells a hung process from a slow one, for the processes that the supervisor's state machine does not cover."""

from kubus.runtime.clock import Clock
from kubus.runtime.supervisor import process
from kubus.runtime.supervisor.child import is_cpu_starved
from kubus.runtime.supervisor.process import CpuTime
from kubus.runtime.supervisor.spec import RestartPolicy


class Silence:
    """The consecutive health checks that a process has missed."""

    def __init__(self, pid: int, clock: Clock) -> None:
        self._pid, self._clock = pid, clock
        self._missed_checks = 0
        self._first_miss: tuple[float, CpuTime | None] = (0.0, None)

    def record(self, *, has_answered: bool) -> None:
        self._missed_checks = 0 if has_answered else self._missed_checks + 1
        if self._missed_checks == 1:
            self._first_miss = self._clock.monotonic(), process.cpu_time_of_all_threads(self._pid)

    def is_hung(self, after_s: float, policy: RestartPolicy) -> bool:
        """Time alone is no evidence, because the caller may have been paused too."""
        now = self._clock.monotonic()
        if self._missed_checks < policy.health_failures or now - self._first_miss[0] < after_s:
            return False
        return not is_cpu_starved(self._first_miss, process.cpu_time_of_all_threads(self._pid), now, policy)
