"""What is on disk before a response or message leaves, and how a member handles full, hung and broken disks."""

import asyncio
import errno
import weakref

import pytest

from kubus.actors.state import committer as committer_module
from kubus.actors.state.committer import LEADERSHIP_TRANSFER_TIMEOUT_S, PendingProposals
from kubus.actors.state.core import AppliedCommand
from kubus.actors.state.group.group import cluster_reset_message, read_group_file
from kubus.actors.state.group.handover import HUNG_WRITE_THRESHOLD_S
from kubus.actors.state.raft import node as node_module
from kubus.actors.state.raft.members import Members
from kubus.actors.state.raft.records import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    HardState,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from kubus.actors.state.raft.recovery import LogLossRecovery
from kubus.actors.state.state_machine.commands import RevokeCommand
from kubus.actors.state.state_machine.machine import CommandOutcome
from kubus.actors.state.ticker import TICK_S
from kubus.actors.state.wal import log
from kubus.actors.state.wal.disk_space import DISK_SPACE_POLL_S
from kubus.bus.errors import RemoteError, Unavailable
from kubus.runtime import failpoint
from kubus.runtime.actor import CannotServe
from tests.actors.state.follower_storage import SEGMENT_BYTES, entries, put
from tests.actors.state.running_member import Member, in_virtual_time, kind_of, outcome_of, settle


@pytest.fixture(autouse=True)
def small_reserve(monkeypatch):
    monkeypatch.setattr(log, "MIN_FREE_SPACE_BYTES", SEGMENT_BYTES)


def refusal_of_put(member):
    with pytest.raises((RemoteError, Unavailable)) as refused:
        member.put(b"refused")
    return kind_of(refused.value)


async def run_with_followers(member, seconds):
    for _ in range(round(seconds / TICK_S)):
        await asyncio.sleep(TICK_S)
        await member.acknowledge("b", "c")


# Writes


@in_virtual_time
async def test_a_write_is_visible_and_answered_only_when_it_is_durable_and_waiting_writes_share_a_sync():
    member = await Member().lead()
    member.disk_thread.hold()
    writes = [member.put(b"1")]
    await settle()
    writes += [member.put(b"2"), member.put(b"3")]
    await settle()
    assert (list(map(outcome_of, writes)), member.keys()) == (["pending"] * 3, [])
    await member.disk_thread.release(hold_next=True)
    assert (list(map(outcome_of, writes)), member.keys()) == ([2, "pending", "pending"], [b"1"])
    assert len(member.after_power_loss().machine.store) == 1
    await member.disk_thread.release(hold_next=True)
    assert (list(map(outcome_of, writes)), len(member.after_power_loss().machine.store)) == ([2, 3, 4], 3)


@in_virtual_time
async def test_listeners_see_each_command_before_its_response_and_the_next_command():
    member, seen = await Member().lead(), []
    member.committer.listeners.append(
        lambda applied: seen.append((applied.index, member.store.revision, [write.done() for write in writes]))
    )
    writes = [member.put(b"1"), member.put(b"2")]
    await settle()
    assert seen == [(2, 2, [False, False]), (3, 3, [True, False])]


@in_virtual_time
async def test_a_refused_command_and_a_cancelled_caller_do_not_affect_other_writes():
    member = await Member().lead()
    refused = member.committer.propose(RevokeCommand(7), lambda outcome: "revoked")
    member.put(b"cancelled").cancel()
    assert (await member.put(b"last"), outcome_of(refused)) == (3, "lease_not_found")
    assert (member.keys(), member.failures) == ([b"cancelled", b"last"], [])


@pytest.mark.parametrize("other_term", [1, 3])
@in_virtual_time
async def test_a_write_does_not_get_the_result_of_another_leaders_entry_at_its_index(other_term):
    proposals = PendingProposals()
    write = proposals.add(5, 2, lambda outcome: outcome.revision)
    proposals.complete(AppliedCommand(5, other_term, put(b"other"), CommandOutcome(None, 9, [])))
    assert (outcome_of(write), len(proposals)) == ("unavailable", 0)


@pytest.mark.parametrize(("more_follow", "batch_sizes"), [(False, [3, 3]), (True, [7])])
@in_virtual_time
async def test_a_burst_is_replicated_before_it_ends_unless_it_is_one_request(more_follow, batch_sizes, monkeypatch):
    monkeypatch.setattr(committer_module, "MAX_PROPOSALS_PER_ITERATION", 3)
    member = await Member("ab").lead()
    for number in range(7):
        member.put(b"%d" % number, **({"more_follow": True} if more_follow and number < 6 else {}))
    assert [len(message.entries) for _, message in member.peers.take()] == batch_sizes


