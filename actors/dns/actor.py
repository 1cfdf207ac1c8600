"""The DNS actor, which resolves cluster names and forwards other queries to upstream servers.

It serves DNS over UDP and TCP, and /metrics over HTTP, at the cluster DNS address of each IP family. The proxy assigns
that address to this machine and restricts it to local Pods. The proxy also redirects port 53 to the server's port. The
actor watches Services, EndpointSlices, Namespaces and Nodes, and each change invalidates the affected cached responses.
It also watches the ConfigMaps coredns and kube-dns in kube-system.

It has no persistent state. Queries sent while it restarts are lost, and clients retry them.
"""

import asyncio
import contextlib
import os
import socket
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from prometheus_client import generate_latest
from prometheus_client.core import CounterMetricFamily, Metric

from kubus.actors.dns import transforms, upstream
from kubus.actors.dns.cluster_cache import ClusterCache
from kubus.actors.dns.config_maps import ConfigMapFollower
from kubus.actors.dns.forwarder import Forwarder, UpstreamServers
from kubus.actors.dns.lookups import lookups_of
from kubus.actors.dns.messages import LookupsRequest
from kubus.actors.dns.query_handler import QueryHandler
from kubus.actors.dns.records import HOST_NAME, ClusterRecords
from kubus.actors.dns.sockets import TcpServer, UdpServer, bind_socket
from kubus.api.addresses import (
    DNS_LISTEN_PORT,
    NAME_SERVER_PORT,
    Address,
    dns_addresses,
    name_server,
    nodes_gateway,
    nodes_on_same_machine,
)
from kubus.api.client import ApiClient
from kubus.api.cluster_dns import COREDNS, KUBE_DNS, builtin_dns_settings, default_dns_settings
from kubus.api.config import DnsConfig, cluster_config_from_settings, node_config_from_settings
from kubus.api.machine.nftables import can_rewrite_packets
from kubus.api.machine.resolver import NO_LOOKUPS, Dns, forwarding_dns
from kubus.api.meta import Object
from kubus.api.monitoring.server import READINESS_CHECK, serve_metrics
from kubus.api.name_servers import read_name_servers
from kubus.api.pod_reports import Traffic
from kubus.bus import Context, Refused
from kubus.bus.address import node_of
from kubus.runtime.actor import Actor, Setup
from kubus.runtime.http_server import PROMETHEUS_TEXT, Response, start_http_server
from kubus.runtime.informer import Informer, Transform, TransformingListerWatcher
from kubus.runtime.problems import set_problem

if TYPE_CHECKING:
    from kubus.actors.dns.corefile_routes import CorefileRouter

RESOLV_CONF_REFRESH_S = 1.0  # minimum interval between reads of resolv.conf


class UpstreamServerProvider:
    """A callable that returns the current upstream DNS servers, from the config or else the node's resolv.conf.

    The ConfigMap kube-dns overrides both. The DNS server's `own` addresses are excluded to prevent a forwarding loop.
    """

    def __init__(self, config: DnsConfig, own: Collection[str], node_dns: Callable[[], Dns]) -> None:
        self._config, self._node_dns, self._own = config, node_dns, own
        self._now = UpstreamServers()
        self.override(None)

    def override(self, servers: DnsConfig | None) -> None:
        """Prefer these servers to those of the config, domain by domain. None returns to the config."""
        config, servers = self._config, servers or DnsConfig()
        self._configured = tuple(map(name_server, servers.upstream_nameservers or config.upstream_nameservers))
        self._stubs = {
            _split_domain_labels(name): tuple(map(name_server, each))
            for name, each in (*config.stub_domains.items(), *servers.stub_domains.items())
        }
        self._read_at = float("-inf")

    def __call__(self) -> UpstreamServers:
        if time.monotonic() - self._read_at > RESOLV_CONF_REFRESH_S:
            self._read_at = time.monotonic()
            self._now = self._read_upstream_servers()
        return self._now

    def _read_upstream_servers(self) -> UpstreamServers:
        node = self._node_dns()
        found = self._configured or tuple(
            Address(each, NAME_SERVER_PORT) for each in node.servers if node != NO_LOOKUPS
        )
        return UpstreamServers(tuple(each for each in found if each.host not in self._own), self._stubs)


def _split_domain_labels(domain: str) -> tuple[str, ...]:
    return tuple(label for label in domain.lower().split(".") if label)


