"""sig-apps: CronJobs and their concurrency policies.

To avoid waiting for a minute, a test sets the schedule to a minute that has just passed.
"""

import time

import pytest

from tests.conformance.access import Object
from tests.conformance.control_plane.workloads import owners
from tests.conformance.pods import Space, container, pod
from tests.polling import eventually

pytestmark = pytest.mark.timeout(90)

CRON_JOBS, JOBS = "batch/v1/cronjobs", "batch/v1/jobs"


def at(now: float, minutes_ago: int) -> str:
    return time.strftime("%M %H * * *", time.gmtime(now - minutes_ago * 60))


def begins(space: Space, name: str, policy: str, now: float) -> None:
    """Create a suspended CronJob with one missed start, whose Jobs never finish."""
    spec = {**pod(container(None))["spec"], "restartPolicy": "OnFailure"}
    endless = {"metadata": {"annotations": {"simulated.kubus.dev/run-seconds": "1000"}}, "spec": spec}
    fields = {"concurrencyPolicy": policy, "suspend": True, "schedule": at(now, 3), "timeZone": "Etc/UTC"}
    made = {"metadata": {"name": name}, "spec": {**fields, "jobTemplate": {"spec": {"template": endless}}}}
    space.create(CRON_JOBS, {"kind": "CronJob", **made})
    long_ago = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(now - 600))
    space.patch(CRON_JOBS, name, {"status": {"lastScheduleTime": long_ago}}, "status")


def active(space: Space, name: str) -> list[str]:
    return sorted(one["name"] for one in space.get(CRON_JOBS, name)["status"].get("active", []))


def jobs_of(space: Space, name: str) -> list[Object]:
    living = [one for one in space.list(JOBS) if "deletionTimestamp" not in one["metadata"]]
    return [one for one in living if owners(one) == [name]]


def first_job(space: Space, name: str, policy: str, now: float) -> str:
    begins(space, name, policy, now)
    space.patch(CRON_JOBS, name, {"spec": {"suspend": False}})
    (first,) = eventually(lambda: active(space, name), "the first Job is active", 20)
    return first


def make_next_run_due(space: Space, name: str, now: float) -> None:
    """As in Kubernetes, a schedule change alone starts no past run, but the next change of the object does."""
    space.patch(CRON_JOBS, name, {"spec": {"schedule": at(now, 1)}})
    space.patch(CRON_JOBS, name, {"metadata": {"labels": {"due": "true"}}})


def test_cron_job_suspend(space: Space):
    """CronJob Suspend"""
    now = time.time()
    begins(space, "suspended", "Allow", now)
    first_job(space, "another", "Allow", now)
    assert jobs_of(space, "suspended") == []
    space.patch(CRON_JOBS, "suspended", {"spec": {"suspend": False}})
    eventually(lambda: len(active(space, "suspended")) == 1, "it starts once it may", 20)
    for name in ("suspended", "another"):
        space.delete(CRON_JOBS, name)


def test_cron_job_allow_concurrent(space: Space):
    """CronJob AllowConcurrent"""
    now = time.time()
    first = first_job(space, "allows", "Allow", now)
    make_next_run_due(space, "allows", now)
    eventually(lambda: len(active(space, "allows")) == 2, "both are active", 20)
    assert first in active(space, "allows")
    space.delete(CRON_JOBS, "allows")


def test_cron_job_forbid_concurrent(space: Space):
    """CronJob ForbidConcurrent"""
    now = time.time()
    first = first_job(space, "forbids", "Forbid", now)
    make_next_run_due(space, "forbids", now)

    def has_event() -> bool:
        return any(one["reason"] == "JobAlreadyActive" for one in space.list("events"))

    eventually(has_event, "an Event explains why no Job starts", 20)
    assert active(space, "forbids") == [one["metadata"]["name"] for one in jobs_of(space, "forbids")] == [first]
    space.api.json("DELETE", space.path(JOBS, first), {"propagationPolicy": "Background"})
    eventually(lambda: active(space, "forbids") not in ([], [first]), "the next has its turn", 20)
    space.delete(CRON_JOBS, "forbids")


def test_cron_job_replace_concurrent(space: Space):
    """CronJob ReplaceConcurrent"""
    now = time.time()
    first = first_job(space, "replaces", "Replace", now)
    make_next_run_due(space, "replaces", now)
    eventually(lambda: active(space, "replaces") not in ([], [first]), "another Job is active", 20)
    eventually(lambda: not space.has(JOBS, first), "the first is gone", 20)
    assert len(jobs_of(space, "replaces")) == 1
    space.delete(CRON_JOBS, "replaces")