@in_virtual_time
async def test_a_long_backlog_is_applied_completely_but_lets_other_work_run(monkeypatch):
    monkeypatch.setattr(node_module, "MAX_APPLY_BATCH_BYTES", 1)
    member, count = await Member("abc").follow(), 3 * committer_module.MAX_READY_BATCHES_PER_ITERATION
    await member.receive("b", AppendEntries(1, 0, 0, entries(1, 1, count), 0))
    member.committer.receive("b", [AppendEntries(1, count, 1, [], count)])
    member.committer.schedule_processing()
    await asyncio.sleep(0)
    assert len(member.store) == count // 3
    await settle()
    assert len(member.store) == count


@pytest.mark.parametrize("is_own_disk_first", [True, False])
@in_virtual_time
async def test_a_leader_replicates_while_it_syncs_and_answers_after_both(is_own_disk_first):
    member = await Member("abc").lead()
    member.disk_thread.hold()
    write = member.put(b"k")
    await settle()
    assert [(to, len(message.entries)) for to, message in member.peers.take()] == [("b", 1), ("c", 1)]
    steps = [member.disk_thread.release, lambda: member.acknowledge("b", "c")][:: 1 if is_own_disk_first else -1]
    await steps[0]()
    assert outcome_of(write) == "pending"
    await steps[1]()
    assert outcome_of(write) == 2


@pytest.mark.parametrize(
    ("message", "response", "hard", "last_index"),
    [
        (AppendEntries(1, 0, 0, entries(1, 1), 0), AppendEntriesResponse(1, 1), HardState(1, "", 0), 1),
        (AppendEntries(2, 0, 0, [], 0), AppendEntriesResponse(2, 0), HardState(2, "", 0), 0),
        (RequestVote(1, 0, 0), RequestVoteResponse(1, True), HardState(1, "c", 0), 0),
    ],
    ids=["entries", "term", "vote"],
)
@in_virtual_time
async def test_a_follower_responds_only_when_its_promise_is_durable(message, response, hard, last_index):
    member = Member("abc")
    await member.receive("b", RequestVoteResponse(1, False))  # term 1, without a vote or a leader
    member.disk_thread.hold()
    await member.receive("c", message)
    assert member.peers.take() == []
    await member.disk_thread.release()
    state = member.after_power_loss()
    assert (member.peers.take(), state.hard, state.entries.last_index) == ([("c", response)], hard, last_index)


@in_virtual_time
async def test_a_response_that_promises_nothing_new_needs_no_write():
    member = await Member("abc").follow()
    await member.receive("b", AppendEntries(1, 0, 0, entries(1, 1), 0))
    member.peers.take()
    member.disk_thread.hold()
    for _ in range(2):  # the commit index changes only the first time
        await member.receive("b", AppendEntries(1, 0, 0, entries(1, 1), 1))
        assert (member.peers.take(), member.keys()) == ([("b", AppendEntriesResponse(1, 1))], [b"1"])
    member.disk.calls.clear()
    await member.disk_thread.release()
    assert member.disk.calls == []


@in_virtual_time
async def test_a_follower_logs_a_new_leader_once_and_ordinary_writes_not_at_all():
    member = await Member("abc").follow()
    await member.receive("b", AppendEntries(1, 0, 0, entries(1, 1), 1))
    assert len(member.log.calls) == 1


@in_virtual_time
async def test_a_deposed_leader_reports_unknown_outcomes_and_notifies_listeners_of_each_change():
    member, changes = Member("abc"), []
    member.committer.leadership_listeners.append(changes.append)
    await member.follow()
    await member.lead()
    member.put(b"cancelled").cancel()
    write = member.put(b"k")
    await settle()
    assert (outcome_of(write), changes) == ("pending", [True])
    await member.follow("c", term=3)
    assert (outcome_of(write), member.core.pending_command_count) == ("unavailable", 0)
    assert refusal_of_put(member) == "not_leader"
    await member.follow("b", term=4)
    await member.lead()
    assert (changes, member.failures) == ([True, False, True], [])


