"""The CSI parts of one kubelet, with a fake driver and the real API server."""

import asyncio
import base64
from pathlib import Path
from typing import Any

import structlog

from kubus.actors.kubelet.environment.tokens import TokenCache
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.plugins.plugin import CSI, Plugin
from kubus.actors.kubelet.resources import CSI_DRIVERS
from kubus.actors.kubelet.volumes.csi.attachments import VolumeAttachmentWaiter
from kubus.actors.kubelet.volumes.csi.csi_node import CsiNode
from kubus.actors.kubelet.volumes.csi.csi_volumes import CsiApiObjectReader, CsiVolumes
from kubus.actors.kubelet.volumes.csi.drivers import CsiDrivers
from kubus.runtime.clock import ManualClock
from tests.actors.kubelet.api_server import RecordingApiServer
from tests.actors.kubelet.volumes.csi.csi_driver import NAME, FolderDriver


class World:
    """One node, with a disk and an API server that survive kubelet restarts."""

    def __init__(self, folder: Path, **driver: Any):
        self.places, self.clock = KubeletPaths(folder), ManualClock()
        self.api = RecordingApiServer(self.clock)
        self.driver = FolderDriver(self.places)
        self.came: list[str] = []
        self.api.put("nodes", {"metadata": {"name": "w1"}, "status": {}})
        self.api.put(CSI_DRIVERS.name, {"metadata": {"name": NAME}, "spec": {"attachRequired": False, **driver}})
        self.api.put("namespaces", {"metadata": {"name": "storage"}})
        secret = {"user": base64.b64encode(b"ada").decode()}
        self.api.put("secrets", {"metadata": {"name": "key", "namespace": "storage"}, "data": secret})
        self.plugin = Plugin(CSI, NAME, self.driver.socket, ("1.0.0",), is_in_container=False)
        self.restart()

    def restart(self) -> None:
        """Simulate a kubelet restart, which keeps the on-disk records but no registered drivers."""
        self.tasks: list[asyncio.Future] = []
        log, api = structlog.get_logger(), self.api.client
        self.drivers = CsiDrivers(self.places, CsiNode(api, "w1"), self.came.append)
        self.attachments = VolumeAttachmentWaiter(api, "w1", self.node)
        self.volumes = CsiVolumes(
            self.places,
            self.drivers,
            self.attachments,
            CsiApiObjectReader(api, TokenCache(api, self.clock, log)),
            api,
            self.report,
            lambda work, name: self.tasks.append(asyncio.ensure_future(work)),
            self.clock,
            log,
        )

    def node(self) -> dict[str, Any]:
        return self.api.objects["nodes"]["w1"]

    def report(self) -> None:
        """Write the volumes in use to the Node's status."""
        self.api.edit("nodes", "w1", {"status": {"volumesInUse": self.volumes.volumes_in_use}}, "status")
        self.attachments.node_changed()
