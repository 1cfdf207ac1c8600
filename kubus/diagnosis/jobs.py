"""The rules for Jobs and CronJobs."""

import dataclasses
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.api.meta import condition_of, has_true_condition, is_terminating
from kubus.api.objects.pods import container_statuses, is_active, phase
from kubus.diagnosis.containers import MAX_CRASH_LOOP_RUN_S, container_checks, describe_exit_status
from kubus.diagnosis.controllers import creation_failure
from kubus.diagnosis.facts import Facts, created_s, namespace_of, seconds_of
from kubus.diagnosis.model import (
    ContainerLog,
    Diagnosis,
    Health,
    amended,
    because,
    failed,
    joined,
    progressing,
    tolerated,
    working,
    worst,
)
from kubus.diagnosis.observations import report_from
from kubus.diagnosis.ownership import pods_of
from kubus.diagnosis.pods import diagnose_pod, examine_pods
from kubus.diagnosis.resources import EVENTS, JOBS
from kubus.diagnosis.waits import describe_waits, explain_blocker

if TYPE_CHECKING:
    from kubus.api_types.batch_v1 import CronJob, Job
    from kubus.api_types.core_v1 import Event, Pod


def diagnose_job(job: Job, facts: Facts) -> Diagnosis:
    if has_true_condition(job, "Complete"):
        return working(job, "it is complete")
    pods = pods_of(job, facts)
    attempts = [pod for pod in pods if phase(pod) == "Failed" and not is_terminating(pod)][:1]
    for kind in ("Failed", "FailureTarget"):
        if (failure := condition_of(job, kind) or {}).get("status") == "True":
            text = joined(failure.get("reason"), failure.get("message"))
            if failure.get("reason") == "DeadlineExceeded":
                text += f" (activeDeadlineSeconds {job['spec'].get('activeDeadlineSeconds')})"
            return because(
                failed(job, text), worst(facts.map(diagnose_pod, attempts)) or _explain_deleted_pod(job, facts)
            )
    if job["spec"].get("suspend") or job["spec"].get("parallelism") == 0:
        return working(job, "it is suspended" + ("" if job["spec"].get("suspend") else " by parallelism 0"))
    active = list(filter(is_active, pods))
    confirmed, cause = examine_pods(active, facts)
    has_succeeded = any(phase(pod) == "Succeeded" for pod in pods)
    if confirmed and attempts and not has_succeeded and _may_fail_alike(active[-1], attempts[0], facts):
        return tolerated(because(progressing(job, "it is retrying"), diagnose_pod(attempts[0], facts)))
    if confirmed or (has_succeeded and not any(map(facts.is_overdue, active))):
        return working(job, "a Pod has succeeded or is running")
    waiting = progressing(job, f"none of its {'remaining ' if has_succeeded else ''}Pods has succeeded or stayed up")
    waiting = amended(waiting, *describe_waits(job, facts))
    if not pods and (manager := job["spec"].get("managedBy")):
        waiting = amended(waiting, f"it is managedBy {manager}")
    if not active and (refusal := creation_failure(job, facts)):
        return because(waiting, refusal)
    if cause and cause.health is Health.FAILED and cause.log is None:  # a Pod that never runs uses up no retry
        return because(waiting, cause)
    return tolerated(because(waiting, worst([*facts.map(diagnose_pod, attempts), cause, explain_blocker(job, facts)])))


def _may_fail_alike(pod: Pod, attempt: Pod, facts: Facts) -> bool:
    """Return whether a Pod has not yet outlived an attempt that soon failed."""
    ends = (
        ((each.get("state") or {}).get("terminated") or {}).get("finishedAt") for each in container_statuses(attempt)
    )
    lifetime_s = max(map(seconds_of, ends), default=0.0) - created_s(attempt)
    return facts.age_s(pod["metadata"]["creationTimestamp"]) - facts.min_uptime_s < lifetime_s <= MAX_CRASH_LOOP_RUN_S


