"""The data types of the CEL evaluator: the state of one evaluation (`Frame`) and compiled AST nodes (`Step`)."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from kubus.cel.cost.limits import CHECK_FREQUENCY, PER_CALL, Budget
from kubus.cel.errors import CostExceeded
from kubus.cel.values import MISSING


class Frame:
    """The state of one evaluation: its variables and its accumulated cost."""

    __slots__ = ("budget", "cost", "turns", "variables")

    def __init__(self, variables: dict[str, Any], budget: Budget) -> None:
        self.variables = variables
        self.budget = budget
        self.cost = 0
        self.turns = 0

    def turn(self) -> None:
        """Count one loop iteration. Raises EvaluationAbortedError if a cost or time limit is exceeded."""
        if self.cost > PER_CALL:
            self.budget.spend(self.cost)
            raise CostExceeded()
        self.turns += 1
        if self.turns >= CHECK_FREQUENCY:
            self.turns = 0
            self.budget.check_time_limit()


Run = Callable[[Frame], Any]


@dataclass(frozen=True, slots=True)
class Step:
    """A CEL AST node compiled to closures.

    `run` evaluates the node. `bare` does the same but adds no cost for a variable lookup, as CEL requires in a branch
    of `?:` and in the operand of `has`. If `bare` is None, `run` is used.
    """

    run: Run
    bare: Run | None = None
    constant: Any = MISSING
    attribute: Attribute | None = None


@dataclass(frozen=True, slots=True)
class Attribute:
    """A CEL value followed by a chain of field selections and indexes, such as `self.items[0].name`."""

    root: Run
    name: str
    is_plain: bool
    is_choice: bool
    qualifiers: tuple[Qualifier, ...]


@dataclass(frozen=True, slots=True)
class Qualifier:
    """One field selection or index, with either a constant `key` or a `compute` closure that returns the key."""

    key: Any
    compute: Run | None
    is_optional: bool


def constant(value: Any) -> Step:
    return Step(lambda frame: value, constant=value)
