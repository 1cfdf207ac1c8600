"""The options of an exploration, which the command line and pytest share."""

import math
import zlib
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from kubus.explore.faults import FAULT_TYPES, Fault
from kubus.explore.run import MAX_ACTIVE_S, STARTUP_TIMEOUT_S, Timing
from kubus.explore.scenario import COMMAND_TIMEOUT_S, ExplorationError
from kubus.runtime.system.capacity import usable_cores

PATIENCE_S = 12.0  # the default; longer than the first eleven retry delays of controller-runtime
MAX_DEFAULT_JOBS = 24  # with the spare ones; an operator that retries after a minute leaves the CPUs almost idle


@dataclass(frozen=True)
class Options:
    jobs: int = 1
    spare_jobs: int = 0  # further ones, which start only while the machine has capacity left
    faults: Sequence[str] | None = None  # by default, the types depend on whether the steps are generated
    replay: str = ""
    fail_fast: bool = False
    quiet_s: float = 1.0
    patience_s: float | None = None  # by default PATIENCE_S, which a replay extends for the operator's timer
    budget_s: float = math.inf  # after which no further fault starts
    shard: int = 1
    shards: int = 1
    accepted: Collection[str] = ()  # names of causes and faults whose findings are known
    startup_timeout_s: float = STARTUP_TIMEOUT_S
    step_timeout_s: float = MAX_ACTIVE_S
    command_timeout_s: float = COMMAND_TIMEOUT_S

    def __post_init__(self) -> None:
        if unknown := [each for each in self.faults or () if each not in FAULT_TYPES]:
            raise ExplorationError(f"unknown fault type {unknown[0]!r}; expected some of {', '.join(FAULT_TYPES)}")
        if self.jobs < 1 or not 0 < self.quiet_s <= self.least_patience_s:
            raise ExplorationError("jobs and the quiet period must be positive, and the patience at least as long")
        if not all(limit > 0 for limit in (self.startup_timeout_s, self.step_timeout_s, self.command_timeout_s)):
            raise ExplorationError("timeouts must be positive")
        if not 1 <= self.shard <= self.shards:
            raise ExplorationError(f"the shard must be between 1 and the number of shards, which is {self.shards}")

    @property
    def least_patience_s(self) -> float:
        return PATIENCE_S if self.patience_s is None else self.patience_s

    def timing(self, quiet_s: float, patience_s: float = 0.0, timer_s: float = 0.0) -> Timing:
        timeouts = self.startup_timeout_s, self.step_timeout_s, self.command_timeout_s
        return Timing(quiet_s, patience_s or self.least_patience_s, *timeouts, timer_s)

    def is_in_shard(self, fault: Fault) -> bool:
        """Decide by name and not by position, because timing makes the plans of two shards differ slightly."""
        return zlib.crc32(str(fault).encode()) % self.shards == self.shard - 1


def default_jobs() -> int:
    """Return a number of clusters that the CPUs can serve with any operator, because a run mostly waits."""
    return min(2 * usable_cores(), 8)
