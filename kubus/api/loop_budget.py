"""Limit how long work may block the event loop.

Potentially slow code checks `is_hurried`. If that is true, the code raises `TakesLong` after QUICK_S, or as soon as it
expects to exceed that time. It must leave no side effects, because the caller then repeats the work in a thread.
"""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, TypeVar

QUICK_S = 0.02  # maximum time for which one request may block the event loop

T = TypeVar("T")
_IS_HURRIED: ContextVar[bool] = ContextVar("is the loop waiting", default=False)


class TakesLong(Exception):
    """The work is too slow for the event loop and must be repeated in a thread."""


def is_hurried() -> bool:
    """Return whether the caller runs inside `hurried` and is therefore blocking the event loop."""
    return _IS_HURRIED.get()


def hurried(do: Callable[..., T], *args: Any) -> T:
    """Call `do` on the event loop with a time limit. Raises TakesLong if the work is too slow."""
    token = _IS_HURRIED.set(True)
    try:
        return do(*args)
    finally:
        _IS_HURRIED.reset(token)
