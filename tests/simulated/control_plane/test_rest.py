"""What a cluster at rest does, and that its leaders are replaced as quickly and safely as busy ones."""

import asyncio

import pytest
import structlog

from kubus.api.client.election import LeaderElector
from kubus.api.meta import condition_of
from kubus.runtime.clock import SystemClock
from kubus.simulation.cluster import InProcessCluster
from tests.judges.conformance.pods import container, pod

CONFIG = """
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet], runtime: simulated}
"""
SCHEDULER = "scheduler@m1"
DURATION_S, DEADLINE_S, RETRY_S = 15, 10, 2


@pytest.fixture
def cluster(start_cluster) -> InProcessCluster:
    cluster = start_cluster(CONFIG)
    cluster.advance(DURATION_S)
    return cluster


def renewals(cluster: InProcessCluster) -> int:
    return sum(change.key.endswith("kube-system/kube-scheduler") for change in cluster.feed.changes)


def advance_past_renewal(cluster: InProcessCluster, seconds: float) -> None:
    before = renewals(cluster)
    cluster.world.run_until(lambda: renewals(cluster) > before, DEADLINE_S)
    cluster.advance(seconds)


def start_rival(cluster: InProcessCluster) -> list[float]:
    """Start a candidate that the config does not list. The result gets the times at which it begins to lead."""
    terms: list[float] = []

    async def lead() -> None:
        terms.append(cluster.now_s)
        await asyncio.Event().wait()

    async def campaign() -> None:
        await LeaderElector(cluster.api, "kube-scheduler", "rival", SystemClock(), structlog.get_logger()).run(lead)

    cluster.client_process.spawn(campaign())
    return terms


def test_a_cluster_at_rest_writes_rarely_and_always_has_its_leaders(cluster):
    before = len(cluster.feed.changes)
    for _ in range(240):
        cluster.advance(0.5)
        assert cluster.leaders("scheduler") and cluster.leaders("controller-manager")
    assert len(cluster.feed.changes) - before <= 2 * 22


def test_a_leader_that_writes_renews_in_each_retry_period(cluster):
    advance_past_renewal(cluster, 0.1)
    for _ in range(4):
        before = renewals(cluster)
        cluster.run(cluster.api.create("pods", pod(container(None)), "default"))
        cluster.advance(RETRY_S)
        assert renewals(cluster) > before


@pytest.mark.parametrize(("joins_first", "rested_s"), [(True, 0.1), (True, 8), (False, 8)])
def test_a_later_candidate_replaces_only_a_leader_that_hangs(cluster, joins_first, rested_s):
    if joins_first:
        terms = start_rival(cluster)
        cluster.advance(2 * DURATION_S)
    advance_past_renewal(cluster, rested_s)
    cluster.pause(SCHEDULER)
    paused_s = cluster.now_s
    if not joins_first:
        terms = start_rival(cluster)
    cluster.advance(DURATION_S + RETRY_S)
    assert len(terms) == 1 and terms[0] - (paused_s - rested_s) > DURATION_S

    cluster.run(cluster.api.create("pods", pod(container(None), name="p"), "default"))
    cluster.resume(SCHEDULER)
    cluster.advance(DURATION_S)
    assert "nodeName" not in cluster.run(cluster.api.get("pods", "p", "default"))["spec"]


def test_a_killed_leader_leads_again_when_it_has_restarted(cluster):
    cluster.kill(SCHEDULER)
    cluster.run(cluster.api.create("pods", pod(container(None), name="p"), "default"))
    cluster.advance(1)
    assert cluster.run(cluster.api.get("pods", "p", "default"))["spec"]["nodeName"] == "w1"


@pytest.mark.parametrize(("actor", "pause_s"), [(SCHEDULER, 3), ("apiserver@m1", 3), ("state@m1", 7)])
def test_a_pause_across_the_deadline_loses_no_decision(cluster, actor, pause_s):
    advance_past_renewal(cluster, 8)
    cluster.pause(actor)
    unschedulable = pod(container(None), name="p", nodeSelector={"no": "node"})
    cluster.client_process.spawn(cluster.api.create("pods", unschedulable, "default"))
    cluster.advance(pause_s)
    cluster.resume(actor)
    cluster.advance(RETRY_S + 0.5)
    found = cluster.run(cluster.api.get("pods", "p", "default"))
    assert condition_of(found, "PodScheduled")["reason"] == "Unschedulable"


@pytest.mark.parametrize("actor", ["apiserver@m1", "state@m1"])
@pytest.mark.parametrize(("rested_s", "pause_s", "lost_terms"), [(6, 7, 0), (8.3, 7, 0), (8.3, 16, 2)])
def test_a_resting_leader_keeps_its_term_in_a_short_pause(cluster, actor, rested_s, pause_s, lost_terms):
    advance_past_renewal(cluster, rested_s)
    cluster.pause(actor)
    cluster.advance(pause_s)
    assert not cluster.leaders("scheduler"), "it may not write after its deadline"
    cluster.resume(actor)
    cluster.advance(DURATION_S)
    assert cluster.leaders("scheduler") and cluster.leaders("controller-manager")
    assert sum("lost leadership" in str(line) for line in cluster.world.log) == lost_terms


def test_a_lost_node_is_marked_within_its_grace_period(cluster):
    cluster.machines["w1"].power_off()
    cluster.advance(cluster.config.controllers.node_monitor_grace_period_s + 0.5)
    assert condition_of(cluster.run(cluster.api.get("nodes", "w1")), "Ready")["status"] == "Unknown"
