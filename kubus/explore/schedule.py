"""Decides which task a free job runs next. A task can add further ones.

Changed fields and faults take turns, so that both begin at once and both get a part of a small budget.
"""

import heapq
import itertools
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager

from kubus.explore.progress import Phase
from kubus.explore.workers import Worker

FAULTS_PER_CHANGE = 2  # a change needs two runs, so it costs about as much as this many faults

Task = Callable[[Worker], None]


class Schedule:
    """No task starts after the deadline of `phase`, or while another job holds `gate`."""

    def __init__(self, phase: Phase, cancelled: threading.Event, gate: AbstractContextManager[object]) -> None:
        self.phase = phase
        self.changes: deque[Task] = deque()
        self._faults: list[tuple[tuple[int, int], int, Task]] = []  # a heap
        self._cancelled = cancelled
        self._gate = gate
        self._changed = threading.Condition()
        self._numbers = itertools.count()
        self._running = self._faults_since_change = 0

    def add_change(self, task: Task) -> None:
        with self._changed:
            self.changes.append(task)
            self.phase.total += 1

    def add_fault(self, rank: tuple[int, int], task: Task) -> None:
        """Add a task that runs or plans faults. The lowest rank comes first."""
        with self._changed:
            heapq.heappush(self._faults, (rank, next(self._numbers), task))
            self.phase.total += 1
            self._changed.notify()

    def work(self, worker: Worker) -> None:
        """Run tasks until none is left and no running one can add any."""
        while task := self._take():
            try:
                task(worker)
            except BaseException:
                self._cancelled.set()  # before the waiting jobs wake up
                raise
            finally:
                with self._changed:
                    self._running -= 1
                    self.phase.done += 1
                    self._changed.notify_all()

    def _take(self) -> Task | None:
        while True:
            with self._gate, self._changed:
                if self._cancelled.is_set() or time.monotonic() > self.phase.deadline:
                    return None
                if self._faults or self.changes:
                    self._running += 1
                    return self._pop()
                if not self._running:
                    return None
            with self._changed:  # without the gate, which a running task may need
                self._changed.wait_for(lambda: self._faults or not self._running)

    def _pop(self) -> Task:
        if self.changes and (not self._faults or self._faults_since_change >= FAULTS_PER_CHANGE):
            self._faults_since_change = 0
            return self.changes.popleft()
        self._faults_since_change += 1
        return heapq.heappop(self._faults)[-1]
