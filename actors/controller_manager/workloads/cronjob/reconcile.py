"""Computes the actions for a CronJob from its schedule and its existing Jobs.

A Job's name contains the scheduled minute, so a crash between the creation and the status update cannot start a run
twice. The status is updated only after the Job is observed. When many CronJobs are due together, all Jobs are therefore
created before the first status update.
"""

import re
from collections.abc import Sequence
from datetime import UTC, datetime, tzinfo
from typing import TYPE_CHECKING, NamedTuple
from zoneinfo import ZoneInfo

from kubus.actors.controller_manager.control_loop.actions import (
    ERROR_PLACEHOLDER,
    NAME_PLACEHOLDER,
    Action,
    Create,
    Delete,
    EmitEvent,
    RequeueAfter,
    Update,
    Wait,
)
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.actors.controller_manager.workloads.job.completion import is_finished
from kubus.actors.controller_manager.workloads.job.reconcile import JOBS
from kubus.api.meta import (
    deep_copy,
    has_true_condition,
    is_terminating,
    object_reference,
    owner_reference,
    rfc3339,
)
from kubus.api.objects.cron import Schedule, cron_error

if TYPE_CHECKING:
    from kubus.api_types.batch_v1 import CronJob, CronJobStatus, Job

CRON_JOBS = "cronjobs.batch"
SCHEDULED_TIME_ANNOTATION = "batch.kubernetes.io/cronjob-scheduled-timestamp"
_TIME_ZONE_PATTERN = re.compile(r"[A-Za-z0-9_+/-]+")
MISSED_STARTS_WARNING_THRESHOLD = 100  # more missed runs than this cause a warning Event, as in Kubernetes


class ScheduleTimes(NamedTuple):
    """The scheduled time that is due (`at`, or None) and the next one (`after`), in seconds since the epoch."""

    at: float | None
    after: float | None
    missed_many: bool = False


def reconcile(cron_job: CronJob, jobs: Sequence[Job], now: float, seen: float = 0.0) -> list[Action]:
    """Return the actions for a CronJob. `seen` is the scheduled time of the latest Job that has been observed.

    That Job may have been deleted since.
    """
    if is_terminating(cron_job):
        return []
    active = [job for job in jobs if not is_finished(job) and _was_created_by_schedule(cron_job, job)]
    status = _compute_status(cron_job, jobs, active)
    latest = max([seen, *(scheduled_time_of_job(cron_job["metadata"]["name"], job, now) for job in jobs)])
    if latest > to_epoch_seconds(status.get("lastScheduleTime")):
        status["lastScheduleTime"] = rfc3339(latest)
    pruned = _prune_history(cron_job, jobs)
    settled = [*_status_actions(cron_job, jobs, status, pruned), *_unexpected_job_events(cron_job, jobs), *pruned]
    zone = _time_zone(cron_job)
    if zone is None or cron_error(cron_job["spec"]["schedule"]):
        return [*settled, _invalid_schedule_event(cron_job)]
    if cron_job["spec"].get("suspend"):
        return settled
    due = compute_schedule_times({**cron_job, "status": status}, Schedule(cron_job["spec"]["schedule"], zone), now)
    started = _start_due_job(cron_job, active, due, zone)
    requeue = [RequeueAfter(max(0.0, due.after - now))] if due.after is not None else []
    return [*started, *settled, *requeue]


def seconds_until_next_run(cron_job: CronJob, now: float) -> float | None:
    """Return the seconds until the next scheduled time, or None if there is none or the schedule is invalid."""
    zone, text = _time_zone(cron_job), cron_job["spec"]["schedule"]
    if zone is None or cron_error(text):
        return None
    at = Schedule(text, zone).next_after(now)
    return None if at is None else at - now


def scheduled_time_of_job(cron_job: str, job: Job, now: float) -> float:
    """Return the scheduled time of a Job, or 0 if the Job was not created by the schedule."""
    owner, _, minute = job["metadata"]["name"].rpartition("-")
    if SCHEDULED_TIME_ANNOTATION not in (job["metadata"].get("annotations") or {}) or owner != cron_job:
        return 0.0
    start = int(minute) * 60.0 if minute.isascii() and minute.isdecimal() else 0.0
    return start if start <= now else 0.0


