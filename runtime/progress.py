"""The progress of an actor's work queues: their lengths, the age of their work, and the work that does not end.

An actor answers health checks even if all its workers wait forever. Its health therefore names each *stuck* key, with
the line at which the worker waits. Stuck work may merely be slow, so it is never canceled, and causes no restart.

There is no timer: ages are computed when a report is requested. Work in progress ages in real time, so that an advance
of cluster time does not make it stuck.
"""

import asyncio
import heapq
import weakref
from collections.abc import Callable, Hashable
from typing import Any, NamedTuple

from kubus.runtime import environment
from kubus.runtime.messages import QueueProgress
from kubus.runtime.process.deadlocks import waits_in_deadlock
from kubus.runtime.process.stack_dump import location_of_task

STUCK_AFTER_S = 30.0  # three times the timeout of an API request
MAX_NAMED_KEYS = 3  # for each queue; the oldest stuck keys usually block the others


class Backlog(NamedTuple):
    """The keys that are due and wait for a worker."""

    length: int = 0
    oldest_s: float = 0.0


class _Work(NamedTuple):
    task: asyncio.Task[Any] | None
    began_s: float
    extra_s: float


class _Trackers(weakref.WeakSet["WorkTracker"]):
    """The trackers of one process."""


class WorkTracker:
    """The work in progress of one queue. It is part of the process's reports until it is closed or unreferenced."""

    def __init__(self, name: str, backlog: Callable[[], Backlog], stuck_after_s: float = STUCK_AFTER_S) -> None:
        self.name, self.stuck_after_s = name, stuck_after_s
        self.has_stated_limit = False  # the user has chosen `stuck_after_s`, so that slower work is a failure
        self.running: dict[Hashable, _Work] = {}
        self._backlog = backlog
        self._now_s = environment.current().monotonic
        self._trackers = environment.current().local(_Trackers)
        self._trackers.add(self)

    def begin(self, key: Hashable, task: asyncio.Task[Any] | None, extra_s: float = 0.0) -> None:
        """Record that a task works on a key. `extra_s` is how long it may wait on purpose, as for a grace period."""
        self.running[key] = _Work(task, self._now_s(), extra_s)

    def end(self, key: Hashable) -> None:
        self.running.pop(key, None)

    def close(self) -> None:
        self._trackers.discard(self)

    def longest_work_s(self) -> float:
        now_s = self._now_s()
        return max((now_s - work.began_s for work in self.running.values()), default=0.0)

    def report(self) -> QueueProgress:
        backlog = self._backlog()
        oldest_s = max(backlog.oldest_s, self.longest_work_s())
        return QueueProgress(self.name, backlog.length, len(self.running), oldest_s, self.describe_stuck())

    def stuck(self) -> dict[Hashable, _Work]:
        now_s = self._now_s()
        return {
            key: work for key, work in self.running.items() if now_s - work.began_s >= self.stuck_after_s + work.extra_s
        }

    def describe_stuck(self) -> list[str]:
        now_s, stuck = self._now_s(), self.stuck()
        lines = []
        for key, work in heapq.nsmallest(MAX_NAMED_KEYS, stuck.items(), key=lambda item: item[1].began_s):
            location = location_of_task(work.task) if work.task is not None else ""
            place = f"waits at {location}" if location else "its worker has ended"
            lines.append(f"{self.name}: {key} has not finished after {now_s - work.began_s:.0f} s, and {place}")
        if len(stuck) > len(lines):
            lines[-1] += f" ({len(stuck)} keys are stuck)"
        return lines


def queue_reports() -> list[QueueProgress]:
    return sorted((each.report() for each in environment.current().local(_Trackers)), key=lambda report: report.name)


def running_work_limit_s() -> float:
    """Return the longest `stuck_after_s` of the queues that have work in progress, or 0 if all are idle."""
    return max((each.stuck_after_s for each in environment.current().local(_Trackers) if each.running), default=0.0)


def longest_work_s() -> float:
    """Return the age of the oldest work in progress of any queue, or 0 if all are idle."""
    return max((each.longest_work_s() for each in environment.current().local(_Trackers)), default=0.0)


def stuck_work() -> list[str]:
    """Return one line for each of the oldest stuck keys of each queue of this process."""
    busy = sorted((each for each in environment.current().local(_Trackers) if each.running), key=lambda each: each.name)
    return [line for tracker in busy for line in tracker.describe_stuck()]


def exceeds_stated_limit() -> bool:
    return any(each.has_stated_limit and each.stuck() for each in environment.current().local(_Trackers))


def is_deadlocked() -> bool:
    """Return whether any stuck work of this process waits in a deadlock."""
    tasks = (work.task for each in environment.current().local(_Trackers) for work in each.stuck().values())
    return any(waits_in_deadlock(task) for task in tasks if task is not None)
