"""The simulations' own time."""

import asyncio

from tests.simulated.faults.virtual_time import VirtualClock, run


def test_waiting_for_a_wall_time_terminates() -> None:
    """A task that is woken just before the deadline waits again for the remaining time."""

    async def wait_until(wall_s: float, clock: VirtualClock) -> int:
        loop, looks = asyncio.get_running_loop(), 0
        while (left_s := wall_s - clock.wall()) > 0 and looks < 100:
            woken = asyncio.Event()
            loop.call_later(left_s, woken.set)
            for _ in range(3):
                await asyncio.sleep(0)
            await woken.wait()
            looks += 1
        return looks

    async def main() -> int:
        loop = asyncio.get_running_loop()
        clock = VirtualClock(loop)
        due_s = clock.wall() + 10
        for early_ns in range(0, 2000, 50):
            loop.call_later(10 - early_ns / 1e9, int)
        return await wait_until(due_s, clock)

    assert run(main()) <= 3
