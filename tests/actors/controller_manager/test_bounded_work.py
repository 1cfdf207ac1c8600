"""Tests that the work of a reconcile is bounded, and that an object that cannot be reconciled is reported."""

import asyncio
import sys
import threading

import pytest

from kubus.actors.controller_manager.control_loop import controller as base
from kubus.actors.controller_manager.control_loop import slow_keys
from kubus.actors.controller_manager.control_loop.actions import Batch, Delete
from kubus.actors.controller_manager.nodes.node_pools import sizes
from kubus.actors.controller_manager.nodes.node_pools.capacity import NodeCapacity
from kubus.actors.controller_manager.nodes.node_pools.demand import nodes_needed
from kubus.actors.controller_manager.workloads.deployment.controller import DeploymentController
from kubus.actors.controller_manager.workloads.job import reconcile as jobs
from kubus.actors.controller_manager.workloads.job.controller import JobController
from kubus.actors.controller_manager.workloads.job.indexes import IndexSet
from kubus.actors.controller_manager.workloads.job.job_pod import TRACKING_FINALIZER
from kubus.actors.controller_manager.workloads.job.policies import match_success_policy
from kubus.actors.controller_manager.workloads.replicaset.controller import ReplicaSetController
from kubus.actors.controller_manager.workloads.statefulset.controller import StatefulSetController
from kubus.api import errors
from kubus.api.config import NodeConfig, PoolConfig
from kubus.api.objects.cron import Schedule
from kubus.runtime.process.cpu_limit import CpuLimitExceededError
from tests.actors.controller_manager.objects import (
    NOW,
    deployment,
    job,
    metadata,
    node,
    plain,
    pod,
    replica_set,
    stateful_set,
)
from tests.actors.controller_manager.simulation import Simulation

MAX_INT32 = 2**31 - 1
MAX_LINES = 1_000_000  # stops an unbounded loop before it fills the memory
JOBS, SETS = "jobs.batch", "statefulsets.apps"
ALL_AT_ONCE = {"type": "RollingUpdate", "rollingUpdate": {"partition": 0, "maxUnavailable": "100%"}}


def count_lines(function) -> int:
    """Return how many lines of Python a call executes."""
    lines = 0

    def trace(frame, event, argument):
        nonlocal lines
        lines += event == "line"
        assert lines < MAX_LINES
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        function()
    finally:
        sys.settrace(previous)
    return lines


def job_with_failed_indexes(size):
    indexed = job(size, size, completionMode="Indexed", backoffLimitPerIndex=0)
    return indexed | {"status": {"failedIndexes": f"0-{size // 2}"}}


WORKLOADS = {
    "ordered": (StatefulSetController, SETS, stateful_set),
    "parallel": (
        StatefulSetController,
        SETS,
        lambda size: stateful_set(
            size, podManagementPolicy="Parallel", ordinals={"start": size}, updateStrategy=ALL_AT_ONCE
        ),
    ),
    "replicaset": (ReplicaSetController, "replicasets.apps", lambda size: plain(replica_set("web", size))),
    "deployment": (DeploymentController, "deployments.apps", lambda size: plain(deployment(replicas=size))),
    "job": (JobController, JOBS, lambda size: job(size, size)),
    "failed indexes": (JobController, JOBS, job_with_failed_indexes),
}


def simulate(workload, size):
    controller, resource, build = WORKLOADS[workload]
    simulation, obj = Simulation(0, [controller]), build(size)
    key = f"default/{obj['metadata']['name']}"
    if workload == "failed indexes":  # validation limits the size of such a Job, but the controller must not rely on it
        simulation.world.put(resource, build(2) | {"status": {}})
        simulation.world.edit_stored(resource, key, obj)
    else:
        simulation.world.put(resource, obj)
    return simulation, key


@pytest.mark.parametrize("workload", WORKLOADS)
def test_work_does_not_grow_with_the_desired_size(workload):
    def lines_for(size):
        simulation, key = simulate(workload, size)
        simulation.start()
        actions = []
        lines = count_lines(lambda: actions.extend(asyncio.run(simulation.controllers[0].compute_actions(key, None))))
        assert actions
        return lines

    assert 2 * lines_for(2000) > lines_for(MAX_INT32)


def test_missed_cron_times_are_not_enumerated():
    schedule, year_s = Schedule("* * * * *"), 365 * 86400
    assert count_lines(lambda: schedule.latest(NOW - 30 * year_s, NOW)) < 2 * count_lines(
        lambda: schedule.latest(NOW - year_s, NOW)
    )


