"""Decides which task a free job runs next. A task can add further ones.

Changed fields and faults take turns, so that both begin at once and both get a part of a small budget.
"""

import heapq
import itertools
import math
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass

import psutil

from kubus.explore.workers import Worker
from kubus.runtime.system.capacity import available_memory_bytes, usable_cores

FAULTS_PER_CHANGE = 2  # a change needs two runs, so it costs about as much as this many faults
SAMPLE_S = 3.0  # over which the use of the CPUs is measured; about one run
# A spare job starts only with this much capacity and work left. Its cluster takes seconds to start, and about 300 MB.
MIN_IDLE_CPUS, MIN_FREE_BYTES = 0.3, 2 << 30
MIN_TASKS_PER_JOB, MIN_REMAINING_S = 4, 30.0

Task = Callable[[Worker], None]


@dataclass
class Phase:
    """A part of an exploration, which consists of similar tasks."""

    name: str
    began: float
    total: int = 0  # 0 if the number of tasks is unknown
    task_s: float = 0.0  # the expected time between two finished tasks, until the first ones have finished
    deadline: float = math.inf  # after which no further task starts
    done: int = 0

    def describe(self, now: float) -> str:
        if not self.total:
            return self.name
        # The expectation counts as one more task, because all jobs finish their first task at about the same time.
        task_s = (now - self.began + self.task_s) / (self.done + 1) if self.done else self.task_s
        remaining_s = min((self.total - self.done) * task_s, max(self.deadline - now, task_s))
        left = f"{format_duration(remaining_s)} left{' of the budget' * (now + remaining_s >= self.deadline)}"
        return f"{self.name}, {self.done} of {self.total} tasks done, about {left}"


def format_duration(seconds: float) -> str:
    return f"{seconds:.0f} s" if seconds < 100 else f"{seconds / 60:.0f} min"


class Schedule:
    """No task starts after the deadline of `phase`, or while another job holds `gate`."""

    def __init__(self, phase: Phase, cancelled: threading.Event, gate: AbstractContextManager[object]) -> None:
        self.phase = phase
        self.changes: deque[Task] = deque()
        self._faults: list[tuple[float, int, Task]] = []  # a heap
        self._cancelled = cancelled
        self._gate = gate
        self._changed = threading.Condition()
        self._admission = threading.Lock()  # spare jobs start one at a time, so that each sample includes the last
        self._numbers = itertools.count()
        self._running = self._faults_since_change = 0

    def add_change(self, task: Task) -> None:
        with self._changed:
            self.changes.append(task)
            self.phase.total += 1

    def add_fault(self, rank: float, task: Task) -> None:
        """Add a task that runs or plans faults. The lowest rank comes first."""
        with self._changed:
            heapq.heappush(self._faults, (rank, next(self._numbers), task))
            self.phase.total += 1
            self._changed.notify_all()  # a spare job may be among those that wait

    def work(self, worker: Worker) -> None:
        """Run tasks until none is left and no running one can add any."""
        while task := self._take():
            try:
                task(worker)
                with self._changed:
                    self.phase.done += 1
            except BaseException:
                self._cancelled.set()  # before the waiting jobs wake up
                raise
            finally:
                with self._changed:
                    self._running -= 1
                    self._changed.notify_all()

    def work_as_spare(self, worker: Worker) -> None:
        """Like `work`, but begin only when a further job would shorten the exploration."""
        withheld_cpus = max(0, (psutil.cpu_count() or 1) - usable_cores())  # by a container's limit or an affinity
        with self._admission:
            while True:
                idle_s = psutil.cpu_times().idle
                with self._changed:
                    if self._changed.wait_for(self._is_ending, SAMPLE_S):
                        return
                    has_backlog = len(self._faults) + len(self.changes) >= MIN_TASKS_PER_JOB * self._running
                idle_cpus = (psutil.cpu_times().idle - idle_s) / SAMPLE_S - withheld_cpus
                if has_backlog and idle_cpus >= MIN_IDLE_CPUS and available_memory_bytes() >= MIN_FREE_BYTES:
                    break
            worker.prepare()
        self.work(worker)

    def _is_ending(self) -> bool:
        has_tasks = self._faults or self.changes or self._running
        return not has_tasks or self._cancelled.is_set() or time.monotonic() > self.phase.deadline - MIN_REMAINING_S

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
