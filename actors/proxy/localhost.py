"""Serves the ports of NodePort and LoadBalancer Services at 127.0.0.1.

The kernel does not route a packet with a loopback source to a Pod unless `route_localnet` is set, which would expose
the machine's loopback services to its neighbors. A separate nftables table therefore replaces the source address before
connection tracking sees the packet, and restores it in replies. The Service rules do the rest. In a user namespace, the
kernel forbids that rewrite, so the table only marks the packets. They then reach local endpoints only, through the Pod
bridge, on which the kubelet enables `route_localnet` for host ports.

No socket listens on these ports, so a local program can always bind one. The proxy then stops forwarding that port.
Clusters that share a network namespace claim each port by binding an abstract Unix socket, and leave it to a cluster
that has it as a host port.

In a rootless cluster, the user's 127.0.0.1 is outside the cluster's network namespace. RootlessKit listens there and
forwards connections to the Service's cluster IP.

In a rootless cluster, a program therefore cannot bind a Service's port until the Service is deleted.
"""

import asyncio
import contextlib
import json
import os
import socket
from collections.abc import Callable, Collection, Iterable
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Annotated, Any, NamedTuple

import msgspec

from kubus.actors.proxy import kernel
from kubus.actors.proxy.nftables.base import LOCALHOST_MARK
from kubus.actors.proxy.nftables.elements import try_write_elements
from kubus.actors.proxy.nftables.family import IPV4
from kubus.actors.proxy.nftables.model import Element, RulesetDiff
from kubus.actors.proxy.pod_routes import is_address_in_network
from kubus.actors.proxy.service import service_ports
from kubus.actors.proxy.shared_ports import mapped_ports
from kubus.api.addresses import NAME_SERVER_PORT, apiserver_bind, etcd_bind, nodes_of_role, proxy_address
from kubus.api.config import ClusterConfig
from kubus.api.load_balancer import is_waiting_for_port
from kubus.api.machine import nftables
from kubus.api.machine.listeners import Listeners
from kubus.api.machine.network import instance_id, proxy_table
from kubus.api.machine.port_claims import Claim, PortClaims
from kubus.api.objects import ingress
from kubus.path_checks import is_socket
from kubus.runtime.linux.sockets import peer_pid
from kubus.runtime.objects import Object
from kubus.runtime.system.command import CommandError, run
from kubus.runtime.system.files import write_if_changed

LOCALHOST = "127.0.0.1"
CHECK_PERIOD_S = 2.0  # how often to look for programs that have bound or released a port
MIN_SYNC_INTERVAL_S = 0.05
FIRST_UNPRIVILEGED_PORT = 1024
FALLBACK_OFFSETS = range(8000, 8020)  # added to a privileged port that is unavailable, so 80 becomes 8080, 8081, ...
PROTOCOLS = ("tcp", "udp")

Port = tuple[str, int]  # protocol and number


class LocalhostPortRequest(NamedTuple):
    """A Service's node port or load balancer port that should be served at 127.0.0.1."""

    service: str
    protocol: str
    port: int
    cluster_ip: str
    service_port: int

    @property
    def identity(self) -> str:
        return f"{self.cluster_ip}:{self.port}/{self.protocol}"

    def fallback_ports(self) -> list[int]:
        return [self.port + offset for offset in FALLBACK_OFFSETS] if self.port < FIRST_UNPRIVILEGED_PORT else []


def port_requests(key: str, service: Object | None, *, node_ports: bool) -> list[LocalhostPortRequest]:
    """Return the node ports and load balancer ports of a Service that should be reachable at 127.0.0.1."""
    if service is None or service["spec"].get("type") not in ("NodePort", "LoadBalancer"):
        return []
    has_address = key == ingress.KEY or bool(((service.get("status") or {}).get("loadBalancer") or {}).get("ingress"))
    is_load_balancer = service["spec"]["type"] == "LoadBalancer" and has_address
    requests = (
        LocalhostPortRequest(key, port.protocol, number, port.cluster_ips[0], port.port)
        for port in service_ports(service)
        for number in (port.port if is_load_balancer else 0, port.node_port if node_ports else 0)
        if number and port.protocol in PROTOCOLS
    )
    return list(dict.fromkeys(requests))


def reserved_ports(config: ClusterConfig) -> set[int]:
    """Return the ports of the DNS server and the control plane, which are never forwarded to a Service."""
    ports = {NAME_SERVER_PORT, *(apiserver_bind(config, node).port for node in nodes_of_role(config, "apiserver"))}
    if nodes_of_role(config, "balancer"):
        ports.add(config.balancer.port)
    if config.state.etcd is not None:
        ports |= {etcd_bind(config, node).port for node in nodes_of_role(config, "state")}
    return ports