@in_virtual_time
async def test_a_write_that_is_proposed_at_the_moment_of_the_election_is_not_failed():
    member = Member(disk=(await Member().lead()).disk)
    member.node.campaign()
    assert await member.put(b"k") == 2


@in_virtual_time
async def test_a_single_member_leads_at_once_and_no_other_member_campaigns_early():
    alone, other, changes = Member(), Member("abc"), []
    alone.committer.leadership_listeners.append(changes.append)
    alone.committer.campaign_if_single_member()
    other.committer.campaign_if_single_member()
    assert changes == [True]
    await settle()
    assert (alone.after_power_loss().hard.term, other.peers.take()) == (1, [])


@in_virtual_time
async def test_waiting_for_a_condition_ends_with_the_progress_that_fulfils_it_or_at_its_limit():
    member = await Member().lead()
    assert await member.committer.wait_until(lambda: True, 1.0) is True
    conditions = [member.keys, lambda: False]
    waits = [member.spawn(member.committer.wait_until(condition, 5.0)) for condition in conditions]
    await asyncio.sleep(4.9)
    assert list(map(outcome_of, waits)) == ["pending", "pending"]
    await member.put(b"k")
    await asyncio.sleep(0.2)
    assert list(map(outcome_of, waits)) == [True, False]
    condition = weakref.ref(conditions.pop(0))
    assert condition() is None, "a finished wait is not kept"


@in_virtual_time
async def test_further_progress_before_a_waiter_resumes_is_harmless():
    member = await Member().lead()
    waiting = member.spawn(member.committer.wait_until(lambda: True, 1.0))
    await asyncio.sleep(0)
    for _ in range(2):
        member.committer.campaign_if_single_member()
    assert (await waiting, member.failures) == (True, [])


# Full disks


@in_virtual_time
async def test_a_single_member_refuses_writes_while_its_disk_is_full_and_never_applies_them():
    member = await Member().lead()
    await asyncio.sleep(2.5 * DISK_SPACE_POLL_S)
    member.disk.fail()
    member.disk_thread.hold()
    writes = [member.put(b"written")]
    await settle()
    writes.append(member.put(b"waiting"))
    await member.disk_thread.release()
    assert (list(map(outcome_of, writes)), refusal_of_put(member)) == (["no_space"] * 2, "no_space")
    assert "No space left" in writes[0].exception().message and "No space left" in member.committer.alarm
    assert member.committer.read_barrier() is None
    assert await member.committer.wait_until(lambda: True, 1.0)
    member.disk.fail(code=errno.EDQUOT)
    await asyncio.sleep(3 * DISK_SPACE_POLL_S)
    assert "quota" in member.committer.alarm
    member.disk.repair()
    await asyncio.sleep(DISK_SPACE_POLL_S)
    assert (member.committer.alarm, await member.put(b"later")) == (None, 2)
    assert (member.keys(), len(member.after_power_loss().machine.store), member.failures) == ([b"later"], 1, [])


@in_virtual_time
async def test_a_single_member_that_starts_on_a_full_disk_stores_its_term_when_there_is_space():
    member = Member()
    member.disk.fail()
    await member.lead()
    assert member.disk_thread.call_count == 1, "it does not retry before the next check"
    member.disk.repair()
    await asyncio.sleep(DISK_SPACE_POLL_S)
    assert member.after_power_loss().hard.term == 1
    count = member.disk_thread.call_count
    await asyncio.sleep(3 * DISK_SPACE_POLL_S)
    assert member.disk_thread.call_count == count, "without an alarm, nothing is checked"


@in_virtual_time
async def test_a_follower_retries_a_write_until_it_fits_and_acknowledges_it_only_then():
    member = await Member("abc").follow()
    member.disk.fail()
    await member.receive("b", AppendEntries(1, 0, 0, entries(1, 1), 1))
    await asyncio.sleep(2.5 * DISK_SPACE_POLL_S)
    assert (member.peers.take(), member.keys(), refusal_of_put(member)) == ([], [], "not_leader")
    await member.receive("b", AppendEntries(1, 1, 1, [], 1))
    assert member.peers.take() == [("b", AppendEntriesResponse(1, 0))], "it still answers heartbeats"
    member.disk.repair()
    member.disk_thread.hold()
    await asyncio.sleep(2 * DISK_SPACE_POLL_S)  # one retry, and one check for space behind it
    assert member.committer.alarm is not None
    await member.disk_thread.release()
    assert (member.peers.take(), member.keys()) == ([("b", AppendEntriesResponse(1, 1))], [b"1"])
    assert (member.committer.alarm, member.after_power_loss().entries.last_index, member.failures) == (None, 1, [])


