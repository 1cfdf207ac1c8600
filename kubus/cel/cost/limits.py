"""Runtime cost limits for one expression, and the cost budget that several expressions share.

The limits and units match Kubernetes (apiserver/pkg/apis/cel): one unit per operation and 0.1 per traversed character.
Evaluation stops if an expression exceeds PER_CALL. All expressions of one object, policy or webhook share a `Budget`.

Evaluation blocks the event loop. Cost usually bounds that time, but some operations are cheap and slow, such as
repeatedly comparing large values. A budget therefore also has a CPU time limit, checked every CHECK_FREQUENCY
iterations. Expressions whose cost reflects their work never reach it, even on a busy machine.
"""

from kubus.api.loop_budget import LOOP_BUDGET_S, LoopBudgetExceededError, has_loop_budget
from kubus.cel.errors import CpuTimeExceededError, OutOfBudget
from kubus.runtime import environment

OUT_OF_BUDGET = "validation failed due to running out of cost budget, no further validation rules will be run"

PER_CALL = 1_000_000  # limit per expression; at most about 0.2 s
RUNTIME_COST_BUDGET = 10_000_000  # budget for all rules of a custom resource, or for one policy binding
MATCH_CONDITIONS = 2_500_000  # budget for the match conditions of one webhook or policy
CHECK_FREQUENCY = 100  # loop iterations between CPU time checks
CHECK_COST = 20_000  # cost units between CPU time checks outside loops; a few milliseconds
MAX_CPU_TIME_S = 5.0  # CPU time limit per budget; twice the slowest measured use of a whole one


class Budget:
    """The remaining cost and CPU time for all expressions of one object, policy or webhook."""

    __slots__ = ("_is_on_event_loop", "_next_check_at", "ends_at", "left")

    def __init__(self, cost: int = RUNTIME_COST_BUDGET, seconds: float = MAX_CPU_TIME_S) -> None:
        self.left = cost
        self._next_check_at = cost - CHECK_COST
        self._is_on_event_loop = has_loop_budget()
        self.ends_at = environment.cpu_time() + (LOOP_BUDGET_S if self._is_on_event_loop else seconds)

    def spend(self, cost: int) -> None:
        """Deduct an evaluation's cost and check the CPU time limit. Raises OutOfBudget if the budget is used up."""
        if cost > self.left:
            self.left = -1
            raise OutOfBudget(OUT_OF_BUDGET)
        self.left -= cost
        if self.left < self._next_check_at:
            self._next_check_at = self.left - CHECK_COST
            self.check_time_limit()

    def check_time_limit(self) -> None:
        """Raise CpuTimeExceededError if the CPU time limit is exceeded, or LoopBudgetExceededError on the event
        loop.
        """
        if environment.cpu_time() > self.ends_at:
            if self._is_on_event_loop:
                raise LoopBudgetExceededError()
            self.left = -1
            raise CpuTimeExceededError("operation interrupted")
