"""A node with a DRA driver, and Pods with ResourceClaims."""

from pathlib import Path
from typing import Any

from kubus.actors.kubelet.devices.dra_drivers import DRA_SERVICES, DraDrivers
from kubus.actors.kubelet.devices.pod_claims import PodClaims
from kubus.actors.kubelet.plugins.plugin import DRA, Plugin
from kubus.actors.kubelet.plugins.proto import dra_pb2
from kubus.api.errors import not_found

Object = dict[str, Any]
NAME = "gpu.example.com"


class Node:
    """A node's claim manager with a recording driver. `restart` simulates a kubelet restart."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.prepared: list[str] = []
        self.fault = self.share_id = ""
        self.stored: dict[str, Object] = {"gpu": claim("gpu", "a", "b")}
        self.plugin = Plugin(DRA, NAME, folder / "dra.sock", DRA_SERVICES[:1])
        self.restart()

    def restart(self) -> None:
        self.drivers = DraDrivers(lambda name: None)
        self.claims = PodClaims(self._folder / "claims", self.drivers, self._get)

    async def _get(self, resource, name: str, namespace: str) -> Object:
        if name not in self.stored:
            raise not_found(resource.name, name)
        return self.stored[name]

    def prepare(self, request: Any) -> Any:
        answer = dra_pb2.NodePrepareResourcesResponse()
        for one in request.claims:
            self.prepared.append(one.name)
            made = answer.claims[one.uid]
            made.error = self.fault
            made.devices.add(request_names=["gpu/big"], pool_name="n", device_name="0", cdi_device_ids=["e.com/gpu=0"])
            made.devices.add(pool_name="n", device_name="1", cdi_device_ids=["e.com/gpu=0", "e.com/net=1"])
            if self.share_id:
                made.devices[0].share_id = self.share_id
        return answer

    def unprepare(self, request: Any) -> Any:
        answer = dra_pb2.NodeUnprepareResourcesResponse()
        for one in request.claims:
            self.prepared.remove(one.name)
            answer.claims[one.uid].error = self.fault
        return answer


def claim(name: str, *users: str, **metadata: Any) -> Object:
    reserved = [{"resource": "pods", "name": user, "uid": f"uid-{user}"} for user in users]
    allocation = {"devices": {"results": [{"request": "gpu", "driver": NAME, "pool": "n", "device": "0"}]}}
    metadata = {"name": name, "namespace": "default", "uid": f"uid-{name}", **metadata}
    return {"metadata": metadata, "status": {"allocation": allocation, "reservedFor": reserved}}
