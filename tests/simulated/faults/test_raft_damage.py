"""Members come back without the end of their log. The invariants hold, and each of them catches up."""

import dataclasses

import pytest

from kubus.actors.state.raft import recovery
from kubus.actors.state.raft.progress import FollowerProgress
from tests.simulated.faults.raft_world import Faults, World
from tests.simulated.faults.seeded_runs import run_seeded, swept_seeds

STEPS = 1500
SEEDS_A_TEST = 25
PLANTED_SEEDS = 100
STEADY_LEADER = Faults(damage=1, crash=0.005, cut=0, pause=0, transfer=0, suspect=0, change=0, compact=0)
PARTITIONS = Faults(damage=0.7, crash=0.02, revive=0.2, cut=0.05, heal=0.02, suspect=0.02)
ELECTIONS = Faults(damage=0.7, crash_after_write=0.1, revive=0.7, suspect=0.2, cut=0.02, heal=0.05, delay=(1, 2))
CHANGES = dataclasses.replace(PARTITIONS, cut=0.01, change=0.03, compact=0.03)


def lived_through(seed: int, faults: Faults) -> World:
    size = (3, 5, 3, 2, 3)[seed % 5]
    if size == 2:  # with a learner whose log is the longest, two voters elect no leader; see backup.md
        faults = dataclasses.replace(faults, change=0)
    return run_seeded(World(seed, size, faults), seed, STEPS, check_every=50)


@pytest.mark.parametrize("first", swept_seeds("0:100", SEEDS_A_TEST))
def test_members_with_a_truncated_log_recover_safely(first):
    kinds = (STEADY_LEADER, PARTITIONS, ELECTIONS, CHANGES)
    worlds = [lived_through(seed, kinds[seed % 4]) for seed in range(first, first + SEEDS_A_TEST)]
    assert sum(world.recoveries for world in worlds) > SEEDS_A_TEST


def trust_old_acknowledgements(monkeypatch):
    refused = FollowerProgress.record_rejection
    monkeypatch.setattr(
        FollowerProgress, "record_rejection", lambda self, at, hint: at > self.match and refused(self, at, hint)
    )


def skip_recovery(monkeypatch):
    monkeypatch.setattr("tests.simulated.faults.raft_world.LogLossRecovery", lambda contacts: None)


def vote_before_catching_up(monkeypatch):
    monkeypatch.setattr(recovery.LogLossRecovery, "permits_vote_for", lambda self, position: True)


@pytest.mark.parametrize(
    ("plant", "faults", "violation"),
    [
        (trust_old_acknowledgements, STEADY_LEADER, "no convergence"),
        (skip_recovery, PARTITIONS, "leader completeness|safety|would replace a committed"),
        (vote_before_catching_up, PARTITIONS, "leader completeness"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
def test_the_simulation_finds_a_planted_fault(plant, faults, violation, monkeypatch):
    plant(monkeypatch)
    with pytest.raises(AssertionError, match=violation):
        for seed in range(PLANTED_SEEDS):
            lived_through(seed, faults)
