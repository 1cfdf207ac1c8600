"""Tests for the health of DRA and device plugin devices in the status of a Pod."""

import asyncio
import contextlib
import dataclasses
from pathlib import Path

import grpc
import pytest
import structlog

from kubus.actors.kubelet.devices.dra_drivers import DRA_SERVICES, DraDrivers
from kubus.actors.kubelet.devices.dra_health import HEALTH_SERVICES, DraHealth, Health
from kubus.actors.kubelet.devices.node_devices import NodeDevices
from kubus.actors.kubelet.plugins.proto import dra_health_pb2 as messages
from kubus.actors.kubelet.plugins.proto import dra_pb2
from kubus.runtime.clock import ManualClock
from tests.actors.kubelet.devices import claim_node, plugin_node
from tests.actors.kubelet.devices.device_plugin import RESOURCE, DevicePlugin, running
from tests.actors.kubelet.plugins.grpc_server import serving
from tests.support.polling import until

LOG = structlog.get_logger()


def spawn(work, name):
    return asyncio.create_task(work, name=name)


def report(device: str, health: str, **fields) -> messages.DeviceHealth:
    return messages.DeviceHealth(device={"pool_name": "n", "device_name": device}, health=health, **fields)


def health_service(name: str, reports: asyncio.Queue) -> grpc.GenericRpcHandler:
    async def stream(request, context):
        while (device := await reports.get()) is not None:
            yield messages.NodeWatchResourcesResponse(devices=[device]).SerializeToString()

    handler = grpc.unary_stream_rpc_method_handler(stream)
    return grpc.method_handlers_generic_handler(name, {"NodeWatchResources": handler})


@pytest.mark.parametrize("service", HEALTH_SERVICES)
def test_container_status_follows_the_health_of_its_devices(tmp_path: Path, service: str):
    pod = plugin_node.pod("a", 1, 0)
    pod["spec"]["resourceClaims"] = [{"name": "g", "resourceClaimName": "gpu"}]
    pod["spec"]["containers"][0]["resources"]["claims"] = [{"name": "g", "request": "gpu"}]

    def expected(dongle: str, **gpu: str):
        claimed = {"name": "claim:g/gpu", "resources": [{"resourceID": "e.com/gpu=0", **gpu}]}
        return {"c0": [{"name": RESOURCE, "resources": [{"resourceID": "a", "health": dongle}]}, claimed]}

    async def scenario() -> None:
        dra, node, plugin = claim_node.Node(tmp_path), plugin_node.Node(tmp_path), DevicePlugin("a")
        reports, statuses = asyncio.Queue(), []
        health = DraHealth(dra.drivers, lambda: statuses.append(devices.health(pod)), spawn, ManualClock(), LOG)
        devices = NodeDevices(dra.claims, node.devices, health)
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(node.end)
            await node.answers()
            await stack.enter_async_context(running(node.places.device_plugins, plugin))
            methods, streams = {"NodePrepareResources": dra.prepare}, health_service(service, reports)
            await stack.enter_async_context(serving(dra.plugin.endpoint, dra_pb2, methods, streams))
            await dra.drivers.register(dataclasses.replace(dra.plugin, versions=(DRA_SERVICES[0], service)))
            await node.has(1, 1)
            await devices.prepare(pod)
            assert devices.health(pod) == expected("Healthy", health="Unknown")

            plugin.is_now(a=False)
            await node.has(1, 0)
            health.watch(claim_node.NAME)
            for device in (*[report("0", "HEALTHY")] * 2, report("0", "UNHEALTHY", message="hot"), None):
                reports.put_nowait(device)
            await until(lambda: len(statuses) >= 3)
        assert statuses == [
            expected("Unhealthy", health="Healthy"),
            expected("Unhealthy", health="Unhealthy", message="hot"),
            expected("Unhealthy", health="Unknown"),
        ]

    asyncio.run(scenario())


def test_a_report_expires_after_its_timeout():
    clock = ManualClock()
    health = DraHealth(DraDrivers(lambda name: None), lambda: None, spawn, clock, LOG)
    lasting = report("1", "UNHEALTHY", health_check_timeout_seconds=60, message="x" * 2000)
    health.record("d", [report("0", "HEALTHY", health_check_timeout_seconds=-1), lasting])
    for elapsed_s, status in ((29, "Healthy"), (2, "Unknown")):
        clock.advance(elapsed_s)
        health.record("d", ())
        assert health.of_device("d", "n", "0") == Health(status)
    assert health.of_device("d", "n", "1") == Health("Unhealthy", "x" * 1021 + "...")
