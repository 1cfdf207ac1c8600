"""Injectable clocks. Use monotonic time for durations, and wall time only for user-visible timestamps."""

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any, Protocol

from kubus.runtime import cluster_time, environment

JUMP_CHECK_PERIOD_S = 2.0
MIN_JUMP_S = 5.0  # NTP corrects smaller errors gradually, and a timer that is late by less does no harm


class Clock(Protocol):
    def monotonic(self) -> float:
        """Return the seconds since an arbitrary fixed point. The value never decreases."""

    def wall(self) -> float:
        """Return the seconds since the Unix epoch. The value can jump in either direction."""


class SystemClock:
    """The clock of the infrastructure: durations are in real time, and timestamps are in cluster time.

    Tests can set `wall_shift_s` to simulate clock skew.
    """

    def __init__(self) -> None:
        self.wall_shift_s = 0.0

    def monotonic(self) -> float:
        return environment.monotonic()

    def wall(self) -> float:
        return cluster_time.wall() + self.wall_shift_s


class ClusterClock(SystemClock):
    """The clock of controllers and custom actors. Its durations and timers also follow an advance of cluster time."""

    def monotonic(self) -> float:
        return cluster_time.monotonic()

    async def sleep(self, seconds: float) -> None:
        """Wait for `seconds` of cluster time."""
        await cluster_time.sleep(seconds)

    def call_later(self, seconds: float, callback: Callable[..., object], *arguments: Any) -> cluster_time.Timer:
        """Call a function after `seconds` of cluster time. The result has a `cancel` method."""
        return cluster_time.call_later(seconds, callback, *arguments)


class _RealDurations:
    def __init__(self, clock: ClusterClock) -> None:
        self._clock = clock

    def monotonic(self) -> float:
        return environment.monotonic()

    def wall(self) -> float:
        return self._clock.wall()


def with_real_durations(clock: Clock) -> Clock:
    """Return a clock whose monotonic time ignores advances of cluster time, for Leases and heartbeats."""
    return _RealDurations(clock) if isinstance(clock, ClusterClock) else clock


class ManualClock:
    """A clock that a test or simulation advances explicitly."""

    def __init__(self, monotonic: float = 1000.0, wall: float = 1_700_000_000.0):
        self._monotonic = monotonic
        self._wall = wall

    def monotonic(self) -> float:
        return self._monotonic

    def wall(self) -> float:
        return self._wall

    def advance(self, seconds: float) -> None:
        if seconds < 0:
            raise ValueError("cannot advance by a negative time")
        self._monotonic += seconds
        self._wall += seconds

    def jump(self, seconds: float) -> None:
        """Set the wall clock forward or back."""
        self._wall += seconds


class JumpDetector:
    def __init__(self, clock: Clock) -> None:
        self._clock, self._offset_s = clock, clock.wall() - clock.monotonic()

    def take_jump_s(self) -> float:
        """Return the seconds by which the wall clock has jumped since the last call, or 0."""
        previous_s, self._offset_s = self._offset_s, self._clock.wall() - self._clock.monotonic()
        jump_s = self._offset_s - previous_s
        return jump_s if abs(jump_s) >= MIN_JUMP_S else 0.0


async def wall_clock_jumps(clock: Clock) -> AsyncIterator[float]:
    """Yield the seconds by which the wall clock has jumped, as it does after a suspend or when it is set.

    Timers use the monotonic clock, which stops during a suspend. A timer for a wall-clock deadline would fire late.
    """
    detector = JumpDetector(clock)
    while True:
        await asyncio.sleep(JUMP_CHECK_PERIOD_S)
        if jump_s := detector.take_jump_s():
            yield jump_s
