"""The behavior of the operator in examples/cronjob, and the verdicts of its chaos test."""

import random
import re
import runpy
import sys

import msgspec
import pytest
import yaml

from kubus.api.config import ClusterConfig
from kubus.api.errors import ApiError
from kubus.api.meta import parse_time
from kubus.api.objects.cron import Schedule
from kubus.chaos.programs.options import ChaosOptions
from kubus.cluster.client.manifests import apply_object, parse_manifest
from kubus.cluster.up.kubernetes_version import with_version
from kubus.simulation.world.process import EPOCH_S
from tests.processes.python.cronjob_deadlock import EXAMPLE, FAILED, PASSED, with_deadlock
from tests.simulated.faults.chaos_runs import disturb

CRONJOBS, OPERATOR = "cronjobs.example.com/v1alpha1", "cronjobs@m1"
CONFIG = f"""
python_path: [{EXAMPLE}]
nodes:
  m1: {{roles: [state, apiserver, scheduler, controller-manager], actors: {{cronjobs: "cronjob:CronJobs"}}}}
  w1: {{roles: [kubelet], runtime: simulated}}
"""
ticks_around = runpy.run_path(str(EXAMPLE / "cron.py"))["ticks_around"]


class Scenario:
    """A CronJob that runs each minute. Times are seconds from the minute in which it is created."""

    def __init__(self, cluster):
        self.cluster = cluster
        for obj in parse_manifest(EXAMPLE / "install.yaml"):
            cluster.run(apply_object(cluster.api, obj))
        cluster.start_actor(OPERATOR)
        self.zero_s = (EPOCH_S + cluster.now_s) // 60 * 60

    def apply(self, run_s=1, exit_code=0, name="hello", **spec):
        (cronjob,) = parse_manifest(EXAMPLE / "sample.yaml")
        template = cronjob["spec"]["jobTemplate"] | {"metadata": {"labels": {"app": "hello"}}}
        template["spec"]["backoffLimit"] = 0
        rules = {"simulated.kubus.dev/run-seconds": str(run_s), "simulated.kubus.dev/exit-code": str(exit_code)}
        template["spec"]["template"]["metadata"]["annotations"] = rules
        cronjob |= {"metadata": {"name": name}, "spec": {"schedule": "* * * * *", "jobTemplate": template, **spec}}
        self.cluster.run(apply_object(self.cluster.api, cronjob))

    def jobs_at(self, time_s):
        """Advance to a time, and return the scheduled times of the Jobs that exist."""
        self.cluster.advance(self.zero_s + time_s - EPOCH_S - self.cluster.now_s)
        jobs = self.cluster.run(self.cluster.api.list("jobs.batch", label_selector="app=hello"))["items"]
        return [self.time_of(job["metadata"]["name"]) for job in jobs]

    def started(self):
        created = [change.key for change in self.cluster.feed.changes if "/jobs/" in change.key and not change.old]
        return list(map(self.time_of, created))

    def time_of(self, job):
        return int(job.rpartition("-")[2]) - self.zero_s

    def status(self):
        return self.cluster.run(self.cluster.api.get(CRONJOBS, "hello", "default"))["status"]


@pytest.fixture
def scenario(start_cluster):
    return Scenario(start_cluster(CONFIG, stopped=[OPERATOR]))


def test_a_job_starts_on_time_and_the_status_follows_it(scenario):
    scenario.apply(run_s=10)
    assert (scenario.jobs_at(59), scenario.jobs_at(61)) == ([], [60])
    assert [scenario.time_of(job["name"]) for job in scenario.status()["active"]] == [60]
    assert parse_time(scenario.status()["lastScheduleTime"]) == scenario.zero_s + 60
    assert (scenario.jobs_at(80), scenario.status()["active"]) == ([60], [])
    scenario.cluster.run(scenario.cluster.api.delete(CRONJOBS, "hello", "default"))
    assert (scenario.jobs_at(125), scenario.started()) == ([], [60])


@pytest.mark.parametrize(
    ("spec", "during", "after"),
    [
        ({}, [60, 120], [60, 120]),
        ({"concurrencyPolicy": "Replace"}, [120], [120]),
        ({"concurrencyPolicy": "Forbid"}, [60], [60, 120]),
        ({"concurrencyPolicy": "Forbid", "startingDeadlineSeconds": 10}, [60], [60]),
    ],
)
def test_a_run_is_due_while_another_is_active(scenario, spec, during, after):
    scenario.apply(run_s=80, **spec)
    assert (scenario.jobs_at(125), scenario.jobs_at(150)) == (during, after)


