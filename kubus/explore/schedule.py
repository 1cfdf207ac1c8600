"""Decides which task a free job runs next. A task can add further ones.

Each type of fault has a queue, and so have the changed fields. The queues share the jobs' time by their weights. If
they took turns instead, the faults after which an operator retries for a minute would use up a budget.
"""

import contextlib
import heapq
import itertools
import math
import threading
import time
from collections import deque
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import psutil

from kubus.explore.faults import TYPE_WEIGHTS
from kubus.explore.workers import Worker
from kubus.runtime.system.capacity import available_memory_bytes, usable_cores

CHANGES = "update"  # the queue of the changed fields, whose runs give the results of that type
CHANGES_WEIGHT = 8  # as for the best type, because the faults in a changed field are planned only after its runs
RUNS_PER_CHANGE = 2  # the update and the direct creation
SLOW_TASK_S = 90.0  # beyond a fault-free run; enough for an operator's timer, or for one retry of kopf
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
        left = f"{format_duration(remaining_s)} left{' of the budget' if now + remaining_s >= self.deadline else ''}"
        return f"{self.name}, {self.done} of {self.total} tasks done, about {left}"


def format_duration(seconds: float) -> str:
    return f"{seconds:.0f} s" if seconds < 100 else f"{seconds / 60:.0f} min"


@dataclass
class _Queue:
    weight: float
    guess_s: float  # the duration of a task, until one has finished
    tasks: list[tuple[float, int, Task]] = field(default_factory=list)  # a heap
    running: list[float] = field(default_factory=list)  # the times at which they began
    finished: int = 0
    spent_s: float = 0.0  # by the finished tasks

    def share_after_next(self, now: float) -> float:
        """Return the time that the queue will have used after one more task, relative to its weight."""
        task_s = self.spent_s / self.finished if self.finished else self.guess_s
        return (self.spent_s + sum(max(now - began, task_s) for began in self.running) + task_s) / self.weight


class Offer[Result]:
    """Work that another job does if it becomes free in time."""

    def __init__(self, work: Callable[[Worker], Result]) -> None:
        self._work, self._taken, self._future = work, threading.Lock(), Future[Result]()

    def take(self, worker: Worker) -> None:
        if self._taken.acquire(blocking=False):
            try:
                self._future.set_result(self._work(worker))
            except BaseException as error:
                self._future.set_exception(error)
                raise

    def result(self, worker: Worker) -> Result:
        """Wait for the job that has taken the work, or else do it."""
        self.take(worker)
        return self._future.result()


class Schedule:
    """No task starts after the deadline of `phase`. `run_s` is the duration of a fault-free run.

    `tried_types` returns the types of fault that have a result, also from an exploration that this one continues.
    """

    def __init__(
        self,
        phase: Phase,
        cancelled: threading.Event,
        jobs: int = 1,
        run_s: float = 1.0,
        tried_types: Callable[[], Collection[str]] = set,
    ) -> None:
        self.phase = phase
        self._cancelled, self._jobs, self._run_s, self._tried_types = cancelled, jobs, run_s, tried_types
        self._queues: dict[str, _Queue] = {}
        self._offers: deque[Offer[Any]] = deque()
        self._changed = threading.Condition()
        self._offering = threading.Lock()
        self._admission = threading.Lock()  # spare jobs start one at a time, so that each sample includes the last
        self._numbers = itertools.count()
        self._running = 0

    def add(self, fault_type: str, rank: float, task: Task) -> None:
        """Add a task, which comes before those of its type with a higher rank. Changed fields have the type CHANGES."""
        is_change = fault_type == CHANGES
        weight = CHANGES_WEIGHT if is_change else TYPE_WEIGHTS.get(fault_type, 1)
        with self._changed:
            queue = self._queues.setdefault(
                fault_type, _Queue(weight, self._run_s * (RUNS_PER_CHANGE if is_change else 1))
            )
            heapq.heappush(queue.tasks, (rank, next(self._numbers), task))
            self.phase.total += 1
            self._changed.notify_all()  # a spare job may be among those that wait

    @contextlib.contextmanager
    def turn_to_offer(self) -> Iterator[bool]:
        """Yield whether the caller may offer work. Only one job may, so that the others remain to take it."""
        has_turn = self._jobs > 1 and self._offering.acquire(blocking=False)
        try:
            yield has_turn
        finally:
            if has_turn:
                with self._changed:
                    self._offers.clear()
                self._offering.release()

    def offer[Result](self, work: Callable[[Worker], Result]) -> Offer[Result]:
        """Put work before all tasks, until the caller's turn ends."""
        with self._changed:
            self._offers.append(offer := Offer(work))
            self._changed.notify_all()
        return offer

    def help(self, worker: Worker) -> None:
        """Do the work that another job has offered."""
        while True:
            with self._changed:
                if not self._offers:
                    return
                offer = self._offers.popleft()
            offer.take(worker)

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
                    has_backlog = self._waiting >= MIN_TASKS_PER_JOB * self._running
                idle_cpus = (psutil.cpu_times().idle - idle_s) / SAMPLE_S - withheld_cpus
                if has_backlog and idle_cpus >= MIN_IDLE_CPUS and available_memory_bytes() >= MIN_FREE_BYTES:
                    break
            worker.prepare()
        self.work(worker)

    def _is_ending(self) -> bool:
        has_tasks = self._waiting or self._running
        return not has_tasks or self._cancelled.is_set() or time.monotonic() > self.phase.deadline - MIN_REMAINING_S

    @property
    def _waiting(self) -> int:
        return sum(len(queue.tasks) for queue in self._queues.values())

    def _take(self) -> Task | None:
        with self._changed:
            self._changed.wait_for(lambda: self._offers or self._waiting or not self._running)
            if self._cancelled.is_set() or (now := time.monotonic()) > self.phase.deadline:
                return None
            if not (self._offers or self._waiting):
                return None
            self._running += 1
            if self._offers:
                return self._offers.popleft().take
            queue = self._next_queue(now)
            queue.running.append(now)
            return partial(self._run, queue, now, heapq.heappop(queue.tasks)[-1])

    def _next_queue(self, now: float) -> _Queue:
        """The first task of each type is urgent once the remaining time may be needed for those tasks."""
        queues, tried = {name: queue for name, queue in self._queues.items() if queue.tasks}, self._tried_types()
        untried = [queue for name, queue in queues.items() if not (name in tried or queue.running or queue.finished)]
        if untried and self.phase.deadline - now < math.ceil(len(untried) / self._jobs) * (self._run_s + SLOW_TASK_S):
            return min(untried, key=lambda queue: queue.share_after_next(now))
        return queues[min(queues, key=lambda name: (queues[name].share_after_next(now), name == CHANGES))]

    def _run(self, queue: _Queue, began: float, task: Task, worker: Worker) -> None:
        task(worker)
        with self._changed:
            queue.running.remove(began)
            queue.finished += 1
            queue.spent_s += time.monotonic() - began
            self.phase.done += 1
