"""A few seeds of membership mode. long_seeds.py runs many."""

import pytest
from msgspec.structs import replace

from kubus.simulation.campaign.seeded_run import run_seed
from tests.kubus.simulation.seeds import membership_options
from tests.support.seeds import tiered

# 0 runs the whole cluster. With 16, a cut-off master rules out every change, so only long_seeds.py runs that seed.
SEEDS = [*range(1, 8), 0, *range(8, 16), *range(17, 21)]


@pytest.mark.parametrize("is_liveness", [False, True], ids=["passing faults", "permanent faults"])
@pytest.mark.parametrize("seed", tiered(SEEDS, in_ci=8))
def test_the_members_change_safely(seed, is_liveness):
    result = run_seed(membership_options(is_liveness=is_liveness), seed)
    mode = "--membership --liveness" if is_liveness else "--membership"
    assert result.verdict, f"{result.verdict}; replay: kubus chaos --simulate {mode} --seed {seed}"
    assert "of the membership" in str(result.verdict) and "; 0 changes" not in str(result.verdict)


@pytest.mark.sweep
def test_the_checks_follow_a_group_that_shrinks_to_one_member():
    assert run_seed(membership_options(), 459).verdict


@pytest.mark.sweep
def test_a_seed_can_be_replayed_in_whole_and_in_part():
    whole = run_seed(membership_options(), 1)
    assert run_seed(membership_options(), 1).trace_hash == whole.trace_hash
    kept = whole.begun_numbers[:2]
    assert run_seed(replace(membership_options(), kept_faults=kept), 1).begun_numbers == kept


@pytest.mark.sweep
def test_members_catch_up_from_snapshots_and_return_with_other_disks():
    options = replace(membership_options(), has_trace=True)
    missing = {"installed a snapshot", "gets an empty disk", "gets its previous disk", ": interrupted"}
    for seed in range(1, 9):
        trace = "\n".join(run_seed(options, seed).trace)
        if not (missing := {text for text in missing if text not in trace}):
            return
    pytest.fail(f"no seed has logged {missing}")
