"""Runs HAProxy for the routing table that the Ingress controller publishes, and reports its problems."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Any

from kubus.actors.proxy import kernel
from kubus.actors.proxy.ingress.processes import HaproxyProcesses
from kubus.api.client import ApiClient
from kubus.api.client.events import EventBroadcaster, EventRecorder
from kubus.api.machine.network import instance_id
from kubus.api.meta import Object
from kubus.api.objects import ingress
from kubus.api.objects.ingress import Certificate
from kubus.runtime.actor import Setup
from kubus.runtime.clock import Clock
from kubus.runtime.informer import Informer
from kubus.runtime.system.command import CommandError

CHECK_PERIOD_S = 2.0  # how often to restart an exited HAProxy, and to look for a missing program
MIN_RELOAD_INTERVAL_S = 0.2


class IngressProxy:
    def __init__(
        self, api: ApiClient, setup: Setup, address: str, clock: Clock, log: Any, on_change: Callable[[], None]
    ) -> None:
        """HAProxy listens on `address`. `on_change` is called when the endpoints change."""
        self._address, self._instance, self._log, self._on_change = address, instance_id(setup.data_dir), log, on_change
        self._recorder = EventRecorder(EventBroadcaster(api, clock), "kube-proxy", setup.node, clock)
        self._service: Object = {}
        source = api.source("secrets", ingress.NAMESPACE, field_selector=f"metadata.name={ingress.NAME}")
        self._secrets = Informer(source, name="ingress routing table", log=log)
        self._wake = asyncio.Event()
        self._secrets.on_change(lambda key, old, new: self._wake.set())
        self._haproxy = HaproxyProcesses(address, clock)
        self.problems: list[str] = []

    def endpoint_slices(self, service: Object) -> list[Object]:
        """Return the endpoints of the Ingress Service on this node. There are none unless HAProxy runs."""
        self._service = service
        if self._haproxy.table is None:
            return []
        ports = [{"name": name, "port": port} for name, port in self._haproxy.ports.items()]
        return [{"addressType": "IPv4", "ports": ports, "endpoints": [{"addresses": [self._address]}]}]

    async def run(self) -> None:
        """Keep HAProxy running with the current routing table until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._secrets.run(), name="informer ingress routing table")
                while True:
                    self._wake.clear()
                    await self._sync()
                    await asyncio.sleep(MIN_RELOAD_INTERVAL_S if self._haproxy.table else 0)
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(CHECK_PERIOD_S):
                            await self._wake.wait()
        finally:
            self._haproxy.close()

    async def _sync(self) -> None:
        was_stopped, problems = self._haproxy.table is None, self._haproxy.reap()
        table = ingress.decode_routing_table(self._secrets.get(ingress.KEY))
        try:
            await kernel.ensure_address(self._address, self._instance)
            if table is not None and table != self._haproxy.table:
                await self._haproxy.serve(table)
        except (CommandError, OSError, ValueError) as error:
            problems.append(f"Ingress changes are not served: {error}")
        problems += [
            f"HAProxy cannot use the certificate in Secret {part.secret}: {reason}"
            if isinstance(part, Certificate)
            else f"HAProxy cannot use the Ingress path {part!r} as a regular expression: {reason}"
            for part, reason in self._haproxy.rejected.items()
        ]
        for problem in set(problems) - set(self.problems):
            self._log.warning("degraded", problem=problem)
            self._recorder.event(self._service, "Warning", "IngressProxyFailed", problem)
        self.problems = problems
        if was_stopped != (self._haproxy.table is None):
            self._on_change()
