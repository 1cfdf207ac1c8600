"""`kubus chaos` on an in-process cluster is reproducible from its seed, and finds injected bugs.

KUBUS_SIM_SEEDS=FROM:TO selects other seeds. KUBUS_PLANTED=20 makes the long test inject all bugs instead of a few.
"""

import hashlib
import os
from unittest import mock

import pytest
from msgspec.structs import replace

from kubus.api.config import NodeConfig
from kubus.chaos.faults import ClockSkewFault, KeepDownFault, PodKillFault, ScheduledFault
from kubus.chaos.faults.pods import PodKiller
from kubus.chaos.observing.steady_state import deployment_manifest
from kubus.chaos.planning.plan import FAULT_GENERATORS, NODE_FAULT_KINDS
from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.reports.report import summarize
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.setup import default_config
from kubus.verdict import Outcome
from tests.simulated.faults.chaos_runs import (
    API,
    CONTROLLERS,
    KUBELET,
    SCHEDULER,
    STATE,
    disturb,
    injector_of,
)
from tests.simulated.faults.seeded_runs import seeds

FAULTS = tuple(kind for kind in FAULT_GENERATORS if kind not in NODE_FAULT_KINDS)
ALL = (*FAULTS, "failpoints")
TELLING = ("kill", "stop", "clock", "failpoints")  # no planted bug knows of the others
ENOUGH = 30  # seeds, for a bug to be found


def digest(seed: int) -> str:
    """Return a hash of all events and their times."""
    run = disturb(ChaosOptions(seed, 10.0, ALL))
    assert run, f"seed {seed}: {run.result}"
    return hashlib.sha256(run.json().encode()).hexdigest()


@pytest.mark.sweep
def test_the_same_seed_gives_the_same_faults_at_the_same_moments():
    chosen = seeds("0:2", 1)
    first = [digest(seed) for seed in chosen]
    assert first == [digest(seed) for seed in chosen]
    assert len(set(first)) == len(first)


@pytest.mark.sweep
def test_the_control_plane_survives_partitions_delays_and_outages_of_its_nodes():
    run = disturb(ChaosOptions(1, 20.0, ("partition", "slow-link", "node-down")), config=default_config(1, 3))
    assert run, run.result
    assert {str(step.fault).split()[0] for step in run.steps if step.fault.target != "w1"} == {"drop", "delay", "keep"}


@pytest.mark.sweep
def test_the_control_plane_survives_lost_messages_and_slow_disks():
    run = disturb(ChaosOptions(1, 12.0, ("lose-messages", "slow-disk")), config=default_config(1, 3))
    assert run, run.result
    assert {str(step.fault).split()[0] for step in run.steps} == {"lose", "delay"}


def test_a_run_reports_during_which_faults_pods_started():
    steps = ScheduledFault(1, ClockSkewFault(STATE, 5, 2)), ScheduledFault(5, KeepDownFault(SCHEDULER, 4))
    run = disturb(ChaosOptions(1, 1.0, None, steps=steps))
    *_, shifted, down = summarize(run)
    assert "a new Pod started after" in shifted and down.endswith("no new Pod started")
    assert run and "new Pods started during 1 of 2 lasting faults, which is no failure" in str(run.result)
    assert "no new Pod started" in run.html()


@pytest.mark.parametrize("roles", [[], ["scheduler", "controller-manager"]])
def test_a_node_is_tested_in_a_cluster_without_workers(roles):
    nodes = {"m1": NodeConfig(roles=["state", *roles]), "m2": NodeConfig(roles=["apiserver"])}
    run = disturb(ChaosOptions(1, 3.0, ("kill",), actors=("m2",)), config=replace(default_config(1, 1), nodes=nodes))
    assert run and "no rollout was tested, because the cluster has no workers" in str(run.result)
    assert run.found and {step.fault.actor for step in run.steps} == {"apiserver@m2"}


