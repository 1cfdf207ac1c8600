"""An in-process fake device plugin that records the calls it receives."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import grpc

from kubus.actors.kubelet.plugins.connection import PluginConnection
from kubus.actors.kubelet.plugins.proto import device_plugin_pb2 as messages

RESOURCE = "example.com/dongle"


class DevicePlugin:
    def __init__(self, *devices: str, **options: bool):
        self.options = messages.DevicePluginOptions(**options)
        self.started: list[str] = []
        self.near: dict[str, list[int]] = {}  # NUMA nodes of devices
        self._health = dict.fromkeys(devices, True)
        self._changed = asyncio.Event()

    def is_now(self, **health: bool) -> None:
        self._health |= health
        self._changed.set()

    async def _list(self, request: Any, context: Any) -> AsyncIterator[Any]:
        while True:
            self._changed.clear()
            words = {True: "Healthy", False: "Unhealthy"}
            answer = messages.ListAndWatchResponse()
            for name, one in self._health.items():
                nodes = [messages.NUMANode(ID=node) for node in self.near.get(name, ())]
                answer.devices.add(ID=name, health=words[one], topology=messages.TopologyInfo(nodes=nodes))
            yield answer
            await self._changed.wait()

    async def _allocate(self, request: Any, context: Any) -> Any:
        answer = messages.AllocateResponse()
        for one in request.container_requests:
            given = answer.container_responses.add(envs={"DONGLES": ",".join(one.devices_ids)})
            given.devices.add(container_path="/dev/dongle", host_path="/dev/null", permissions="rw")
        return answer

    async def _prefer(self, request: Any, context: Any) -> Any:
        """Prefer the last available devices."""
        answer = messages.PreferredAllocationResponse()
        for one in request.container_requests:
            answer.container_responses.add(deviceIDs=sorted(one.available_deviceIDs)[-one.allocation_size :])
        return answer

    async def _start(self, request: Any, context: Any) -> Any:
        self.started += request.devices_ids
        return messages.PreStartContainerResponse()

    async def _options(self, request: Any, context: Any) -> Any:
        return self.options

    def handler(self) -> grpc.GenericRpcHandler:
        answers = {
            "GetDevicePluginOptions": (self._options, messages.Empty),
            "Allocate": (self._allocate, messages.AllocateRequest),
            "GetPreferredAllocation": (self._prefer, messages.PreferredAllocationRequest),
            "PreStartContainer": (self._start, messages.PreStartContainerRequest),
        }
        methods = {
            name: grpc.unary_unary_rpc_method_handler(answer, kind.FromString, lambda found: found.SerializeToString())
            for name, (answer, kind) in answers.items()
        }
        methods["ListAndWatch"] = grpc.unary_stream_rpc_method_handler(
            self._list, messages.Empty.FromString, lambda found: found.SerializeToString()
        )
        return grpc.method_handlers_generic_handler("v1beta1.DevicePlugin", methods)


@asynccontextmanager
async def running(folder: Path, plugin: DevicePlugin, resource: str = RESOURCE) -> AsyncIterator[None]:
    """Serve a plugin in the kubelet's device-plugins directory, and register it through the kubelet's socket."""
    server = grpc.aio.server()
    server.add_generic_rpc_handlers((plugin.handler(),))
    server.add_insecure_port(f"unix://{folder / 'dongle.sock'}")
    await server.start()
    try:
        await call(folder, resource_name=resource)
        yield
    finally:
        await server.stop(None)


async def call(folder: Path, **fields: Any) -> None:
    request = messages.RegisterRequest(**{"version": "v1beta1", "endpoint": "dongle.sock", **fields})
    async with PluginConnection(folder / "kubelet.sock", messages) as kubelet:
        await kubelet.call("Register", request, 10)
