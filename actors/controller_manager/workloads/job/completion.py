"""Decides whether a Job has succeeded or failed, and why.

The Job first gets a SuccessCriteriaMet or FailureTarget condition, and its remaining Pods are deleted. When all Pods
have finished and are counted, it gets the Complete or Failed condition with the same reason.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.actors.controller_manager.workloads.job.failures import IndexFailures, has_per_index_limit
from kubus.actors.controller_manager.workloads.job.job_pod import has_failed, is_indexed, total_restarts
from kubus.actors.controller_manager.workloads.job.pod_counts import FinishedPodCounts
from kubus.actors.controller_manager.workloads.job.policies import (
    PodFailurePolicyAction,
    match_failure_policy,
    match_success_policy,
)
from kubus.actors.controller_manager.workloads.job.scaling import is_suspended
from kubus.api.meta import get_condition, has_true_condition
from kubus.api.objects.pods import is_active, is_terminal

if TYPE_CHECKING:
    from kubus.api_types.batch_v1 import Job
    from kubus.api_types.core_v1 import Pod

SUCCESS_CRITERIA_MET, FAILURE_TARGET = "SuccessCriteriaMet", "FailureTarget"
TERMINAL_CONDITIONS = {SUCCESS_CRITERIA_MET: "Complete", FAILURE_TARGET: "Failed"}
DEFAULT_BACKOFF_LIMIT = 6


class JobOutcome(NamedTuple):
    condition: str
    reason: str
    message: str


def is_finished(job: Job) -> bool:
    return any(has_true_condition(job, kind) for kind in TERMINAL_CONDITIONS.values())


def determine_outcome(
    job: Job, pods: Sequence[Pod], counted: FinishedPodCounts, failures: IndexFailures, now: float
) -> JobOutcome | None:
    """Return the Job's outcome, or None if it is not decided yet."""
    for kind in TERMINAL_CONDITIONS:
        known = get_condition((job.get("status") or {}).get("conditions"), kind)
        if known is not None and known["status"] == "True":
            return JobOutcome(kind, known.get("reason", ""), known.get("message", ""))
    return (
        _failure_outcome(job, pods, counted, now)
        or _failed_indexes_outcome(job, counted, failures)
        or _success_outcome(job, pods, counted)
    )


def seconds_until_deadline(job: Job, now: float) -> float | None:
    """Return the seconds until activeDeadlineSeconds expires, or None if it is unset or the Job is not running."""
    limit_s = job["spec"].get("activeDeadlineSeconds")
    started = (job.get("status") or {}).get("startTime")
    if limit_s is None or not started or is_suspended(job):
        return None
    return to_epoch_seconds(started) + limit_s - now


def _failure_outcome(job: Job, pods: Sequence[Pod], counted: FinishedPodCounts, now: float) -> JobOutcome | None:
    if job["spec"].get("podFailurePolicy"):
        for pod in pods:
            if (
                has_failed(job, pod)
                and (match := match_failure_policy(job, pod)).action is PodFailurePolicyAction.FAIL_JOB
            ):
                return JobOutcome(FAILURE_TARGET, "PodFailurePolicy", match.message)
    limit = job["spec"].get("backoffLimit")
    limit = DEFAULT_BACKOFF_LIMIT if limit is None else limit
    if counted.total_failed > limit or _restarts_exceed_backoff_limit(job, pods, limit):
        return JobOutcome(FAILURE_TARGET, "BackoffLimitExceeded", "Job has reached the specified backoff limit")
    left_s = seconds_until_deadline(job, now)
    if left_s is not None and left_s <= 0:
        return JobOutcome(FAILURE_TARGET, "DeadlineExceeded", "Job was active longer than specified deadline")
    return None


def _restarts_exceed_backoff_limit(job: Job, pods: Sequence[Pod], limit: int) -> bool:
    """Return whether container restarts have reached the backoff limit. Applies only to restartPolicy OnFailure."""
    if job["spec"]["template"]["spec"].get("restartPolicy") != "OnFailure":
        return False
    count = sum(total_restarts(pod) for pod in pods if not is_terminal(pod))
    return count > 0 if limit == 0 else count >= limit


def _failed_indexes_outcome(job: Job, counted: FinishedPodCounts, failures: IndexFailures) -> JobOutcome | None:
    if not has_per_index_limit(job):
        return None
    max_failed = job["spec"].get("maxFailedIndexes")
    if max_failed is not None and len(failures.failed) > max_failed:
        reason = "Job has exceeded the specified maximal number of failed indexes"
        return JobOutcome(FAILURE_TARGET, "MaxFailedIndexesExceeded", reason)
    if len(failures.failed) and len(failures.failed) + len(counted.indexes) >= (job["spec"].get("completions") or 0):
        return JobOutcome(FAILURE_TARGET, "FailedIndexes", "Job has failed indexes")
    return None


def _success_outcome(job: Job, pods: Sequence[Pod], counted: FinishedPodCounts) -> JobOutcome | None:
    completions = job["spec"].get("completions")
    if is_indexed(job) and (message := match_success_policy(job, counted.indexes, completions or 0)):
        return JobOutcome(SUCCESS_CRITERIA_MET, "SuccessPolicy", message)
    is_enough = counted.total_succeeded > 0 if completions is None else counted.total_succeeded >= completions
    if is_enough and not any(map(is_active, pods)):
        return JobOutcome(SUCCESS_CRITERIA_MET, "CompletionsReached", "Reached expected number of succeeded pods")
    return None
