"""A leader hands over if a majority has much faster disks, and only then."""

import asyncio
import contextlib

import pytest

from kubus.actors.state import messages as m
from kubus.bus import BusError
from tests.actors.state.group.simulated_group import simulated_group, state

PUT = m.TxnRequest(m.Txn([], [m.Put(b"k", b"v")]))
BUSY_S, IDLE_S = 0.03, 2.0  # between writes


def write_for(group, seconds, every_s=BUSY_S):
    """Send writes to the leader without waiting for them, and return how many elections took place."""
    term, end_s = group.status().term, group.cluster.now_s + seconds
    while group.cluster.now_s < end_s:
        if len(group.cluster.leaders("state")) == 1:
            group.start_request(PUT, group.leader).add_done_callback(ignore_change_of_leader)
        group.cluster.advance(every_s)
    return group.status().term - term


def ignore_change_of_leader(write):
    with contextlib.suppress(BusError, asyncio.CancelledError):
        write.result()


def write_s(group):
    began_s = group.cluster.now_s
    group.put(group.leader)
    return group.cluster.now_s - began_s


@pytest.mark.parametrize("every_s", [BUSY_S, IDLE_S])
@pytest.mark.parametrize("sync_s", [0.1, 0.3, 0.95, 1.5])
@pytest.mark.parametrize(("size", "slow"), [(3, ["m1"]), (5, ["m1", "m2"])])
def test_slow_leader_hands_over_once_to_a_fast_member(size, slow, sync_s, every_s):
    with simulated_group(size) as group:
        group.slow_down_disks(*slow, write_s=sync_s)
        assert write_for(group, 7 if every_s == BUSY_S else 14, every_s) == 1
        assert group.leader not in slow and write_s(group) < 0.05


def test_slow_member_that_leads_again_hands_over_again_and_is_not_chosen():
    with simulated_group(3) as group:
        group.slow_down_disks("m1", write_s=0.1)
        write_for(group, 4)
        assert write_for(group, 5) == 0
        group.request(m.MoveLeaderRequest(state("m1")), group.leader)
        assert (write_for(group, 4), group.leader != "m1") == (1, True)


@pytest.mark.parametrize("every_s", [BUSY_S, 0.37, IDLE_S])
@pytest.mark.parametrize("sync_s", [0.1, 0.8, 1.5])
@pytest.mark.parametrize(
    ("size", "slow"), [(3, ["m1", "m2", "m3"]), (3, ["m1", "m2"]), (5, ["m1", "m2", "m3"]), (2, ["m1"])]
)
def test_leader_stays_if_the_fast_members_are_no_majority(size, slow, sync_s, every_s):
    with simulated_group(size) as group:
        group.slow_down_disks(*slow, write_s=sync_s)
        assert write_for(group, 10 if every_s == BUSY_S else 16, every_s) == 0


def test_leader_stays_if_it_is_only_somewhat_slower():
    with simulated_group(3) as group:
        group.slow_down_disks("m2", "m3", write_s=0.2)
        group.slow_down_disks("m1", write_s=0.4)
        assert write_for(group, 10) == 0


def test_fast_learners_are_no_majority():
    with simulated_group(2, spares=2) as group:
        for name in ("m3", "m4"):
            group.request(m.MemberAddRequest(state(name), as_learner=True))
        group.slow_down_disks("m1", write_s=0.3)
        assert write_for(group, 6) == 0


@pytest.mark.parametrize("sync_s", [0.8, 1.5])
def test_leader_stays_if_the_fast_members_do_not_reach_each_other(sync_s):
    with simulated_group(3) as group:
        group.cluster.network.partition("m2", "m3")
        group.slow_down_disks("m1", write_s=sync_s)
        assert write_for(group, 10) == 0


@pytest.mark.parametrize("every_s", [0.1, IDLE_S])
@pytest.mark.parametrize(("jittery", "elections"), [(["m1", "m2", "m3"], 0), (["m1"], 1)])
def test_jitter_causes_an_election_only_if_the_leader_alone_has_it(jittery, elections, every_s):
    with simulated_group(3) as group:
        for machine in jittery:
            group.process(machine).loop.thread_delay_s = (0.001, 0.6)
        assert write_for(group, 60, every_s) == elections


def test_short_bursts_of_slowness_cause_no_election():
    with simulated_group(3) as group:
        for _ in range(4):
            group.slow_down_disks("m1", write_s=0.3)
            assert write_for(group, 2) == 0
            group.slow_down_disks("m1", write_s=0.001)
            assert write_for(group, 1) == 0
