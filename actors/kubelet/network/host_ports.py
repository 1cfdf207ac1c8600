"""Host ports, implemented as elements of an nftables map.

nftables itself rejects a port that another Pod uses. After a restart, the open ports are recovered from the sandboxes.
If a port belongs to another cluster on the machine, the Pod runs without it until that cluster releases it.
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
from kubus.actors.kubelet.runtime.runtime import PodSandbox, PortMapping, RuntimeState, SandboxStatus
from kubus.api.machine.conntrack import Frontend, delete_stale_flows
from kubus.api.machine.port_claims import CONFLICT_LOG_EVENT, Claim, PortClaims
from kubus.runtime.process.logging import get_logger
from kubus.runtime.system.command import CommandError

LOG = get_logger("kubelet.network")

SandboxStatusGetter = Callable[[str], Awaitable[SandboxStatus]]
PortMappingsGetter = Callable[[str], Awaitable[Sequence[PortMapping]]]


class HostPorts:
    def __init__(
        self, tables: str, status_of: SandboxStatusGetter, mappings_of: PortMappingsGetter, claims: PortClaims
    ):
        """Manage a node's host ports. `tables` is the ID in the names of the node's nftables tables."""
        self._tables, self._status_of, self._mappings_of = tables, status_of, mappings_of
        self._open: dict[str, Sequence[HostPort]] = {}  # by sandbox id
        self._claims = claims
        self._waiting: dict[str, Sequence[HostPort]] = {}  # the ports of another cluster, by sandbox id
        self._conflicts: list[tuple[PodSandbox, str]] = []  # not yet reported
        self._lock = asyncio.Lock()

    async def recover_open_ports(self, state: RuntimeState) -> list[HostPort]:
        """Recover and return the host ports of all ready sandboxes. Raises ContainerRuntimeError."""
        used: dict[str, Sequence[HostPort]] = {}
        for sandbox in state.sandboxes:
            mappings = await self._mappings_of(sandbox.id) if sandbox.ready else ()
            if mappings:
                used[sandbox.id] = await self._claim_ports_of_sandbox(sandbox.id, mappings)
        for sandbox_id in self._open.keys() - used.keys():
            self._claim(sandbox_id, ())
        self._open = used
        return [port for ports in used.values() for port in ports]

    async def open(self, sandbox_id: str, mappings: Sequence[PortMapping]) -> None:
        """Forward host ports to a new sandbox. Raises ContainerRuntimeError if another Pod uses one of them."""
        async with self._lock:
            ports = await self._claim_ports_of_sandbox(sandbox_id, mappings)
            await self._forward(sandbox_id, ports)
        await delete_stale_udp_flows(ports, are_open=True)

    async def open_released_ports(self) -> None:
        """Forward the ports that other clusters have released. Raises ContainerRuntimeError."""
        for sandbox_id in list(self._waiting):
            async with self._lock:
                opened = self._open.get(sandbox_id, ())
                wanted = [*opened, *self._waiting.get(sandbox_id, ())]
                ports = [port for port in self._claim(sandbox_id, wanted) if port not in opened]
                await self._forward(sandbox_id, ports)
            await delete_stale_udp_flows(ports, are_open=True)

    def take_conflicts(self) -> list[tuple[PodSandbox, str]]:
        conflicts, self._conflicts = self._conflicts, []
        return conflicts

    async def _forward(self, sandbox_id: str, ports: Sequence[HostPort]) -> None:
        if ports:
            await network.run_network_command("nft", "-f", "-", text=add_host_ports_commands(self._tables, ports))
        self._open[sandbox_id] = [*self._open.get(sandbox_id, ()), *ports]

    async def close(self, sandbox_id: str) -> None:
        """Close a sandbox's host ports. Idempotent."""
        async with self._lock:
            ports = self._open.pop(sandbox_id, ())
            self._claim(sandbox_id, ())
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

    async def _claim_ports_of_sandbox(self, sandbox_id: str, mappings: Sequence[PortMapping]) -> list[HostPort]:
        status = await self._status_of(sandbox_id)
        ports = self._claim(sandbox_id, host_ports_of(mappings, status.ips))
        for claim in sorted(set(map(_claim_for, self._waiting.get(sandbox_id, ())))):
            message = f"host {claim} belongs to another cluster on this machine, and leads there"
            self._conflicts.append((status.sandbox, message))
            pod = f"Pod {status.sandbox.pod_namespace}/{status.sandbox.pod_name}"
            LOG.warning(CONFLICT_LOG_EVENT, object=pod, message=message)
        return ports

    def _claim(self, sandbox_id: str, ports: Sequence[HostPort]) -> list[HostPort]:
        """Replace the claims of a sandbox, and return the ports that it may have."""
        refused = self._claims.hold(sandbox_id, map(_claim_for, ports))
        self._waiting.pop(sandbox_id, None)
        if refused:
            self._waiting[sandbox_id] = [port for port in ports if _claim_for(port) in refused]
        return [port for port in ports if _claim_for(port) not in refused]


def _claim_for(port: HostPort) -> Claim:
    return Claim(port.protocol, port.port, port.host_ip)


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
