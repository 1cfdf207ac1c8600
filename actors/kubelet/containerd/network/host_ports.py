"""Host ports, implemented as elements of an nftables map.

nftables itself rejects a port that another Pod uses. After a restart, the open ports are recovered from the sandboxes.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

from kubus.actors.kubelet.containerd.cri import requests
from kubus.actors.kubelet.containerd.network import network
from kubus.actors.kubelet.containerd.network.podnetwork import (
    HostPort,
    add_host_ports_commands,
    delete_host_ports_commands,
    host_ports_of,
)
from kubus.actors.kubelet.containerd.proto import cri_pb2 as cri
from kubus.actors.kubelet.runtime.runtime import PortMapping, RuntimeState, SandboxStatus

SandboxStatusGetter = Callable[[str], Awaitable[SandboxStatus]]
SandboxConfigGetter = Callable[[str], Awaitable[cri.PodSandboxConfig]]


class HostPorts:
    def __init__(self, tables: str, status_of: SandboxStatusGetter, config_of: SandboxConfigGetter):
        """`tables` is the ID in the names of the node's nftables tables."""
        self._tables, self._status_of, self._config_of = tables, status_of, config_of
        self._open: dict[str, Sequence[HostPort]] = {}  # by sandbox id
        self._lock = asyncio.Lock()

    async def recover_open_ports(self, state: RuntimeState) -> list[HostPort]:
        """Recover and return the host ports of all ready sandboxes. Raises ContainerRuntimeError."""
        used: dict[str, Sequence[HostPort]] = {}
        for sandbox in state.sandboxes:
            mappings = requests.port_mappings(await self._config_of(sandbox.id)) if sandbox.ready else ()
            if mappings:
                used[sandbox.id] = await self._host_ports_of_sandbox(sandbox.id, mappings)
        self._open = used
        return [port for ports in used.values() for port in ports]

    async def open(self, sandbox_id: str, mappings: Sequence[PortMapping]) -> None:
        """Forward host ports to a new sandbox. Raises ContainerRuntimeError if another Pod uses one of them."""
        ports = await self._host_ports_of_sandbox(sandbox_id, mappings)
        async with self._lock:
            await network.run_network_command("nft", "-f", "-", text=add_host_ports_commands(self._tables, ports))
            self._open[sandbox_id] = ports

    async def close(self, sandbox_id: str) -> None:
        """Close a sandbox's host ports. Idempotent."""
        async with self._lock:
            ports = self._open.pop(sandbox_id, ())
            if ports:
                await network.run_network_command(
                    "nft", "-f", "-", text=delete_host_ports_commands(self._tables, ports)
                )

    @contextlib.asynccontextmanager
    async def lock_open_ports(self) -> AsyncIterator[list[HostPort]]:
        """Yield the open ports, and block changes to them until the context exits."""
        async with self._lock:
            yield [port for ports in self._open.values() for port in ports]

    async def _host_ports_of_sandbox(self, sandbox_id: str, mappings: Sequence[PortMapping]) -> list[HostPort]:
        return host_ports_of(mappings, (await self._status_of(sandbox_id)).ips)
