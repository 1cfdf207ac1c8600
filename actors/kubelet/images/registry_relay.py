"""Relays image pulls from a node's network namespace to registries and proxies on the machine's localhost."""

import asyncio
import contextlib
import functools
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.streaming.namespace import connect
from kubus.actors.kubelet.streaming.process import UnreachableError
from kubus.node.standard_paths import MACHINE_NETWORK_NAMESPACE
from kubus.runtime.retry_log import retry_until_solved
from kubus.runtime.socket_copy import join_streams
from kubus.runtime.supervisor.datadir import lock_holder_pid

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

LOOPBACK = "127.0.0.1"
LISTEN_RETRY_S = 2.0  # while another program has the port
MAX_CONNECTIONS = 64  # far more than containerd opens; further clients are disconnected


class RegistryRelay:
    """A TCP relay from localhost in a node's network namespace to registries on the host's localhost."""

    def __init__(self, data_dir: Path, log: FilteringBoundLogger, *, is_inside_node: bool = False) -> None:
        self._data_dir, self._log, self._is_inside_node = data_dir, log, is_inside_node
        self._slots = asyncio.Semaphore(MAX_CONNECTIONS)

    async def run(self, relay_ports: Mapping[int, int]) -> None:
        """Relay connections until canceled. `relay_ports` maps each port on the host to the relay's listening port."""
        closed = dict(relay_ports)

        async def listen() -> list[str]:
            errors = []
            for target, port in list(closed.items()):
                try:
                    server = await asyncio.start_server(functools.partial(self._relay, target), LOOPBACK, port)
                except OSError as error:
                    errors.append(f"to localhost:{target}: {error}")
                else:
                    servers.callback(server.close)
                    del closed[target]
            return errors

        with contextlib.ExitStack() as servers:
            await retry_until_solved("cannot relay image pulls", listen, self._log, LISTEN_RETRY_S)
            await asyncio.Event().wait()

    def _machine_namespace(self) -> Path:
        """Return the supervisor's network namespace. A node with its own PID namespace cannot see that process."""
        if self._is_inside_node:
            return MACHINE_NETWORK_NAMESPACE
        return Path(f"/proc/{lock_holder_pid(self._data_dir)}/ns/net")

    async def _relay(self, target: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            if self._slots.locked():
                return
            async with self._slots:
                try:
                    server = await connect(self._machine_namespace(), [LOOPBACK, "::1"], target)
                except UnreachableError as error:
                    self._log.info("no registry or proxy listens on the machine's localhost", problem=str(error))
                    return
                with contextlib.closing(server):
                    await join_streams((reader, writer), server.streams)