def _was_created_by_schedule(cron_job: CronJob, job: Job) -> bool:
    """Return whether the schedule created the Job. The concurrency policy ignores manually created Jobs."""
    return SCHEDULED_TIME_ANNOTATION in (job["metadata"].get("annotations") or {}) or _is_in_active_list(cron_job, job)


def _is_in_active_list(cron_job: CronJob, job: Job) -> bool:
    recorded = (cron_job.get("status") or {}).get("active") or ()
    return any(one.get("uid") == job["metadata"]["uid"] for one in recorded)


def _invalid_schedule_event(cron_job: CronJob) -> EmitEvent:
    """Return a warning Event for a CronJob whose schedule cannot be parsed or whose time zone is unknown."""
    spec = cron_job["spec"]
    if error := cron_error(spec["schedule"]):
        return EmitEvent(
            cron_job, "Warning", "UnparseableSchedule", f"unparseable schedule {spec['schedule']!r}: {error}"
        )
    return EmitEvent(cron_job, "Warning", "UnknownTimeZone", f"unknown time zone {spec['timeZone']}")


def _start_due_job(cron_job: CronJob, active: Sequence[Job], due: ScheduleTimes, zone: tzinfo) -> list[Action]:
    """Return the actions that start the Job that is due, subject to the concurrency policy."""
    if due.at is None:
        return []
    events: list[Action] = []
    if due.missed_many:
        reason = "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check clock skew"
        events.append(EmitEvent(cron_job, "Warning", "TooManyMissedTimes", reason))
    policy = cron_job["spec"].get("concurrencyPolicy")
    if active and policy == "Forbid":
        reason = "Not starting job because prior execution is running and concurrency policy is Forbid"
        wait = Wait.of(
            cron_job, f"its concurrencyPolicy Forbid starts no Job until {active[0]['metadata']['name']} ends"
        )
        return [*events, EmitEvent(cron_job, "Normal", "JobAlreadyActive", reason), wait]
    if policy == "Replace":
        events += [_delete_job(cron_job, job) for job in active]
    return [*events, _create_job(cron_job, f"{cron_job['metadata']['name']}-{int(due.at) // 60}", due.at, zone)]


def _create_job(cron_job: CronJob, name: str, at: float, zone: tzinfo) -> Create:
    template = cron_job["spec"]["jobTemplate"]
    metadata = template.get("metadata") or {}
    local = datetime.fromtimestamp(at, zone).isoformat().replace("+00:00", "Z")
    job: Job = {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {
            "name": name,
            "namespace": cron_job["metadata"]["namespace"],
            "labels": dict(metadata.get("labels") or {}),
            "annotations": {**(metadata.get("annotations") or {}), SCHEDULED_TIME_ANNOTATION: local},
            "ownerReferences": [owner_reference(cron_job)],
        },
        "spec": deep_copy(template["spec"]),
    }
    return Create(
        JOBS,
        job,
        done=EmitEvent(cron_job, "Normal", "SuccessfulCreate", f"Created job {NAME_PLACEHOLDER}"),
        failed=EmitEvent(cron_job, "Warning", "FailedCreate", f"Error creating job: {ERROR_PLACEHOLDER}"),
    )


def _compute_status(cron_job: CronJob, jobs: Sequence[Job], active: Sequence[Job]) -> CronJobStatus:
    status: CronJobStatus = deep_copy(cron_job.get("status") or {})
    status.pop("active", None)
    if active:
        recorded = {reference.get("uid"): reference for reference in (cron_job.get("status") or {}).get("active") or ()}
        status["active"] = [recorded.get(job["metadata"]["uid"]) or object_reference(job) for job in active]
    ends = [(job.get("status") or {}).get("completionTime") for job in jobs if has_true_condition(job, "Complete")]
    known = [end for end in [*ends, status.get("lastSuccessfulTime")] if end]
    if known:
        status["lastSuccessfulTime"] = max(known)
    return status


