"""Limit how long work may block the event loop.

Potentially slow code checks `has_loop_budget`. If that is true, the code raises `LoopBudgetExceededError` after
LOOP_BUDGET_S, or as soon as it expects to exceed that time. It must leave no side effects, because the caller then
repeats the work in a thread.
"""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

LOOP_BUDGET_S = 0.02  # maximum time for which one request may block the event loop

_HAS_LOOP_BUDGET: ContextVar[bool] = ContextVar("has_loop_budget", default=False)


class LoopBudgetExceededError(Exception):
    """The work is too slow for the event loop and must be repeated in a thread."""


def has_loop_budget() -> bool:
    """Return whether the calling code runs on the event loop under the time limit of `run_with_loop_budget`."""
    return _HAS_LOOP_BUDGET.get()


def run_with_loop_budget[T](do: Callable[..., T], *args: Any) -> T:
    """Call `do` on the event loop with a time limit. Raises LoopBudgetExceededError if the work is too slow."""
    token = _HAS_LOOP_BUDGET.set(True)
    try:
        return do(*args)
    finally:
        _HAS_LOOP_BUDGET.reset(token)
