"""Simulated processes behave as OS processes do, and share nothing but time."""

import asyncio
import gc
import signal

import pytest

from kubus.runtime import background, cluster_time, environment, failpoint
from kubus.simulation.world.process import EPOCH_S, SimulatedProcess, World


@pytest.fixture
def world():
    world = World(seed=1)
    yield world
    world.close()


@pytest.fixture
def process(world):
    return SimulatedProcess(world, "a", "host")


def advance(world, seconds):
    world.run_until(lambda: False, seconds)


async def tick(ticks):
    try:
        while True:
            await asyncio.sleep(1)
            ticks.append(round(environment.monotonic(), 1))
    finally:
        ticks.append("cleanup")


def test_a_paused_process_handles_its_overdue_timer_when_it_resumes(world, process):
    ticks, other_ticks = [], []
    process.spawn(tick(ticks))
    SimulatedProcess(world, "b", "host").spawn(tick(other_ticks))
    advance(world, 1.5)
    process.send_signal(signal.SIGSTOP)
    advance(world, 2)
    process.send_signal(signal.SIGCONT)
    advance(world, 1.2)
    assert (ticks, other_ticks) == ([1, 3.5, 4.5], [1, 2, 3, 4])


@pytest.mark.usefixtures("little_garbage")
def test_a_killed_process_runs_no_cleanup(world, process):
    ticks = []
    process.spawn(tick(ticks))
    advance(world, 1.5)
    process.send_signal(signal.SIGKILL)
    process.send_signal(signal.SIGCONT)
    gc.collect()
    advance(world, 5)
    assert (ticks, process.exit_status) == ([1], -signal.SIGKILL)


def test_a_failpoint_ends_only_the_process_that_armed_it(world, process):
    survivors, other = [], SimulatedProcess(world, "b", "host")

    async def pass_failpoint():
        failpoint.trigger_if_armed("point")
        survivors.append(environment.current())

    process.call_soon(failpoint.arm, "point", "crash")
    process.spawn(pass_failpoint())
    other.spawn(pass_failpoint())
    advance(world, 1)
    assert (survivors, process.exit_status, other.exit_status) == ([other], -signal.SIGKILL, None)


def test_time_offsets_belong_to_a_process_and_skew_to_a_host(world, process):
    neighbor, remote = SimulatedProcess(world, "b", "host"), SimulatedProcess(world, "c", "remote")
    world.clock_skews_s["host"] = 7
    process.context.run(lambda: cluster_time.of_process().raise_offset(100))
    assert [reader.context.run(cluster_time.wall) - EPOCH_S for reader in (process, neighbor, remote)] == [107, 7, 0]
    assert environment.current() is environment.OPERATING_SYSTEM


def test_a_worker_thread_keeps_the_order_and_the_thread_pool_does_not(world, process):
    by_worker, by_pool = [], []

    async def submit():
        queue_call = process.start_worker("disk")
        for number in range(20):
            queue_call(lambda number=number: by_worker.append(number))
        await asyncio.gather(*(asyncio.to_thread(by_pool.append, number) for number in range(20)))

    process.spawn(submit())
    advance(world, 1)
    assert by_worker == sorted(by_pool) == list(range(20)) != by_pool


def test_time_passes_while_a_task_never_blocks(world, process):
    async def spin():
        while environment.monotonic() < 0.01:
            await asyncio.sleep(0)

    task = process.spawn(spin())
    advance(world, 1)
    assert task.done()


def test_a_dropped_generator_is_closed_in_its_process(world, process):
    closed_in = []

    async def items():
        try:
            yield 1
        finally:
            await asyncio.sleep(0.1)
            closed_in.append(environment.current())

    async def read_first():
        await anext(items())

    process.spawn(read_first())
    advance(world, 1)
    assert closed_in == [process]


def test_a_failed_background_task_is_raised_to_the_caller(world, process):
    async def fail():
        raise KeyError("lost")

    process.call_soon(background.spawn, fail(), "failing")
    with pytest.raises(KeyError, match="lost"):
        advance(world, 1)


def test_no_real_socket_is_reachable(world, process, tmp_path):
    task = process.spawn(asyncio.open_unix_connection(tmp_path / "socket"))
    advance(world, 1)
    assert "only the message bus" in str(task.exception())
