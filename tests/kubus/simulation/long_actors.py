"""Measures what `kubus chaos --simulate --actor` finds in custom actors.

KUBUS_SIM_SEEDS=A:B replaces the seeds of the fixed actors.
"""

import gc
import os

import pytest

from kubus.simulation.campaign.seeded_run import run_seed
from tests.kubus.simulation.operators.tenant_operators import BUGS
from tests.kubus.simulation.tenant_runs import tenant_options
from tests.support.report import excuse

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

SEEDS_PER_BUG, MIN_FOUND_BUGS = 20, 8


def test_planted_bugs_are_found():
    assert len(BUGS) == 10
    missed = []
    for bug in BUGS:
        results = (run_seed(tenant_options(bug), seed) for seed in range(SEEDS_PER_BUG))
        failure = next((result for result in results if result.invariant), None)
        print(f"{bug}: {f'{failure.invariant} with seed {failure.seed}' if failure else 'missed'}")
        if failure is None:
            missed.append(bug)
        else:
            assert run_seed(tenant_options(f"{bug}Fixed"), failure.seed).verdict, "the seed also fails without the bug"
            assert run_seed(tenant_options(bug, kept_faults=[]), failure.seed).verdict, "the bug needs no fault"
    excuse("missed planted bugs", missed, limit=len(BUGS) - MIN_FOUND_BUGS)


@pytest.mark.parametrize("bug", BUGS)
def test_the_fixed_actor_passes(bug):
    options = tenant_options(f"{bug}Fixed")
    for seed in range(*map(int, os.environ.get("KUBUS_SIM_SEEDS", "0:100").split(":"))):
        verdict = run_seed(options, seed).verdict
        assert verdict, f"seed {seed}: {verdict}"
        gc.collect()
