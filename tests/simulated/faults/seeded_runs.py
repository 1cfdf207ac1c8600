"""Runs a simulation with faults, and then without faults until it converges.

KUBUS_SIM_SEEDS=FROM:TO selects other seeds. A failure names its seed, which reproduces it.
"""

import os

from tests.simulated.faults.raft_world import World
from tests.support.seeds import tiered

CI_TESTS = 2  # of each simulation; a test takes a few seconds
CALM_LIMIT = 3000  # steps in which everything has healed
LOOK_EVERY = 10  # of them: whether it has converged


def seeds(usual: str, of_a_test: int) -> range:
    """Return the first seed of each test, from the default range or from KUBUS_SIM_SEEDS."""
    first, _, last = os.environ.get("KUBUS_SIM_SEEDS", usual).partition(":")
    return range(int(first), int(last), of_a_test)


def swept_seeds(usual: str, of_a_test: int) -> list:
    """Like `seeds`, as test parameters. The tests of the range are divided among the tiers fast, full and long."""
    return tiered(seeds(usual, of_a_test), in_ci=CI_TESTS)


def run_seeded[AnyWorld: World](world: AnyWorld, seed: int, steps: int, check_every: int) -> AnyWorld:
    try:
        for step in range(steps):
            world.step()
            if step % check_every == 0:
                world.check_matching()
        world.calm_down()
        for _ in range(CALM_LIMIT):
            world.step()
            if world.has_converged() and world.step_count % LOOK_EVERY == 0:
                break
        else:
            raise AssertionError(f"no convergence within {CALM_LIMIT} calm steps")
        world.check_at_the_end()
    except AssertionError as error:
        raise AssertionError(f"seed {seed}, step {world.step_count}: {error}") from error
    return world
