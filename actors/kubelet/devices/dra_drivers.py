"""The registry of DRA drivers on this node, and gRPC calls to them."""

from collections.abc import Callable
from typing import Any

from kubus.actors.kubelet.plugins.plugin import Plugin, PluginCallError, PluginRejectedError

DRA_SERVICE_VERSION = "v1.DRAPlugin"  # the service version that drivers must advertise
DRA_CALL_TIMEOUT_S = 45.0  # the call timeout; the Kubernetes default


class DraDrivers:
    def __init__(self, on_register: Callable[[str], None]):
        """`on_register` is called with the name of each newly registered driver, because Pods may be waiting for it."""
        self._drivers: dict[str, Plugin] = {}
        self._on_register = on_register

    async def register(self, plugin: Plugin) -> None:
        """Register a driver. It replaces an older one with the same name, as during a driver upgrade."""
        if DRA_SERVICE_VERSION not in plugin.versions:
            raise PluginRejectedError(
                f"DRA driver {plugin.name} does not support the required gRPC service {DRA_SERVICE_VERSION}"
            )
        self._drivers[plugin.name] = plugin
        self._on_register(plugin.name)

    async def deregister(self, plugin: Plugin) -> None:
        if self._drivers.get(plugin.name) == plugin:
            del self._drivers[plugin.name]

    def check(self, name: str) -> None:
        """Raise `PluginCallError` if the driver is not registered."""
        if name not in self._drivers:
            raise PluginCallError("UNAVAILABLE", f"DRA driver {name} is not registered")

    async def call(self, name: str, method: str, request: Any) -> Any:
        """Call a method of a driver. Raises `PluginCallError` on failure."""
        from kubus.actors.kubelet.plugins.connection import PluginConnection  # gRPC must not load before the fork
        from kubus.actors.kubelet.plugins.proto import dra_pb2

        self.check(name)
        async with PluginConnection(self._drivers[name].endpoint, dra_pb2) as driver:
            return await driver.call(method, request, DRA_CALL_TIMEOUT_S)
