"""Many seeds of the whole simulation. KUBUS_SIM_SEEDS=FIRST:END selects others."""

import multiprocessing
import os
import subprocess

import pytest

from kubus.runtime.process.logging import configure_logging
from kubus.simulation.campaign.seeded_run import run_seed
from tests.kubus.simulation.planted_bugs import BUGS, planted
from tests.kubus.simulation.seeds import options, trace_hashes_of_two_processes
from tests.support import installed
from tests.support.report import excuse

pytestmark = [pytest.mark.long, pytest.mark.timeout(6 * 3600)]

SEEDS = range(*map(int, os.environ.get("KUBUS_SIM_SEEDS", "0:50").split(":")))
SEEDS_PER_BUG, MIN_FOUND_BUGS = 100, 13
MEMBERSHIP_SEEDS = 2000
RECOVERY_SEEDS, RECOVERY_LIVENESS_SEEDS = 950, 50


def test_each_seed_gives_the_same_trace_in_two_processes():
    first, second = trace_hashes_of_two_processes(SEEDS)
    assert first == second and len(set(first.values())) == len(SEEDS)


def first_failure(bug):
    with planted(bug):
        results = (run_seed(options(), seed) for seed in range(SEEDS_PER_BUG))
        failure = next((result for result in results if result.invariant), None)
    if failure is None:
        return bug, ""
    assert not run_seed(options(), failure.seed).invariant, f"seed {failure.seed} also fails without the bug"
    return bug, f"{failure.invariant} with seed {failure.seed}"


def test_planted_bugs_are_found(capsys):
    remaining, limit = list(BUGS), len(BUGS) - MIN_FOUND_BUGS
    with multiprocessing.get_context("spawn").Pool(initializer=configure_logging, initargs=["error"]) as pool:
        for bug, failure in pool.imap_unordered(first_failure, BUGS):
            with capsys.disabled():  # an interrupted run prints no captured output
                print(f"{bug}: {failure or 'missed'}", flush=True)
            if failure:
                remaining.remove(bug)
    excuse("planted bugs that were not found", remaining, limit=limit)


def test_liveness_seeds_pass():
    command = installed.command("chaos", "--simulate", "--liveness", f"--seeds={SEEDS.start}:{SEEDS.start + 300}")
    assert subprocess.run(command).returncode == 0


def run_membership_seeds(*options, count):
    first = SEEDS.start * MEMBERSHIP_SEEDS // len(SEEDS)  # so that the next range of SEEDS repeats none of them
    command = installed.command("chaos", "--simulate", "--membership", *options, f"--seeds={first}:{first + count}")
    assert subprocess.run(command).returncode == 0


def test_some_membership_seeds_pass():
    run_membership_seeds(count=200)
    run_membership_seeds("--liveness", count=100)


def test_all_membership_seeds_pass():
    run_membership_seeds(count=MEMBERSHIP_SEEDS)
    run_membership_seeds("--liveness", count=MEMBERSHIP_SEEDS // 4)


@pytest.mark.parametrize(("options", "count"), [((), RECOVERY_SEEDS), (("--liveness",), RECOVERY_LIVENESS_SEEDS)])
def test_recovery_seeds_pass(options, count):
    first = SEEDS.start * count // len(SEEDS)
    command = installed.command("chaos", "--simulate", "--recovery", *options, f"--seeds={first}:{first + count}")
    assert subprocess.run(command).returncode == 0


def test_seeds_pass():
    command = installed.command("chaos", "--simulate", "--nodes=10", f"--seeds={SEEDS.start}:{SEEDS.stop}")
    assert subprocess.run(command).returncode == 0
