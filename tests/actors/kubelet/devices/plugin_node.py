"""A node with device plugins, and Pods that request their devices."""

import asyncio
from pathlib import Path
from typing import Any

import structlog

from kubus.actors.kubelet.devices.device_plugins import DevicePlugins
from kubus.actors.kubelet.devices.plugin_devices import PluginDevices
from kubus.actors.kubelet.node.paths import KubeletPaths
from tests.actors.kubelet.devices.device_plugin import RESOURCE

Object = dict[str, Any]


class Node:
    def __init__(self, folder: Path) -> None:
        self.places = KubeletPaths(folder)
        self._changed = asyncio.Event()
        self._tasks: list[asyncio.Task[Any]] = []
        self.plugins = DevicePlugins(self.places, self._changed.set, self._spawn, structlog.get_logger())
        self.devices = PluginDevices(self.places.device_plugin_checkpoint_dir, self.plugins)
        self._spawn(self.plugins.run(), "plugins")

    def _spawn(self, work: Any, name: str) -> asyncio.Task[Any]:
        self._tasks.append(asyncio.create_task(work, name=name))
        return self._tasks[-1]

    async def has(self, capacity: int, allocatable: int) -> None:
        async with asyncio.timeout(20):
            while self.plugins.capacity_and_allocatable().get(RESOURCE) != (str(capacity), str(allocatable)):
                await self._changed.wait()
                self._changed.clear()

    async def answers(self) -> None:
        async with asyncio.timeout(20):
            while not (self.places.device_plugins / "kubelet.sock").exists():
                await asyncio.sleep(0.005)

    async def end(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.wait(self._tasks)


def pod(name: str, *counts: int, init: tuple[int, ...] = ()) -> Object:
    def container(name: str, count: int) -> Object:
        return {"name": name, "resources": {"limits": {RESOURCE: str(count), "example.com/other": "1"}}}

    spec = {
        "initContainers": [container(f"i{i}", count) for i, count in enumerate(init)],
        "containers": [container(f"c{i}", count) for i, count in enumerate(counts)],
    }
    return {"metadata": {"name": name, "namespace": "default", "uid": f"uid-{name}"}, "spec": spec}
