"""The registry of CSI drivers on a node, and gRPC calls to them."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from google.protobuf.message import Message

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.plugins.plugin import Plugin, PluginCallError, PluginRejectedError
from kubus.actors.kubelet.plugins.proto import csi_pb2 as csi
from kubus.actors.kubelet.volumes.csi.csi_node import CsiNode, NodeInfo
from kubus.api import names

CALL_TIMEOUT_S = 120.0  # long enough to format a volume, as in Kubernetes
MAX_DRIVER_NAME_LENGTH = 63
_VERSION_PATTERN = re.compile(r"v?(\d+)(\.\d+)*.*")


@dataclass(frozen=True, slots=True)
class Driver:
    """A registered CSI driver. `capabilities` holds its NodeServiceCapability values."""

    plugin: Plugin
    capabilities: frozenset[int]
    paths: KubeletPaths

    def has_capability(self, capability: int) -> bool:
        return capability in self.capabilities

    def to_driver_path(self, path: Path) -> str:
        """Translate a path in the node's directory to the path that the driver sees."""
        return str(self.paths.to_container_path(path) if self.plugin.is_in_container else path)

    async def call(self, method: str, request: Message) -> Any:
        """Call a method of the CSI Node service. Raises `PluginCallError` on failure."""
        return await _call_node_service(self.plugin, method, request)


class DriverNotRegisteredError(PluginCallError):
    """An error for a CSI driver that is not registered on this node."""

    def __init__(self, name: str):
        super().__init__("UNAVAILABLE", "")
        self.args = (f"driver name {name} not found in the list of registered CSI drivers",)


class CsiDrivers:
    def __init__(self, paths: KubeletPaths, node: CsiNode, changed: Callable[[str], None]):
        """Create an empty CSI driver registry. `changed` is called with the name of each newly registered driver."""
        self.csi_node = node
        self._paths, self._changed = paths, changed
        self._drivers: dict[str, Driver] = {}

    def find(self, name: str) -> Driver:
        """Return a driver by name. Raises `DriverNotRegisteredError` if there is none."""
        driver = self._drivers.get(name)
        if driver is None:
            raise DriverNotRegisteredError(name)
        return driver

    async def register(self, plugin: Plugin) -> None:
        validate_plugin(plugin)
        response = await _call_node_service(plugin, "NodeGetCapabilities", csi.NodeGetCapabilitiesRequest())
        await self.csi_node.install(await _get_node_info(plugin))
        capabilities = frozenset(item.rpc.type for item in response.capabilities)
        self._drivers[plugin.name] = Driver(plugin, capabilities, self._paths)
        self._changed(plugin.name)

    def is_current(self, driver: Driver) -> bool:
        """Return whether a driver is still registered, and has not been replaced by a newer instance."""
        return self._drivers.get(driver.plugin.name) is driver

    async def update_node_info(self, driver: Driver) -> None:
        """Publish a driver's current volume limit. Raises `PluginCallError` or `PluginRejectedError`."""
        info = await _get_node_info(driver.plugin)
        if self.is_current(driver):
            await self.csi_node.install(info)

    async def deregister(self, plugin: Plugin) -> None:
        driver = self._drivers.get(plugin.name)
        if driver is not None and driver.plugin is not plugin:
            return  # a newer instance has already registered
        self._drivers.pop(plugin.name, None)
        await self.csi_node.uninstall(plugin.name)


def validate_plugin(plugin: Plugin) -> None:
    """Raise `PluginRejectedError` if a driver's name is invalid or it does not support CSI 1.x."""
    if len(plugin.name) > MAX_DRIVER_NAME_LENGTH or names.dns_subdomain(plugin.name.lower()):
        raise PluginRejectedError(f"validation failed for CSI Driver {plugin.name!r}: invalid driver name")
    if 1 not in major_versions(plugin.versions):
        listed = ",".join(plugin.versions)
        raise PluginRejectedError(
            f"validation failed for CSI Driver {plugin.name} at endpoint {plugin.endpoint}: none of the versions "
            f"specified [{listed}] are supported, must be v1.x"
        )


def major_versions(versions: Sequence[str]) -> set[int]:
    return {int(found[1]) for found in map(_VERSION_PATTERN.fullmatch, versions) if found}


async def _get_node_info(plugin: Plugin) -> NodeInfo:
    info = await _call_node_service(plugin, "NodeGetInfo", csi.NodeGetInfoRequest())
    if not info.node_id:
        raise PluginRejectedError("error adding CSI driver node info: driverNodeID must not be empty")
    return NodeInfo(plugin.name, info.node_id, dict(info.accessible_topology.segments), info.max_volumes_per_node)


async def _call_node_service(plugin: Plugin, method: str, request: Message) -> Any:
    from kubus.actors.kubelet.plugins.connection import PluginConnection  # must not load before the fork

    async with PluginConnection(plugin.endpoint, csi) as connection:
        return await connection.call(method, request, CALL_TIMEOUT_S)