def _status_actions(
    cron_job: CronJob, jobs: Sequence[Job], status: CronJobStatus, pruned: Sequence[Delete]
) -> list[Action]:
    """Return a CronJob's status update, if needed, followed by Events about its finished and missing Jobs."""
    before = cron_job.get("status") or {}
    if status == before:
        return []
    actions: list[Action] = [Update(CRON_JOBS, {**cron_job, "status": status}, subresource="status")]
    by_uid = {job["metadata"]["uid"]: job for job in jobs}
    has_started = status.get("lastScheduleTime") != before.get("lastScheduleTime")
    has_replaced = has_started and cron_job["spec"].get("concurrencyPolicy") == "Replace"
    pruned_uids = {deletion.uid for deletion in pruned}
    for reference in before.get("active") or ():
        job = by_uid.get(reference.get("uid", ""))
        if job is None and not has_replaced:
            message = f"Active job went missing: {reference.get('name')}"
            actions.append(EmitEvent(cron_job, "Normal", "MissingJob", message))
        elif job is not None and is_finished(job) and reference["uid"] not in pruned_uids:
            actions.append(_job_completed_event(cron_job, job))
    return actions


def _unexpected_job_events(cron_job: CronJob, jobs: Sequence[Job]) -> list[Action]:
    """Return warning Events about a CronJob's running Jobs that were created manually instead of by its schedule."""
    message = "Saw a job that the controller did not create or forgot"
    return [
        EmitEvent(cron_job, "Warning", "UnexpectedJob", f"{message}: {job['metadata']['name']}")
        for job in jobs
        if not is_finished(job) and not _was_created_by_schedule(cron_job, job)
    ]


def _job_completed_event(cron_job: CronJob, job: Job) -> EmitEvent:
    result = "Complete" if has_true_condition(job, "Complete") else "Failed"
    about = f"Saw completed job: {job['metadata']['name']}, condition: {result}"
    return EmitEvent(cron_job, "Normal", "SawCompletedJob", about)


def _prune_history(cron_job: CronJob, jobs: Sequence[Job]) -> list[Delete]:
    """Return the actions that delete a CronJob's oldest finished Jobs beyond its history limits."""
    spec, gone = cron_job["spec"], []
    done = sorted(filter(is_finished, jobs), key=_start_time_sort_key, reverse=True)
    for succeeded, limit in (True, spec.get("successfulJobsHistoryLimit")), (False, spec.get("failedJobsHistoryLimit")):
        if limit is not None:
            gone += [job for job in done if has_true_condition(job, "Complete") is succeeded][limit:]
    return [_delete_job(cron_job, job) for job in gone if not is_terminating(job)]


def _start_time_sort_key(job: Job) -> tuple[float, str]:
    return to_epoch_seconds((job.get("status") or {}).get("startTime")), job["metadata"]["name"]


def _delete_job(cron_job: CronJob, job: Job) -> Delete:
    return Delete.of(
        JOBS,
        job,
        propagation="Background",
        done=EmitEvent(cron_job, "Normal", "SuccessfulDelete", f"Deleted job {NAME_PLACEHOLDER}"),
        failed=EmitEvent(cron_job, "Warning", "FailedDelete", f"Deleted job: {ERROR_PLACEHOLDER}"),
    )


def _time_zone(cron_job: CronJob) -> tzinfo | None:
    """Return the schedule's time zone, or None if this machine does not know it."""
    name = cron_job["spec"].get("timeZone")
    if not name:
        return UTC
    try:
        return ZoneInfo(name) if _TIME_ZONE_PATTERN.fullmatch(name) else None
    except KeyError, OSError, ValueError:
        return None


def compute_schedule_times(cron_job: CronJob, schedule: Schedule, now: float) -> ScheduleTimes:
    """Return the latest time at which a CronJob was due but has not run yet, if any, and its next scheduled time."""
    status = cron_job.get("status") or {}
    earliest = to_epoch_seconds(status.get("lastScheduleTime") or cron_job["metadata"].get("creationTimestamp"))
    deadline_s = cron_job["spec"].get("startingDeadlineSeconds")
    if deadline_s is not None:
        earliest = max(earliest, now - deadline_s)
    latest = schedule.latest(earliest, now)
    if latest is None:
        return ScheduleTimes(None, schedule.next_after(max(earliest, now)))
    return ScheduleTimes(
        latest,
        schedule.next_after(latest),
        _estimate_missed_runs(schedule, earliest, now) > MISSED_STARTS_WARNING_THRESHOLD,
    )


def _estimate_missed_runs(schedule: Schedule, earliest: float, now: float) -> float:
    """Estimate how many runs a CronJob missed, assuming that all are as far apart as the first two."""
    first = schedule.next_after(earliest) or now
    second = schedule.next_after(first) or now
    return (now - first) / max(second - first, 1.0)