def test_pool_creates_nodes_in_bursts():
    assert (
        len(sizes.reconcile("pool", PoolConfig(node=NodeConfig(roles=[]), count=10 * sizes.BURST_NODES), [], True))
        == sizes.BURST_NODES
    )


def test_pool_demand_grows_linearly_with_replicas():
    small_node = node() | {"status": {"allocatable": {"pods": "2"}}}

    def place(count):
        pending = [pod(f"web-{number}", node=None) for number in range(count)]
        assert nodes_needed(pending, [], lambda: NodeCapacity(small_node, []), MAX_INT32) == (count // 2, [])

    assert 12 * count_lines(lambda: place(30)) > count_lines(lambda: place(300))


def test_success_policy_grows_linearly_with_intervals():
    def match(count):
        indexes = IndexSet((2 * number, 2 * number) for number in range(count))
        assert match_success_policy(
            job(successPolicy={"rules": [{"succeededIndexes": str(indexes)}]}), indexes, 2 * count
        )

    assert 12 * count_lines(lambda: match(50)) > count_lines(lambda: match(500))


def test_job_past_its_deadline_deletes_only_the_burst_of_pods_that_it_releases():
    overdue = job(600, 600, activeDeadlineSeconds=1) | {"metadata": metadata("work")}
    overdue["status"] = {"startTime": overdue["metadata"]["creationTimestamp"]}
    pods = [pod(f"work-{number}", finalizers=[TRACKING_FINALIZER]) for number in range(600)]
    releases, deletions = (action.writes for action in jobs.reconcile(overdue, pods, NOW) if isinstance(action, Batch))
    assert len(deletions) == 500 and isinstance(deletions[0], Delete)
    assert [write.name for write in deletions] == [write.name for write in releases]


@pytest.mark.parametrize("workload", ["ordered", "parallel", "replicaset", "job"])
def test_object_that_is_too_slow_for_the_event_loop_makes_progress(monkeypatch, workload):
    module = sys.modules[WORKLOADS[workload][0].__module__]
    reconcile = module.reconcile

    def slow_reconcile(*arguments):
        if threading.current_thread() is threading.main_thread():
            raise CpuLimitExceededError("too many Pods")
        return reconcile(*arguments)

    monkeypatch.setattr(module, "reconcile", slow_reconcile)
    monkeypatch.setattr(base, "SlowKeys", lambda limit_s: slow_keys.SlowKeys(0))  # no decision counts as fast
    simulation, _ = simulate(workload, 3)
    simulation.run()
    assert len(simulation.world.all("pods")) == 3
    assert [reason for _, reason, _ in simulation.recorder.events].count("ReconcileTooSlow") == 1


def test_decision_about_many_pods_starts_in_a_thread(monkeypatch):
    module = sys.modules[WORKLOADS["replicaset"][0].__module__]
    reconcile, is_on_loop = module.reconcile, {}

    def record_thread(resource, owner, pods, *arguments):
        is_on_loop[len(pods)] = threading.current_thread() is threading.main_thread()
        return reconcile(resource, owner, pods, *arguments)

    monkeypatch.setattr(module, "reconcile", record_thread)
    monkeypatch.setattr(base, "MAX_OBJECTS_ON_LOOP", 2)
    simulation, _ = simulate("replicaset", 3)
    simulation.run()
    assert is_on_loop[0] and not is_on_loop[3]
    assert "ReconcileTooSlow" not in [reason for _, reason, _ in simulation.recorder.events]


def test_endless_decision_is_interrupted_and_a_fast_one_returns_to_the_event_loop(monkeypatch):
    def endless():
        while True:
            threading.get_ident()

    monkeypatch.setattr(slow_keys, "THREAD_CPU_LIMIT_S", 0.02)
    keys = slow_keys.SlowKeys(1.0)
    keys.add("a")
    with pytest.raises(CpuLimitExceededError, match="0.02 s"):
        asyncio.run(keys.run_in_thread("a", endless))
    assert "a" in keys
    keys.finish_decision("a")
    assert "a" not in keys


def test_status_that_is_always_rejected_is_reported():
    async def reject(*arguments):
        raise errors.too_large("limit is 3 bytes")

    simulation, _ = simulate("ordered", 1)
    simulation.world.client.update = reject
    simulation.run_long(20)
    name, reason, message = simulation.recorder.events[0]
    assert (name, reason) == ("db", "ReconcileFailed") and "limit is 3 bytes" in message
