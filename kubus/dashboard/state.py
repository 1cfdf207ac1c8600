"""The data that the dashboard displays: table rows, and an event log with the duration of each outage."""

import asyncio
import time
from typing import Any

Row = dict[str, Any] | tuple[Any, ...]

MAX_TOMBSTONES = 10_000  # tombstones to keep; a browser that falls further behind gets all rows again


class DashboardState:
    """The rows of the dashboard's tables, by kind and key, each with the sequence number of its last change.

    A browser receives only the rows that changed after the last sequence number that it saw. The cost of an update
    therefore depends on the rate of change, not on the size of the cluster.
    """

    def __init__(self) -> None:
        self.number = 0
        self._rows: dict[tuple[str, str], tuple[int, Row | None]] = {}  # in the order of their last change
        self._removed: dict[tuple[str, str], int] = {}
        self._forgotten = 0  # sequence number of the newest discarded tombstone
        self._changed = asyncio.Event()

    def set_row(self, kind: str, key: str, row: Row | None) -> None:
        """Add or replace a row in one of the dashboard's tables, or remove the row if `row` is None."""
        place = kind, key
        if self._rows.get(place, (0, None))[1] == row:
            return
        self.number += 1
        self._rows.pop(place, None)
        self._rows[place] = self.number, row
        self._removed.pop(place, None)
        if row is None:
            self._removed[place] = self.number
            self._drop_oldest_tombstones()
        self._changed.set()

    def row_keys(self, kind: str) -> list[str]:
        return [key for (of_kind, key), (_, row) in self._rows.items() if of_kind == kind and row is not None]

    def changes_since(self, number: int) -> dict[str, Any]:
        """Return the rows that changed after sequence number `number`, or all rows with the key `whole` set to true."""
        whole = number < self._forgotten or number == 0
        rows: dict[str, dict[str, Row | None]] = {}
        for (kind, key), (changed, row) in reversed(self._rows.items()):
            if not whole and changed <= number:
                break
            if row is not None or not whole:
                rows.setdefault(kind, {})[key] = row
        return {"whole": whole, "number": self.number, "rows": rows}

    async def wait_for_change(self, number: int) -> None:
        """Wait until a row of the dashboard has changed after sequence number `number`."""
        while self.number <= number:
            self._changed.clear()
            await self._changed.wait()

    def _drop_oldest_tombstones(self) -> None:
        while len(self._removed) > MAX_TOMBSTONES:
            place = next(iter(self._removed))
            self._forgotten = self._removed.pop(place)
            del self._rows[place]


MAX_EVENTS = 200  # number of events retained
OUTAGE_STATES = frozenset(
    {"killed", "exited", "unhealthy", "paused", "stopping", "stopped", "failed", "not ready", "disconnected"}
)
RECOVERED_STATES = frozenset({"serving", "ready", "connected"})


class OutageTracker:
    """Measures the duration of each outage of an actor or node, from the first sign of failure until recovery."""

    def __init__(self) -> None:
        self._since: dict[str, float] = {}

    def record_state(self, name: str, what: str, now: float) -> float | None:
        """Record the new state of an actor or node. If it has just recovered, return the outage's length in seconds."""
        if what in OUTAGE_STATES:
            self._since.setdefault(name, now)
        elif what in RECOVERED_STATES and name in self._since:
            return now - self._since.pop(name)
        return None


class EventLog:
    def __init__(self, state: DashboardState) -> None:
        self._state = state
        self._outages = OutageTracker()
        self._count = 0

    def add_event(self, name: str, what: str, detail: str = "") -> None:
        """Add an event for an actor, node or link. A recovery event includes the duration of the outage."""
        away_s = self._outages.record_state(name, what, time.monotonic())
        self._count += 1
        event = {"at": time.time(), "name": name, "what": what, "detail": detail, "away_s": away_s}
        self._state.set_row("event", str(self._count), event)
        self._state.set_row("event", str(self._count - MAX_EVENTS), None)
