"""Every kind of work queue reports its backlog, and an actor's health names the work that does not end."""

import asyncio
import re

import pytest

from kubus.runtime.messages import HealthRequest, ProgressRequest
from tests.support.in_process import spaces_of

CONFIG = """
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet], runtime: simulated}
"""
POD = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "web"}]}
JOB_DECISION = "kubus.actors.controller_manager.workloads.job.controller.JobController.compute_actions"
POD_SYNC = "kubus.actors.kubelet.pods.pod_workers.sync_pod.PodSync.sync_pod"


def ask(cluster, actor, request):
    return cluster.run(cluster.bus.request(cluster.directory.control(actor), request, timeout_s=1))


def busy_queues(cluster, actor):
    return [queue for queue in ask(cluster, actor, ProgressRequest()).queues if queue.waiting or queue.working]


def create_job(cluster, pods=1):
    job = {"kind": "Job", "metadata": {"name": "once"}, "spec": {"parallelism": pods, "template": {"spec": POD}}}
    spaces_of(cluster)[0].create("batch/v1/jobs", {"apiVersion": "batch/v1", **job})


def plant_hang(monkeypatch, function):
    async def hang(*arguments):
        await release.wait()
        return []

    release = asyncio.Event()
    monkeypatch.setattr(function, hang)
    return release, f"test_progress.py:{hang.__code__.co_firstlineno + 1} in hang"


@pytest.mark.parametrize(
    ("actor", "function", "name", "limit_s"),
    [
        ("controller-manager@m1", JOB_DECISION, "job controller", 30),
        ("scheduler@m1", "kubus.actors.scheduler.actor.bind_pod", "scheduling", 30),
        ("kubelet@w1", POD_SYNC, "pod sync", 300 + 30),
    ],
)
def test_stuck_work_is_named_until_it_ends(start_cluster, monkeypatch, actor, function, name, limit_s):
    cluster = start_cluster(CONFIG)
    release, location = plant_hang(monkeypatch, function)
    create_job(cluster)
    cluster.advance(limit_s - 2)
    (queue,) = busy_queues(cluster, actor)
    assert (queue.name, queue.working, queue.stuck) == (name, 1, [])
    assert queue.oldest_s == pytest.approx(limit_s - 2, abs=1)
    cluster.advance(4)
    health = ask(cluster, actor, HealthRequest())
    assert health.state == "serving"
    assert re.fullmatch(
        rf"{name}: default/once\S* has not finished after \d+ s, and waits at {location}", health.detail
    )
    release.set()
    cluster.advance(1)
    assert (ask(cluster, actor, HealthRequest()).detail, busy_queues(cluster, actor)) == ("", [])


@pytest.mark.parametrize(
    ("actor", "function"),
    [
        ("scheduler@m1", "kubus.actors.scheduler.actor.SchedulerActor._wait_for_binding_slot"),
        ("kubelet@w1", "kubus.actors.kubelet.pods.pod_workers.sync_queue.SyncQueue._run_until_empty"),
    ],
)
def test_pods_that_wait_for_their_turn_are_counted(start_cluster, monkeypatch, actor, function):
    cluster = start_cluster(CONFIG)
    plant_hang(monkeypatch, function)
    create_job(cluster, pods=3)
    cluster.advance(10)
    (queue,) = busy_queues(cluster, actor)
    assert (queue.waiting, queue.working, round(queue.oldest_s)) == (3, 0, 10)
