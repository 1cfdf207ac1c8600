"""Tests for the PodResources API, with a real gRPC device plugin and DRA driver."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from kubus.actors.kubelet.devices.pod_resources import RATE_LIMIT_BURST, PodResources
from kubus.actors.kubelet.plugins.connection import PluginConnection
from kubus.actors.kubelet.plugins.plugin import PluginCallError
from kubus.actors.kubelet.plugins.proto import dra_pb2
from kubus.actors.kubelet.plugins.proto import pod_resources_pb2 as messages
from kubus.runtime.clock import ManualClock
from tests.actors.kubelet.devices import claim_node as claims
from tests.actors.kubelet.devices import plugin_node as plugins
from tests.actors.kubelet.devices.device_plugin import RESOURCE, DevicePlugin, running
from tests.actors.kubelet.plugins.grpc_server import serving

Object = dict[str, Any]


class Node:
    """A node with a device plugin, a DRA driver and a PodResources client."""

    def __init__(self, folder: Path) -> None:
        self.of_plugins, self.of_drivers = plugins.Node(folder), claims.Node(folder)
        self.clock, self.pods = ManualClock(), dict[str, Object]()
        admitted, find = lambda: list(self.pods.values()), self.pods.get
        self.resources = PodResources(
            self.of_plugins.places.pod_resources, self.of_plugins.plugins, self.of_plugins.devices,
            self.of_drivers.claims, admitted, find, self.clock,
        )  # fmt: skip

    async def begin(self, pod: Object) -> None:
        await self.of_plugins.devices.prepare(pod)
        await self.of_drivers.claims.prepare(pod)
        self.pods[f"default/{pod['metadata']['name']}"] = pod

    async def send_request(self, method: str, request: Any) -> Any:
        return await self.monitor.call(method, request, 10)

    async def of(self, name: str) -> Any:
        request = messages.GetPodResourcesRequest(pod_namespace="default", pod_name=name)
        return (await self.send_request("Get", request)).pod_resources

    @asynccontextmanager
    async def serving(self, plugin: DevicePlugin) -> AsyncIterator[None]:
        answers = {"NodePrepareResources": self.of_drivers.prepare, "NodeUnprepareResources": self.of_drivers.unprepare}
        places, work = self.of_plugins.places, asyncio.create_task(self.resources.run())
        try:
            await self.of_plugins.answers()
            async with serving(self.of_drivers.plugin.endpoint, dra_pb2, answers):
                await self.of_drivers.drivers.register(self.of_drivers.plugin)
                async with running(places.device_plugins, plugin):
                    async with asyncio.timeout(20):
                        while not (places.pod_resources / "kubelet.sock").exists():
                            await asyncio.sleep(0.005)
                    async with PluginConnection(places.pod_resources / "kubelet.sock", messages) as self.monitor:
                        yield
        finally:
            work.cancel()
            await asyncio.wait([work])
            await self.of_plugins.end()


def devices(found: Any) -> list[tuple[str, list[str], list[int]]]:
    return [(one.resource_name, list(one.device_ids), [node.ID for node in one.topology.nodes]) for one in found]


def test_pod_resources_api_lists_devices_by_container(tmp_path: Path) -> None:
    async def scenario() -> None:
        node, plugin = Node(tmp_path), DevicePlugin("a", "b", "c", "d")
        plugin.near = {"a": [0], "b": [0, 1]}
        async with node.serving(plugin):
            await node.of_plugins.has(4, 4)
            pod = plugins.pod("a", 2, 0, init=(1, 1))
            pod["spec"]["initContainers"][1]["restartPolicy"] = "Always"
            pod["spec"]["resourceClaims"] = [{"name": "g", "resourceClaimName": "gpu"}]
            pod["spec"]["containers"][1]["resources"]["claims"] = [{"name": "g", "request": "gpu"}]
            await node.begin(pod)
            await node.begin(plugins.pod("without"))

            first, second = (await node.send_request("List", messages.ListPodResourcesRequest())).pod_resources
            assert (second.namespace, second.name, list(second.containers)) == ("default", "without", [])
            assert await node.of("a") == first
            sidecar, has, claims_one = first.containers
            assert (sidecar.name, devices(sidecar.devices)) == ("i1", [(RESOURCE, ["a"], [0])])
            near_two = [(RESOURCE, ["b"], [0]), (RESOURCE, ["b"], [1])]
            assert (has.name, devices(has.devices)) == ("c0", [*near_two, (RESOURCE, ["c"], [])])
            assert (claims_one.name, devices(claims_one.devices)) == ("c1", [])
            (claim,) = claims_one.dynamic_resources
            assert (claim.claim_namespace, claim.claim_name) == ("default", "gpu")
            assert [
                (one.driver_name, one.pool_name, one.device_name, [cdi.name for cdi in one.cdi_devices])
                for one in claim.claim_resources
            ] == [
                (claims.NAME, "n", "0", ["e.com/gpu=0"]),
                (claims.NAME, "n", "1", ["e.com/gpu=0", "e.com/net=1"]),
            ]

    asyncio.run(scenario())


def test_allocatable_resources_include_allocated_devices(tmp_path: Path) -> None:
    async def scenario() -> None:
        node, plugin = Node(tmp_path), DevicePlugin("a", "b", "c")
        async with node.serving(plugin):
            await node.of_plugins.has(3, 3)
            await node.of_plugins.devices.prepare(plugins.pod("has", 1))
            plugin.is_now(b=False)
            await node.of_plugins.has(3, 2)
            found = await node.send_request("GetAllocatableResources", messages.AllocatableResourcesRequest())
            assert devices(found.devices) == [(RESOURCE, ["a"], []), (RESOURCE, ["c"], [])]

    asyncio.run(scenario())


def test_unknown_pod_and_exceeded_rate_limit_return_errors(tmp_path: Path) -> None:
    async def scenario() -> None:
        node = Node(tmp_path)
        async with node.serving(DevicePlugin("a")):
            for _ in range(RATE_LIMIT_BURST):
                with pytest.raises(
                    PluginCallError, match="code = Unknown desc = pod gone in namespace default not found"
                ):
                    await node.of("gone")
            with pytest.raises(PluginCallError, match="code = ResourceExhausted desc = rejected by rate limit"):
                await node.of("gone")
            node.clock.advance(0.02)
            assert not (await node.send_request("List", messages.ListPodResourcesRequest())).pod_resources

    asyncio.run(scenario())
