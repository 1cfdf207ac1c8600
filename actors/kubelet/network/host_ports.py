"""Host ports, implemented as elements of an nftables map.

nftables itself rejects a port that another Pod uses. After a restart, the open ports are recovered from the sandboxes.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from ipaddress import ip_address

from kubus.actors.kubelet.network import network
from kubus.actors.kubelet.network.podnetwork import (
    HostPort,
    add_host_ports_commands,
    delete_host_ports_commands,
    host_ports_of,
)
from kubus.actors.kubelet.runtime.runtime import PortMapping, RuntimeState, SandboxStatus
from kubus.api.machine.conntrack import Frontend, delete_stale_flows
from kubus.runtime.process.logging import get_logger
from kubus.runtime.system.command import CommandError

LOG = get_logger("kubelet.network")

SandboxStatusGetter = Callable[[str], Awaitable[SandboxStatus]]
PortMappingsGetter = Callable[[str], Awaitable[Sequence[PortMapping]]]


class HostPorts:
    def __init__(self, tables: str, status_of: SandboxStatusGetter, mappings_of: PortMappingsGetter):
        """Manage a node's host ports. `tables` is the ID in the names of the node's nftables tables."""
        self._tables, self._status_of, self._mappings_of = tables, status_of, mappings_of
        self._open: dict[str, Sequence[HostPort]] = {}  # by sandbox id
        self._lock = asyncio.Lock()

    async def recover_open_ports(self, state: RuntimeState) -> list[HostPort]:
        """Recover and return the host ports of all ready sandboxes. Raises ContainerRuntimeError."""
        used: dict[str, Sequence[HostPort]] = {}
        for sandbox in state.sandboxes:
            mappings = await self._mappings_of(sandbox.id) if sandbox.ready else ()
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
        await delete_stale_udp_flows(ports, are_open=True)

    async def close(self, sandbox_id: str) -> None:
        """Close a sandbox's host ports. Idempotent."""
        async with self._lock:
            ports = self._open.pop(sandbox_id, ())
            if ports:
                await network.run_network_command(
                    "nft", "-f", "-", text=delete_host_ports_commands(self._tables, ports)
                )
        await delete_stale_udp_flows(ports, are_open=False)

    @contextlib.asynccontextmanager
    async def lock_and_list_open_ports(self) -> AsyncIterator[list[HostPort]]:
        """Yield the host ports that are forwarded to Pods, and block changes to them until the context exits."""
        async with self._lock:
            yield [port for ports in self._open.values() for port in ports]

    async def _host_ports_of_sandbox(self, sandbox_id: str, mappings: Sequence[PortMapping]) -> list[HostPort]:
        return host_ports_of(mappings, (await self._status_of(sandbox_id)).ips)


async def delete_stale_udp_flows(ports: Sequence[HostPort], *, are_open: bool) -> None:
    """Delete the conntrack entries of UDP host ports that point to a Pod that no longer has the port."""
    frontends: dict[Frontend, frozenset[tuple[str, int]]] = {}
    families = set()
    for port in ports:
        if port.protocol == "udp":
            frontend = Frontend(port.host_ip and str(ip_address(port.host_ip)), port.port)
            endpoints = [(port.pod_ip, port.pod_port)] if are_open else []
            frontends[frontend] = frontends.get(frontend, frozenset()).union(endpoints)
            families.add(f"ipv{ip_address(port.pod_ip).version}")
    try:
        await delete_stale_flows(frontends, families)
    except CommandError as error:
        LOG.warning("could not delete stale UDP flows to host ports; they will time out", error=str(error))
