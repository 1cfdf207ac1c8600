"""Fake CSI drivers whose volumes are directories.

`FolderDriver` needs no root, because it gives Pods a plain directory. `MountingDriver` makes real mounts, and runs as a
separate process: `python -m tests.actors.kubelet.volumes.csi.csi_driver NODE DISK`.
"""

import asyncio
import contextlib
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator, Iterable
from pathlib import Path
from typing import Any

import grpc

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.plugins.proto import csi_pb2 as csi
from kubus.actors.kubelet.plugins.proto import registration_pb2 as registration
from kubus.runtime.system import deletion
from tests.actors.kubelet.plugins.grpc_server import Refusal, serving

NAME = "disk.example.com"
Able = csi.NodeServiceCapability.RPC


class FolderDriver:
    def __init__(self, places: KubeletPaths, able: Iterable[int] = (Able.STAGE_UNSTAGE_VOLUME, Able.EXPAND_VOLUME)):
        self.places, self.able = places, tuple(able)
        self.calls: list[tuple[str, Any]] = []  # method, request
        self.refuses: dict[str, grpc.StatusCode] = {}  # by method
        self.refused_volume = ""  # limits the refusals to one volume ID
        self.limit = 16
        self.socket = places.plugins / NAME / "csi.sock"

    def called_methods(self, *methods: str) -> list[str]:
        """Return the methods that were called, except read-only queries."""
        return [name for name, _ in self.calls if (name in methods if methods else "Get" not in name)]

    def last(self, method: str) -> Any:
        return [request for name, request in self.calls if name == method][-1]

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Serve the CSI socket without registering."""
        answers = {method.name: self._answer(method.name) for method in csi.DESCRIPTOR.services_by_name["Node"].methods}
        async with serving(self.socket, csi, answers):
            yield

    @contextlib.asynccontextmanager
    async def registered(self) -> AsyncIterator[None]:
        """Serve the CSI socket and register with the node's kubelet."""
        info = registration.PluginInfo(
            type="CSIPlugin", name=NAME, endpoint=str(self.socket), supported_versions=["1.0.0"]
        )
        answers = {
            "GetInfo": lambda request: info,
            "NotifyRegistrationStatus": lambda request: registration.RegistrationStatusResponse(),
        }
        async with self.running(), serving(self.places.plugins_registry / f"{NAME}-reg.sock", registration, answers):
            yield

    def _answer(self, method: str) -> Any:
        def answered(request: Any) -> Any:
            self.calls.append((method, request))
            if method in self.refuses and (not self.refused_volume or request.volume_id == self.refused_volume):
                raise Refusal(self.refuses[method], "no such luck")
            return getattr(self, method)(request)

        return answered

    def NodeGetCapabilities(self, request: Any) -> Any:
        able = [csi.NodeServiceCapability(rpc=Able(type=each)) for each in self.able]
        return csi.NodeGetCapabilitiesResponse(capabilities=able)

    def NodeGetInfo(self, request: Any) -> Any:
        topology = csi.Topology(segments={"example.com/rack": "7"})
        return csi.NodeGetInfoResponse(node_id="node-7", max_volumes_per_node=self.limit, accessible_topology=topology)

    def NodeStageVolume(self, request: Any) -> Any:
        assert Path(request.staging_target_path).is_dir()
        return csi.NodeStageVolumeResponse()

    def NodeUnstageVolume(self, request: Any) -> Any:
        return csi.NodeUnstageVolumeResponse()

    def NodePublishVolume(self, request: Any) -> Any:
        if request.volume_capability.HasField("block"):
            Path(request.target_path).touch()
            return csi.NodePublishVolumeResponse()
        Path(request.target_path).mkdir(exist_ok=True)
        (Path(request.target_path) / "file").write_text(request.volume_id)
        return csi.NodePublishVolumeResponse()

    def NodeUnpublishVolume(self, request: Any) -> Any:
        target = Path(request.target_path)
        if target.is_dir():
            shutil.rmtree(target)
        target.unlink(missing_ok=True)
        return csi.NodeUnpublishVolumeResponse()

    def NodeExpandVolume(self, request: Any) -> Any:
        return csi.NodeExpandVolumeResponse(capacity_bytes=request.capacity_range.required_bytes)


class MountingDriver(FolderDriver):
    """A driver that mounts directories of `disk`, and logs each call to the file `calls` there."""

    def __init__(self, places: KubeletPaths, disk: Path):
        super().__init__(places)
        self.disk = disk

    def _answer(self, method: str) -> Any:
        answer = super()._answer(method)

        def noted(request: Any) -> Any:
            with (self.disk / "calls").open("a") as calls:
                calls.write(f"{method}\n")
            return answer(request)

        return noted

    def NodePublishVolume(self, request: Any) -> Any:
        target = Path(request.target_path)
        target.mkdir(exist_ok=True)
        if not deletion.mounts_below(target):
            (self.disk / request.volume_id).mkdir(exist_ok=True)
            subprocess.run(["mount", "--bind", str(self.disk / request.volume_id), str(target)], check=True)
        return csi.NodePublishVolumeResponse()

    def NodeUnpublishVolume(self, request: Any) -> Any:
        target = Path(request.target_path)
        if deletion.mounts_below(target):
            subprocess.run(["umount", str(target)], check=True)
        if target.exists():
            target.rmdir()
        return csi.NodeUnpublishVolumeResponse()


async def main(node: str, disk: str) -> None:
    async with MountingDriver(KubeletPaths(Path(node)), Path(disk)).registered():
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
