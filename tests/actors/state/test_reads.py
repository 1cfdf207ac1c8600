"""A linearizable read waits for everything that was committed when it arrived, and fails if nobody can say what."""

import asyncio
import weakref

import pytest

from kubus.actors.state.raft.records import AppendEntries, ReadIndex, ReadIndexResponse
from kubus.actors.state.reads import READ_TIMEOUT_S, RETRY_S
from kubus.actors.state.ticker import TICK_S
from tests.actors.state.follower_storage import entries
from tests.actors.state.running_member import Member, in_virtual_time, outcome_of, settle


async def follower_with_uncommitted_entries():
    member = await Member("abc").follow()
    await member.receive("b", AppendEntries(1, 0, 0, entries(1, 1, 3), 1))
    return member


async def start_reads(member, count=1):
    """Return the futures of reads that arrive together, and the context of their one request."""
    reads = [member.committer.read_barrier() for _ in range(count)]
    await settle()
    ((to, request),) = member.peers.take(ReadIndex)
    assert to == "b"
    return reads, request.context


async def follow_for(member, seconds):
    for _ in range(round(seconds / TICK_S)):
        await asyncio.sleep(TICK_S)
        await member.receive("b", AppendEntries(1, 3, 1, [], 1))


@in_virtual_time
async def test_only_a_leader_without_peers_reads_at_once():
    member = Member()
    assert member.committer.read_barrier() is not None
    await member.lead()
    assert member.committer.read_barrier() is None


@in_virtual_time
async def test_a_leader_reads_only_after_a_quorum_has_confirmed_it():
    member = await Member("abc").lead()
    read = member.committer.read_barrier()
    await settle()
    assert outcome_of(read) == "pending"
    await member.acknowledge("c")
    assert outcome_of(read) is None
    read = weakref.ref(read)
    assert read() is None, "a finished read is not kept"


@in_virtual_time
async def test_each_read_waits_for_the_index_of_a_request_that_was_sent_after_it_arrived():
    member = await follower_with_uncommitted_entries()
    (cancelled, first), first_context = await start_reads(member, 2)
    (second,), second_context = await start_reads(member)
    (third,), _ = await start_reads(member)
    cancelled.cancel()
    await member.receive("b", ReadIndexResponse(1, second_context, 3), ReadIndexResponse(1, first_context, 2))
    for commit, expected in ((1, ["pending"] * 3), (2, [None, "pending", "pending"]), (3, [None, None, "pending"])):
        await member.receive("b", AppendEntries(1, 3, 1, [], commit))
        assert list(map(outcome_of, (first, second, third))) == expected
    assert (member.peers.take(ReadIndex), member.failures) == ([], [])


@pytest.mark.parametrize("is_rejected", [False, True])
@in_virtual_time
async def test_a_lost_request_is_repeated_after_a_while_and_a_rejected_one_at_the_next_tick(is_rejected):
    member = await follower_with_uncommitted_entries()
    member.spawn(member.committer.run())
    await follow_for(member, 2 * RETRY_S)
    (read,), context = await start_reads(member)
    if is_rejected:
        await member.receive("b", ReadIndexResponse(1, context, 0))
    else:
        await follow_for(member, RETRY_S - TICK_S)
        assert member.peers.take(ReadIndex) == []
    await follow_for(member, 3 * TICK_S)
    ((_, repeated),) = member.peers.take(ReadIndex)
    assert member.node.following.contexts == {repeated.context}, "forgotten requests do not pile up"
    await member.receive("b", ReadIndexResponse(1, repeated.context, 1))
    await follow_for(member, 2 * RETRY_S)
    assert (outcome_of(read), member.peers.take(ReadIndex)) == (None, [])


@in_virtual_time
async def test_a_late_result_for_a_request_that_was_repeated_is_ignored():
    member = await Member("abc").lead()
    read = member.committer.read_barrier()
    await asyncio.sleep(1.1 * RETRY_S)
    member.committer.reads.tick()
    await member.receive("b")
    await member.acknowledge("b")  # this confirms both requests
    assert (outcome_of(read), member.failures) == (None, [])
    read = member.committer.read_barrier()
    await asyncio.sleep(1.1 * RETRY_S)
    member.committer.reads.tick()
    await member.follow("b", term=2)  # this drops both
    member.committer.reads.tick()
    await member.receive("b")
    assert (outcome_of(read), len(member.peers.take(ReadIndex)), member.failures) == ("pending", 1, [])


@pytest.mark.parametrize("has_silent_leader", [False, True])
@in_virtual_time
async def test_a_read_fails_if_no_leader_answers_in_time(has_silent_leader):
    member = await follower_with_uncommitted_entries() if has_silent_leader else Member("abc")
    wait = (lambda seconds: follow_for(member, seconds)) if has_silent_leader else asyncio.sleep
    member.spawn(member.committer.run())
    await wait(RETRY_S)
    cancelled, read = member.committer.read_barrier(), member.committer.read_barrier()
    cancelled.cancel()
    await wait(READ_TIMEOUT_S - TICK_S)
    assert outcome_of(read) == "pending"
    await wait(RETRY_S + 3 * TICK_S)
    member.peers.take()
    await wait(2 * RETRY_S)
    assert (outcome_of(read), member.peers.take(ReadIndex)) == ("unavailable", [])


@in_virtual_time
async def test_the_failure_of_a_read_that_nobody_awaits_is_not_logged():
    member, logged = Member("abc"), []
    asyncio.get_running_loop().set_exception_handler(lambda loop, context: logged.append(context["message"]))
    member.spawn(member.committer.run())
    read = weakref.ref(member.committer.read_barrier())
    await asyncio.sleep(2 * READ_TIMEOUT_S)
    assert (read(), logged) == (None, [])
