"""Seeded runs of the Raft simulation."""

from tests.sim.raft_world import Faults, World
from tests.sim.seeded_runs import run_seeded

STEPS = 1500
SEEDS_A_TEST = 50
# Members crash right after they acknowledge a write, and restart soon. Acknowledged entries must survive.
CRASHING = Faults(crash_after_write=0.1, revive=0.2, suspect=0.03, cut=0.02, heal=0.05)


def lived_through(seed: int, faults: Faults, size: int) -> World:
    return run_seeded(World(seed, size, faults), seed, STEPS, check_every=50)
