"""Tasks that become ready together resume a few at a time."""

import asyncio

from kubus.runtime.task_throttle import TASKS_PER_ITERATION, TaskThrottle


def test_tasks_proceed_in_order_a_few_per_iteration():
    async def scenario():
        turns, been, rounds = TaskThrottle(), [], []

        async def one(number):
            await turns.acquire()
            been.append(number)

        crowd = [asyncio.ensure_future(one(number)) for number in range(3 * TASKS_PER_ITERATION)]
        while len(been) < len(crowd):
            before = len(been)
            await asyncio.sleep(0)
            rounds.append(len(been) - before)
        assert been == list(range(len(crowd)))
        assert max(rounds) == TASKS_PER_ITERATION

    asyncio.run(scenario())


def test_single_task_does_not_wait():
    async def scenario():
        turns = TaskThrottle()
        for _ in range(3):
            turn = turns.acquire()
            try:
                turn.send(None)
            except StopIteration:
                await asyncio.sleep(0)
            else:
                raise AssertionError("it waits")

    asyncio.run(scenario())


def test_cancelled_task_does_not_use_a_slot():
    async def scenario():
        turns = TaskThrottle()
        crowd = [asyncio.ensure_future(turns.acquire()) for _ in range(4 * TASKS_PER_ITERATION)]
        await asyncio.sleep(0)
        for task in crowd[TASKS_PER_ITERATION : 3 * TASKS_PER_ITERATION]:
            task.cancel()
        async with asyncio.timeout(20):
            await asyncio.wait(crowd)
        assert [task.cancelled() for task in crowd].count(False) == 2 * TASKS_PER_ITERATION
        async with asyncio.timeout(20):
            await turns.acquire()

    asyncio.run(scenario())


def test_a_heavy_task_has_an_iteration_to_itself():
    async def scenario():
        turns = TaskThrottle()
        pending = {asyncio.ensure_future(turns.acquire(TASKS_PER_ITERATION)) for _ in range(5)}
        while pending:
            await asyncio.sleep(0)
            admitted = {task for task in pending if task.done()}
            assert len(admitted) <= 1
            pending -= admitted

    asyncio.run(scenario())
