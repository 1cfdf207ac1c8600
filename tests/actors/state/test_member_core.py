"""What the core adds to the Raft node: proposed commands, the skip after a restore, snapshots and trimming."""

from random import Random

import pytest

from kubus.actors.state import core as core_module
from kubus.actors.state.core import ENTRY_OVERHEAD_BYTES, MemberCore
from kubus.actors.state.raft import node as node_module
from kubus.actors.state.raft.entries import RaftLog
from kubus.actors.state.raft.node import Node
from kubus.actors.state.raft.records import AppendEntries, Entry, HardState, InstallSnapshot, RequestVoteResponse
from kubus.actors.state.snapshots import image
from kubus.actors.state.state_machine.commands import SkipRevisionsCommand, decode_command, encode_command
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.bus.errors import RemoteError
from tests.actors.state.alone import new_core, work
from tests.actors.state.follower_storage import GROUP, capture, entries, filled, put

SKIP = SkipRevisionsCommand(1, 1000)
VALUE = bytes(1000)
ENTRY_BYTES = len(entries(1, 1, value=VALUE)[0].data) + ENTRY_OVERHEAD_BYTES


def core_in(names, skip=None):
    node = Node("a", dict.fromkeys(names, True), RaftLog(), HardState(0, "", 0), randomness=Random(0))
    return MemberCore(StateMachine(), node, skip)


def elect(core):
    core.node.campaign()
    term = core.node.term + 1
    for is_pre_vote in (True, False) if not core.is_leader else ():
        core.step("b", RequestVoteResponse(term, True, is_pre_vote))
    return core


def commands_in(core):
    log = core.node.log
    return [decode_command(entry.data) for entry in log.entries_between(log.offset, log.last_index) if entry.data]


def test_a_command_may_have_exactly_the_size_limit(monkeypatch):
    monkeypatch.setattr(core_module, "MAX_REQUEST_BYTES", len(encode_command(put(b"k"))))
    core = new_core()
    core.require_leader()
    assert core.propose(put(b"k")) == (2, 1)
    with pytest.raises(RemoteError, match="too large"):
        core.propose(put(b"kk"))


@pytest.mark.parametrize("term", [1, 3])
def test_a_proposal_that_another_leader_has_replaced_is_not_applied(term):
    core = core_in("abc")
    core.step("b", AppendEntries(1, 0, 0, [], 0))
    assert elect(core).propose(put(b"replaced")) == (2, 2)
    core.step("b", AppendEntries(3, 0, 0, [Entry(1, term, b""), *entries(term, 2)], 2))
    assert [(each.index, each.term, each.command) for each in work(core)] == [(2, term, put(b"2"))]
    assert (core.machine.store.keys_in(b"\0", b"\0"), core.pending_command_count) == ([b"2"], 0)
    with pytest.raises(RemoteError) as refused:
        core.require_leader()
    assert (refused.value.kind, refused.value.detail) == ("not_leader", {"leader": "b"})


@pytest.mark.parametrize("is_write_first", [False, True])
def test_a_restored_leader_skips_revisions_once_and_before_any_write(is_write_first):
    core = elect(core_in("a", SKIP))
    if not is_write_first:
        assert [each.command for each in work(core)] == [SKIP]
    core.propose(put(b"1"))
    core.propose(put(b"2"))
    work(core)
    assert (commands_in(core), core.machine.store.revision) == ([SKIP, put(b"1"), put(b"2")], 1002)


@pytest.mark.parametrize("next_entry", [b"", encode_command(SKIP)], ids=["lost", "applied"])
def test_the_skip_is_proposed_again_in_a_later_term_unless_it_was_applied(next_entry):
    core = elect(core_in("abc", SKIP))
    work(core)
    core.step("b", AppendEntries(2, 1, 1, [Entry(2, 2, next_entry)], 2))
    work(core)
    work(elect(core))
    assert (commands_in(core), core.node.log.last_index) == ([SKIP], 3 if next_entry else 4)


def test_a_skip_that_a_full_disk_or_queue_has_refused_is_proposed_again(monkeypatch):
    core = elect(core_in("a", SKIP))
    core.discard_unpersisted(core.ready())
    with monkeypatch.context() as patch:
        patch.setattr(node_module, "MAX_UNCOMMITTED_BYTES", 0)
        assert work(core) == []
    assert [each.command for each in work(core)] == [SKIP]


