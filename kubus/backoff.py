"""Exponential backoff: delays that double from a first value up to a maximum.

Callers wait themselves, because they differ in their clock, their jitter and their deadline.
"""

MAX_DOUBLINGS = 64  # more than any delay needs to reach its maximum; a float overflows after about 1,000


def backoff_delay_s(failures: int, first_s: float, max_s: float) -> float:
    """Return the delay after a number of consecutive failures, which is 0 if there were none."""
    if failures <= 0:
        return 0.0
    return min(first_s * 2.0 ** min(failures - 1, MAX_DOUBLINGS), max_s)


class ExponentialBackoff:
    """Counts the failures of one operation."""

    __slots__ = ("_failures", "_first_s", "_max_s")

    def __init__(self, first_s: float, max_s: float) -> None:
        self._first_s, self._max_s = first_s, max_s
        self._failures = 0

    @property
    def delay_s(self) -> float:
        """The delay that the next `step` returns."""
        return backoff_delay_s(self._failures + 1, self._first_s, self._max_s)

    def step(self) -> float:
        """Count a failure, and return how long to wait after it."""
        delay_s = self.delay_s
        self._failures += 1
        return delay_s

    def reset(self) -> None:
        self._failures = 0
