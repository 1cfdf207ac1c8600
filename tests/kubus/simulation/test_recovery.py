"""A few seeds of recovery mode, and the bugs that it must find. long_seeds.py runs many seeds."""

import pytest
from msgspec.structs import replace

from kubus.simulation.campaign.seeded_run import run_seed
from tests.kubus.simulation.planted_bugs import RECOVERY_BUGS, planted
from tests.kubus.simulation.seeds import recovery_options
from tests.support.seeds import tiered

SEEDS_PER_BUG = 300
# The seed that is tried first, because it has found the bug before. By default, it is 0.
FIRST_SEEDS = {
    "members that are restored separately keep it": 1,
    "two resets from the same data use the same revisions": 5,
    "an older copy of a member helps to elect a leader": 1,
    "an informer resumes after a rollback has overtaken it": 2,
    "an informer resumes in a new cluster": 2,
}


@pytest.mark.parametrize("seed", tiered(range(8), in_ci=4))
def test_everything_agrees_with_the_datastore_again(seed):
    result = run_seed(recovery_options(), seed)
    assert result.verdict, f"{result.verdict}; replay: kubus chaos --simulate --recovery --seed {seed}"
    assert len(result.faults) == 2


@pytest.mark.parametrize("seed", tiered(range(4), fast=0, in_ci=1))
def test_a_healthy_majority_recovers(seed):
    result = run_seed(recovery_options(is_liveness=True), seed)
    assert result.verdict, f"{result.verdict}; replay: kubus chaos --simulate --recovery --liveness --seed {seed}"


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("bug", RECOVERY_BUGS)
def test_a_seed_fails_without_each_fix(bug):
    """If this test becomes slow, the first seed has changed its course. Replace it by the one that the test prints."""
    edit = RECOVERY_BUGS[bug]
    options = replace(recovery_options(), fault_kinds=[edit.fault_kind])
    with planted(bug):
        results = (run_seed(options, seed) for seed in (FIRST_SEEDS.get(bug, 0), *range(SEEDS_PER_BUG)))
        failure = next((result for result in results if result.invariant == edit.invariant), None)
    assert failure is not None, "no seed has noticed the bug"
    print(f"seed {failure.seed}: {failure.verdict}")
    assert run_seed(options, failure.seed).verdict, f"seed {failure.seed} also fails without the bug"
