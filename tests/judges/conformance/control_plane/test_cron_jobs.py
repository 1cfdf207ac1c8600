"""sig-apps: CronJobs and their concurrency policies."""

import pytest

from tests.judges.conformance.access import Object
from tests.judges.conformance.control_plane.workloads import owners
from tests.judges.conformance.pods import Space, container, pod

pytestmark = pytest.mark.sweep


CRON_JOBS, JOBS = "batch/v1/cronjobs", "batch/v1/jobs"


def create_cron_job(space: Space, name: str, policy: str, *, suspend: bool = False) -> None:
    """Create a CronJob that is due every minute, and whose Jobs never finish."""
    spec = {**pod(container(None))["spec"], "restartPolicy": "OnFailure"}
    endless = {"metadata": {"annotations": {"simulated.kubus.dev/run-seconds": "1000"}}, "spec": spec}
    fields = {"concurrencyPolicy": policy, "suspend": suspend, "schedule": "* * * * *", "timeZone": "Etc/UTC"}
    fields["jobTemplate"] = {"spec": {"template": endless}}
    space.create(CRON_JOBS, {"kind": "CronJob", "metadata": {"name": name}, "spec": fields})


def active(space: Space, name: str) -> list[str]:
    return sorted(one["name"] for one in space.get(CRON_JOBS, name)["status"].get("active", []))


def jobs_of(space: Space, name: str) -> list[Object]:
    living = [one for one in space.list(JOBS) if "deletionTimestamp" not in one["metadata"]]
    return [one for one in living if owners(one) == [name]]


def first_job(space: Space, name: str, policy: str) -> str:
    create_cron_job(space, name, policy)
    advance_to_next_minute(space)
    space.settle()
    (first,) = active(space, name)
    return first


def advance_to_next_minute(space: Space) -> None:
    cluster = space.api.cluster
    cluster.advance(60 - cluster.client_process.wall() % 60)


def test_cron_job_suspend(space: Space):
    """CronJob Suspend"""
    create_cron_job(space, "suspended", "Allow", suspend=True)
    first_job(space, "another", "Allow")
    assert jobs_of(space, "suspended") == []
    space.patch(CRON_JOBS, "suspended", {"spec": {"suspend": False}})
    space.settle()
    assert len(active(space, "suspended")) == 1, "it starts once it may"


def test_cron_job_allow_concurrent(space: Space):
    """CronJob AllowConcurrent"""
    first = first_job(space, "allows", "Allow")
    advance_to_next_minute(space)
    space.settle()
    assert len(active(space, "allows")) == 2, "both are active"
    assert first in active(space, "allows")


def test_cron_job_forbid_concurrent(space: Space):
    """CronJob ForbidConcurrent"""
    first = first_job(space, "forbids", "Forbid")
    advance_to_next_minute(space)
    space.settle()
    assert "JobAlreadyActive" in [event["reason"] for event in space.list("events")]
    assert active(space, "forbids") == [one["metadata"]["name"] for one in jobs_of(space, "forbids")] == [first]
    space.api.json("DELETE", space.path(JOBS, first), {"propagationPolicy": "Background"})
    space.settle()
    assert active(space, "forbids") not in ([], [first]), "the next has its turn"


def test_cron_job_replace_concurrent(space: Space):
    """CronJob ReplaceConcurrent"""
    first = first_job(space, "replaces", "Replace")
    advance_to_next_minute(space)
    space.settle()
    assert active(space, "replaces") not in ([], [first]), "another Job is active"
    assert not space.has(JOBS, first), "the first is gone"
    assert len(jobs_of(space, "replaces")) == 1
