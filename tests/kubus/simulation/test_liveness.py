"""A few seeds of liveness mode, and the bugs that only it finds. long_seeds.py runs many."""

from random import Random

import pytest
from msgspec.structs import replace

from kubus.simulation.campaign.configs import built_in_config
from kubus.simulation.campaign.seeded_run import run_seed
from kubus.simulation.liveness.plan import PERMANENT_KINDS, plan_permanent_faults
from tests.kubus.simulation.planted_bugs import LIVENESS_BUGS, planted
from tests.kubus.simulation.seeds import liveness_options

SEEDS_PER_BUG = 100
FIRST_BUG, *OTHER_BUGS = LIVENESS_BUGS


@pytest.mark.parametrize("masters", [3, 4, 5, 7])
def test_a_plan_leaves_a_healthy_majority_that_each_worker_reaches(masters):
    config, kinds = built_in_config(3, masters), set()
    for seed in range(200):
        plan = plan_permanent_faults(Random(seed), config, "m1", list(PERMANENT_KINDS))
        assert 2 * len(plan.majority) > masters and plan.faults
        for _, fault in plan.faults.values():
            kinds.add(fault.kind)
            assert fault.target.rpartition("@")[2] not in plan.majority
            assert not fault.target.startswith("w") or set(plan.majority) - set(fault.peers)
    assert kinds == set(PERMANENT_KINDS)


@pytest.mark.sweep
@pytest.mark.parametrize("seed", range(8))
def test_the_cluster_makes_progress(seed):
    result = run_seed(liveness_options(), seed)
    assert result.verdict, f"{result.verdict}; replay: kubus chaos --simulate --liveness --seed {seed}"


@pytest.mark.sweep
def test_a_seed_can_be_replayed():
    assert run_seed(liveness_options(), 0).trace_hash == run_seed(liveness_options(), 0).trace_hash


@pytest.mark.sweep
@pytest.mark.timeout(600)
@pytest.mark.parametrize("bug", [FIRST_BUG, *(pytest.param(bug, marks=pytest.mark.long) for bug in OTHER_BUGS)])
def test_a_planted_bug_is_found(bug):
    """Only the kind of fault that the bug needs is drawn, to keep the search short."""
    options = replace(liveness_options(), fault_kinds=[LIVENESS_BUGS[bug].fault_kind], odd_seed_config=None)
    with planted(bug):
        results = (run_seed(options, seed) for seed in range(SEEDS_PER_BUG))
        failure = next((result for result in results if result.invariant == LIVENESS_BUGS[bug].invariant), None)
    assert failure is not None
    assert run_seed(options, failure.seed).verdict, f"seed {failure.seed} also fails without the bug"
