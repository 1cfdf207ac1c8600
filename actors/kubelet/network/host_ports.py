"""Host ports, implemented as elements of an nftables map.

nftables itself rejects a port that another Pod uses. After a restart, the open ports are recovered from the sandboxes.
While a port belongs to a program or another cluster on the machine, the Pod runs without it.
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
from kubus.api.machine.listeners import Listeners
from kubus.api.machine.port_claims import CONFLICT_LOG_EVENT, Claim, PortClaims, describe_conflict
from kubus.runtime.process.logging import get_logger
from kubus.runtime.system.command import CommandError

LOG = get_logger("kubelet.network")

SandboxStatusGetter = Callable[[str], Awaitable[SandboxStatus]]
PortMappingsGetter = Callable[[str], Awaitable[Sequence[PortMapping]]]


class HostPorts:
    def __init__(
        self,
        tables: str,
        status_of: SandboxStatusGetter,
        mappings_of: PortMappingsGetter,
        claims: PortClaims,
        listeners: Listeners,
    ):
        """Manage a node's host ports. `tables` is the ID in the names of the node's nftables tables."""
        self._tables, self._status_of, self._mappings_of = tables, status_of, mappings_of
        self._open: dict[str, Sequence[HostPort]] = {}  # by sandbox id
        self._claims, self._listeners = claims, listeners
        self._wanted: dict[str, tuple[PodSandbox, Sequence[HostPort]]] = {}  # by sandbox id
        self._reported: dict[str, set[str]] = {}  # the present conflicts, by sandbox id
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
            self._release(sandbox_id)
        self._open = used
        return [port for ports in used.values() for port in ports]

    async def open(self, sandbox_id: str, mappings: Sequence[PortMapping]) -> None:
        """Forward host ports to a new sandbox. Raises ContainerRuntimeError if another Pod uses one of them."""
        async with self._lock:
            ports = await self._claim_ports_of_sandbox(sandbox_id, mappings)
            await self._forward(sandbox_id, ports)
        await delete_stale_udp_flows(ports, are_open=True)

    async def follow_port_owners(self) -> None:
        """Forward the ports that have become free, and leave others to programs. Raises ContainerRuntimeError."""
        opened, closed = list[HostPort](), list[HostPort]()
        async with self._lock:
            self._listeners.refresh()
            for sandbox_id in self._wanted.keys() & self._open.keys():
                before, allowed = self._open[sandbox_id], self._claim(sandbox_id)
                lost = [port for port in before if port not in allowed]
                await self._delete_rules(lost)
                self._open[sandbox_id] = [port for port in before if port in allowed]
                gained = [port for port in allowed if port not in before]
                await self._forward(sandbox_id, gained)
                opened, closed = opened + gained, closed + lost
        for ports, are_open in ((closed, False), (opened, True)):
            if ports:
                await delete_stale_udp_flows(ports, are_open=are_open)

    def take_conflicts(self) -> list[tuple[PodSandbox, str]]:
        conflicts, self._conflicts = self._conflicts, []
        return conflicts

    def conflicts_by_pod(self) -> dict[str, list[str]]:
        return {
            f"{sandbox.pod_namespace}/{sandbox.pod_name}": sorted(messages)
            for sandbox_id, (sandbox, _) in self._wanted.items()
            if (messages := self._reported.get(sandbox_id))
        }

    async def _forward(self, sandbox_id: str, ports: Sequence[HostPort]) -> None:
        if ports:
            await network.run_network_command("nft", "-f", "-", text=add_host_ports_commands(self._tables, ports))
        self._open[sandbox_id] = [*self._open.get(sandbox_id, ()), *ports]

    async def _delete_rules(self, ports: Sequence[HostPort]) -> None:
        if ports:
            await network.run_network_command("nft", "-f", "-", text=delete_host_ports_commands(self._tables, ports))

    async def close(self, sandbox_id: str) -> None:
        """Close a sandbox's host ports. Idempotent."""
        async with self._lock:
            ports = self._open.pop(sandbox_id, ())
            self._release(sandbox_id)
            await self._delete_rules(ports)
        await delete_stale_udp_flows(ports, are_open=False)

    @contextlib.asynccontextmanager
    async def lock_and_list_open_ports(self) -> AsyncIterator[list[HostPort]]:
        """Yield the host ports that are forwarded to Pods, and block changes to them until the context exits."""
        async with self._lock:
            yield [port for ports in self._open.values() for port in ports]

    async def _claim_ports_of_sandbox(self, sandbox_id: str, mappings: Sequence[PortMapping]) -> list[HostPort]:
        status = await self._status_of(sandbox_id)
        self._wanted[sandbox_id] = status.sandbox, [] if status.host_network else host_ports_of(mappings, status.ips)
        self._listeners.refresh()
        return self._claim(sandbox_id)

    def _claim(self, sandbox_id: str) -> list[HostPort]:
        """Return the ports that a sandbox may have now, and record its new conflicts."""
        sandbox, ports = self._wanted[sandbox_id]
        occupied = {port for port in ports if self._has_listener(port)}
        refused = self._claims.hold(sandbox_id, map(_claim_for, ports))
        taken = [port for port in ports if port in occupied or _claim_for(port) in refused]
        messages = {f"host {describe_conflict(_claim_for(port), is_of_program=port in occupied)}" for port in taken}
        for message in sorted(messages - self._reported.get(sandbox_id, set())):
            self._conflicts.append((sandbox, message))
            LOG.warning(CONFLICT_LOG_EVENT, object=f"Pod {sandbox.pod_namespace}/{sandbox.pod_name}", message=message)
        self._reported[sandbox_id] = messages
        return [port for port in ports if port not in taken]

    def _has_listener(self, port: HostPort) -> bool:
        if bound := self._listeners.addresses(port.protocol, port.port):
            if port.host_ip:
                return self._listeners.has(port.protocol, port.port, port.host_ip)
            return any(address.version == ip_address(port.pod_ip).version for address in bound)
        return False

    def _release(self, sandbox_id: str) -> None:
        self._claims.hold(sandbox_id, ())
        self._wanted.pop(sandbox_id, None)
        self._reported.pop(sandbox_id, None)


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
