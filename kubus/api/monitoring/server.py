"""Serves the metrics and health checks of a scheduler, controller manager, proxy or DNS server.

The scheduler and the controller manager use HTTPS with delegated authentication and authorization. The proxy and the
DNS server use plain HTTP, as in Kubernetes, and therefore accept only the cluster's own Pods and nodes as clients.
"""

import asyncio
import functools
import ipaddress
import socket
import sys
from collections.abc import Callable, Mapping
from typing import Any

from prometheus_client import generate_latest

from kubus.api.addresses import Address
from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig, cluster_config_from_settings
from kubus.api.errors import ApiError
from kubus.api.machine.network import IP_FREEBIND, IPV6_FREEBIND
from kubus.api.monitoring.collectors import ProcessMetrics, RestClientMetrics, render_slis
from kubus.api.monitoring.targets import COMPONENT_BY_ROLE, HEALTH_PATHS, metrics_address
from kubus.api.monitoring.zpages import ZPages
from kubus.api.objects.nodes import internal_ips
from kubus.bus import BusError
from kubus.runtime.actor import Actor
from kubus.runtime.clock import Clock
from kubus.runtime.http_server import (
    PROMETHEUS_TEXT,
    LazyListener,
    PathHandler,
    Response,
    StartableServer,
    start_http_server,
)
from kubus.runtime.problems import set_problem

READINESS_CHECK = "informer-sync"  # waiting for the API server is no reason for a restart
MAX_CONNECTIONS = 16  # of a plain HTTP server
BACKLOG = 64
BIND_RETRY_DELAY_S = 5.0
NODE_LIST_INTERVAL_S = 10.0  # the minimum time between lists of Nodes, which unknown clients cause

HealthChecks = Callable[[], Mapping[str, bool]]  # returns whether each check passes, by name


async def serve_metrics(actor: Actor, api: ApiClient, checks: HealthChecks) -> None:
    """Add the common metrics to an actor's registry, and serve it until cancelled if Pods can reach this node."""
    actor.metrics.register(ProcessMetrics())
    actor.metrics.register(RestClientMetrics(api.answers, api.durations))
    setup, config = actor.setup, cluster_config_from_settings(actor.setup.settings)
    address = metrics_address(config, setup.role, setup.node) if setup.node in config.nodes else None
    if address is None or sys.platform != "linux":
        return
    listener = await _listen_with_retry(address, actor.log)
    handler = functools.partial(respond, actor, checks)
    if COMPONENT_BY_ROLE[setup.role].is_secure:
        zpages = ZPages(f"kube-{setup.role}", (*HEALTH_PATHS, "/metrics"), config.controllers)
        lazy = LazyListener(listener, functools.partial(_create_secure_server, actor, api, handler, zpages))
        try:
            await asyncio.Event().wait()
        finally:
            await lazy.close()
    else:
        clients = ClusterClients(config, address.host, api, actor.clock, actor.log)
        server = await start_http_server(handler, MAX_CONNECTIONS, admits=clients.includes, sock=listener)
        try:
            await asyncio.Event().wait()
        finally:
            server.close()


def _create_secure_server(
    actor: Actor, api: ApiClient, handler: PathHandler, zpages: ZPages, listener: socket.socket
) -> StartableServer:
    from kubus.api.monitoring.secure_server import SecureMetricsServer

    return SecureMetricsServer(listener, actor.setup.data_dir / "pki", api, handler, actor.clock, actor.log, zpages)


def respond(actor: Actor, checks: HealthChecks, path: str) -> Response | None:
    """Return the HTTP response for a metrics or health check path, or None for an unknown path."""
    if path == "/metrics":
        return Response(200, generate_latest(actor.metrics), PROMETHEUS_TEXT)
    results = {"ping": True, **checks()}
    liveness = {name: passes for name, passes in results.items() if name != READINESS_CHECK}
    by_endpoint = {"healthz": liveness, "livez": liveness, "readyz": results}
    if path == "/metrics/slis":
        return Response(200, render_slis(by_endpoint), PROMETHEUS_TEXT)
    if path not in HEALTH_PATHS:
        return None
    failed = "".join(f"[-]{name} failed\n" for name, passes in by_endpoint[path[1:]].items() if not passes)
    return Response(500, f"{failed}{path[1:]} check failed\n".encode()) if failed else Response(200, b"ok")


async def _listen_with_retry(address: Address, log: Any) -> socket.socket:
    """Open a listening socket, retrying while the port is in use or the address is not yet assigned to the host."""
    is_logged = False
    while True:
        is_ipv6 = ":" in address.host
        listener = socket.socket(socket.AF_INET6 if is_ipv6 else socket.AF_INET, socket.SOCK_STREAM)
        try:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.setsockopt(*((socket.IPPROTO_IPV6, IPV6_FREEBIND) if is_ipv6 else (socket.SOL_IP, IP_FREEBIND)), 1)
            listener.bind(address)
            listener.listen(BACKLOG)
            listener.setblocking(False)
            set_problem(f"cannot serve metrics at {address}")
            return listener
        except OSError as error:
            listener.close()
            if not is_logged:
                log.warning("cannot open the metrics port; will retry", address=str(address), error=str(error))
            is_logged = True
            set_problem(f"cannot serve metrics at {address}", str(error))
        await asyncio.sleep(BIND_RETRY_DELAY_S)


class ClusterClients:
    """The source addresses of the cluster's Pods and nodes. A Pod on another machine has its node's address."""

    def __init__(self, config: ClusterConfig, own: str, api: ApiClient, clock: Clock, log: Any) -> None:
        cidrs = filter(None, (*config.network.pod_cidrs, config.network.node_cidr))
        self._networks = [ipaddress.ip_network(cidr) for cidr in cidrs]
        self._configured = {own, *(node.address for node in config.nodes.values())}
        self._api, self._clock, self._log = api, clock, log
        self._node_addresses: set[str] = set()
        self._listed_s = float("-inf")

    async def includes(self, source: str) -> bool:
        if source in self._configured or any(ipaddress.ip_address(source) in network for network in self._networks):
            return True
        if self._clock.monotonic() - self._listed_s >= NODE_LIST_INTERVAL_S:
            self._listed_s = self._clock.monotonic()
            await self._list_nodes()
        return source in self._node_addresses

    async def _list_nodes(self) -> None:
        try:
            nodes = (await self._api.call("GET", "/api/v1/nodes", "resourceVersion=0"))["items"]
        except (ApiError, BusError) as error:
            self._log.info("could not list Nodes to determine which clients may read metrics", error=str(error))
            return
        self._node_addresses = {address for node in nodes for address in internal_ips(node)}
