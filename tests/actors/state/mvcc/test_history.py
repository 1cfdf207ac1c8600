"""Three state actors under load while leaders are killed and stopped: the recorded history is linearizable."""

import asyncio

import pytest

from tests.actors.state.state_group import StateGroup
from tests.actors.state.workload import Workload
from tests.support.consistency import check_registers, check_revisions, check_watch

BETWEEN_S = 0.7  # faults, so that some of the work is done in peace,
WRITES_BETWEEN = 100  # however slow the machine is
STOPPED_S = 1.2  # longer than an election takes


async def kill(group, leader):
    await asyncio.to_thread(leader.kill)
    await asyncio.sleep(0.3)
    await asyncio.to_thread(leader.start)


async def stop(group, leader):
    leader.pause()
    await asyncio.sleep(STOPPED_S)
    leader.resume()


async def peace(workload):
    enough = len(workload.recorded.written) + WRITES_BETWEEN
    await asyncio.sleep(BETWEEN_S)
    async with asyncio.timeout(60):
        while len(workload.recorded.written) < enough:
            await asyncio.sleep(0.01)


async def trouble(group, fault, times, workload):
    try:
        for _ in range(times):
            await peace(workload)
            leader = await asyncio.to_thread(group.wait_for_leader)
            await fault(group, leader)
        await peace(workload)
    finally:
        workload.over.set()


def judge(recorded, last):
    violations = check_registers(recorded.operations)
    violations += check_revisions(recorded.revisions)
    for seen in recorded.seen:
        violations += check_watch(seen, recorded.written, 2, last)
    assert violations == []


@pytest.mark.processes
@pytest.mark.parametrize(("fault", "times"), [(kill, 4), (stop, 3)])
def test_acknowledged_writes_are_never_lost_or_reordered(tmp_path, fault, times):
    group = StateGroup(tmp_path, snapshot_every_bytes=100_000, segment_bytes=65_536).start()

    async def scenario():
        workload = Workload(group.endpoints, seed=1)
        last, _ = await asyncio.gather(workload.run(), trouble(group, fault, times, workload))
        return workload.recorded, last

    try:
        recorded, last = asyncio.run(scenario())
    finally:
        group.stop()
    assert len(recorded.written) > WRITES_BETWEEN * times
    judge(recorded, last)
    print(f"{len(recorded.operations)} operations, longest without a write {recorded.longest_gap_s * 1000:.0f} ms")
