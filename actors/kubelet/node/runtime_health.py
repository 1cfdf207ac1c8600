"""The container runtime's version, features, images and health, for the Node status."""

import asyncio
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods.pleg import Pleg
from kubus.actors.kubelet.runtime.runtime import (
    ContainerRuntimeError,
    Image,
    RuntimeDriver,
    RuntimeFeatures,
    RuntimeVersion,
)
from kubus.backoff import ExponentialBackoff
from kubus.runtime.clock import Clock

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

UNREACHABLE_GRACE_PERIOD_S = 5.0  # tolerates a runtime restart, during which Pods keep running
RETRY_DELAY_RANGE_S = (0.1, 5.0)  # initial and maximum retry delay


class RuntimeHealth:
    def __init__(self, driver: RuntimeDriver, pleg: Pleg, clock: Clock, log: FilteringBoundLogger):
        self.features = RuntimeFeatures()
        self.version = RuntimeVersion("", "")
        self._driver, self._pleg, self._clock, self._log = driver, pleg, clock, log
        self._grace_until_s = 0.0  # monotonic; an unreachable runtime is tolerated until then

    async def load_version(self) -> None:
        """Fetch the container runtime's name, version and features, with retries."""
        backoff = ExponentialBackoff(*RETRY_DELAY_RANGE_S)
        while not self.version.name:
            try:
                self.features = (await self._driver.status()).features
                self.version = await self._driver.version()
            except ContainerRuntimeError as error:
                self._pleg.fault = str(error)
                await asyncio.sleep(backoff.step())

    def start_grace_period(self, on_expiry: Callable[[], None]) -> None:
        """Start the period in which an unreachable runtime is not yet reported. Call `on_expiry` when it ends."""
        self._grace_until_s = self._clock.monotonic() + UNREACHABLE_GRACE_PERIOD_S
        asyncio.get_running_loop().call_later(UNREACHABLE_GRACE_PERIOD_S, on_expiry)

    def not_ready_reason(self) -> str:
        """Return why the runtime is down, or an empty string if it is reachable or within its grace period."""
        if self._pleg.reachable or self._clock.monotonic() < self._grace_until_s:
            return ""
        return f"container runtime is down: {self._pleg.fault}"

    async def network_plugin_fault(self) -> str:
        """Return why the runtime cannot attach Pods to a network, or an empty string. Raises ContainerRuntimeError."""
        status = await self._driver.status()
        return "" if status.network_ready else status.message or "NetworkReady=false"

    async def images(self) -> Sequence[Image]:
        if not self._pleg.reachable:
            return ()
        try:
            return await self._driver.images()
        except ContainerRuntimeError as error:
            self._log.debug("could not list images", error=str(error))
            return ()