def render_table(table: str, source: str, ports: Iterable[Port]) -> str:
    """Return the nft script that lets connections to `ports` at 127.0.0.1 be forwarded to Services."""
    text = f"add table ip {table}\ndelete table ip {table}\n"
    elements = ", ".join(f"{protocol} . {port}" for protocol, port in sorted(ports))
    if not elements:
        return text
    on_request, on_reply = f"meta mark set meta mark or {LOCALHOST_MARK:#x}", ""
    if nftables.can_rewrite_packets():
        is_forwarded = f"ct direction reply ct original ip saddr {source} ct original ip daddr {LOCALHOST}"
        on_request += f" ip saddr set {source}"
        on_reply = f"ip daddr {source} {is_forwarded} ip daddr set {LOCALHOST}"
    return f"""{text}table ip {table} {{
  set ports {{ type inet_proto . inet_service; elements = {{ {elements} }}; }}
  chain output {{
    type filter hook output priority raw;
    ip saddr {LOCALHOST} ip daddr {LOCALHOST} meta l4proto . th dport @ports {on_request}
  }}
  chain input {{
    type filter hook input priority 200;
    {on_reply}
  }}
}}
"""


def _lock_name(port: Port) -> str:
    return f"kubus-localhost-{port[0]}-{port[1]}"


class LocalPortClaims:
    """Reserves ports at 127.0.0.1 for Services, in the proxy's own network namespace."""

    def __init__(self, instance: str, listeners: Listeners) -> None:
        self._listeners = listeners
        self._locks: dict[Port, socket.socket] = {}
        self._shared = PortClaims(instance)

    async def release_stale_claims(self) -> None:
        """Do nothing, because the port reservations of a previous proxy process ended when it exited."""

    async def claim(self, request: LocalhostPortRequest, number: int) -> bool:
        """Reserve a localhost port, or keep it reserved. Return False if another program or cluster uses it."""
        port = (request.protocol, number)
        if self._listeners.has(*port, LOCALHOST):
            await self.release(port)
            return False
        try:
            if port not in self._locks:
                self._locks[port] = socket.socket(socket.AF_UNIX)
                self._locks[port].bind(f"\0{_lock_name(port)}")
        except OSError:
            is_free = False
        else:
            is_free = not self._shared.hold(str(port), [Claim(*port, LOCALHOST)])
        if not is_free:
            await self.release(port)
        return is_free

    async def release(self, port: Port) -> None:
        self._shared.hold(str(port), ())
        if port in self._locks:
            self._locks.pop(port).close()


class RootlessPortClaims:
    """Reserves ports at the host's 127.0.0.1 for the Services of a rootless cluster, through RootlessKit's API."""

    def __init__(self, api_socket: Path, service_cidr: str) -> None:
        self._command, self._service_cidr = ("rootlessctl", "--socket", str(api_socket)), service_cidr
        self._api_socket = api_socket
        self._ids: dict[Port, str] = {}

    async def release_stale_claims(self) -> None:
        """Remove the ports that a previous proxy forwarded to Services. Raises CommandError."""
        for line in (await run(*self._command, "list-ports", "--json")).splitlines():
            port = json.loads(line)
            if is_address_in_network(port["spec"].get("childIP") or LOCALHOST, self._service_cidr):
                await run(*self._command, "remove-ports", str(port["id"]))

    async def claim(self, request: LocalhostPortRequest, number: int) -> bool:
        """Forward a port. Return False if it is in use or privileged. Raises CommandError for other failures."""
        if (port := (request.protocol, number)) not in self._ids:
            if self._is_claimed_on_host(port):
                return False
            spec = f"{LOCALHOST}:{number}:{request.cluster_ip}:{request.service_port}/{request.protocol}4"
            try:
                self._ids[port] = (await run(*self._command, "add-ports", spec)).strip()
            except CommandError as error:
                if not any(reason in str(error) for reason in ("in use", "permission denied", "conflict")):
                    raise
                return False
        return True

    async def release(self, port: Port) -> None:
        if port in self._ids:
            await run(*self._command, "remove-ports", self._ids.pop(port))

    def _is_claimed_on_host(self, port: Port) -> bool:
        """Return whether a cluster of root serves a port, for which it binds no socket. Raises OSError."""
        with socket.socket(socket.AF_UNIX) as api:
            api.connect(str(self._api_socket))
            pid = peer_pid(api)
        # RootlessKit runs on the host. Its PID is 0 if this node has a PID namespace of its own.
        return bool(pid) and f" @{_lock_name(port)}\n".encode() in Path(f"/proc/{pid}/net/unix").read_bytes()


