"""In thousands of simulations, Raft's invariants hold under faults, and the group converges afterwards."""

import dataclasses

import pytest

from kubus.actors.state.actor import RAFT_TIMING
from kubus.actors.state.ticker import TICK_S
from tests.simulated.faults.raft_runs import ISOLATING, SEEDS_A_TEST, lived_through
from tests.simulated.faults.raft_world import STEPS_PER_TICK, Faults, World
from tests.simulated.faults.seeded_runs import swept_seeds

NO_FAULTS = Faults(loss=0, double=0, slow=0, slow_write=0, cut=0, crash=0, pause=0, transfer=0, suspect=0, change=0)


@pytest.mark.parametrize("first", swept_seeds("0:1400", SEEDS_A_TEST))
def test_invariants_hold_under_random_faults(first):
    for seed in range(first, first + SEEDS_A_TEST):
        faults = [
            Faults(),
            Faults(loss=0.2, cut=0.02, heal=0.01),
            Faults(crash=0.02, revive=0.05, pause=0.01),
            Faults(change=0.02, compact=0.03, transfer=0.01),
            Faults(delay=(1, 30), double=0.2, crash=0.01),
        ][seed % 5]
        lived_through(seed, faults, size=(1, 3, 3, 5)[seed % 4])


@pytest.mark.parametrize("seed", range(16))
def test_invariants_hold_when_leaders_are_isolated(seed):
    assert len(lived_through(seed, ISOLATING, size=(3, 5)[seed % 2]).leaders) > 1


def test_group_without_faults_makes_progress():
    world = lived_through(1, NO_FAULTS, 3)
    assert len(world.committed) > 300
    assert world.reads_done > 300
    assert len(world.leaders) == 1


@pytest.mark.parametrize("slow", [0.0, 0.02])
def test_slow_messages_and_disks_cause_no_election(slow):
    """Messages are delayed by up to a third of the election timeout, and a few by ten times as much. None is lost."""
    quiet = dataclasses.replace(NO_FAULTS, slow=slow, slow_write=slow, delay=(1, 10))
    for seed in range(8):
        world = World(seed, 3, quiet)
        for _ in range(500):
            world.step()
        assert len(world.leaders) == 1, f"seed {seed}: {world.leaders}"


def test_successor_of_a_paused_leader_commits_within_a_second():
    """A split vote costs another election timeout, so the limit applies to nine out of ten failovers."""
    quiet = dataclasses.replace(NO_FAULTS, delay=(1, 1))
    steps_per_s, recovered = round(STEPS_PER_TICK / TICK_S), 0
    for seed in range(20):
        world = World(seed, 3, quiet, RAFT_TIMING)
        while len(world.committed) < 10:
            world.step()
        term, leader = max(world.leaders.items())
        world.members[leader].paused_until = world.step_count + 2 * steps_per_s
        for _ in range(steps_per_s):
            world.step()
        recovered += world.committed[-1].term > term
    assert recovered >= 18
