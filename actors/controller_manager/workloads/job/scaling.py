"""Computes how many Pods a Job needs, which Pods to create or delete, and the backoff after failures."""

import heapq
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Batch,
    RequeueAfter,
    Wait,
    as_blocker,
    create_pod,
    delete_pod,
)
from kubus.actors.controller_manager.objects.pods import max_container_restarts, ready_since
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.actors.controller_manager.workloads.job.failures import IndexFailures, has_per_index_limit
from kubus.actors.controller_manager.workloads.job.indexes import IndexSet
from kubus.actors.controller_manager.workloads.job.job_pod import (
    completion_index,
    finished_at,
    has_failed,
    has_tracking_finalizer,
    is_indexed,
    new_pod,
    remove_tracking_finalizer,
    replaces_only_failed_pods,
)
from kubus.actors.controller_manager.workloads.job.pod_counts import FinishedPodCounts
from kubus.api.meta import is_terminating, rfc3339
from kubus.api.objects.pods import is_active, is_ready, is_terminal, phase
from kubus.backoff import backoff_delay_s

if TYPE_CHECKING:
    from kubus.api_types.batch_v1 import Job
    from kubus.api_types.core_v1 import Pod

MAX_POD_WRITES_PER_RECONCILE = 500  # maximum Pod creations or deletions per reconcile, as in Kubernetes
INITIAL_BACKOFF_S, MAX_BACKOFF_S = 10.0, 600.0  # same as in Kubernetes
MAX_BACKOFF_FAILURES = 7  # number of consecutive failures at which the backoff reaches its maximum


class JobBackoffTracker:
    """A record of a Job's Pod failures since its last successful Pod. The record outlives deleted Pods."""

    def __init__(self) -> None:
        self._finished: dict[str, tuple[float, bool]] | None = None  # by UID: the time, and whether the Pod succeeded

    def record(self, job: Job, pods: Sequence[Pod]) -> None:
        """Record a Job's newly finished Pods. The first call includes Pods that a previous leader has counted."""
        finished = self._finished or {}
        for pod in pods if self._finished is None else filter(has_tracking_finalizer, pods):
            if pod["metadata"]["uid"] not in finished and _has_succeeded_or_failed(job, pod):
                finished[pod["metadata"]["uid"]] = finished_at(pod), phase(pod) == "Succeeded"
        self._finished = dict(heapq.nlargest(MAX_BACKOFF_FAILURES, finished.items(), key=lambda item: item[1]))

    def remaining_backoff_s(self, now: float) -> float:
        results = list((self._finished or {}).values())
        failures = next((number for number, (_, succeeded) in enumerate(results) if succeeded), len(results))
        return remaining_failure_backoff_s(failures, results[0][0], now) if results else 0.0


def is_suspended(job: Job) -> bool:
    return bool(job["spec"].get("suspend"))


def desired_active_pods(job: Job, active: int, counted: FinishedPodCounts) -> int:
    """Return the desired number of active Pods."""
    parallelism = job["spec"].get("parallelism")
    parallelism = 1 if parallelism is None else parallelism
    completions = job["spec"].get("completions")
    if is_suspended(job):
        return 0
    if completions is None:  # work queue: after the first success, active Pods finish and no new ones start
        return active if counted.total_succeeded else parallelism
    return max(0, min(parallelism, completions - counted.total_succeeded))


def scale_job_pods(
    job: Job,
    pods: Sequence[Pod],
    counted: FinishedPodCounts,
    failures: IndexFailures,
    results: JobBackoffTracker,
    now: float,
) -> list[Action]:
    active = [pod for pod in pods if is_active(pod)]
    wanted = desired_active_pods(job, len(active), counted)
    surplus = _select_surplus_pods(job, active, len(active) - wanted, counted)
    if surplus:
        return _delete_surplus_pods(job, surplus[:MAX_POD_WRITES_PER_RECONCILE])
    terminating = (
        [pod for pod in pods if is_terminating(pod) and not is_terminal(pod)] if replaces_only_failed_pods(job) else []
    )
    missing = min(wanted - len(active) - len(terminating), MAX_POD_WRITES_PER_RECONCILE)
    if missing <= 0 and wanted > len(active):
        return [Wait.of(job, "it replaces a Pod only when that has stopped", as_blocker("Pod", terminating[0]))]
    if missing <= 0:
        return []
    if has_per_index_limit(job):
        return _create_pods_with_index_backoff(job, [*active, *terminating], missing, counted, failures, now)
    if wait_s := results.remaining_backoff_s(now):
        return _back_off(job, wait_s, now)
    if not is_indexed(job):
        return [_create_pods_batch(job, [new_pod(job, None, None) for _ in range(missing)])]
    indexes = _unused_completion_indexes(job, [*active, *terminating], counted, failures, missing)
    return [_create_pods_batch(job, [new_pod(job, index, None) for index in indexes])] if indexes else []


