"""Tests for controllers that start on demand."""

import asyncio

from kubus.actors.controller_manager.control_loop.on_demand import (
    ControllerStartTrigger,
    load_controller_class,
    wait_for_start_trigger,
)
from kubus.actors.controller_manager.controllers import ON_DEMAND_CONTROLLERS
from tests.actors.controller_manager.simulation import Simulation

SIGNS = (ControllerStartTrigger("pods", lambda pod: bool(pod["spec"].get("resourceClaims"))),)


def pod(name: str, **spec: object) -> dict:
    return {
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"containers": [{"name": "c", "image": "c:1"}], **spec},
    }


def test_controller_starts_on_first_object_and_sees_existing_objects():
    simulation = Simulation(1, [])

    async def run() -> list[str]:
        await simulation.begin()
        waiting = asyncio.ensure_future(wait_for_start_trigger(SIGNS, simulation.caches))
        await asyncio.sleep(0)
        pods = simulation.caches.found["pods"]
        simulation.world.put("pods", pod("plain"))
        pods.learn()
        await asyncio.sleep(0)
        assert not waiting.done()
        simulation.world.put("pods", pod("train", resourceClaims=[{"name": "gpu", "resourceClaimName": "gpu"}]))
        pods.learn()
        await waiting
        await wait_for_start_trigger(SIGNS, simulation.caches)  # a later term finds it there
        simulation.classes = [load_controller_class(ON_DEMAND_CONTROLLERS[0].target)]
        found = simulation.classes[0](simulation.context)
        return [await found.queue.get() for _ in range(len(found.queue))]

    assert asyncio.run(run()) == ["pod default/train", "claim default/gpu"]
