"""Under lost responses, delays and crashes, a device belongs to one claim at a time and every Pod is scheduled."""

import asyncio

import pytest

from kubus.actors.scheduler.claims import device_binding
from tests.simulated.faults.device_world import DeviceWorld
from tests.simulated.faults.seeded_runs import seeds

STEPS = 400
SEEDS_A_TEST = 10


@pytest.mark.parametrize("first", seeds("0:30", SEEDS_A_TEST))
def test_no_device_is_allocated_twice(first: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(device_binding, "RETRY_DELAY_S", 0)
    crashes = 0
    for seed in range(first, first + SEEDS_A_TEST):
        world = DeviceWorld(seed)
        try:
            asyncio.run(world.live(STEPS))
        except AssertionError as error:
            raise AssertionError(f"seed {seed}: {error}") from error
        crashes += world.crashes
    assert crashes
