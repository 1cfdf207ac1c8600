"""Tests for the controller base class: throttling of slow keys, and workers."""

import asyncio

import pytest

from kubus.actors.controller_manager.control_loop.controller import (
    MAX_RECONCILE_TIME_FRACTION,
    MAX_THROTTLE_DELAY_S,
    THROTTLE_THRESHOLD_S,
    Controller,
    throttle_delay_s,
)
from kubus.actors.controller_manager.workloads.replicaset.controller import ReplicaSetController
from kubus.actors.controller_manager.workloads.statefulset.controller import StatefulSetController
from kubus.runtime import environment
from tests.actors.controller_manager.objects import plain, replica_set, stateful_set
from tests.actors.controller_manager.simulation import Simulation


def test_fast_keys_are_not_throttled() -> None:
    assert throttle_delay_s(THROTTLE_THRESHOLD_S, others=100) == 0.0


def test_throttling_limits_cpu_share_for_any_number_of_keys() -> None:
    took_s = 0.004
    for keys in (1, 5, 20):
        pause_s = throttle_delay_s(took_s, others=keys - 1)
        assert keys * took_s / (pause_s + took_s) <= MAX_RECONCILE_TIME_FRACTION


def test_throttle_delay_is_capped() -> None:
    assert throttle_delay_s(3.0, others=50) == MAX_THROTTLE_DELAY_S


@pytest.mark.parametrize(
    ("controller", "resource", "owner", "pause_s"),
    [
        (ReplicaSetController, "replicasets.apps", replica_set("db", 3), 0.003),
        (ReplicaSetController, "replicasets.apps", replica_set("db", 20), 0.015),
        (ReplicaSetController, "replicasets.apps", replica_set("db", 1000), 0.1),
        (StatefulSetController, "statefulsets.apps", stateful_set(1000), 0.003),
        (StatefulSetController, "statefulsets.apps", stateful_set(1000, podManagementPolicy="Parallel"), 0.03),
    ],
)
def test_a_key_pauses_longer_while_it_awaits_more_pods(monkeypatch, controller, resource, owner, pause_s) -> None:
    simulation = Simulation(1, [controller])

    async def decide_for_3_ms(key: str, failure: object) -> list:
        simulation.clock.advance(0.003)
        return []

    async def main() -> float:
        simulation.world.put(resource, plain(owner))
        await simulation.begin()
        (running,) = simulation.controllers
        monkeypatch.setattr(running, "compute_actions", decide_for_3_ms)
        monkeypatch.setattr(environment, "cpu_time", simulation.clock.monotonic)
        return await running._reconcile("default/db")

    assert asyncio.run(main()) == pytest.approx(pause_s)


class Slow(Controller):
    """A controller that blocks on each key until `go_on` is set."""

    workers = 3

    def register_watches(self) -> None:
        self.keys: list[str] = []
        self.go_on = asyncio.Event()

    async def compute_actions(self, key: str, failure: object) -> list:
        self.keys.append(key)
        await self.go_on.wait()
        return []


def test_workers_start_on_demand_up_to_the_limit() -> None:
    async def main() -> tuple[int, int, set[str]]:
        simulation = Simulation(1, [])
        await simulation.begin()
        loop = Slow(simulation.context)
        running = asyncio.ensure_future(loop.run())
        for _ in range(5):
            await asyncio.sleep(0)
        at_rest = len(asyncio.all_tasks())
        for number in range(5):
            loop.queue.add(f"k{number}")
        while len(loop.keys) < loop.workers:
            await asyncio.sleep(0)
        for _ in range(5):
            await asyncio.sleep(0)
        at_once = len(asyncio.all_tasks()) - at_rest + 1
        assert len(loop.keys) == loop.workers
        loop.go_on.set()
        while len(loop.keys) < 5:
            await asyncio.sleep(0)
        running.cancel()
        await asyncio.wait([running])
        return at_once, len(loop.keys), set(loop.keys)

    assert asyncio.run(main()) == (3, 5, {f"k{number}" for number in range(5)})
