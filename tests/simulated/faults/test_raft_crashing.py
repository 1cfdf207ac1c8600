"""Simulations in which members crash right after they acknowledge a write."""

import pytest

from tests.simulated.faults.raft_runs import CRASHING, SEEDS_A_TEST, lived_through
from tests.simulated.faults.seeded_runs import swept_seeds

SEEDS_OFFSET = 100_000  # other worlds than those of the gentler faults


@pytest.mark.parametrize("first", swept_seeds("0:600", SEEDS_A_TEST))
def test_invariants_hold_when_members_crash_after_acknowledging(first):
    for seed in range(first, first + SEEDS_A_TEST):
        lived_through(SEEDS_OFFSET + seed, CRASHING, size=(3, 5)[seed % 2])
