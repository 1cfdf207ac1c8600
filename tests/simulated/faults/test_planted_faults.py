"""Checks the simulation itself: it must detect each broken Raft rule within a few seeds.

The rule of the paper's figure 8 is not covered here. A leader's first entry is replicated together with the inherited
ones, so a simulation seldom reaches that case; `tests/actors/state/raft/test_commit.py` does.
"""

import dataclasses

import pytest

from kubus.actors.state.raft import election, follower, leader
from kubus.actors.state.raft.entries import RaftLog
from kubus.actors.state.raft.node import Node
from kubus.actors.state.raft.records import AppendEntriesResponse, RequestVoteResponse
from tests.simulated.faults.raft_runs import CRASHING, ISOLATING, lived_through
from tests.simulated.faults.raft_world import Faults, World

SEEDS = 80  # most faults show within three worlds, the shyest within fifty


def vote_for_everybody(monkeypatch):
    """Let a member grant several votes in one term."""

    def on_request(node, sender, request):
        node.vote = node.vote if request.pre else sender
        term = request.term if request.pre else node.term
        node.send_when_persisted(sender, RequestVoteResponse(term, True, pre=request.pre))

    monkeypatch.setattr(election, "on_vote_request", on_request)


def vote_whatever_the_log_holds(monkeypatch):
    monkeypatch.setattr(RaftLog, "is_up_to_date", lambda self, last_index, last_term: True)


def promise_before_it_is_on_disk(monkeypatch):
    monkeypatch.setattr(Node, "send_when_persisted", Node.send)


def forget_the_vote(monkeypatch):
    """Let a member recover its term after a crash, but not its vote."""
    revive = World.revive

    def forgetful(self, member):
        revive(self, member)
        member.node.vote = ""

    monkeypatch.setattr(World, "revive", forgetful)


def commit_without_a_majority(monkeypatch):
    def commit(node):
        index = node.log.stable
        if index > node.log.commit and node.log.term(index) == node.term:
            node.log.commit_to(index)

    monkeypatch.setattr(leader, "_advance_commit_index", commit)


def count_the_leaders_unsynced_entries(monkeypatch):
    advance = leader._advance_commit_index

    def commit(node):
        stable, node.log.stable = node.log.stable, node.log.last_index
        advance(node)
        node.log.stable = stable

    monkeypatch.setattr(leader, "_advance_commit_index", commit)


def commit_entries_that_were_not_matched(monkeypatch):
    on_append = follower._on_append_entries

    def hasty(node, sender, message):
        is_accepted = message.prev_index >= node.log.commit and node.log.term(message.prev_index) == message.prev_term
        on_append(node, sender, message)
        if is_accepted:
            node.log.commit_to(min(message.commit, node.log.last_index))

    monkeypatch.setattr(follower, "_on_append_entries", hasty)


def acknowledge_more_than_one_write_holds(monkeypatch):
    take = Node._take_messages_covered_by
    monkeypatch.setattr(Node, "_take_messages_covered_by", lambda self, entries: take(self, []))


def append_without_looking_at_what_came_before(monkeypatch):
    def on_append(node, sender, message):
        if message.prev_index < node.log.commit or message.prev_index > node.log.last_index:
            node.send_when_persisted(sender, AppendEntriesResponse(node.term, node.log.commit, round=message.round))
            return
        if (first := node.log.first_conflict(message.entries)) is not None:
            node.append_entries(message.entries[first.index - message.entries[0].index :])
        agreed = message.prev_index + len(message.entries)
        node.log.commit_to(min(message.commit, agreed))
        node.send_when_persisted(sender, AppendEntriesResponse(node.term, agreed, round=message.round))

    monkeypatch.setattr(follower, "_on_append_entries", on_append)


def read_without_confirming_leadership(monkeypatch):
    monkeypatch.setattr(leader, "queue_read_request", lambda node, who, context: leader.answer(node, who, context))
    answer = lambda node, who, context: (  # noqa: E731
        node.complete_read(context, node.log.commit) if who == node.name else leader._reject_read(node, who, context)
    )
    monkeypatch.setattr(leader, "answer", answer, raising=False)


def read_before_an_entry_of_its_own_is_committed(monkeypatch):
    """Let a new leader serve reads before it knows the commit index (section 6.4 of the Raft thesis)."""
    begin = leader.start_leader_term

    def hasty(node):
        begin(node)
        node.leading.first_index = 0

    monkeypatch.setattr(leader, "start_leader_term", hasty)


def acknowledge_a_beat_for_more_than_is_on_disk(monkeypatch):
    def acknowledge(node, sender, message, agreed):
        node.send(sender, AppendEntriesResponse(node.term, agreed, round=message.round))

    monkeypatch.setattr(follower, "_acknowledge_entries", acknowledge)


ROUGH = Faults(loss=0.1, double=0.05, cut=0.02, heal=0.02, crash=0.02, revive=0.05, pause=0.01, transfer=0.01)
# Members die as soon as they have voted, and are back while others still campaign.
RESTLESS = dataclasses.replace(CRASHING, crash_after_write=0.2, revive=0.7, suspect=0.2, delay=(1, 2))
FAULTS = [
    (vote_for_everybody, ROUGH),
    (vote_whatever_the_log_holds, ROUGH),
    (forget_the_vote, RESTLESS),
    (promise_before_it_is_on_disk, ROUGH),
    (acknowledge_a_beat_for_more_than_is_on_disk, CRASHING),
    (commit_without_a_majority, ROUGH),
    (count_the_leaders_unsynced_entries, ROUGH),
    (commit_entries_that_were_not_matched, ISOLATING),
    (acknowledge_more_than_one_write_holds, ROUGH),
    (append_without_looking_at_what_came_before, ROUGH),
    (read_without_confirming_leadership, ROUGH),
    (read_before_an_entry_of_its_own_is_committed, ROUGH),
]


@pytest.mark.parametrize(("plant", "faults"), FAULTS, ids=lambda value: getattr(value, "__name__", ""))
@pytest.mark.sweep
def test_a_planted_fault_is_caught(plant, faults, monkeypatch):
    plant(monkeypatch)
    for seed in range(SEEDS):
        try:
            lived_through(seed, faults, size=(3, 5)[seed % 2])
        except AssertionError:
            return
    pytest.fail(f"{SEEDS} worlds did not notice: {plant.__name__}")
