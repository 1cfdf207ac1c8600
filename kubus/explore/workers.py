"""The threads of an exploration. Each has its own cluster."""

import itertools
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

from kubus.explore.scenario import CancelledError
from kubus.explore.testbed import Testbed
from kubus.harness.cluster import ResettableCluster
from kubus.runtime.system.capacity import available_memory_bytes

TICK_PERIOD_S = 1.0
CLUSTER_BYTES, OPERATOR_BYTES = 350 << 20, 200 << 20  # of one job; the second is a guess until an operator has run


class Cancellation(threading.Event):
    """An event that also counts as set after a deadline. All runs poll it."""

    def __init__(self, is_overdue: Callable[[], bool]) -> None:
        super().__init__()
        self.is_overdue = is_overdue

    def is_set(self) -> bool:
        return super().is_set() or self.is_overdue()


class Worker:
    """A thread with its own testbed, which is created on first use."""

    def __init__(self, create: Callable[[Worker], Testbed]) -> None:
        self.thread = ThreadPoolExecutor(1, "kubus-explore")
        self.cluster: ResettableCluster | None = None  # set if the exploration has started it
        self.created: Testbed | None = None
        self._create = create

    @property
    def testbed(self) -> Testbed:
        return self.prepare()

    def prepare(self) -> Testbed:
        if self.created is None:
            self.created = self._create(self)
        return self.created

    def close(self) -> None:
        try:
            if self.created is not None and self.created.is_resumable:
                self.created.end_run()
        finally:
            if self.created is not None:
                self.created.operator.close()
            if self.cluster is not None:
                if self.created is not None:
                    self.created.operator.allow_exit()
                self.cluster.end()
            elif self.created is not None:
                self.created.restore()


class WorkerPool:
    """`on_tick` is called periodically while the workers are busy. An error of one worker sets `cancelled`."""

    def __init__(
        self, size: int, create: Callable[[Worker], Testbed], cancelled: threading.Event, on_tick: Callable[[], None]
    ) -> None:
        self._all = [Worker(create) for _ in range(size)]
        self._memory_bytes = available_memory_bytes()
        self.fit_into_memory(OPERATOR_BYTES)
        self._cancelled = cancelled
        self._on_tick = on_tick
        self._next_tick = time.monotonic()

    def fit_into_memory(self, operator_bytes: int) -> None:
        self.workers = self._all[: max(1, self._memory_bytes // (CLUSTER_BYTES + operator_bytes))]

    def run(self, tasks: Sequence[Callable[[Worker], Any]], jobs: int = 0) -> list[Any]:
        """Divide the tasks among the first `jobs` workers, or all. Raises a task's error, or else CancelledError."""

        def guarded(work: Callable[[Worker], Any], worker: Worker) -> Any:
            if self._cancelled.is_set():  # a worker whose testbed has failed must not start a second cluster
                return None
            try:
                return work(worker)
            except CancelledError:
                return None
            except BaseException:
                self._cancelled.set()
                raise

        workers = itertools.cycle(self.workers[: jobs or None])
        calls = [worker.thread.submit(guarded, task, worker) for task, worker in zip(tasks, workers, strict=False)]
        while wait(calls, max(self._next_tick - time.monotonic(), 0.0)).not_done:
            self._next_tick = time.monotonic() + TICK_PERIOD_S
            self._on_tick()
        results = [call.result() for call in calls]
        if self._cancelled.is_set():
            raise CancelledError
        return results

    def close(self) -> None:
        self._cancelled.set()
        for closed in [worker.thread.submit(worker.close) for worker in self._all]:
            closed.result()
        for worker in self._all:
            worker.thread.shutdown()
