"""The balancer actor, which gives the clients on a machine one address for all API servers.

It listens on the `balancer` address of the cluster config and relays each connection to a healthy API server. It polls
`/readyz` of every API server over the bus. TLS passes through, so certificates are verified end to end and the balancer
holds no TLS key. When an API server dies, only its connections are lost. The balancer exits if its port is in use.

While it has no clients and all servers are ready, the balancer *rests*: it polls rarely, and again before it chooses a
server for the next client.

The balancers of one machine share their port. The first in the config serves it, and the others *stand by*.
"""

import asyncio
import contextlib
import socket
from functools import partial
from pathlib import Path
from typing import Any

from prometheus_client import Counter, Gauge

from kubus.actors.balancer.backends import MAX_DOWN_AFTER_S, Backend, BackendHealth, Backends
from kubus.actors.balancer.relay import RelayConnection
from kubus.actors.balancer.shared_listener import SharedListener
from kubus.actors.balancer.streams import StreamPortsWatch
from kubus.api.addresses import Address, apiserver_address, balancer_bind, nodes_of_role, parse_address
from kubus.api.live_config import live_config
from kubus.api.machine.free_port import free_port
from kubus.api.messages import DATASTORE_READINESS_CHECK, ApiRequest
from kubus.bus import BusError, DeadlineExceeded
from kubus.bus.address import node_of
from kubus.bus.periodic import until_next_period_s
from kubus.path_checks import path_exists
from kubus.runtime.actor import Actor, CannotServe, Setup
from kubus.runtime.fair_share import FairShareLimit, peer_ip
from kubus.runtime.system.files import write_if_changed

LISTEN_BACKLOG = 4096  # connections that wait to be accepted
MAX_CONNECTIONS = 16_384  # concurrent connections; further ones are aborted
# Connections on which the API server has sent nothing yet, or which it has closed. At the limit, the source address
# with the most such connections loses its oldest. The API server limits the other unauthenticated connections.
MAX_INACTIVE_CONNECTIONS = 2048
PROBE_PERIOD_S = 0.1  # health check interval per API server; the check is served from memory
REST_PERIOD_S = 2.0  # the interval at rest, which only keeps the metrics current
STANDBY_REST_PERIOD_S = 30.0  # the first balancer of the machine has the same metrics
PROBE_TIMEOUT_S = MAX_DOWN_AFTER_S  # checks overlap, and health depends on the age of the last response
_DATASTORE_CHECK_FAILED = f"[-]{DATASTORE_READINESS_CHECK} failed".encode()
CONNECT_TIMEOUT_S = 0.25  # connect timeout before the next API server is tried