def test_a_leader_that_hands_over_leaves_the_skip_to_its_successor():
    core = elect(core_in("abc", SKIP))
    core.node.transfer_leadership("b")
    work(core)
    assert commands_in(core) == []


def test_a_snapshot_has_the_term_and_members_of_the_last_applied_entry():
    core, committed, uncommitted = core_in("abc"), {"a": True, "b": True}, {"b": True}
    core.step(
        "b", AppendEntries(3, 0, 0, [*entries(1, 1), Entry(2, 2, b"", committed), Entry(3, 3, b"", uncommitted)], 2)
    )
    work(core)
    head = core.capture_snapshot("cluster").head
    assert (head.applied, head.term, head.members, head.cluster_id) == (2, 2, committed, "cluster")


def test_an_installed_snapshot_ends_the_proposals_that_it_covers():
    core = elect(core_in("abc"))
    core.propose(put(b"k"))
    core.install_snapshot(image.restore_state(capture(5).chunks()))
    assert core.pending_command_count == 0


def test_entries_may_be_discarded_only_by_a_member_that_is_alone_in_its_stored_log():
    assert (core_in("a").may_discard_unpersisted, core_in("ab").may_discard_unpersisted) == (True, False)
    core = core_in("ab")
    core.step("b", AppendEntries(1, 0, 0, [Entry(1, 1, b"", {"a": True})], 0))
    assert not core.may_discard_unpersisted
    work(core)
    assert core.may_discard_unpersisted


def append_and_apply(core, first, last):
    """Return the number of applied entries in memory after each new one."""
    counts = []
    for (entry,) in (entries(1, index, value=VALUE[len(str(index)) - 1 :]) for index in range(first, last + 1)):
        if core.is_leader:
            core.propose(decode_command(entry.data))
        else:
            core.step("b", AppendEntries(1, entry.index - 1, int(entry.index > 1), [entry], entry.index))
        work(core)
        counts.append(core.node.log.applied - core.node.log.offset)
    return counts


@pytest.fixture(params=[0, ENTRY_BYTES // 2])
def small_limits(monkeypatch, request):
    monkeypatch.setattr(core_module, "RETAINED_LOG_BYTES", 3 * ENTRY_BYTES + request.param)
    monkeypatch.setattr(core_module, "MIN_TRIM_BYTES", 2 * ENTRY_BYTES)


def test_only_a_member_with_peers_retains_applied_entries_and_it_trims_several_at_a_time(small_limits):
    assert append_and_apply(core_in("abc"), 1, 10) == [1, 2, 3, 4, 5, 3, 4, 5, 3, 4]
    assert append_and_apply(new_core(), 2, 9) == [2, 0, 1, 2, 0, 1, 2, 0]


def test_entries_after_a_snapshot_in_transfer_are_not_trimmed(small_limits):
    core = core_in("abc")
    core.pinned |= {"b": 2, "c": 5}
    assert append_and_apply(core, 1, 9) == [1, 2, 3, 4, 5, 4, 5, 6, 7]
    core.pinned["b"] = 1
    assert append_and_apply(core, 10, 10) == [8]
    core.pinned.clear()
    list(core.apply([]))
    assert core.node.log.offset == 7


def test_replayed_entries_count_towards_the_retained_ones(small_limits):
    storage = filled(0)
    storage.append(entries(1, 1, 5, VALUE), HardState(1, "", 4))
    state = storage.recover()
    core = MemberCore(state.machine, Node("a", state.members, state.entries, state.hard, randomness=Random(0)))
    assert append_and_apply(core, 5, 7) == [5, 3, 4]


def test_an_installed_snapshot_replaces_the_state_and_the_retained_entries(small_limits):
    core = core_in("abc")
    append_and_apply(core, 1, 5)
    core.step("b", InstallSnapshot(1, 6, 1, GROUP.founders))
    assert core.is_installing_snapshot
    work(core)
    core.install_snapshot(image.restore_state(capture(6).chunks()))
    assert (core.is_installing_snapshot, len(core.machine.store)) == (False, 6)
    assert append_and_apply(core, 7, 12) == [1, 2, 3, 4, 5, 3]
