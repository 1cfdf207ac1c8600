"""The workload converges in a cluster without faults, and its clients notice a datastore that misbehaves."""

import asyncio
import random

import pytest

from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.invariants import Invariants
from kubus.simulation.workload import Step, manifests, plan_workload, run_workload
from kubus.simulation.workload.counter import CounterModel
from kubus.simulation.workload.plan import SCENARIOS, plan_scenario
from tests.kubus.simulation.scripted_changes import violates

NODES = ["w1", "w2", "w3"]
COUNT = Step(0.0, "counter", "count", "configmaps", "counter", duration_s=4.0)


def test_the_seed_determines_the_plan():
    first, again, other = (plan_workload(random.Random(seed), NODES, 40) for seed in (1, 1, 2))
    assert first == again != other
    assert all(0 <= step.at_s < 40 for step in first)


@pytest.mark.sweep
@pytest.mark.parametrize("kept", [slice(None), slice(1, None, 2)], ids=["all steps", "every second step"])
def test_all_scenarios_converge(kept):
    rng, invariants = random.Random(1), Invariants(is_calm=True)
    steps = [step for name in SCENARIOS for step in plan_scenario(name, rng, NODES, 20)[kept]]
    with InProcessCluster(nodes=len(NODES)) as cluster:
        cluster.observe(invariants.observe)
        cluster.run(run_workload(cluster.api, [COUNT, *steps]))
        cluster.settle(quiet_s=25)  # longer than the backoff of a Job after two failures
        assert invariants.unconverged() == []
        assert int(cluster.run(cluster.api.get("configmaps", "counter", "default"))["data"]["value"]) >= 4
        assert cluster.run(cluster.api.list("pods"))["items"]


def test_the_clients_report_lost_writes_gaps_and_rejections():
    with InProcessCluster(nodes=0) as cluster:
        api = cluster.api

        async def run_with(interference, *steps):
            workload = asyncio.create_task(run_workload(api, steps))
            await asyncio.sleep(2.2)
            await interference
            await workload

        with violates("watch-order", "delivered 100"):
            cluster.run(run_with(api.patch("configmaps", "counter", {"data": {"value": "100"}}, "default"), COUNT))
        first = Step(0.0, "a", "apply", "configmaps", "first", body=manifests.plain_object("configmaps"))
        last = Step(3.0, "a", "apply", "configmaps", "last", body=manifests.plain_object("configmaps"))
        with violates("acknowledged-write-kept", "configmaps/first is missing"):
            cluster.run(run_with(api.delete("configmaps", "first", "default"), first, last))
        with violates("valid-request-accepted"):
            cluster.run(run_workload(api, [Step(0.0, "a", "apply", "configmaps", "NAME", body=first.body)]))
        cluster.machines["m1"].power_off()
        with violates("api-recovers"):
            cluster.run(run_workload(api, [first]))


def counter(value, attempt="1"):
    return {"data": {"value": str(value), "attempt": attempt}}


def test_a_read_may_miss_only_concurrent_writes():
    model = CounterModel()
    model.observe(counter(2))
    model.observe_read(counter(1), highest_at_start=1)
    with violates("linearizable-reads"):
        model.observe_read(counter(1), model.highest)


def test_only_one_of_two_identical_increments_succeeds():
    model = CounterModel()
    model.observe_write({"data": model.next_data(counter(1))})
    with violates("acknowledged-write-kept"):
        model.observe_write({"data": model.next_data(counter(1))})


def test_only_one_increment_of_a_value_succeeds():
    model = CounterModel()
    model.observe({"data": model.next_data(counter(0))})
    with violates("acknowledged-write-kept"):
        model.observe({"data": model.next_data(counter(0))})


@pytest.mark.parametrize("event", [counter(1), counter(3), None], ids=["repetition", "gap", "deletion"])
def test_a_watch_delivers_consecutive_values(event):
    with violates("watch-order"):
        CounterModel().observe_event(event, previous=1)
