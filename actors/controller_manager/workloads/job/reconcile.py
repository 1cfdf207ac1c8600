"""Computes the actions for a Job from its current Pods.

The status is written before finalizers are removed (see `pod_counts`) and before the Pods of a succeeded or failed Job
are deleted. A crash therefore never loses a result or its reason.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Batch,
    EmitEvent,
    RequeueAfter,
    delete_pod,
    merge_requeues,
    update_status_if_changed,
)
from kubus.actors.controller_manager.objects.conditions import set_condition, set_or_remove_fields
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.actors.controller_manager.workloads.job.completion import (
    FAILURE_TARGET,
    TERMINAL_CONDITIONS,
    JobOutcome,
    determine_outcome,
    is_finished,
    seconds_until_deadline,
)
from kubus.actors.controller_manager.workloads.job.failures import (
    IndexFailures,
    compute_index_failures,
    has_per_index_limit,
)
from kubus.actors.controller_manager.workloads.job.job_pod import (
    has_tracking_finalizer,
    is_indexed,
    remove_tracking_finalizer,
)
from kubus.actors.controller_manager.workloads.job.pod_counts import FinishedPodCounts, count_finished_pods
from kubus.actors.controller_manager.workloads.job.scaling import (
    MAX_POD_WRITES_PER_RECONCILE,
    JobBackoffTracker,
    is_suspended,
    scale_job_pods,
)
from kubus.api.integers import saturate_int32
from kubus.api.meta import deep_copy, has_true_condition, is_terminating, rfc3339
from kubus.api.objects.pods import is_active, is_ready, is_terminal

if TYPE_CHECKING:
    from kubus.api_types.batch_v1 import Job, JobStatus
    from kubus.api_types.core_v1 import Pod

JOBS = "jobs.batch"
CONTROLLER_NAME = "kubernetes.io/job-controller"


def is_managed_by_builtin_controller(job: Job) -> bool:
    return job["spec"].get("managedBy") in (None, "", CONTROLLER_NAME)


def reconcile(
    job: Job, pods: Sequence[Pod], now: float, was_rejected: bool = False, backoff: JobBackoffTracker | None = None
) -> list[Action]:
    """Return the actions that advance or finish the Job.

    The first status update waits until the first Pods are observed, unless their creation was rejected. `backoff`
    is what the controller remembers of the Job's Pods; it is updated here. A Job that is being deleted can still
    succeed or fail, but it releases all its Pods, and is neither scaled nor suspended.
    """
    if is_finished(job):
        return _remove_pod_finalizers(job, pods)
    backoff = backoff or JobBackoffTracker()
    backoff.record(job, pods)
    failures = compute_index_failures(job, pods)
    counted = count_finished_pods(job, pods, () if is_terminating(job) else failures.uids_keeping_finalizer)
    outcome = determine_outcome(job, pods, counted, failures, now)
    if outcome is not None:  # a Job with a decided outcome replaces no Pods
        counted = count_finished_pods(job, pods, (), has_succeeded=outcome.condition != FAILURE_TARGET)
    actions, status = _next_status(job, pods, counted, failures, outcome, now)
    is_scaled = outcome is None and not is_terminating(job)
    scaled = scale_job_pods(job, pods, counted, failures, backoff, now) if is_scaled else []
    if scaled and not (pods or actions or was_rejected or job.get("status")):
        return scaled
    actions = [*update_status_if_changed(JOBS, job, status), *actions]
    if counted.release:  # a Pod that is deleted while it has the finalizer would count as failed
        actions.append(Batch(tuple(map(remove_tracking_finalizer, counted.release)), tolerant=outcome is None))
    if outcome is not None:
        return actions + _delete_released_pods(job, pods, counted)
    actions += scaled
    left_s = seconds_until_deadline({**job, "status": status}, now)
    return merge_requeues(actions if left_s is None else [*actions, RequeueAfter(max(0.0, left_s))])


def _delete_released_pods(job: Job, pods: Sequence[Pod], counted: FinishedPodCounts) -> list[Action]:
    """Delete active Pods of a Job whose outcome is decided. Pods that keep their finalizer are deleted later."""
    released = {pod["metadata"]["uid"] for pod in counted.release}
    running = [
        pod for pod in filter(is_active, pods) if pod["metadata"]["uid"] in released or not has_tracking_finalizer(pod)
    ]
    deletions = tuple(delete_pod(job, pod) for pod in running[:MAX_POD_WRITES_PER_RECONCILE])
    return [Batch(deletions, tolerant=True)] if deletions else []


def _remove_pod_finalizers(job: Job, pods: Sequence[Pod]) -> list[Action]:
    """Remove the finalizers from the Pods of a finished Job."""
    tracked = [pod for pod in pods if has_tracking_finalizer(pod) and (is_terminating(job) or not is_active(pod))]
    releases = tuple(map(remove_tracking_finalizer, tracked[:MAX_POD_WRITES_PER_RECONCILE]))
    return [Batch(releases, tolerant=True)] if releases else []


def _set_job_condition(status: JobStatus, type_: str, value: str, reason: str, message: str, now: float) -> None:
    """Set a condition in a Job's status, including its lastProbeTime."""
    set_condition(status, type_, value, reason, message, now)
    for each in status["conditions"]:
        if each["type"] == type_:
            each["lastProbeTime"] = each.get("lastTransitionTime")