@in_virtual_time
async def test_the_alarm_stays_while_a_write_is_blocked_even_if_a_check_finds_space():
    member = await Member("abc").follow()
    member.disk.fail()
    await member.receive("b", AppendEntries(1, 0, 0, entries(1, 1), 1))
    member.disk_thread.hold()
    await asyncio.sleep(2 * DISK_SPACE_POLL_S)
    member.disk.fail(times=1)  # the retry fails, and the check behind it does not
    await member.disk_thread.release()
    assert member.committer.alarm is not None
    await asyncio.sleep(DISK_SPACE_POLL_S)
    assert (member.committer.alarm, member.keys()) == (None, [b"1"])


@in_virtual_time
async def test_a_leader_with_a_full_disk_hands_over_to_the_best_follower_and_keeps_what_it_has_sent():
    member = await Member("abc").lead()
    member.disk.fail()
    member.disk_thread.hold()
    write = member.put(b"k")
    await member.acknowledge("b")
    await member.disk_thread.release()
    assert member.peers.take(TimeoutNow) == [("b", TimeoutNow(1))]
    assert (outcome_of(write), refusal_of_put(member)) == ("pending", "no_space")
    member.disk.repair()
    await asyncio.sleep(DISK_SPACE_POLL_S)
    assert outcome_of(write) == 2


@in_virtual_time
async def test_a_leader_whose_removal_of_its_last_peer_is_not_stored_discards_nothing():
    member = await Member("ab").lead()
    member.disk.fail()
    member.disk_thread.hold()
    write = member.put(b"k")
    await settle()  # "b" has this entry, so its index and term cannot be used again
    member.node.propose_members(Members({"a": True}))
    await member.disk_thread.release()
    assert outcome_of(write) == "pending"
    member.disk.repair()
    await asyncio.sleep(DISK_SPACE_POLL_S)
    assert (outcome_of(write), member.after_power_loss().entries.last_index) == (2, 3)


@in_virtual_time
async def test_a_follower_that_is_left_alone_on_a_full_disk_leads_when_there_is_space():
    member = await Member("ab").follow()
    member.disk.fail()
    await member.receive("b", AppendEntries(1, 0, 0, [Entry(1, 1, b"", {"a": True})], 0))
    member.disk.repair()
    await asyncio.sleep(DISK_SPACE_POLL_S)
    assert await member.put(b"k") == 2


# Hung and broken disks


@in_virtual_time
async def test_a_leader_hands_over_only_while_its_disk_hangs():
    member = await Member("abc").lead()
    member.spawn(member.committer.run())
    await run_with_followers(member, 1.2 * HUNG_WRITE_THRESHOLD_S)
    member.disk_thread.hold()
    member.put(b"k").cancel()
    await run_with_followers(member, 0.9 * HUNG_WRITE_THRESHOLD_S)
    assert member.peers.take(TimeoutNow) == []
    await run_with_followers(member, 0.1 * HUNG_WRITE_THRESHOLD_S + 2 * TICK_S)
    assert set(member.peers.take(TimeoutNow)) == {("b", TimeoutNow(1))}
    await asyncio.sleep(2 * TICK_S)
    assert member.peers.take(TimeoutNow) == [], "a transfer in progress is not begun again"


@in_virtual_time
async def test_a_single_member_ticks_rarely_and_waits_for_a_hung_disk():
    member, ticks = await Member().lead(), []
    member.core.tick = lambda: ticks.append(1)
    member.spawn(member.committer.run())
    member.disk_thread.hold()
    write = member.put(b"k")
    await asyncio.sleep(2 * HUNG_WRITE_THRESHOLD_S)
    await member.disk_thread.release()
    assert outcome_of(write) == 2 and 0 < len(ticks) < HUNG_WRITE_THRESHOLD_S / TICK_S


@in_virtual_time
async def test_a_follower_does_not_acknowledge_a_write_that_its_disk_has_failed():
    member = await Member("abc").follow()
    member.disk.fail(["sync"], errno.EIO)
    await member.receive("b", AppendEntries(1, 0, 0, entries(1, 1), 1))
    assert (member.peers.take(), member.keys(), list(map(type, member.failures))) == ([], [], [OSError])