def _back_off(job: Job, wait_s: float, now: float) -> list[Action]:
    return [Wait.of(job, f"its backoff delays the next Pod until {rfc3339(now + wait_s)}"), RequeueAfter(wait_s)]


def _delete_surplus_pods(job: Job, pods: Sequence[Pod]) -> list[Action]:
    """Delete surplus Pods. Their finalizers are removed first so that they do not count as failures."""
    releases = tuple(remove_tracking_finalizer(pod) for pod in pods if has_tracking_finalizer(pod))
    batches: list[Action] = [Batch(releases)] if releases else []
    return [*batches, Batch(tuple(delete_pod(job, pod) for pod in pods), tolerant=True)]


def _select_surplus_pods(job: Job, active: Sequence[Pod], count: int, counted: FinishedPodCounts) -> list[Pod]:
    """Return the Pods to delete. For an Indexed Job, Pods with a duplicate, completed or invalid index come first."""
    redundant = _pods_with_redundant_indexes(job, active, counted) if is_indexed(job) else []
    if count <= len(redundant):
        return redundant
    gone = {pod["metadata"]["uid"] for pod in redundant}
    rest = [pod for pod in active if pod["metadata"]["uid"] not in gone]
    return redundant + _in_deletion_order(rest)[: count - len(redundant)]


def _pods_with_redundant_indexes(job: Job, active: Sequence[Pod], counted: FinishedPodCounts) -> list[Pod]:
    taken: set[int] = set()
    redundant = []
    for pod in reversed(_in_deletion_order(active)):
        index = completion_index(pod)
        if index in taken or index in counted.indexes or not 0 <= index < (job["spec"].get("completions") or 0):
            redundant.append(pod)
        taken.add(index)
    return redundant


def _in_deletion_order(pods: Sequence[Pod]) -> list[Pod]:
    """Sort a Job's Pods in the order in which to delete them. Pods without the tracking finalizer come first."""
    return sorted(
        pods,
        key=lambda pod: (
            has_tracking_finalizer(pod),
            bool(pod["spec"].get("nodeName")),
            phase(pod) == "Running",
            is_ready(pod),
            -ready_since(pod),
            -max_container_restarts(pod),
            -to_epoch_seconds(pod["metadata"].get("creationTimestamp")),
            completion_index(pod),
            pod["metadata"]["name"],
        ),
    )


def _unused_completion_indexes(
    job: Job, busy: Sequence[Pod], counted: FinishedPodCounts, failures: IndexFailures, count: int
) -> list[int]:
    taken = counted.indexes | [completion_index(pod) for pod in busy if completion_index(pod) >= 0]
    taken = IndexSet([*taken.intervals(), *failures.failed.intervals()])
    return taken.first_missing(count, job["spec"].get("completions") or 0)


def _create_pods_with_index_backoff(
    job: Job, busy: Sequence[Pod], count: int, counted: FinishedPodCounts, failures: IndexFailures, now: float
) -> list[Action]:
    """Return the actions that create Pods for an Indexed Job's missing indexes, each after its own failure backoff."""
    pods: list[Pod] = []
    waits: list[float] = []
    for index in _unused_completion_indexes(job, busy, counted, failures, count):
        last = failures.last.get(index)
        before = failures.counts.get(index, (0, 0))
        wait_s = remaining_failure_backoff_s(sum(before), finished_at(last), now) if last is not None else 0.0
        if wait_s:
            waits.append(wait_s)
        else:
            pods.append(new_pod(job, index, before))
    actions: list[Action] = [_create_pods_batch(job, pods)] if pods else []
    return [*actions, *_back_off(job, min(waits), now)] if waits else actions


def _create_pods_batch(job: Job, pods: Sequence[Pod]) -> Batch:
    return Batch(tuple(create_pod(job, pod) for pod in pods), slow_start=True, tolerant=True)


def remaining_failure_backoff_s(failures: int, last_at: float, now: float) -> float:
    """Return the remaining backoff after `failures` consecutive failures, the last of which was at `last_at`."""
    if not failures:
        return 0.0
    return max(0.0, last_at + backoff_delay_s(failures, INITIAL_BACKOFF_S, MAX_BACKOFF_S) - now)


def _has_succeeded_or_failed(job: Job, pod: Pod) -> bool:
    return phase(pod) == "Succeeded" or has_failed(job, pod)