def hangs_after(*signs, who=None):
    """Return a bug that makes an actor hang after these events in this order."""

    def bug(host, what, name):
        told = iter(host.events)
        if (what, name) == signs[-1] and all(sign in told for sign in signs):
            host.stuck.add(who or signs[-1][1])

    return bug


def forgets_when(sign):
    """Return a bug that loses the most recently written object."""

    def bug(host, what, name):
        if (what, name) == sign:
            host.lose_last_write()

    return bug


PLANTED = [  # the first few are found quickly
    forgets_when(("killed", STATE)),
    hangs_after(("goes on", KUBELET)),
    hangs_after(("killed", SCHEDULER), ("killed", SCHEDULER)),
    hangs_after(("killed", KUBELET), ("stopped", SCHEDULER)),
    hangs_after(("crashed", CONTROLLERS), ("killed", SCHEDULER), who=KUBELET),
    forgets_when(("crashed", STATE)),
    forgets_when(("stopped", STATE)),
    forgets_when(("goes on", API)),
    *(hangs_after(("goes on", name)) for name in (STATE, SCHEDULER, CONTROLLERS)),
    *(hangs_after(("killed", name), ("killed", name)) for name in (STATE, CONTROLLERS, KUBELET)),
    hangs_after(("crashed", KUBELET), ("crashed", KUBELET)),
    hangs_after(("stopped", API), ("killed", KUBELET), who=CONTROLLERS),
    hangs_after(("killed", STATE), ("stopped", CONTROLLERS), ("killed", KUBELET)),
    hangs_after(("killed", SCHEDULER), ("killed", CONTROLLERS), ("killed", KUBELET)),
    hangs_after(("crashed", STATE), ("goes on", KUBELET), who=SCHEDULER),
    hangs_after(("killed", API), ("killed", STATE), who=CONTROLLERS),
]


@pytest.mark.sweep
@pytest.mark.parametrize(("number", "kind", "actor"), [(0, "kill", STATE), (1, "stop", KUBELET)])
def test_injected_bug_is_found_by_faults_of_its_actor_and_reduced_to_one(number, kind, actor):
    options = ChaosOptions(0, 6.0, (kind,), actors=(actor,), shrink=True)
    run = disturb(options, PLANTED[number])
    assert (run.result.outcome, len(run.steps)) == (Outcome.FAILED, 1)
    assert run.duration_s < options.duration_s, "the result is that of a reduced run"


def test_a_schedule_without_faults_is_not_replaced_by_a_random_one():
    run = disturb(ChaosOptions(0, 1.0, None, steps=()))
    assert (run.steps, run.result.outcome) == ([], "inconclusive")


@pytest.mark.sweep
def test_a_replacement_that_is_ready_only_for_an_instant_does_not_count():
    with InProcessCluster(nodes=1) as cluster:
        replica_set = deployment_manifest() | {"kind": "ReplicaSet"}
        cluster.run(cluster.api.create("replicasets.apps", replica_set, "default"))
        cluster.settle()
        crashes = {"annotations": {"simulated.kubus.dev/run-seconds": "1", "simulated.kubus.dev/exit-code": "3"}}
        cluster.run(
            cluster.api.patch("replicasets.apps", "rollout", {"spec": {"template": {"metadata": crashes}}}, "default")
        )
        problem = cluster.run(
            PodKiller(cluster.api).kill(PodKillFault("default", "app=rollout"), injector_of(cluster).crash, mock.Mock())
        )
    assert "had no ready replacement" in problem


@pytest.mark.long
@pytest.mark.parametrize("number", range(int(os.environ.get("KUBUS_PLANTED", "2"))))
def test_injected_bug_is_found_and_reduced_to_few_faults(number):
    for seed in range(ENOUGH):
        run = disturb(ChaosOptions(seed, 30.0, TELLING, shrink=True), PLANTED[number])
        assert run.result is not None
        if run.result.outcome == Outcome.FAILED:
            assert 1 <= len(run.steps) <= 5, [str(step.fault) for step in run.steps]
            return
    raise AssertionError(f"not found by {ENOUGH} seeds")