@pytest.mark.parametrize("fault", ["disk", "listener", "before_persist"])
@in_virtual_time
async def test_an_unexpected_error_stops_the_member_without_a_response(fault):
    member = await Member().lead()
    running = member.spawn(member.committer.run())
    if fault == "disk":
        member.disk.fail(["sync"], errno.EIO, times=1)
    elif fault == "listener":
        member.committer.listeners.append(lambda applied: 1 / 0)
    else:
        failpoint.arm("state.before_persist", "error")
    writes = [member.put(b"1")]
    await settle()
    member.disk.calls.clear()
    writes.append(member.put(b"2"))
    await running
    expected = {"disk": OSError, "listener": ZeroDivisionError, "before_persist": failpoint.FailpointError}[fault]
    assert list(map(type, member.failures)) == [expected]
    await member.committer.close()
    assert (list(map(outcome_of, writes)), member.disk.calls) == (["pending"] * 2, [])


@in_virtual_time
async def test_the_failpoint_after_a_write_lies_between_the_sync_and_the_response():
    member, seen = await Member().lead(), []
    member.threads.crash = lambda: seen.append((len(member.after_power_loss().machine.store), member.keys()))
    asyncio.get_running_loop().set_exception_handler(lambda loop, context: None)  # this crash returns
    failpoint.arm("state.persisted", "crash")
    member.put(b"k")
    await settle()
    assert seen == [(1, [])]


# Stopping


@pytest.mark.parametrize(("fault", "outcome"), [(None, 2), (errno.ENOSPC, "no_space"), (errno.EIO, "pending")])
@in_virtual_time
async def test_closing_refuses_new_writes_and_waits_for_the_pending_ones(fault, outcome):
    member = await Member("a").lead()
    running = member.spawn(member.committer.run())
    member.disk_thread.hold()
    write = member.put(b"k")
    closing = member.spawn(member.committer.close())
    await settle()
    assert (refusal_of_put(member), closing.done()) == ("unavailable", False)
    member.disk.fail(["write"] if fault else [], fault)
    await member.disk_thread.release()
    assert (outcome_of(write), closing.done(), member.disk.is_closed) == (outcome, True, True)
    assert member.disk_thread.has_ended
    await running


@in_virtual_time
async def test_a_member_that_has_never_run_closes_at_once():
    member = Member("abc")
    await asyncio.wait_for(member.committer.close(), 0.001)
    assert member.disk.is_closed


@pytest.mark.parametrize("is_taken_over", [True, False])
@in_virtual_time
async def test_a_closing_leader_hands_over_and_waits_a_limited_time_for_that(is_taken_over):
    member = await Member("abc").lead()
    write = member.put(b"k")
    await member.acknowledge("b")
    closing = member.spawn(member.committer.close())
    await asyncio.sleep(LEADERSHIP_TRANSFER_TIMEOUT_S / 2)
    assert (member.peers.take(TimeoutNow), closing.done(), outcome_of(write)) == ([("b", TimeoutNow(1))], False, 2)
    await (member.follow("b", term=2) if is_taken_over else asyncio.sleep(0.6 * LEADERSHIP_TRANSFER_TIMEOUT_S))
    assert closing.done()


@in_virtual_time
async def test_closing_does_not_wait_for_a_write_that_a_full_disk_blocks():
    member = await Member("abc").lead()
    member.disk.fail()
    member.put(b"k")
    await settle()
    await asyncio.wait_for(member.committer.close(), 2 * LEADERSHIP_TRANSFER_TIMEOUT_S)


@pytest.mark.parametrize("is_full", [False, True])
@in_virtual_time
async def test_a_member_that_a_reset_has_left_out_stops_and_marks_its_data(is_full):
    member = await Member("abc").follow()
    member.disk_thread.hold()
    await member.receive("b", AppendEntries(1, 0, 0, entries(1, 1), 1))
    member.disk.fail(["create"] if is_full else [])
    member.committer.on_reset_reported("state@m2")
    member.committer.on_reset_reported("state@m3")
    await member.disk_thread.release()
    assert [(type(each), str(each)) for each in member.failures] == [
        (CannotServe, cluster_reset_message("a", "state@m2"))
    ]
    assert (read_group_file(member.disk).superseded_by, member.peers.take()) == ("" if is_full else "state@m2", [])


# Peers


async def connections_after_a_tick(member):
    member.peers.connections.clear()
    await asyncio.sleep(2.5 * TICK_S)
    return member.peers.connections