def _explain_deleted_pod(job: Job, facts: Facts) -> Diagnosis | None:
    """A Job that gives up deletes its unfinished Pods. Their Events remain, and lead to the kubelet that ran them."""
    if not facts.explains:
        return None
    creations = (each.get("message", "") for each in facts.events(job) if each.get("reason") == "SuccessfulCreate")
    if not (name := next(creations, "").rpartition(" ")[2]):
        return creation_failure(job, facts)
    pod = {"kind": "Pod", "metadata": {"namespace": namespace_of(job), "name": name}}
    events = facts.select(EVENTS, namespace_of(job), f"involvedObject.name={name}")
    for event in events:
        node = (event.get("source") or {}).get("host", "") if event.get("reason") == "Created" else ""
        runs = report_from(node, event["involvedObject"].get("uid", ""), facts).last_runs
        if run := min(runs, key=lambda each: each.exit_code is None, default=None):
            text = "was still running" if run.exit_code is None else describe_exit_status(run.exit_code, run.reason)
            log = ContainerLog(namespace_of(job), name, run.container, False, tuple(run.output.splitlines()))
            diagnosis = failed(pod, f"container {run.container} {text}, and the Job deleted the Pod")
            return dataclasses.replace(diagnosis, log=log if log.lines else None)
    warnings = (each.get("message", "") for each in events if each.get("type") == "Warning")
    return (
        failed(pod, f"it is deleted, and had the warning: {text}")
        if (text := max(warnings, key=len, default=""))
        else None
    )


def diagnose_cron_job(cron_job: CronJob, facts: Facts) -> Diagnosis:
    spec, status = cron_job["spec"], cron_job.get("status") or {}
    if spec.get("suspend"):
        return working(cron_job, "it is suspended, and starts no Jobs")
    events = facts.events(cron_job)
    latest: Event = events[0] if events else {}
    if latest.get("type") == "Warning" and latest.get("reason") != "UnexpectedJob":
        text = latest.get("message", "")
        if latest.get("reason") == "MissSchedule":
            text += f" (startingDeadlineSeconds {spec.get('startingDeadlineSeconds')})"
        is_skipped = latest.get("reason") == "MissSchedule" and status.get("lastScheduleTime")
        return failed(cron_job, text, when=latest.get("reason") != "TooManyMissedTimes" and not is_skipped)
    jobs = [job for job in facts.owned(cron_job, JOBS) if not is_terminating(job)][:2]
    diagnoses = facts.map(diagnose_job, jobs)
    skipping = "; ".join(describe_waits(cron_job, facts)) if status.get("active") else ""
    if jobs and not diagnoses[0].is_working:
        return because(amended(progressing(cron_job, "its latest Job has not succeeded"), skipping), worst(diagnoses))
    if not (jobs and has_true_condition(jobs[0], "Complete")):
        if cause := worst(diagnoses):
            return tolerated(
                because(progressing(cron_job, "its latest Job runs, but the one before did not succeed"), cause)
            )
        if len(active := status.get("active") or ()) > 1 and not status.get("lastSuccessfulTime"):
            text = f"{len(active)} of its Jobs are still running, and none has ever succeeded"
            return because(progressing(cron_job, text), worst(facts.map(_explain_long_run, jobs[-1:])))
        if text := _describe_vanished_job(cron_job, events):
            return progressing(cron_job, text)
    return working(cron_job, skipping or f"its schedule is {spec['schedule']} {spec.get('timeZone', '')}".rstrip())


def _explain_long_run(job: Job, facts: Facts) -> Diagnosis | None:
    checks = (check for pod in filter(is_active, pods_of(job, facts)) for check in container_checks(pod, facts))
    return next(filter(None, (check.report_long_run() for check in checks)), None)


def _describe_vanished_job(cron_job: CronJob, events: Sequence[Event]) -> str:
    ends = [each.get("message", "") for each in events if each.get("reason") == "SawCompletedJob"]
    if ends:
        return f"its last finished Job has failed and is deleted: {ends[0]}" if ends[0].endswith("Failed") else ""
    is_replaced = cron_job["spec"].get("concurrencyPolicy") == "Replace" and any(
        each.get("reason") == "SuccessfulDelete" for each in events
    )
    return "its concurrencyPolicy Replace has deleted each Job before it finished" if is_replaced else ""
