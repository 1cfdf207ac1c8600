"""Shares the server's seats (units of concurrency) among priority levels, with lending and borrowing (KEP-1040).

A level's nominal seats are its share of the total. Its lendable seats go into a common pool, and the rest are reserved.
A level takes seats from the pool up to its nominal seats plus its borrowing limit, so no lendable seat is idle while an
eligible request waits. Borrowed seats return when requests finish (see `fairness`). Kubernetes adjusts lending every
ten seconds, but here it is immediate.
"""

import math
from collections.abc import Mapping
from typing import Any


class PriorityLevel:
    """The concurrency limits and the current usage of a priority level, measured in seats (concurrency units)."""

    __slots__ = ("ceiling", "executing", "in_use", "is_exempt", "name", "nominal", "reserved", "uid", "waiting")

    def __init__(self, name: str) -> None:
        self.name = name
        self.uid = ""
        self.is_exempt = False
        self.nominal = 0
        self.reserved = 0  # nominal seats that are never lent
        self.ceiling = 0  # nominal seats plus the borrowing limit
        self.in_use = 0  # seats
        self.executing = 0  # requests
        self.waiting = 0  # requests

    @property
    def utilization(self) -> float:
        """The fraction of the level's nominal seats that is in use."""
        return self.in_use / self.nominal if self.nominal else math.inf


class SeatPool:
    def __init__(self, total: int) -> None:
        self.total = total
        self.levels: dict[str, PriorityLevel] = {}
        self._pool = 0  # total lendable seats of all levels
        self._pool_used = 0

    def configure(self, specs: Mapping[str, tuple[str, Mapping[str, Any]]]) -> None:
        """Set the seat limits from `specs`, which maps each PriorityLevelConfiguration name to its UID and spec.

        A deleted priority level keeps only the seats of its running requests.
        """
        shares = {name: _concurrency_shares(spec) for name, (_, spec) in specs.items()}
        whole = sum(shares.values()) or 1
        for name in sorted(self.levels.keys() - specs.keys()):
            deleted = self.levels[name]
            deleted.nominal = deleted.reserved = deleted.ceiling = 0
        for name, (uid, spec) in specs.items():
            level = self.levels.setdefault(name, PriorityLevel(name))
            level.uid, level.is_exempt = uid, spec.get("type") == "Exempt"
            part = spec.get("limited") or spec.get("exempt") or {}
            nominal = math.ceil(self.total * shares[name] / whole)
            lendable = round(nominal * (part.get("lendablePercent") or 0) / 100)
            borrowing = part.get("borrowingLimitPercent")
            limit = self.total if borrowing is None else nominal + round(nominal * borrowing / 100)
            level.nominal, level.reserved, level.ceiling = nominal, nominal - lendable, limit
        for name in [name for name, one in self.levels.items() if name not in specs and not one.executing]:
            del self.levels[name]
        self._pool = sum(level.nominal - level.reserved for level in self.levels.values())
        self._pool_used = sum(
            max(0, level.in_use - level.reserved) for level in self.levels.values() if not level.is_exempt
        )

    def try_acquire(self, level: PriorityLevel, width: int) -> bool:
        """Allocate seats (concurrency units) to a priority level if its limits allow it. Return True on success."""
        used = level.in_use + width
        if used > level.reserved and not level.is_exempt:
            beyond = used - max(level.reserved, level.in_use)
            if used > level.ceiling or self._pool_used + beyond > self._pool:
                return False
            self._pool_used += beyond
        level.in_use = used
        level.executing += 1
        return True

    def force_acquire(self, level: PriorityLevel, width: int) -> None:
        """Allocate seats to a priority level even if that exceeds its limits."""
        if not level.is_exempt:
            self._pool_used += max(0, level.in_use + width - max(level.reserved, level.in_use))
        level.in_use += width
        level.executing += 1

    def release(self, level: PriorityLevel, width: int) -> None:
        if not level.is_exempt and level.in_use > level.reserved:
            self._pool_used -= min(width, level.in_use - level.reserved)
        level.in_use -= width
        level.executing -= 1


def _concurrency_shares(spec: Mapping[str, Any]) -> int:
    part = spec.get("limited") or spec.get("exempt") or {}
    return part.get("nominalConcurrencyShares") or 0