@pytest.mark.parametrize(("names", "expected"), [("abc", {"a", "b", "c"}), ("", {"a", "configured"})])
@in_virtual_time
async def test_a_member_listens_to_the_members_and_the_leader_or_without_one_to_every_subscriber(names, expected):
    member = Member(names)
    member.spawn(member.committer.run())
    member.peers.subscribers = {"subscriber"}
    assert await connections_after_a_tick(member) == [expected | {"subscriber"}]
    await member.follow("unlisted")
    assert await connections_after_a_tick(member) == [expected | {"unlisted"}]


@in_virtual_time
async def test_a_member_with_a_repaired_log_listens_to_all_contacts_and_says_what_it_waits_for():
    member = Member("ab")
    assert member.committer.recovery_alarm == ""
    member.node.recovery = LogLossRecovery(["d"])
    member.spawn(member.committer.run())
    assert await connections_after_a_tick(member) == [{"a", "b", "d"}]
    assert "contacted b, d;" in member.committer.recovery_alarm
    await member.receive("b", RequestVoteResponse(1, False, True, 5, 1, ["a", "b"]))
    assert "fetching the lost entries" in member.committer.recovery_alarm


@in_virtual_time
async def test_a_member_does_not_vote_while_a_current_peer_says_that_it_lost_its_data():
    member = Member("abc")
    member.committer.on_data_loss_reported("c", "")
    assert member.node.may_vote
    for peer in ("b", "c", "removed"):
        member.committer.on_data_loss_reported(peer, f"says {peer}")
    member.spawn(member.committer.run())
    await connections_after_a_tick(member)
    member.committer.on_data_loss_reported("c", "")
    assert (member.committer.data_loss_reports, member.node.may_vote) == ({"b": "says b"}, False)
    member.committer.on_data_loss_reported("b", "")
    assert member.node.may_vote


@pytest.mark.parametrize("is_repaired", [False, True])
@in_virtual_time
async def test_a_log_that_records_another_disk_excludes_its_member_unless_the_log_was_repaired(is_repaired):
    member = await Member("abc").follow()
    if is_repaired:
        member.node.recovery = LogLossRecovery()
        member.node.recovery.floor = (1, 9)
    await member.receive("b", AppendEntries(1, 0, 0, [Entry(1, 1, b"", member.node.members.votes, {"a": "old"})], 1))
    assert member.node.is_excluded_from_voting is not is_repaired


@pytest.mark.parametrize(("reporters_commit", "may_vote"), [(0, True), (1, True), (2, False)])
@in_virtual_time
async def test_only_a_peer_that_has_committed_more_excludes_a_recorded_disk(reporters_commit, may_vote):
    member = await Member("abc").follow()
    record = Entry(1, 1, b"", member.node.members.votes, {"a": member.storage.group.birth})
    await member.receive("b", AppendEntries(1, 0, 0, [record], 1))
    member.committer.on_data_loss_reported("c", "says c", reporters_commit)
    assert member.node.may_vote is may_vote


@in_virtual_time
async def test_a_removed_member_is_forgotten_only_when_its_removal_is_committed():
    member, remaining = await Member("abc").follow(), {"a": True, "b": True}
    await member.receive("b", AppendEntries(1, 0, 0, [*entries(1, 1), Entry(2, 1, b"", remaining)], 1))
    assert member.peers.memberships == []
    await member.receive("b", AppendEntries(1, 2, 1, [], 2))
    assert member.peers.memberships == [2]


@pytest.mark.parametrize("report", ["on_peer_unreachable", "on_peer_disconnected"])
@in_virtual_time
async def test_entries_that_a_peer_may_have_missed_are_sent_again(report):
    member = await Member("abc").lead()
    member.put(b"k")
    await settle()
    member.peers.take()
    getattr(member.committer, report)("b")
    await member.receive("c")
    assert [(to, len(message.entries)) for to, message in member.peers.take()] == [("b", 1)]


@pytest.mark.parametrize(("peer", "campaigns"), [("b", False), ("c", True), ("d", False)])
@in_virtual_time
async def test_a_broken_connection_to_the_leader_starts_an_election_early(peer, campaigns):
    member = await Member("abcd").follow("c")
    member.spawn(member.committer.run())
    member.committer.on_peer_disconnected(peer)
    await asyncio.sleep(2.5 * TICK_S)
    assert bool(member.peers.take(RequestVote)) is campaigns
