"""The registry of a node's DRA drivers. It calls them, and deletes the ResourceSlices of those that have departed.

Without that cleanup, the scheduler would keep placing Pods on devices that no driver can prepare. Kubernetes also
deletes all of a node's ResourceSlices when its kubelet starts. Kubus instead records the drivers that have registered,
so that a kubelet restart affects neither running drivers nor slices that were written by hand.
"""

import asyncio
import contextlib
import math
import os
import socket
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from kubus.actors.kubelet.plugins.plugin import Plugin, PluginCallError, PluginRejectedError
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.bus import BusError
from kubus.path_checks import is_regular_file
from kubus.runtime.linux.files import open_path
from kubus.runtime.system.files import make_directory, write_if_changed

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

# A driver must advertise one of these services, and the first is preferred. Their messages are compatible.
DRA_SERVICES = ("v1.DRAPlugin", "v1beta1.DRAPlugin")
DRA_PACKAGE = "k8s.io.kubelet.pkg.apis.dra"
DRA_CALL_TIMEOUT_S = 45.0  # the call timeout; the Kubernetes default
SLICE_CLEANUP_DELAY_S = 30.0  # time for a driver to restart before its ResourceSlices are deleted, as in Kubernetes
CHECK_INTERVAL_S = 5.0
RESOURCE_SLICES = "resourceslices.resource.k8s.io"


class DraDrivers:
    """The registered DRA drivers. If a driver has two instances during a rolling update, the newer gets the calls."""

    def __init__(self, on_register: Callable[[str], None]):
        """Create an empty registry. `on_register` is called with each new driver's name, to wake up waiting Pods."""
        self._instances: list[Plugin] = []
        self._on_register = on_register

    async def register(self, plugin: Plugin) -> None:
        if not any(service in plugin.versions for service in DRA_SERVICES):
            raise PluginRejectedError(f"DRA driver {plugin.name} supports neither {' nor '.join(DRA_SERVICES)}")
        self._instances.append(plugin)
        self._on_register(plugin.name)

    async def deregister(self, plugin: Plugin) -> None:
        if plugin in self._instances:
            self._instances.remove(plugin)

    def check_registered(self, name: str) -> Plugin:
        """Return the newest instance of a driver. Raises `PluginCallError` if the driver is not registered."""
        for plugin in reversed(self._instances):
            if plugin.name == name:
                return plugin
        raise PluginCallError("UNAVAILABLE", f"DRA driver {name} is not registered")

    def is_registered(self, name: str) -> bool:
        return any(plugin.name == name for plugin in self._instances)

    def is_available(self, name: str) -> bool:
        """Return whether a DRA driver accepts connections. Registration alone does not prove that it is running."""
        return any(plugin.name == name and _accepts_connections(plugin.endpoint) for plugin in self._instances)

    async def call(self, name: str, method: str, request: Any) -> Any:
        """Call a method of a driver. Raises `PluginCallError` on failure."""
        from kubus.actors.kubelet.plugins.connection import PluginConnection  # gRPC must not load before the fork
        from kubus.actors.kubelet.plugins.proto import dra_pb2

        plugin = self.check_registered(name)
        service = next(service for service in DRA_SERVICES if service in plugin.versions)
        async with PluginConnection(plugin.endpoint, dra_pb2, f"{DRA_PACKAGE}.{service}") as driver:
            return await driver.call(method, request, DRA_CALL_TIMEOUT_S)


def _accepts_connections(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe, contextlib.ExitStack() as stack:
        probe.setblocking(False)
        try:
            descriptor = open_path(path)  # the path may be too long for a socket address
            stack.callback(os.close, descriptor)
            probe.connect(f"/proc/self/fd/{descriptor}")
        except OSError as error:
            return not isinstance(error, FileNotFoundError | ConnectionRefusedError)
    return True


class ResourceSliceCleaner:
    """Deletes the node's ResourceSlices of each driver that has been unavailable for `SLICE_CLEANUP_DELAY_S`."""

    def __init__(self, file: Path, node: str, drivers: DraDrivers, api: ApiClient, log: FilteringBoundLogger):
        """Create the cleaner. `file` stores the names of the DRA drivers that may have ResourceSlices on this node."""
        self._file, self._node, self._drivers, self._api, self._log = file, node, drivers, api, log
        self._recorded = msgspec.json.decode(file.read_bytes(), type=list[str]) if is_regular_file(file) else []
        self._unavailable_since: dict[str, float | None] = dict.fromkeys(self._recorded)
        self._added = asyncio.Event()

    def add_driver(self, name: str) -> None:
        self._unavailable_since[name] = None
        self._added.set()

    async def run(self) -> None:
        """Check the availability of the DRA drivers until cancelled. The task sleeps while there are no drivers."""
        while True:
            self._added.clear()
            await self.check(asyncio.get_running_loop().time())
            await (asyncio.sleep(CHECK_INTERVAL_S) if self._unavailable_since else self._added.wait())

    async def check(self, now_s: float) -> None:
        """Delete the ResourceSlices of DRA drivers that were unavailable too long. The next call retries errors."""
        try:
            self._save_driver_names()
        except OSError as error:
            self._log.warning("could not record the DRA drivers", file=str(self._file), error=str(error))
        for name in list(self._unavailable_since):
            since_s = self._unavailable_since[name]
            if self._drivers.is_available(name):
                self._unavailable_since[name] = None
            elif since_s is None:
                self._unavailable_since[name] = now_s
            elif now_s - since_s >= SLICE_CLEANUP_DELAY_S:
                await self._delete_slices(name)

    async def _delete_slices(self, name: str) -> None:
        selector = f"spec.nodeName={self._node},spec.driver={name}"
        try:
            await self._api.delete_collection(RESOURCE_SLICES, None, field_selector=selector)
        except (ApiError, BusError) as error:
            self._log.warning("could not delete the ResourceSlices of a DRA driver", driver=name, error=str(error))
            return
        self._log.info("deleted the ResourceSlices of an unavailable DRA driver", driver=name)
        if self._drivers.is_registered(name):
            self._unavailable_since[name] = math.inf  # it can return without registering again
        else:
            del self._unavailable_since[name]
            self._added.set()  # one more check updates the file

    def _save_driver_names(self) -> None:
        names = sorted(self._unavailable_since)
        if names != self._recorded:
            make_directory(self._file.parent)
            write_if_changed(self._file, msgspec.json.encode(names))
            self._recorded = names
