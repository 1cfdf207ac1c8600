"""Seeded runs of the Raft simulation."""

from unittest import mock

from kubus.actors.state.raft import leader, node
from tests.simulated.faults.raft_world import Faults, World
from tests.simulated.faults.seeded_runs import run_seeded

STEPS = 1500
SEEDS_A_TEST = 50
# Members crash right after they acknowledge a write, and restart soon. Acknowledged entries must survive.
CRASHING = Faults(crash_after_write=0.1, revive=0.2, suspect=0.03, cut=0.02, heal=0.05)
# Leaders are cut off for long enough to be replaced, and return with entries that conflict with committed ones.
ISOLATING = Faults(isolate=0.02, heal=0.005, false_report=1)


def lived_through(seed: int, faults: Faults, size: int) -> World:
    """Run one seed. Some have tiny messages or writes, so that a follower can hold or sync any prefix of the log."""
    with (
        mock.patch.object(leader, "MAX_MESSAGE_BYTES", (leader.MAX_MESSAGE_BYTES, 1)[seed // 2 % 2]),
        mock.patch.object(node, "MAX_PERSIST_BATCH_BYTES", (node.MAX_PERSIST_BATCH_BYTES, 16)[seed // 4 % 2]),
    ):
        return run_seeded(World(seed, size, faults), seed, STEPS, check_every=50)
