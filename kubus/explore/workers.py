"""The threads of an exploration. Each has its own cluster."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

from kubus.explore.scenario import CancelledError
from kubus.explore.testbed import Testbed
from kubus.harness.cluster import Cluster

FIRST_TICK_S, TICK_PERIOD_S = 3.0, 15.0  # early enough to show a sign of life, and rare enough for the log of a CI job


class Worker:
    """A thread with its own testbed, which is created on first use."""

    def __init__(self, create: Callable[["Worker"], Testbed]) -> None:
        self.thread = ThreadPoolExecutor(1, "kubus-explore")
        self.cluster: Cluster | None = None  # set if the exploration has started it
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
                self.cluster.end()
            elif self.created is not None:
                self.created.restore()


class WorkerPool:
    """`on_tick` is called periodically while the workers are busy. An error of one worker sets `cancelled`."""

    def __init__(
        self, size: int, create: Callable[[Worker], Testbed], cancelled: threading.Event, on_tick: Callable[[], None]
    ) -> None:
        self.workers = [Worker(create) for _ in range(size)]
        self._cancelled = cancelled
        self._on_tick = on_tick
        self._next_tick = time.monotonic() + FIRST_TICK_S

    def run(self, work: Callable[[Worker], Any], count: int) -> list[Any]:
        """Call `work` `count` times, on different workers if possible. A cancelled call returns None."""

        def guarded(worker: Worker) -> Any:
            if self._cancelled.is_set():  # a worker whose testbed has failed must not start a second cluster
                return None
            try:
                return work(worker)
            except CancelledError:
                return None
            except BaseException:
                self._cancelled.set()
                raise

        workers = [self.workers[number % len(self.workers)] for number in range(count)]
        calls = [worker.thread.submit(guarded, worker) for worker in workers]
        while wait(calls, max(self._next_tick - time.monotonic(), 0.0)).not_done:
            self._next_tick = time.monotonic() + TICK_PERIOD_S
            self._on_tick()
        return [call.result() for call in calls]

    def close(self) -> None:
        self._cancelled.set()
        for closed in [worker.thread.submit(worker.close) for worker in self.workers]:
            closed.result()
        for worker in self.workers:
            worker.thread.shutdown()