METRICS_PORT = 9153  # where tools expect the metrics of kube-dns
MAX_METRICS_CONNECTIONS = 16
SYNC_TIMEOUT_S = 2.0  # wait for the informers; after this, external names are resolved without them
BIND_RETRY_DELAY_S = 2.0  # after failing to bind, for example because another program uses the port on all addresses
UDP, TCP = socket.SOCK_DGRAM, socket.SOCK_STREAM


METRIC_HELP = {
    "dns_questions": "DNS queries received over UDP and TCP.",
    "dns_unheard_questions": "DNS queries dropped because too many were pending.",
    "dns_forwarded_questions": "DNS queries sent to upstream servers.",
}


class DnsActor(Actor):
    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        config, own = cluster_config_from_settings(setup.settings), node_config_from_settings(setup.settings)
        self._addresses = dns_addresses(config)
        self._local_nodes = nodes_on_same_machine(config, setup.node)
        networks = (*config.network.service_cidrs, *config.network.pod_cidrs)
        self._records = ClusterRecords(config.network.domain, self._addresses, networks)
        self._answers = ClusterCache(self._records)
        node_dns = partial(forwarding_dns, own.kubelet.resolv_conf)
        self._upstream = UpstreamServerProvider(config.dns, self._addresses, node_dns)
        self._forwarder = Forwarder(self._upstream, upstream.query_upstream)
        self._questions = QueryHandler(self._answers, self._forwarder)
        self._udp: list[UdpServer] = []
        self._tcp: list[TcpServer] = []
        self._problems: dict[str, str] = {}  # bind errors by listener
        self._api = api = ApiClient.of_node(self.client, setup.directory, setup.node)
        self._services = self._create_informer(api, "services", transforms.trim_service)
        self._slices = self._create_informer(api, "endpointslices.discovery.k8s.io", transforms.trim_endpoint_slice)
        self._namespaces = self._create_informer(api, "namespaces", transforms.trim_namespace)
        self._services.on_change(lambda key, old, new: self._answers.invalidate(self._records.put_service(key, new)))
        self._slices.on_change(self._on_endpoint_slice)
        self._namespaces.on_change(
            lambda key, old, new: self._answers.invalidate(self._records.put_namespace(key, new is not None))
        )
        self._port = DNS_LISTEN_PORT if can_rewrite_packets() else NAME_SERVER_PORT
        self._gateway = nodes_gateway(config) if own.own_network else ""
        self._nodes = self._create_informer(api, "nodes", transforms.trim_node)
        self._nodes.on_change(self._on_node)
        self._config_maps: tuple[ConfigMapFollower[Any], ...] = (
            ConfigMapFollower(api, COREDNS, self.log, self._build_router, self._questions.set_router, self._corefile),
            ConfigMapFollower(api, KUBE_DNS, self.log, read_name_servers, self._set_name_servers),
        )
        self.metrics.register(DnsCollector(self._metric_values))

    async def start(self) -> None:
        self.server.register(LookupsRequest, self._report_lookups)
        for informer in (self._services, self._slices, self._namespaces, self._nodes):
            self.spawn(informer.run(), f"informer {informer.name}")
        for follower in self._config_maps:
            self.spawn(follower.informer.run(), f"informer {follower.informer.name}")
            self.spawn(follower.run(), follower.informer.name)
        self.spawn(self._mark_synced(), "wait for informer sync")
        self.spawn(serve_metrics(self, self._api, self._health_checks), "metrics")
        for address in self._addresses:
            for serve in (self._serve_udp, self._serve_tcp, self._serve_metrics):
                self.spawn(serve(address), f"{serve.__name__} {address}")

    async def stop(self) -> None:
        servers: list[UdpServer | TcpServer] = [*self._udp, *self._tcp]
        for server in servers:
            server.close()

    def inspect(self) -> dict[str, Any]:
        return {
            "address": self._addresses[0],
            "problems": self._problems,
            "services": len(self._services),
            "endpoint_slices": len(self._slices),
            "questions": self._query_counts(),
            "known_answers": len(self._answers),
            "kept_replies": len(self._forwarder),
            "asked_elsewhere": self._forwarder.sent,
        }

    def _report_lookups(self, request: LookupsRequest, context: Context) -> Traffic:
        if node_of(context.sender) not in self._local_nodes:
            raise Refused(f"{context.sender} is not on this machine")
        return Traffic(lookups=lookups_of((each for server in self._udp for each in server.recent), set(request.ips)))

    def _health_checks(self) -> dict[str, bool]:
        return {READINESS_CHECK: all(each.has_synced for each in (self._services, self._slices, self._namespaces))}

    def _query_counts(self) -> dict[str, int]:
        """Return the number of queries received, by protocol."""
        return {"udp": sum(each.questions for each in self._udp), "tcp": sum(each.questions for each in self._tcp)}

    def _metric_values(self) -> dict[str, float]:
        return {
            "dns_questions": sum(self._query_counts().values()),
            "dns_unheard_questions": sum(server.dropped_queries for server in self._udp),
            "dns_forwarded_questions": self._forwarder.sent,
        }

    def _create_informer(self, api: ApiClient, resource: str, transform: Transform) -> Informer:
        return Informer(
            TransformingListerWatcher(api.source(resource), transform), name=resource.partition(".")[0], log=self.log
        )

    def _on_endpoint_slice(self, key: str, old: Object | None, new: Object | None) -> None:
        if old is not None and (new is None or new["service"] != old["service"]):
            self._answers.invalidate(self._records.put_slice(old["service"], key, None))
        if new is not None:
            self._answers.invalidate(self._records.put_slice(new["service"], key, new))

    def _on_node(self, name: str, old: Object | None, new: Object | None) -> None:
        addresses = new["addresses"] if new is not None else []
        self._answers.invalidate(self._records.put_host(name, addresses))
        if name == self.setup.node:
            # A rootless cluster runs behind a virtual network interface, so its launcher passes the real address.
            host = os.environ.get("KUBUS_HOST_ADDRESS") or self._gateway
            self._answers.invalidate(self._records.put_host(HOST_NAME, [host] if host else addresses))

    def _set_name_servers(self, servers: DnsConfig | None) -> None:
        self._upstream.override(servers)
        self._forwarder.clear()

    def _corefile(self, config_map: Object) -> Mapping[str, str]:
        """Return the data to apply. No data has the effect of the default Corefile, without loading the parser."""
        data = builtin_dns_settings(config_map)
        return {} if data == default_dns_settings(self._records.domain) else data

    def _build_router(self, data: Mapping[str, str]) -> CorefileRouter:
        from kubus.actors.dns.corefile_routes import CorefileRouter  # most clusters keep the default Corefile
        from kubus.api.corefile.directives import read_corefile

        return CorefileRouter(read_corefile(data, self._records.domain, self._addresses))

    async def _mark_synced(self) -> None:
        for informer in (self._services, self._slices, self._namespaces):
            await informer.synced()
        self._questions.has_cluster_synced = True

    async def _serve_udp(self, address: str) -> None:
        own = await self._bind_with_retry(address, self._port, UDP)
        server = UdpServer(own, self._answers, self._questions, self.spawn)
        self._udp.append(server)
        await self._wait_for_sync()
        server.open()
        self.log.info("answering", address=address)

    async def _serve_tcp(self, address: str) -> None:
        server = TcpServer(await self._bind_with_retry(address, self._port, TCP), self._questions)
        self._tcp.append(server)
        await self._wait_for_sync()
        await server.open()

    async def _serve_metrics(self, address: str) -> None:
        listener = await self._bind_with_retry(address, METRICS_PORT, TCP)
        await start_http_server(self._metrics_response, MAX_METRICS_CONNECTIONS, sock=listener)

    def _metrics_response(self, path: str) -> Response | None:
        return Response(200, generate_latest(self.metrics), PROMETHEUS_TEXT) if path == "/metrics" else None

    async def _wait_for_sync(self) -> None:
        """Wait briefly for the informers to sync. The kernel buffers queries meanwhile."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SYNC_TIMEOUT_S):
                for informer in (self._services, self._slices, self._namespaces):
                    await informer.synced()
                for follower in self._config_maps:
                    await follower.is_applied.wait()

    async def _bind_with_retry(self, address: str, port: int, kind: socket.SocketKind) -> socket.socket:
        """Bind a socket, retrying until the port is available. Each listener retries independently."""
        server = f"{Address(address, port)} {'udp' if kind is UDP else 'tcp'}"
        while True:
            try:
                made = bind_socket(address, port, kind)
                self._problems.pop(server, None)
                set_problem(f"cannot listen on {server}")
                return made
            except OSError as error:
                if server not in self._problems:
                    self.log.warning("could not bind DNS server port; will retry", server=server, error=str(error))
                self._problems[server] = str(error)
                set_problem(f"cannot listen on {server}", str(error))
            await asyncio.sleep(BIND_RETRY_DELAY_S)


class DnsCollector:
    """A Prometheus collector for the DNS server's counters. The function `read` returns them by metric name."""

    def __init__(self, read: Callable[[], Mapping[str, float]]) -> None:
        self._read = read

    def collect(self) -> Iterable[Metric]:
        for name, value in self._read().items():
            yield CounterMetricFamily(name, METRIC_HELP[name], value=value)
