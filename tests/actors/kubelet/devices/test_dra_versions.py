"""The versions of the gRPC service through which the kubelet calls a DRA driver."""

import asyncio

import grpc
import pytest

from kubus.actors.kubelet.devices.dra_drivers import DraDrivers
from kubus.actors.kubelet.plugins.plugin import Plugin
from kubus.actors.kubelet.plugins.proto import dra_pb2
from tests.actors.kubelet.plugins.grpc_server import serving


def plugin(socket, *versions: str) -> Plugin:
    return Plugin(kind="DRAPlugin", name="gpu", endpoint=socket, versions=tuple(f"{one}.DRAPlugin" for one in versions))


@pytest.mark.parametrize(("versions", "called"), [(["v1"], "v1"), (["v1beta1"], "v1beta1"), (["v1beta1", "v1"], "v1")])
def test_driver_is_called_in_its_newest_version(tmp_path, versions, called):
    paths = []

    class AnyMethod(grpc.GenericRpcHandler):
        def service(self, details):
            async def answer(request, context):
                paths.append(details.method)
                return b""

            return grpc.unary_unary_rpc_method_handler(answer)

    async def play():
        drivers = DraDrivers(lambda name: None)
        async with serving(tmp_path / "dra.sock", dra_pb2, {}, AnyMethod()):
            await drivers.register(plugin(tmp_path / "dra.sock", *versions))
            await drivers.call("gpu", "NodePrepareResources", dra_pb2.NodePrepareResourcesRequest())

    asyncio.run(play())
    assert paths == [f"/k8s.io.kubelet.pkg.apis.dra.{called}.DRAPlugin/NodePrepareResources"]
