"""Tests for CronJob scheduling, concurrency policies and history limits, and the TTL of finished Jobs."""

import pytest

from kubus.actors.controller_manager.control_loop.actions import Create, Delete, EmitEvent, RequeueAfter, Update
from kubus.actors.controller_manager.workloads.cronjob.controller import CronJobController
from kubus.actors.controller_manager.workloads.cronjob.reconcile import SCHEDULED_TIME_ANNOTATION, reconcile
from kubus.actors.controller_manager.workloads.ttl_after_finished import reconcile as expire
from kubus.api.meta import parse_time, rfc3339
from tests.actors.controller_manager.objects import Object, metadata, reference, template
from tests.actors.controller_manager.simulation import Simulation
from tests.support.seeds import tiered

NOON = parse_time("2026-05-04T12:00:00Z")


def cron_job(schedule: str = "*/5 * * * *", last: float | None = None, made: float = NOON - 600, **spec) -> Object:
    body = {
        "schedule": schedule,
        "concurrencyPolicy": "Allow",
        "successfulJobsHistoryLimit": 3,
        "failedJobsHistoryLimit": 1,
        "jobTemplate": {
            "metadata": {"labels": {"a": "b"}},
            "spec": {"template": template("work:1", restart_policy="Never")},
        },
    }
    found = metadata("tidy") | {"creationTimestamp": rfc3339(made)}
    status = {"lastScheduleTime": rfc3339(last)} if last is not None else {}
    return {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": found, "spec": {**body, **spec}, "status": status}


def made_job(owner: Object, start: float, ended: str = "") -> Object:
    found = metadata(f"tidy-{int(start) // 60}") | {"ownerReferences": [reference(owner)]}
    found["annotations"] = {SCHEDULED_TIME_ANNOTATION: rfc3339(start)}
    conditions = [{"type": ended, "status": "True", "lastTransitionTime": rfc3339(start + 30)}] if ended else []
    status = {"startTime": rfc3339(start), "conditions": conditions}
    status |= {"completionTime": rfc3339(start + 30)} if ended == "Complete" else {}
    return {"apiVersion": "batch/v1", "kind": "Job", "metadata": found, "spec": {}, "status": status}


def of(kind, actions):
    return [action for action in actions if isinstance(action, kind)]


def test_due_run_creates_job_and_requeues_for_next():
    found = cron_job(last=NOON - 300)
    actions = reconcile(found, [], NOON + 1)
    (create,) = of(Create, actions)
    assert create.obj["metadata"]["name"] == f"tidy-{int(NOON) // 60}" and create.obj["metadata"]["labels"] == {
        "a": "b"
    }
    assert create.obj["metadata"]["annotations"] == {SCHEDULED_TIME_ANNOTATION: "2026-05-04T12:00:00Z"}
    assert of(Update, actions) == [] and of(RequeueAfter, actions)[0].delay_s == 299
    update, again = reconcile(found, [made_job(found, NOON)], NOON + 2)
    assert update.obj["status"]["lastScheduleTime"] == "2026-05-04T12:00:00Z" and again.delay_s == 298
    early = reconcile(cron_job(last=NOON), [], NOON + 1)
    assert early == [RequeueAfter(299)]


def test_schedule_uses_its_time_zone():
    found = cron_job("0 8 * * *", last=NOON - 86400, timeZone="America/New_York")
    (create,) = of(Create, reconcile(found, [], NOON + 5))
    assert list(create.obj["metadata"]["annotations"].values()) == ["2026-05-04T08:00:00-04:00"]
    (complaint,) = of(EmitEvent, reconcile(cron_job(timeZone="Atlantis/Center"), [], NOON))
    assert complaint.reason == "UnknownTimeZone"


def test_only_latest_missed_run_is_started():
    late = reconcile(cron_job("* * * * *", last=NOON - 3 * 3600), [], NOON + 2)
    assert [action.obj["metadata"]["name"] for action in of(Create, late)] == [f"tidy-{int(NOON) // 60}"]
    assert of(EmitEvent, late)[0].reason == "TooManyMissedTimes"
    assert of(Create, reconcile(cron_job(last=NOON - 300, startingDeadlineSeconds=20), [], NOON + 30)) == []
    assert of(Create, reconcile(cron_job(last=NOON - 300, startingDeadlineSeconds=60), [], NOON + 30)) != []
    assert of(Create, reconcile(cron_job(last=NOON - 300, suspend=True), [], NOON + 30)) == []


@pytest.mark.parametrize(("policy", "created", "deleted"), [("Allow", 1, 0), ("Forbid", 0, 0), ("Replace", 1, 1)])
def test_concurrency_policy_applies_while_job_runs(policy, created, deleted):
    found = cron_job(last=NOON - 300, concurrencyPolicy=policy)
    actions = reconcile(found, [made_job(found, NOON - 300)], NOON)
    assert (len(of(Create, actions)), len(of(Delete, actions))) == (created, deleted)
    assert of(Update, actions)[0].obj["status"]["active"][0]["name"] == f"tidy-{int(NOON - 300) // 60}"


@pytest.mark.parametrize("policy", ["Forbid", "Replace"])
def test_manually_created_job_is_ignored(policy):
    found = cron_job(last=NOON - 300, concurrencyPolicy=policy)
    by_hand = made_job(found, NOON - 300)
    by_hand["metadata"]["annotations"] = {"cronjob.kubernetes.io/instantiate": "manual"}
    actions = reconcile(found, [by_hand], NOON)
    assert (len(of(Create, actions)), of(Delete, actions)) == (1, [])
    assert of(Update, actions) == []


def test_job_completion_is_reported_once():
    found = cron_job(last=NOON - 300, made=NOON - 900)
    job = made_job(found, NOON - 300, "Complete")
    found["status"]["active"] = [{"name": job["metadata"]["name"], "uid": job["metadata"]["uid"]}]
    update, event, _ = reconcile(found, [job], NOON - 200)
    assert event.message == f"Saw completed job: {job['metadata']['name']}, condition: Complete"
    assert of(EmitEvent, reconcile(update.obj, [job], NOON - 199)) == []


def test_run_is_not_repeated_after_lost_status_update():
    found = cron_job(last=NOON - 300, concurrencyPolicy="Forbid")
    actions = reconcile(found, [made_job(found, NOON)], NOON + 1)
    assert of(Create, actions) == [] and of(Update, actions)[0].obj["status"]["lastScheduleTime"] == rfc3339(NOON)


def test_run_is_not_repeated_if_job_is_deleted_before_status_update():
    update, _ = reconcile(cron_job(last=NOON - 300), [], NOON + 1, seen=NOON)
    assert update.obj["status"]["lastScheduleTime"] == rfc3339(NOON)


def test_only_newest_finished_jobs_are_kept():
    found = cron_job(last=NOON)
    done = [made_job(found, NOON - 300 * n, "Failed" if n in (1, 4) else "Complete") for n in range(1, 8)]
    gone = {action.name for action in of(Delete, reconcile(found, done, NOON + 1))}
    assert gone == {f"tidy-{int(NOON - 300 * n) // 60}" for n in (4, 6, 7)}


@pytest.mark.parametrize("seed", tiered(range(10)))
def test_each_run_starts_once_despite_crashes(seed):
    simulation = Simulation(seed, [CronJobController], conflict=0.1, lost_request=0.1, lost_answer=0.1, crash=0.03)
    found = cron_job("* * * * *", successfulJobsHistoryLimit=None, failedJobsHistoryLimit=None)
    simulation.world.put("cronjobs.batch", {**found, "metadata": {"name": "tidy", "namespace": "default"}})
    began = simulation.clock.wall()
    simulation.run_some(800)
    jobs = {job["metadata"]["name"] for job in simulation.world.all("jobs.batch")}
    made = [key for key, job in simulation.world.log["jobs.batch"] if job is not None]
    minutes = range(int(began) // 60 + 1, int(simulation.clock.wall()) // 60)
    assert {f"tidy-{minute}" for minute in minutes} <= jobs and len(set(made)) == len(jobs)


def test_schedule_change_starts_no_job_for_a_past_time():
    simulation = Simulation(0, [CronJobController])
    world, now = simulation.world, simulation.clock.wall()
    hour = int(now) // 3600

    def daily(hours_ago: int) -> str:
        return f"0 {(hour - hours_ago) % 24} * * *"

    found = cron_job(daily(6), last=(hour - 6) * 3600)
    world.put("cronjobs.batch", {**found, "metadata": {"name": "tidy", "namespace": "default"}})

    def edit_once():
        assert simulation.clock.wall() > now or world.all("jobs.batch") == []
        if world.all("cronjobs.batch")[0]["spec"]["schedule"] != daily(5):
            world.edit("cronjobs.batch", "default/tidy", {"spec": {"schedule": daily(5)}})

    simulation.check = edit_once
    simulation.run_long(20)
    assert simulation.clock.wall() > now and world.all("jobs.batch") != []


def test_missing_and_unexpected_jobs_are_reported():
    found = cron_job(last=NOON)
    found["status"]["active"] = [{"name": "deleted", "uid": "deleted"}]
    by_hand = made_job(found, NOON - 300)
    del by_hand["metadata"]["annotations"]
    events = of(EmitEvent, reconcile(found, [by_hand], NOON + 1))
    assert [event.reason for event in events] == ["MissingJob", "UnexpectedJob"]


def test_finished_job_is_deleted_after_ttl():
    done = made_job(cron_job(), NOON, "Complete")
    done["spec"] = {"ttlSecondsAfterFinished": 60}
    assert expire(done, NOON + 40) == [RequeueAfter(50)]
    (delete,) = expire(done, NOON + 90)
    assert delete.propagation == "Foreground" and delete.resource_version
    assert expire(made_job(cron_job(), NOON), NOON + 900) == []