def _next_status(
    job: Job,
    pods: Sequence[Pod],
    counted: FinishedPodCounts,
    failures: IndexFailures,
    outcome: JobOutcome | None,
    now: float,
) -> tuple[list[Action], JobStatus]:
    """Compute a Job's new status, and return the Events to record together with that status."""
    is_over = outcome is not None and all(map(is_terminal, pods)) and counted.flush_uncounted_pods()
    status = _status_with_counters(job, pods, counted, failures)
    events: list[Action] = []
    # A Job without completions that has a success is complete as soon as the suspension has deleted its Pods.
    is_completing = is_suspended(job) and job["spec"].get("completions") is None and counted.succeeded
    if outcome is None and not is_completing and not is_terminating(job):
        events += _suspend_or_resume(job, status, now)
    if not status.get("startTime") and not is_suspended(job):
        status["startTime"] = rfc3339(now)
    if outcome is not None:
        _set_job_condition(status, outcome.condition, "True", outcome.reason, outcome.message, now)
        if is_over:
            _set_job_condition(
                status, TERMINAL_CONDITIONS[outcome.condition], "True", outcome.reason, outcome.message, now
            )
            if outcome.condition == FAILURE_TARGET:
                events.append(EmitEvent(job, "Warning", outcome.reason, outcome.message))
            else:
                began = to_epoch_seconds(status.get("startTime"))  # may come from another control-plane node's clock
                status["completionTime"] = rfc3339(max(now, began))
                events.append(EmitEvent(job, "Normal", "Completed", "Job completed"))
    return events, status


def _status_with_counters(
    job: Job, pods: Sequence[Pod], counted: FinishedPodCounts, failures: IndexFailures
) -> JobStatus:
    status: JobStatus = deep_copy(job.get("status") or {})
    active = [pod for pod in pods if is_active(pod)]
    set_or_remove_fields(status, {"active": len(active)})
    status["ready"] = sum(map(is_ready, active))
    status["terminating"] = sum(is_terminating(pod) and not is_terminal(pod) for pod in pods)
    numbers: JobStatus = {"succeeded": saturate_int32(counted.succeeded), "failed": saturate_int32(counted.failed)}
    if is_indexed(job):
        numbers["completedIndexes"] = str(counted.indexes)
    set_or_remove_fields(status, numbers)
    status["uncountedTerminatedPods"] = {}
    set_or_remove_fields(status["uncountedTerminatedPods"], counted.listed)
    if has_per_index_limit(job):
        status["failedIndexes"] = str(failures.failed)
    return status


def _suspend_or_resume(job: Job, status: JobStatus, now: float) -> list[Action]:
    """Update the Suspended condition and return its Event. Resuming a Job resets its startTime."""
    if is_suspended(job) == has_true_condition(job, "Suspended"):
        return []
    if is_suspended(job):
        _set_job_condition(status, "Suspended", "True", "JobSuspended", "Job suspended", now)
        return [EmitEvent(job, "Normal", "Suspended", "Job suspended")]
    _set_job_condition(status, "Suspended", "False", "JobResumed", "Job resumed", now)
    status["startTime"] = rfc3339(now)
    return [EmitEvent(job, "Normal", "Resumed", "Job resumed")]
