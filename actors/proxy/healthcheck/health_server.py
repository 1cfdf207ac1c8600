"""The HTTP listeners for health checks: one for the proxy and one for each Service with a health check node port.

A port that is in use is logged once and retried.
"""

import asyncio
import contextlib
from collections.abc import Mapping
from typing import Any

from kubus.runtime.http_server import PathHandler, start_http_server
from kubus.runtime.problems import set_problem

MAX_CONNECTIONS = 64  # per port
BIND_RETRY_DELAY_S = 5.0  # after failing to bind a port


class HealthServers:
    """The HTTP listeners for health checks, which are opened and closed as Services change."""

    def __init__(self, log: Any):
        self._log = log
        self._wanted: Mapping[str, tuple[str, int, PathHandler]] = {}
        self._open: dict[str, tuple[str, int, asyncio.Server]] = {}
        self._refused: dict[str, str] = {}
        self._changed = asyncio.Event()

    @property
    def bind_errors(self) -> list[str]:
        return sorted(self._refused.values())

    def set_listeners(self, listeners: Mapping[str, tuple[str, int, PathHandler]]) -> None:
        """Set the desired listeners, as (address, port, handler) by name."""
        self._wanted = listeners
        self._changed.set()

    async def run(self) -> None:
        """Open and close listeners until cancelled."""
        try:
            while True:
                self._changed.clear()
                await self._reconcile()
                set_problem("a health check port is not open", *self.bind_errors)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(BIND_RETRY_DELAY_S if self._refused else None):
                        await self._changed.wait()
        finally:
            for _, _, server in self._open.values():
                server.close()

    async def _reconcile(self) -> None:
        for name, (host, port, server) in list(self._open.items()):
            if self._wanted.get(name, ("", 0))[:2] != (host, port):
                server.close()
                del self._open[name]
        self._refused = {name: reason for name, reason in self._refused.items() if name in self._wanted}
        for name, (host, port, handler) in list(self._wanted.items()):
            if name not in self._open:
                await self._listen(name, host, port, handler)

    async def _listen(self, name: str, host: str, port: int, handler: PathHandler) -> None:
        try:
            server = await start_http_server(handler, MAX_CONNECTIONS, host=host, port=port)
        except OSError as error:
            reason = f"cannot serve health checks for {name} on {host}:{port}: {error.strerror or error}"
            if self._refused.get(name) != reason:
                self._log.warning("could not bind health check port", problem=reason)
            self._refused[name] = reason
            return
        self._refused.pop(name, None)
        self._open[name] = (host, port, server)
