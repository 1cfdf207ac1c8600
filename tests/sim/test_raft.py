"""In thousands of simulations, Raft's invariants hold under faults, and the group converges afterwards."""

import pytest

from tests.sim.raft_runs import SEEDS_A_TEST, lived_through
from tests.sim.raft_world import Faults, World
from tests.sim.seeded_runs import seeds


@pytest.mark.parametrize("first", seeds("0:1400", SEEDS_A_TEST))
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


def test_group_without_faults_makes_progress():
    world = lived_through(1, Faults(loss=0, double=0, slow=0, cut=0, crash=0, pause=0, transfer=0, change=0), 3)
    assert len(world.committed) > 300
    assert world.reads_done > 300
    assert len(world.leaders) == 1


@pytest.mark.parametrize("slow", [0.0, 0.02])
def test_slow_messages_and_disks_cause_no_election(slow):
    """Messages are delayed by up to a third of the election timeout, and a few by ten times as much. None is lost."""
    quiet = Faults(loss=0, double=0, cut=0, crash=0, pause=0, transfer=0, suspect=0, change=0, slow=slow, delay=(1, 10))
    for seed in range(8):
        world = World(seed, 3, quiet)
        for _ in range(500):
            world.step()
        assert len(world.leaders) == 1, f"seed {seed}: {world.leaders}"
