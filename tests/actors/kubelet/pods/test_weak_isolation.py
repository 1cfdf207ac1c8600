"""The warning for a Pod whose runtime isolates less than it should."""

from unittest.mock import AsyncMock

import pytest

from kubus.actors.kubelet.runtime.runtime import RuntimeFeatures, RuntimeStatus
from tests.actors.kubelet.node.world import World, scenario


@pytest.mark.parametrize(("handler", "warnings"), [("runsc", ["it shares the network"]), ("kata", [])])
def test_only_the_pods_of_a_weak_handler_are_warned_and_the_runtime_is_not_asked_again(tmp_path, handler, warnings):
    async def play(world: World) -> None:
        features = RuntimeFeatures(weak_isolation={"runsc": "it shares the network"})
        world.driver.status = status = AsyncMock(return_value=RuntimeStatus(True, True, features=features))
        world.api.put("runtimeclasses.node.k8s.io", {"metadata": {"name": "sandboxed"}, "handler": handler})
        await world.start()
        await world.settle()
        status.reset_mock()
        world.create(runtimeClassName="sandboxed")
        await world.until(world.ready)
        await world.until(lambda: messages_of(world, "Started"))
        assert messages_of(world, "WeakIsolation") == warnings
        status.assert_not_called()

    scenario(tmp_path, play, started=False)


def messages_of(world: World, reason: str) -> list[str]:
    return [event["message"] for event in world.api.objects["events"].values() if event["reason"] == reason]
