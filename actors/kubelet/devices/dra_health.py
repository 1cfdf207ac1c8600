"""The health of DRA devices, which drivers can report through a gRPC stream (KEP-4680).

The health of a device is Unknown if its driver has no open stream, or has not reported it within its timeout.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, NamedTuple

from kubus.actors.kubelet.devices.device_plugins import Spawn
from kubus.actors.kubelet.devices.dra_drivers import DraDrivers
from kubus.actors.kubelet.plugins.plugin import Plugin, PluginCallError
from kubus.runtime.clock import Clock, with_real_durations

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

HEALTH_SERVICES = ("v1.DRAResourceHealth", "v1alpha1.DRAResourceHealth")  # in order of preference
DEFAULT_TIMEOUT_S = 30  # as in Kubernetes
MAX_MESSAGE_CHARS = 1024  # the limit of the field in a Pod's status
CHECK_INTERVAL_S = 5.0  # between attempts to open a stream, as in Kubernetes, and between checks for expired reports
_STATUS_NAMES = {1: "Healthy", 2: "Unhealthy"}


class Health(NamedTuple):
    status: str = "Unknown"
    message: str = ""


class DraHealth:
    def __init__(
        self, drivers: DraDrivers, changed: Callable[[], None], spawn: Spawn, clock: Clock, log: FilteringBoundLogger
    ) -> None:
        """`changed` is called when the health of a device changes."""
        self._drivers, self._changed, self._spawn, self._log = drivers, changed, spawn, log
        self._clock = with_real_durations(clock)  # drivers report in real time
        # The health and its expiry time, by driver and then by pool and device.
        self._reports: dict[str, dict[tuple[str, str], tuple[Health, float]]] = {}
        self._watches: dict[str, asyncio.Task[Any]] = {}

    def of_device(self, driver: str, pool: str, device: str) -> Health:
        report = self._reports.get(driver, {}).get((pool, device))
        return report[0] if report else Health()

    def watch(self, driver: str) -> None:
        """Follow the newest instance of a driver for as long as the driver is registered."""
        if previous := self._watches.get(driver):
            previous.cancel()
        self._watches[driver] = self._spawn(self._follow(driver), f"device health of {driver}")

    def record(self, driver: str, devices: Iterable[Any]) -> None:
        """Store the `DeviceHealth` messages of a driver, and drop its expired reports."""
        now_s = self._clock.monotonic()
        reports = {key: report for key, report in self._reports.get(driver, {}).items() if report[1] > now_s}
        for entry in devices:
            message, timeout_s = entry.message, max(entry.health_check_timeout_seconds, 0) or DEFAULT_TIMEOUT_S
            if len(message) > MAX_MESSAGE_CHARS:
                message = message[: MAX_MESSAGE_CHARS - len("...")] + "..."
            health = Health(_STATUS_NAMES.get(entry.health, "Unknown"), message)
            reports[entry.device.pool_name, entry.device.device_name] = health, now_s + timeout_s
        self._replace(driver, reports)

    def _replace(self, driver: str, reports: dict[tuple[str, str], tuple[Health, float]]) -> None:
        previous, self._reports[driver] = self._reports.get(driver, {}), reports
        if previous.keys() != reports.keys() or any(previous[key][0] != reports[key][0] for key in reports):
            self._changed()

    async def _follow(self, driver: str) -> None:
        while self._drivers.is_registered(driver):
            plugin = self._drivers.check_registered(driver)
            service = next((name for name in HEALTH_SERVICES if name in plugin.versions), "")
            if service:
                await self._read_stream(plugin, service)
            self._replace(driver, {})
            await asyncio.sleep(CHECK_INTERVAL_S)

    async def _read_stream(self, plugin: Plugin, service: str) -> None:
        from kubus.actors.kubelet.plugins.connection import PluginConnection  # gRPC must not load before the fork
        from kubus.actors.kubelet.plugins.proto import dra_health_pb2 as messages

        expiry = self._spawn(self._expire_reports(plugin.name), f"device health timeouts of {plugin.name}")
        try:
            async with PluginConnection(plugin.endpoint, messages, service) as connection:
                async for response in connection.stream("NodeWatchResources", messages.NodeWatchResourcesRequest()):
                    self.record(plugin.name, response.devices)
        except PluginCallError as error:
            self._log.debug("the health stream of a DRA driver failed", driver=plugin.name, error=str(error))
        finally:
            expiry.cancel()

    async def _expire_reports(self, driver: str) -> None:
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            self.record(driver, ())
