"""The disk thread, the choice between it and the event loop, and writes that wait for disk space."""

import asyncio
import errno
import threading

import pytest
from structlog.testing import CapturingLogger

from kubus.actors.state.messages import DiskFullRequest
from kubus.actors.state.wal.batch_writer import FAST_SYNC_LIMIT_S, MAX_INLINE_ENTRY_BYTES, REQUIRED_FAST_SYNCS
from kubus.actors.state.wal.damage import NoSpaceError
from kubus.actors.state.wal.disk_full_fault import DiskFullFault
from kubus.actors.state.wal.disk_space import DISK_SPACE_POLL_S, DiskSpaceWaiter
from kubus.actors.state.wal.disk_thread import DiskThread
from kubus.bus.errors import RemoteError
from kubus.bus.record import Empty
from kubus.runtime import environment
from kubus.runtime.injected_faults import MAX_LEASE_S
from tests.actors.state.running_member import Member, in_virtual_time, outcome_of, settle


def test_calls_run_in_order_in_one_other_thread_which_ends_after_them():
    threads = []

    def divide(dividend, divisor):
        threads.append((threading.current_thread(), divisor))
        return dividend / divisor

    async def scenario():
        disk = DiskThread()
        results = [disk.submit(divide, 6, divisor) for divisor in (3, 0, 2)]
        disk.close()
        return await asyncio.wait_for(asyncio.gather(*results, return_exceptions=True), 10)

    first, failed, last = asyncio.run(scenario())
    assert (first, type(failed), last) == (2, ZeroDivisionError, 3)
    thread = threads[0][0]
    assert threads == [(thread, 3), (thread, 0), (thread, 2)]
    thread.join(10)
    assert not thread.is_alive()


@in_virtual_time
async def test_the_thread_is_idle_when_every_result_has_arrived_even_for_a_cancelled_caller():
    disk, done = DiskThread(), []
    assert disk.is_idle
    disk.submit_with_callback(lambda *outcome: done.append((outcome, disk.is_idle)), int, "7")
    disk.submit(int).cancel()
    disk.submit_with_callback(lambda *outcome: done.append((outcome, disk.is_idle)), int, "8")
    await settle()
    assert done == [((7, None), False), ((8, None), True)]


async def with_fast_disk(names="a"):
    member = await Member(names).lead()
    for _ in range(REQUIRED_FAST_SYNCS):
        member.put(b"k")
        await settle()
        await member.acknowledge(*names[1:])
    return member


async def uses_the_thread(member, value=b"v"):
    count = member.disk_thread.call_count
    member.put(b"k", value)
    await settle()
    return member.disk_thread.call_count > count


@pytest.mark.parametrize(
    ("names", "size_bytes", "expected"), [("a", 1, False), ("a", MAX_INLINE_ENTRY_BYTES, True), ("ab", 1, True)]
)
@in_virtual_time
async def test_only_a_single_members_small_writes_are_synced_on_the_event_loop(names, size_bytes, expected):
    member = await with_fast_disk(names)
    for _ in range(2):
        assert await uses_the_thread(member, bytes(size_bytes)) is expected
    assert member.after_power_loss().entries.last_index == member.node.log.last_index


@in_virtual_time
async def test_the_event_loop_does_not_write_while_the_thread_uses_the_files():
    member = await with_fast_disk()
    member.disk_thread.hold()
    defragmenting = member.spawn(member.snapshots.defragment(None, None))
    await settle()
    assert await uses_the_thread(member)
    await member.disk_thread.release()
    await defragmenting


@in_virtual_time
async def test_writes_that_cause_each_other_do_not_nest_on_the_event_loop():
    member = await with_fast_disk()
    count = member.disk_thread.call_count
    member.committer.listeners.append(lambda applied: len(member.store) == 2 and member.put(b"follow-up"))
    await member.put(b"first")
    await settle()
    assert (len(member.store), member.disk_thread.call_count) == (3, count + 1)


@in_virtual_time
async def test_a_slow_sync_is_measured_and_moves_writes_to_the_thread():
    member = await with_fast_disk()
    await asyncio.sleep(10)
    member.disk_thread.hold()
    member.put(b"large", bytes(MAX_INLINE_ENTRY_BYTES))
    member.put(b"small")
    await asyncio.sleep(2 * FAST_SYNC_LIMIT_S)
    await member.disk_thread.release()
    assert await uses_the_thread(member)
    member.disk.fail()
    member.put(b"not counted").cancel()
    await settle()
    value, count = member.metrics.get_sample_value, REQUIRED_FAST_SYNCS + 3
    assert value("state_sync_seconds_sum") == pytest.approx(2 * FAST_SYNC_LIMIT_S, rel=0.01)
    assert (value("state_sync_seconds_count"), value("state_batch_entries_sum")) == (count, count + 1)


@in_virtual_time
async def test_a_write_is_repeated_while_the_disk_is_full_and_the_oldest_reason_is_the_alarm():
    waiter = DiskSpaceWaiter()

    def retrying(purpose, *outcomes):
        rest = list(outcomes)

        async def write():
            if isinstance(outcome := rest.pop(0), Exception):
                raise outcome
            return outcome

        return asyncio.create_task(waiter.retry_while_full(purpose, write))

    assert (await retrying("succeed", "at once"), waiter.alarm) == ("at once", None)
    first = retrying("store x", OSError(errno.ENOSPC, "full"), "stored")
    second = retrying("store y", NoSpaceError("also"), NoSpaceError("still"), OSError(errno.EIO, "broken"))
    await asyncio.sleep(DISK_SPACE_POLL_S / 2)
    assert (waiter.alarm, outcome_of(first)) == (f"cannot store x: [Errno {errno.ENOSPC}] full", "pending")
    await asyncio.sleep(DISK_SPACE_POLL_S)
    assert (waiter.alarm, outcome_of(first)) == ("cannot store y: still", "stored")
    with pytest.raises(OSError, match="broken"):
        await second
    assert waiter.alarm is None


class Handlers(dict):
    register = dict.__setitem__


def disk_full_fault():
    """Return the fault's handler, and a list with one item for each rejection of writes that is in force."""
    rejections, handlers = [], Handlers()
    environment.current().reject_disk_writes = lambda: rejections.append(1) or rejections.clear
    DiskFullFault(CapturingLogger()).register(handlers)
    return lambda for_s: handlers[DiskFullRequest](DiskFullRequest(for_s), None), rejections


@pytest.mark.parametrize("durations_s", [[5], [2, 5], [9, 5], [0, 5], [9, 0, 5], [MAX_LEASE_S, 5]])
@in_virtual_time
async def test_a_simulated_full_disk_ends_as_the_last_request_says(durations_s):
    request, rejections = disk_full_fault()
    for _ in range(2):
        for for_s in durations_s:
            assert (request(for_s), len(rejections)) == (Empty(), int(for_s > 0))
        await asyncio.sleep(4.9)
        assert len(rejections) == 1
        await asyncio.sleep(0.2)
        assert rejections == []


@pytest.mark.parametrize("for_s", [-0.5, MAX_LEASE_S + 1, float("nan")])
@in_virtual_time
async def test_a_simulated_full_disk_of_an_impossible_duration_is_refused(for_s):
    request, rejections = disk_full_fault()
    with pytest.raises(RemoteError) as refused:
        request(for_s)
    assert (refused.value.kind, rejections) == ("invalid", [])