class BalancerActor(Actor):
    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self._config = live_config(setup)
        self._servers: dict[str, Address] = {}  # the configured address of each API server
        self.backends = Backends((), self.clock.monotonic())
        self._relays: dict[RelayConnection, str] = {}  # API server name by client connection
        self._stream_watches: dict[tuple[str, str], list[StreamPortsWatch]] = {}  # by API server and source host
        self._watch_tasks: dict[str, list[asyncio.Task[None]]] = {}  # by API server
        self._inactive: FairShareLimit[RelayConnection] = FairShareLimit(MAX_INACTIVE_CONNECTIONS)
        self._opening: set[asyncio.Task[None]] = set()
        self._client_arrived = asyncio.Event()
        self._is_health_current = asyncio.Event()
        self._is_health_current.set()
        self._last_client_at = self.clock.monotonic()
        self._server: asyncio.Server | None = None
        self._address: Address | None = None
        self._local_balancers = [name for name in setup.directory.of_role("balancer") if name not in setup.remote]
        self._stands_by = self.name in self._local_balancers[1:]
        self._listener_tasks: list[asyncio.Task[None]] = []
        self._register_metrics()
        self._update_servers()
        setup.directory.listeners.append(self._update_servers)

    async def start(self) -> None:
        wanted = balancer_bind(self._config, self.setup.node)
        run_dir = Path(self.setup.directory.run_dir)
        shared = await SharedListener.open(run_dir, self.name, partial(self._listen, wanted), self.log)
        self._address = Address(*shared.listener.getsockname()[:2])
        self.spawn(self._poll_health(), "health checks")
        self._listener_tasks.append(self.spawn(shared.share(), "sharing of the port"))
        if self._stands_by:
            standby = shared.stand_by(lambda connection: self.spawn(self._adopt(connection), "a connection"))
            self._listener_tasks.append(self.spawn(standby, "standby"))
        else:
            self._server = await asyncio.get_running_loop().create_server(
                self._create_client_protocol, sock=shared.listener.dup(), backlog=LISTEN_BACKLOG
            )
        write_if_changed(self.dir / "endpoint", f"{self._address}\n")
        self.log.info("listening", address=str(self._address), servers=list(self._servers))

    async def stop(self) -> None:
        if self._server is not None:
            self._server.close()
        for task in reversed(self._listener_tasks):  # once it stops sharing, another balancer may bind the port
            task.cancel()
        for client in list(self._relays):
            client.close()

    def inspect(self) -> dict[str, Any]:
        return {
            "address": str(self._address or ""),
            "servers": {each.name: each.health.name.lower() for each in self.backends},
            "connections": {each.name: each.connections for each in self.backends},
        }

    # The set of API servers

    def _update_servers(self) -> None:
        nodes = nodes_of_role(self._config, "apiserver")
        wanted = {f"apiserver@{node}": apiserver_address(self._config, node) for node in nodes}
        for name in [name for name, address in self._servers.items() if wanted.get(name) != address]:
            self._remove_server(name)
        for name in [name for name in wanted if name not in self._servers]:
            self._servers[name], backend = wanted[name], self.backends.add(name, self.clock.monotonic())
            self._health_gauge.labels(name).set_function(partial(_is_backend_up, backend))
            self._connections_gauge.labels(name).set_function(partial(_connection_count, backend))
        self._client_arrived.set()  # ends a rest, so that a new server is probed

    def _remove_server(self, name: str) -> None:
        clients = [client for client, where in self._relays.items() if where == name]
        self.log.info("an API server has left the cluster", server=name, connections=len(clients))
        for client in clients:
            del self._relays[client]
            client.abort()
        for task in self._watch_tasks.pop(name, ()):
            task.cancel()
        self._stream_watches = {key: watches for key, watches in self._stream_watches.items() if key[0] != name}
        del self._servers[name]
        self.backends.remove(name)
        self._health_gauge.remove(name)
        self._connections_gauge.remove(name)

    # Health

    async def _poll_health(self) -> None:
        """Poll the API servers until cancelled. Probes overlap, so that a hung probe does not delay the next."""
        while True:
            probed_at = self.clock.monotonic()
            due = probed_at + PROBE_PERIOD_S
            probes = [self.spawn(self._probe_backend(name), f"probe of {name}") for name in self._servers]
            await asyncio.wait(probes, timeout=PROBE_PERIOD_S)
            if not self._is_health_current.is_set():
                self.backends.suspect_silent_servers(probed_at, self.clock.monotonic())
                self._is_health_current.set()
            has_clients = self._relays or self._opening or probed_at - self._last_client_at < REST_PERIOD_S
            if not has_clients and self.backends.have_all_been_ready_since(probed_at):
                await self._rest()
            else:
                await asyncio.sleep(due - self.clock.monotonic())
                self._abort_failed_servers(max(0.0, self.clock.monotonic() - due))

    async def _rest(self) -> None:
        began, period_s = self.clock.monotonic(), STANDBY_REST_PERIOD_S if self._stands_by else REST_PERIOD_S
        self._is_health_current.clear()
        self._client_arrived.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(until_next_period_s(began, period_s)):
                await self._client_arrived.wait()
        now = self.clock.monotonic()
        for name in self._servers:
            self.backends.record_own_stall(name, now - began, now)

    def _abort_failed_servers(self, stalled_s: float) -> None:
        now = self.clock.monotonic()
        for name in self._servers:
            self.backends.record_own_stall(name, stalled_s, now)
            if self.backends.mark_down_if_unresponsive(name, now):
                self._abort_connections(name, "the API server is not responding")
            elif self.backends.should_fail_over(name, now):
                self._abort_connections(name, "the API server cannot reach the datastore")
            elif self.backends.should_abort_streams(name, now):
                self._abort_connections(name, "the API server has not recovered", keep_streams=False)

    async def _probe_backend(self, name: str) -> None:
        endpoint, sent_at = self.setup.directory.work(name), self.clock.monotonic()
        if not await self.client.reaches(endpoint, PROBE_PERIOD_S):
            return
        try:
            reply = await self.client.request(endpoint, ApiRequest("GET", "/readyz"), timeout_s=PROBE_TIMEOUT_S)
        except DeadlineExceeded:
            return  # `_poll_health` detects missing responses
        except BusError as error:
            self.log.debug("API server health check failed", server=name, error=str(error))
            return
        if name not in self._servers:
            return
        now, before = self.clock.monotonic(), self.backends[name].health
        self.backends[name].record_latency(sent_at, now)
        is_lost = _DATASTORE_CHECK_FAILED in reply.body
        self.backends[name].is_cut_off = is_lost and reply.datastore_silence_s > 0
        self.backends.record_probe_response(name, is_ready=reply.status == 200, is_lost=is_lost, now=now)
        if self.backends[name].health is not before:
            self.log.info("API server health changed", server=name, health=self.backends[name].health.name)

    def _abort_connections(self, name: str, reason: str, *, keep_streams: bool = True) -> None:
        """Abort the connections to an unusable API server, so that their clients reconnect to another one."""
        clients = [client for client, where in self._relays.items() if where == name]
        if keep_streams:
            clients = [client for client in clients if not self._carries_stream(name, client)]
        self.log.warning("aborting connections to API server", server=name, reason=reason, connections=len(clients))
        self._aborted_connections.inc(len(clients))
        for client in clients:
            client.abort()

    def _carries_stream(self, name: str, client: RelayConnection) -> bool:
        assert client.other is not None, "a relay has both sides"
        host, port = client.other.local_address
        return any(port in watch.ports for watch in self._stream_watches[name, host])

    def _watch_streams(self, name: str, host: str) -> None:
        """Start following the streams from one of this machine's addresses, in all processes of an API server."""
        directory = self.setup.directory
        watches = self._stream_watches[name, host] = [
            StreamPortsWatch(self.client, directory.work(process), host, self.log)
            for process in directory.of_role("apiserver")
            if node_of(process) == node_of(name)
        ]
        self._watch_tasks.setdefault(name, []).extend(self.spawn(each.run(), f"streams of {name}") for each in watches)

    # Connections

    async def _adopt(self, connection: socket.socket) -> None:
        try:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await asyncio.get_running_loop().connect_accepted_socket(self._create_client_protocol, connection)
        except OSError:  # the client has disconnected
            connection.close()

    def _create_client_protocol(self) -> RelayConnection:
        client = RelayConnection(lambda: self._on_client_closed(client))
        client.on_made = lambda: self._on_client_connected(client)  # until then there is no transport to abort
        return client

    def _on_client_connected(self, client: RelayConnection) -> None:
        if len(self._relays) + len(self._opening) >= MAX_CONNECTIONS:
            client.abort()
            return
        self._mark_client_inactive(client)
        task = self.spawn(self._open_relay(client), "a connection")
        self._opening.add(task)
        task.add_done_callback(self._opening.discard)

    def _mark_client_inactive(self, client: RelayConnection) -> None:
        if client.transport is not None and client not in self._inactive:
            evicted = self._inactive.add(peer_ip(client.transport), client)
            if evicted is not None:
                evicted.abort()

    def _on_server_closed(self, client: RelayConnection) -> None:
        if client.transport is not None:
            client.start_linger_timer()
            self._mark_client_inactive(client)

    async def _open_relay(self, client: RelayConnection) -> None:
        """Relay a client to the first API server, in order of preference, that accepts a connection."""
        self._last_client_at = self.clock.monotonic()
        self._client_arrived.set()
        await self._is_health_current.wait()
        names = self.backends.names_by_preference()
        # If the balancer is starved of CPU, every attempt can time out. The best server then gets more time.
        attempts = [(name, CONNECT_TIMEOUT_S) for name in names] + [(name, MAX_DOWN_AFTER_S) for name in names[:1]]
        for name, timeout_s in attempts:
            server = await self._connect(name, client, timeout_s)
            if server is None:
                continue
            if client.transport is None:
                server.close()
                return
            if name not in self._servers:
                server.close()
                continue
            host, _ = server.local_address
            if (name, host) not in self._stream_watches:
                self._watch_streams(name, host)
            self._relays[client] = name
            self.backends[name].connections += 1
            client.start_relaying_to(server)
            return
        self.log.warning("no API server accepted the connection")
        client.abort()

    async def _connect(self, name: str, client: RelayConnection, timeout_s: float) -> RelayConnection | None:
        address = self._address_of(name) if name in self._servers else None
        if address is None or not await self._is_backend_trusted(name):
            return None
        server = RelayConnection(lambda: self._on_server_closed(client) if client.other is server else None)
        server.on_active = lambda: self._inactive.discard(client)
        server.on_ended = lambda: self._on_server_closed(client)
        try:
            async with asyncio.timeout(timeout_s):
                await asyncio.get_running_loop().create_connection(lambda: server, address.host, address.port)
        except (OSError, TimeoutError) as error:
            self.log.info("not connected", server=name, error=str(error))
            is_refused = isinstance(error, ConnectionRefusedError)
            if name in self._servers:
                self.backends.record_connection_failure(name, self.clock.monotonic(), is_refused=is_refused)
            return None
        return server

    async def _is_backend_trusted(self, name: str) -> bool:
        """Return whether an API server may be used. A remote server that was down must first authenticate on the bus.

        TLS is not enough, because a machine that was replaced, or excluded by a reset, still has a valid certificate.
        """
        if name not in self.setup.directory.remote or self.backends[name].health is not BackendHealth.DOWN:
            return True
        return await self.client.reaches(self.setup.directory.work(name), CONNECT_TIMEOUT_S)

    def _on_client_closed(self, client: RelayConnection) -> None:
        self._inactive.discard(client)
        name = self._relays.pop(client, None)
        if name is not None:
            self.backends[name].connections -= 1

    def _address_of(self, name: str) -> Address | None:
        """Return an API server's address, or None if it has not yet recorded its dynamically chosen port."""
        address = self._servers[name]
        if address.port:
            return address
        file = Path(self.setup.data_dir) / "actors" / name / "endpoint"
        return parse_address(file.read_text()) if path_exists(file) else None

    # Listener and metrics

    def _listen(self, wanted: Address) -> socket.socket:
        """Open the listening socket. If the configured port is 0, prefer the port used before the last restart."""
        records = (self.dir.with_name(name) / "endpoint" for name in (*self._local_balancers, self.name))
        if not wanted.port and (endpoint := next(filter(path_exists, records), None)):
            try:
                return _bind_listener(wanted._replace(port=parse_address(endpoint.read_text()).port))
            except CannotServe as error:
                self.log.warning("the balancer's previous port is in use; choosing another", error=str(error))
        return _bind_listener(wanted._replace(port=wanted.port or free_port(wanted.host)))

    def _register_metrics(self) -> None:
        self._health_gauge = Gauge(
            "balancer_server_up", "Whether the API server is ready.", ["server"], registry=self.metrics
        )
        self._connections_gauge = Gauge("balancer_connections", "Open connections.", ["server"], registry=self.metrics)
        self._aborted_connections = Counter(
            "balancer_cut_connections", "Connections aborted because their API server failed.", registry=self.metrics
        )


def _is_backend_up(backend: Backend) -> float:
    return float(backend.health is BackendHealth.UP)


def _connection_count(backend: Backend) -> float:
    return backend.connections


def _bind_listener(address: Address) -> socket.socket:
    family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
    listener = socket.socket(family, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(address)
        listener.listen(LISTEN_BACKLOG)
        listener.setblocking(False)
    except OSError as error:
        listener.close()
        place = f"{address.host} port {address.port}"
        raise CannotServe(f"the balancer cannot listen on {place}: {error.strerror}") from error
    return listener
