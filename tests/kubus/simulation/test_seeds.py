"""A few seeds of the whole simulation. long_seeds.py runs many."""

import pytest

from kubus.simulation.campaign.seeded_run import run_seed
from tests.kubus.simulation.planted_bugs import BUGS, planted
from tests.kubus.simulation.seeds import options, trace_hashes_of_two_processes


@pytest.mark.sweep
@pytest.mark.parametrize("seed", range(2, 6))
def test_the_invariants_hold(seed):
    result = run_seed(options(), seed)
    assert not result.invariant, f"{result.detail}; replay: kubus chaos --simulate --seed {seed}"


@pytest.mark.processes
def test_a_seed_gives_the_same_trace_in_two_processes():
    first, second = trace_hashes_of_two_processes([6, 7])
    assert first == second and len(set(first.values())) == 2


@pytest.mark.parametrize("bug", BUGS)
def test_each_planted_bug_still_applies_to_the_source(bug):
    with planted(bug) as function:
        wrong_code = function.__code__
    assert function.__code__ != wrong_code