class LocalhostPorts:
    """The assignment of localhost ports to Services."""

    def __init__(
        self, config: ClusterConfig, data_dir: Path, directory: Path, log: Any, on_change: Callable[[str], None]
    ) -> None:
        """Keep state in `directory`, and call `on_change` with the key of each Service whose ports change."""
        self._table, self._instance = f"{proxy_table(data_dir)}-localhost", instance_id(data_dir)
        self._log, self._on_change = log, on_change
        self._fallbacks_file = directory / "localhost-ports.json"
        self._fallbacks = self._saved_fallbacks = _read_fallback_ports(self._fallbacks_file)
        self._source, self._reserved = proxy_address(config.network.service_cidrs[0]), reserved_ports(config)
        networks = [ip_network(each, strict=False) for each in config.network.node_port_addresses]
        self._serves_node_ports = not networks or any(ip_address(LOCALHOST) in network for network in networks)
        self._mapped = mapped_ports(config)
        self._is_enabled = config.proxy.localhost_ports is not False
        api_socket = Path(os.environ.get("ROOTLESSKIT_STATE_DIR") or os.devnull, "api.sock")
        self._listeners = Listeners()
        self._claims: LocalPortClaims | RootlessPortClaims = LocalPortClaims(self._instance, self._listeners)
        if is_socket(api_socket):
            self._claims = RootlessPortClaims(api_socket, config.network.service_cidrs[0])
        self._requests: dict[str, list[LocalhostPortRequest]] = {}
        self._latecomers: set[str] = set()  # Services that yield their ports to the one that has them on the nodes
        self._assigned: dict[LocalhostPortRequest, int] = {}
        self._owners: dict[Port, LocalhostPortRequest] = {}
        self._tried: set[LocalhostPortRequest] = set()  # since the last periodic check
        self._conflicts: dict[LocalhostPortRequest, str] = {}
        self._has_freed_port = False
        self._written: set[Port] | None = None  # the ports in the nftables table; None if unknown
        self._wake = asyncio.Event()
        self._is_stopped = False
        self._syncing = asyncio.Lock()  # `stop` waits for a running sync, which could otherwise write the table again
        self.problem = ""

    def update_service(self, key: str, service: Object | None, foreign: Collection[tuple[str, str, int]] = ()) -> None:
        """`foreign` is the result of `SharedPorts.update_service`."""
        requests = port_requests(key, service, node_ports=self._serves_node_ports) if self._is_enabled else []
        requests = [request for request in requests if ("", request.protocol, request.port) not in foreign]
        self._latecomers.discard(key)
        if service is not None and is_waiting_for_port(service):
            self._latecomers.add(key)
        if requests != self._requests.get(key, []):
            self._requests[key] = requests
            if not requests:
                del self._requests[key]
            self._wake.set()

    def ports_of(self, key: str) -> dict[Port, int]:
        """Return a mapping from each of a Service's ports at 127.0.0.1 to the Service port that it forwards to."""
        assigned = (request for request in self._requests.get(key, ()) if request in self._assigned)
        return {(request.protocol, self._assigned[request]): request.service_port for request in assigned}

    def conflicts_of(self, key: str) -> list[str]:
        """Describe the ports at 127.0.0.1 at which a client expects this Service, but reaches something else."""
        return [self._conflicts[request] for request in self._requests.get(key, ()) if request in self._conflicts]

    def describe(self) -> list[Object]:
        """Return each requested Service port with its assigned port on 127.0.0.1, or None if none is available."""
        return [
            {"service": key, "protocol": r.protocol.upper(), "port": r.port, "localhost_port": self._assigned.get(r)}
            for key, requests in sorted(self._requests.items())
            for r in requests
        ]

    async def run(self) -> None:
        """Assign localhost ports to Services until cancelled. Call this after the initial list of Services."""
        loop = asyncio.get_running_loop()
        checked_at_s, is_clean = loop.time(), False
        while True:
            self._wake.clear()
            if loop.time() - checked_at_s >= CHECK_PERIOD_S:
                checked_at_s, self._tried = loop.time(), set()
            try:
                async with self._syncing:
                    if self._is_stopped:
                        return
                    if not is_clean:
                        await self._claims.release_stale_claims()
                        is_clean = True
                    self._listeners.refresh()
                    await self._assign_ports()
                    self._save_fallback_ports()
                    await self._write_nftables_table(self._owners.keys())
                self.problem = ""
            except (CommandError, OSError) as error:
                if (problem := f"Services are not reachable at {LOCALHOST}: {error}") != self.problem:
                    self._log.warning("degraded", problem=problem)
                self.problem = problem
            await asyncio.sleep(MIN_SYNC_INTERVAL_S)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CHECK_PERIOD_S if self._requests or self.problem else None):
                    await self._wake.wait()

    async def stop(self) -> None:
        """Stop forwarding localhost ports, so that the rules cannot intercept a port that a program binds later."""
        self._is_stopped = True
        try:
            async with self._syncing:
                await self._write_nftables_table(())
                for port in list(self._owners):
                    await self._claims.release(port)
        except (CommandError, OSError) as error:
            self._log.warning("could not remove the rules for localhost ports", error=str(error))

    async def _assign_ports(self) -> None:
        requests = [request for each in self._requests.values() for request in each]
        requested = set(requests)
        for request in self._assigned.keys() - requested:
            await self._unassign_port(request)
        # A Service without a port may be waiting for the one that was freed.
        self._tried &= self._assigned.keys() if self._has_freed_port else requested
        self._has_freed_port = False
        untried = [request for request in requests if request not in self._tried]
        untried.sort(key=lambda request: request.service in self._latecomers)
        self._tried.update(untried)
        for request in untried:
            number = self._assigned.get(request) or self._fallbacks.get(request.identity) or request.port
            if not await self._try_assign_port(request, number):
                await self._unassign_port(request)
        for request in untried:
            for number in [request.port, *request.fallback_ports()]:
                if request in self._assigned or await self._try_assign_port(request, number):
                    break
        self._conflicts = {request: text for request, text in self._conflicts.items() if request in requested}
        for request in untried:
            before = self._conflicts.pop(request, "")
            if conflict := self._describe_conflict(request):
                self._conflicts[request] = conflict
            if conflict != before:
                self._on_change(request.service)

    def _describe_conflict(self, request: LocalhostPortRequest) -> str:
        assigned, usual = self._assigned.get(request), request.port
        if isinstance(self._claims, RootlessPortClaims) and assigned != usual:
            usual = next(iter(request.fallback_ports()), usual)
        port = (request.protocol, usual)
        if assigned == usual or usual in self._reserved or port in self._owners or port in self._mapped:
            return ""
        claim = Claim(request.protocol, usual, LOCALHOST)
        substitute = f"; port {assigned} leads to this Service" if assigned else ""
        return f"{claim} was taken by another cluster or program on this machine{substitute}"

    def _save_fallback_ports(self) -> None:
        """Save the ports that Services got because their own were in use, so that their URLs survive a restart."""
        fallbacks = {request.identity: number for request, number in self._assigned.items() if number != request.port}
        self._fallbacks = fallbacks
        if fallbacks != self._saved_fallbacks:
            try:
                write_if_changed(self._fallbacks_file, json.dumps(fallbacks))
            except OSError as error:  # the ports work without the file, and the next sync retries
                self._log.warning("could not save the fallback ports", error=str(error))
            else:
                self._saved_fallbacks = fallbacks

    async def _try_assign_port(self, request: LocalhostPortRequest, number: int) -> bool:
        owner = self._owners.get((request.protocol, number), request)
        if owner != request and number == request.port != owner.port:
            await self._unassign_port(owner)  # a Service's own port takes precedence over another Service's fallback
            self._wake.set()
        elif owner != request:
            return False
        if number in self._reserved or not await self._claims.claim(request, number):
            return False
        if request not in self._assigned:
            self._assigned[request], self._owners[request.protocol, number] = number, request
            self._on_change(request.service)
        return True

    async def _unassign_port(self, request: LocalhostPortRequest) -> None:
        if (number := self._assigned.pop(request, None)) is not None:
            del self._owners[request.protocol, number]
            self._has_freed_port = True
            self._on_change(request.service)
            await self._claims.release((request.protocol, number))

    async def _write_nftables_table(self, ports: Collection[Port]) -> None:
        """Write the nftables table unless it is up to date. Raises CommandError or OSError."""
        wanted, exists = set(ports), nftables.has_rules(self._table, "output")
        if wanted:
            await kernel.ensure_address(self._source, self._instance)
        if exists == bool(wanted) and (not wanted or wanted == self._written):
            return
        written, self._written = self._written, None
        if not (exists and wanted and written and await self._update_ports(wanted - written, written - wanted)):
            await run("nft", "-f", "-", text=render_table(self._table, self._source, wanted))
        self._written = wanted

    async def _update_ports(self, added: Iterable[Port], removed: Iterable[Port]) -> bool:
        """Change a few ports in the existing table. Return whether they were written."""
        new, old = ({Element("ports", f"{protocol} . {port}") for protocol, port in each} for each in (added, removed))
        difference = RulesetDiff(added=dict.fromkeys(new, ""), removed={*old})
        return await try_write_elements(self._table, {IPV4: difference}, self._log)


def _read_fallback_ports(path: Path) -> dict[str, int]:
    try:
        return msgspec.json.decode(path.read_bytes(), type=dict[str, Annotated[int, msgspec.Meta(ge=1, le=65535)]])
    except FileNotFoundError, msgspec.DecodeError:
        return {}
