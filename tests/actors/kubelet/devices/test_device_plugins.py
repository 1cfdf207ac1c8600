"""Tests for device plugin registration and device allocation."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from kubus.actors.kubelet.devices.device_plugins import DevicePlugins
from kubus.actors.kubelet.devices.plugin_devices import PluginDevices
from kubus.actors.kubelet.devices.pod_claims import DevicePreparationError
from kubus.actors.kubelet.plugins.plugin import PluginCallError
from tests.actors.kubelet.devices.device_plugin import RESOURCE, DevicePlugin, call, running
from tests.actors.kubelet.devices.plugin_node import Node, Object, pod


async def dongles(node: Node, of: Object, container: str = "c0") -> str:
    return dict((await node.devices.for_container(of, container)).env).get("DONGLES", "")


def run(folder: Path, scenario: Callable[[Node], Awaitable[None]]) -> None:
    async def main() -> None:
        node = Node(folder)
        await node.answers()
        try:
            await scenario(node)
        finally:
            await node.end()

    asyncio.run(main())


def test_containers_hold_exclusive_devices_until_the_pod_terminates(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        plugin = DevicePlugin("a", "b", "c", pre_start_required=True)
        async with running(node.places.device_plugins, plugin):
            await node.has(3, 3)
            first, second = pod("first", 1, 1, init=(2, 1)), pod("second", 2)
            await node.devices.prepare(first)
            assert [await dongles(node, first, name) for name in ("i0", "i1", "c0", "c1")] == ["a,b", "a", "a", "b"]
            assert plugin.started == ["a", "b", "a", "a", "b"]
            with pytest.raises(DevicePreparationError, match=f"unavailable for {RESOURCE}. Requested: 2, Available: 1"):
                await node.devices.prepare(second)
            # simulates a kubelet restart
            node.devices = PluginDevices(node.places.device_plugin_checkpoint_dir, node.plugins)
            assert set(node.devices.pod_uids_with_devices()) == {"uid-first"} and await dongles(node, first) == "a"
            node.devices.release("uid-first")
            plugin.is_now(a=False)
            await node.has(3, 2)
            await asyncio.gather(node.devices.prepare(second), node.devices.prepare(second))
            assert await dongles(node, second) == "b,c"
        await node.has(3, 0)  # devices of a disconnected plugin are not allocatable
        assert DevicePlugins(node.places, str, node._spawn, None).capacity_and_allocatable() == {RESOURCE: ("0", "0")}  # type: ignore[arg-type]

    run(tmp_path, scenario)


def test_allocation_follows_the_plugins_preference(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        async with running(
            node.places.device_plugins, DevicePlugin("a", "b", "c", get_preferred_allocation_available=True)
        ):
            await node.has(3, 3)
            await node.devices.prepare(pod("p", 1, init=(2,)))
            assert await dongles(node, pod("p", 1), "i0") == "b,c"
            assert await dongles(node, pod("p", 1)) == "b"

    run(tmp_path, scenario)


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"resource_name": RESOURCE, "version": "v1"}, 'requested API version, "v1", is not supported'),
        ({"resource_name": "dongle"}, 'the ResourceName "dongle" is invalid'),
        ({"resource_name": RESOURCE, "endpoint": "../x.sock"}, "must be a socket name"),
    ],
)
def test_invalid_plugin_registration_is_rejected(tmp_path: Path, fields: Object, expected: str) -> None:
    async def scenario(node: Node) -> None:
        with pytest.raises(PluginCallError, match=expected):
            await call(node.places.device_plugins, **fields)

    run(tmp_path, scenario)