@pytest.mark.parametrize(("deadline_s", "jobs"), [(30, [120]), (10, [])])
def test_only_the_last_missed_run_starts_and_only_before_its_deadline(scenario, deadline_s, jobs):
    scenario.apply(startingDeadlineSeconds=deadline_s)
    scenario.cluster.stop_actor(OPERATOR)
    assert scenario.jobs_at(140) == []
    scenario.cluster.start_actor(OPERATOR)
    assert scenario.jobs_at(150) == jobs


@pytest.mark.parametrize(("spec", "reason"), [({"suspend": True}, "Suspended"), ({"schedule": "x"}, "InvalidSchedule")])
def test_nothing_runs_until_the_spec_allows_it(scenario, spec, reason):
    scenario.apply(**spec)
    assert (scenario.jobs_at(70), scenario.status()["conditions"][0]["reason"]) == ([], reason)
    scenario.apply()
    assert scenario.jobs_at(75) == [60]


@pytest.mark.parametrize(
    ("options", "kept"),
    [
        ({"successfulJobsHistoryLimit": 2}, [120, 180]),
        ({"exit_code": 1}, [180]),
        ({"successfulJobsHistoryLimit": 0}, []),
    ],
)
def test_old_jobs_are_deleted_and_do_not_run_again(scenario, options, kept):
    scenario.apply(**options)
    assert scenario.jobs_at(195) == kept
    scenario.cluster.kill(OPERATOR)
    assert (scenario.jobs_at(205), scenario.started()) == (kept, [60, 120, 180])


def test_no_run_is_repeated_if_the_operator_is_killed_at_each_of_its_writes(scenario):
    def kill_at_write(change):
        is_own = "/cronjobs/" in change.key or ("/jobs/" in change.key and not (change.old and change.new))
        if is_own and OPERATOR in scenario.cluster.actors:
            killed_at.append(change.key)
            scenario.cluster.kill(OPERATOR)

    killed_at = []
    scenario.apply(successfulJobsHistoryLimit=0)
    scenario.cluster.observe(kill_at_write)
    assert (scenario.jobs_at(170), scenario.started()) == ([], [60, 120]) and len(killed_at) >= 6


def test_a_name_that_is_too_long_for_a_job_is_rejected(scenario):
    with pytest.raises(ApiError, match="52"):
        scenario.apply(name="a" * 53)


def test_schedules_agree_with_those_of_the_built_in_controller():
    rng = random.Random(0)
    terms = ("* 0 */7 5-50/15", "* 23 1,13", "* 29 */2 1-7", "* 2 3-12/3", "* 0 1-5")
    for _ in range(200):
        schedule, now_s = (
            " ".join(rng.choice(field.split()) for field in terms),
            rng.randrange(50_000_000, 60_000_000) * 30,
        )
        last_s, next_s = ticks_around(schedule, now_s)
        assert last_s <= now_s < next_s
        assert [Schedule(schedule).next_after(time_s) for time_s in (last_s - 1, last_s)] == [last_s, next_s], schedule


@pytest.mark.parametrize("schedule", ["", "60 * * * *", "*/0 * * * *", "5-1 * * * *", "0 0 30 2 *", "@every 0s"])
def test_an_invalid_schedule_is_rejected(schedule):
    with pytest.raises(ValueError, match=r"expected five|not a number|no such date"):
        ticks_around(schedule, EPOCH_S)


@pytest.mark.sweep
@pytest.mark.parametrize("has_deadlock", [False, True])
def test_chaos_passes_unless_a_deadlock_is_planted(tmp_path, monkeypatch, has_deadlock):
    directory = with_deadlock(tmp_path) if has_deadlock else EXAMPLE
    monkeypatch.setattr(sys, "path", [str(directory), *sys.path])
    monkeypatch.setitem(sys.modules, "cronjob", None)  # restores the present state after the test
    del sys.modules["cronjob"]
    config = yaml.safe_load((EXAMPLE / "cluster.yaml").read_text()) | {"python_path": [str(directory)]}
    config["nodes"]["w1"]["roles"].remove("balancer")
    options = ChaosOptions(0, 30.0, ("kill", "partition"), actors=("cronjobs", "state"))
    objects = [*parse_manifest(EXAMPLE / "install.yaml"), *parse_manifest(EXAMPLE / "sample.yaml")]
    run = disturb(options, config=with_version(msgspec.convert(config, ClusterConfig)), objects=objects)
    assert re.match(FAILED if has_deadlock else PASSED, str(run.result))
