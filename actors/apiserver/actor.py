"""The API server actor, which serves the Kubernetes REST API and is the only client of the datastore.

Serves     the bus methods api.* (kubus/api/messages.py), and HTTPS on the address in the cluster config
Calls      state.range, state.txns, state.txn, state.revision, state.watch (or an external etcd); kubelet.logs
Publishes  apiserver.requests, a sample of the completed requests

The API server is stateless, so any number of them may run and each may crash at any time. While the datastore is
unavailable, requests that need current data fail with 503 or 504 and the server keeps reconnecting. The actor exits if
its port is in use, its certificates are missing, or its watch cache can no longer be trusted.
"""

import asyncio
import socket
import sys
from collections import Counter
from collections.abc import Mapping
from functools import partial
from itertools import count, takewhile
from pathlib import Path
from typing import Any

from kubus.actors.apiserver.addons.setup import AddonSetup, permanent_objects
from kubus.actors.apiserver.admission.plugins.settings import load_admission_settings
from kubus.actors.apiserver.admission.policies.status_controller import PolicyStatusController
from kubus.actors.apiserver.authentication.bus_identity import BusIdentities
from kubus.actors.apiserver.authentication.config_files import InvalidConfigurationError
from kubus.actors.apiserver.authentication.joined_nodes import JoinedNodes
from kubus.actors.apiserver.authentication.tokens import ServiceAccountTokens, StaticTokenAuthenticator
from kubus.actors.apiserver.authorization.authorizer import Authorizer
from kubus.actors.apiserver.customresources.served import ServedResources
from kubus.actors.apiserver.customresources.setup import ApiExtensions
from kubus.actors.apiserver.customresources.store import VersionedStore
from kubus.actors.apiserver.fault_injection.methods import FaultInjectionMethods
from kubus.actors.apiserver.flowcontrol.ensurer import DefaultConfigReconciler
from kubus.actors.apiserver.flowcontrol.gate import FairnessCollector
from kubus.actors.apiserver.history.recorder import DEFAULT_SIZE_MB, HistoryRecorder
from kubus.actors.apiserver.history.service import HistoryService
from kubus.actors.apiserver.http.dispatch import HttpDispatcher
from kubus.actors.apiserver.http.server import (
    HttpsServer,
    ListenError,
    create_server_tls_context,
    open_listening_socket,
)
from kubus.actors.apiserver.monitoring.audit.auditor import AuditCollector, Auditor
from kubus.actors.apiserver.monitoring.audit.file import LineWriter, RotatingFile
from kubus.actors.apiserver.monitoring.audit.policy import InvalidAuditPolicyError, load_policy
from kubus.actors.apiserver.monitoring.component_metrics import (
    ApiServiceCollector,
    BuildInfoCollector,
    CertificateExpiryCollector,
)
from kubus.actors.apiserver.monitoring.components import BusComponentHealthChecker
from kubus.actors.apiserver.monitoring.health import StartupProgress
from kubus.actors.apiserver.monitoring.metrics import RequestMetrics, ServerGaugeCollector
from kubus.actors.apiserver.monitoring.scrape import MetricsScraper
from kubus.actors.apiserver.request.access_configuration import AccessConfiguration
from kubus.actors.apiserver.request.access_wait import wait_for_access
from kubus.actors.apiserver.request.bus_requests import BusRequestHandler
from kubus.actors.apiserver.request.handler import RequestHandler
from kubus.actors.apiserver.request.key_rotation import KeyRotationHandler, PeerKeyFetcher
from kubus.actors.apiserver.request.kubelets import BusKubeletClient
from kubus.actors.apiserver.request.selecting_policies import find_selecting_policy
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.bootstrap import cluster_info
from kubus.actors.apiserver.resources.bootstrap.downgrade import prune_statuses
from kubus.actors.apiserver.resources.bootstrap.endpoint_reconciler import EndpointReconciler, Peers
from kubus.actors.apiserver.resources.bootstrap.identity_lease import IdentityLease
from kubus.actors.apiserver.resources.bootstrap.kubernetes_service import is_reachable_from_pods
from kubus.actors.apiserver.resources.bootstrap.system_objects import (
    ensure_cluster_info,
    ensure_system_objects,
    recreate_deleted_objects,
    send_loopback_request,
)
from kubus.actors.apiserver.resources.registry import METRICS_GROUP, REGISTRY, build_registry
from kubus.actors.apiserver.resources.resource import Registry
from kubus.actors.apiserver.storage.allocation.node_port_repair import NodePortRepair
from kubus.actors.apiserver.storage.allocation.ranges import node_port_range
from kubus.actors.apiserver.storage.allocation.service_ip_repair import ServiceIPRepair
from kubus.actors.apiserver.storage.backend import DatastoreHealthCheck, open_backend
from kubus.actors.apiserver.storage.cache.entry import PODS_PREFIX
from kubus.actors.apiserver.storage.cache.reflector import Reflector
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.actors.apiserver.storage.consistent_read import ConsistentReadBarrier
from kubus.actors.apiserver.storage.contact import ContactMonitor
from kubus.actors.apiserver.storage.encryption.client import EncryptingStateClient
from kubus.actors.apiserver.storage.encryption.keyring import Keyring
from kubus.actors.apiserver.storage.object_leases import ObjectLeases
from kubus.actors.apiserver.verbs.watch import BOOKMARK_PERIOD_S
from kubus.api import features
from kubus.api.addresses import (
    Address,
    address_for_pods,
    advertised_address,
    apiserver_bind,
    processes_of,
)
from kubus.api.config import ApiServerConfig, AuditConfig, ClusterConfig
from kubus.api.live_config import live_config
from kubus.api.machine.added_nodes import AddedNodes
from kubus.api.machine.free_port import free_port
from kubus.api.machine.state_inventory import ENCRYPTION_IN_USE
from kubus.api.messages import (
    DATASTORE_READINESS_CHECK,
    ApiBatchRequest,
    ApiRequest,
    ApiStreamRequest,
    ContactRequest,
    MetricsRequest,
    QuorumRequest,
    RenewLeasesRequest,
    SelectingPolicyRequest,
    StreamPortsRequest,
    WaitForAccessRequest,
)
from kubus.api.monitoring.collectors import ProcessMetrics, RestClientMetrics, WorkQueueMetrics
from kubus.bus import BusError
from kubus.path_checks import path_exists
from kubus.runtime import environment
from kubus.runtime.actor import Actor, CannotServe
from kubus.runtime.clock import ClusterClock
from kubus.runtime.exposition import Collector
from kubus.runtime.histograms import DurationHistograms
from kubus.runtime.linux import libc
from kubus.runtime.process import logging
from kubus.runtime.retry_log import retry_until_solved
from kubus.runtime.system.files import write_if_changed
from kubus.runtime.system.followed_file import POLL_INTERVAL_S, FollowedFile
from kubus.runtime.time_slice import run_in_slices
from kubus.runtime.user_files.files import UserFileError

EVENTS_STORAGE_PREFIX = b"/registry/events/"  # shared by the core and events.k8s.io groups
LEASES_STORAGE_PREFIX = b"/registry/coordination.k8s.io/leases/"
PACKING_TICK_S = 4.0  # the changed Pods of this time stay unpacked, which is about 30 MB at the highest write rate
LISTEN_RETRY_S = 2.0  # while another program has the port for Pods
BOOKMARK_TICK_S = 5.0  # granularity of the bookmark period


class ApiServerActor(Actor):
    _history: HistoryRecorder | None = None
    _endpoints: EndpointReconciler | None = None  # None where Pods cannot reach this API server
    _ip_repair: ServiceIPRepair | None = None

    async def start(self) -> None:
        try:
            await self._start()
        except (InvalidConfigurationError, InvalidAuditPolicyError, UserFileError, FileNotFoundError) as error:
            raise CannotServe(f"{error}. Restore or correct the file, or change the config") from error

    async def _start(self) -> None:
        config = live_config(self.setup)
        features.activate(config.feature_set)
        self._config = config.apiserver
        self._keeps_system_objects = asyncio.Event()
        data_dir, pki = Path(self.setup.data_dir), Path(self.setup.data_dir) / "pki"
        self._first, *others = processes_of(config, "apiserver", self.setup.node)
        self._is_shared = bool(others)
        listener = self._open_listening_socket(*apiserver_bind(config, self.setup.node))
        self._backend = open_backend(self, config)
        self._keyring = self._open_keyring(pki, config.apiserver)
        await self._keyring.check_kms_plugins()
        self._state = state = EncryptingStateClient(self._backend.state, self._keyring)
        self.cache = WatchCache([*REGISTRY, *build_registry(config.network)])  # a beta API may have no stable version
        nodes = JoinedNodes(config, self.setup.keys_dir, self.cache, self.log, self.server.hang_up)
        self._reflector = Reflector(state, self.cache, self.log)
        self._state_health = DatastoreHealthCheck(state)
        lifetimes = ObjectLeases(state, ClusterClock(), {EVENTS_STORAGE_PREFIX: config.apiserver.event_ttl_s})
        self._access = access = AccessConfiguration(config.apiserver, data_dir, self.clock, self.log)
        directory = self.setup.directory
        self._server = Server(
            config=config,
            registry=ServedResources(self._builtin_resources(config), self.cache),
            clock=self.clock,
            state=state,
            cache=self.cache,
            barrier=ConsistentReadBarrier(state, self.cache),
            store=VersionedStore(state, self.cache, lifetimes),
            authorizer=Authorizer(self.cache, access.authorizers),
            tokens=self._load_token_keys(config, pki),
            data_dir=data_dir,
            static_tokens=StaticTokenAuthenticator(pki / "tokens.csv"),
            issuers=access.issuers,
            anonymous_paths=cluster_info.anonymous_paths(config, access.anonymous_paths),
            admission=load_admission_settings(config.apiserver, data_dir),
            kubelets=BusKubeletClient(self.client, directory, config, AddedNodes(self.setup.data_dir), nodes),
            components=BusComponentHealthChecker(self.client, directory, self.name, state, self.cache, self.clock),
            log=self.log,
            scrape_metrics=self._start_metrics_scraper(config).scrape,
            refresh_readiness=self._state_health.refresh,
        )
        self._extensions = ApiExtensions(self._server, pki)
        publish = partial(self.publisher.publish, "apiserver.requests")
        metrics = RequestMetrics(self.metrics, self._server.serves)
        self._handler = self._create_handler(self._server, metrics, self._readiness_checks, publish)
        self._audit = self._start_audit(config.apiserver.audit)
        self._dispatcher = HttpDispatcher(self._handler, self._server.authorizer, self._server.bearer, self.log, nodes)
        tls = create_server_tls_context(pki / "apiserver.crt", pki / "apiserver.key", pki / "ca.crt")
        self._https = HttpsServer(self._dispatcher, listener, tls)
        self._for_pods = address_for_pods(config, self.setup.node)
        self._advertised = advertised_address(config, self.setup.node, Address(*self._https.address))
        self._server.advertised_address = str(self._advertised)
        self._tls = tls
        self._https_for_pods: HttpsServer | None = None
        self._register_metrics()
        await self._load_and_serve(config, nodes, pki)

    async def _load_and_serve(self, config: ClusterConfig, nodes: JoinedNodes, pki: Path) -> None:
        await self._start_key_rotation_handler()
        self._start_storage_and_key_tasks()
        await self._wait_for_cache_sync()
        self._start_history(config)
        await nodes.sync_keys_to_disk()  # before accepting clients, so that nodes removed in the meantime are rejected
        self.spawn(nodes.run(), "node key sync")
        await prune_statuses(self._server, self.dir / "kubernetes-version")
        await self._ensure_initial_objects(pki)
        environment.current().freeze_heap()  # later garbage collections skip the objects created at startup
        await self._start_serving(config)

    def _load_token_keys(self, config: ClusterConfig, pki: Path) -> ServiceAccountTokens:
        return ServiceAccountTokens(
            (pki / "sa.key").read_bytes(),
            (pki / "sa.pub").read_bytes(),
            config.network.domain,
            self.cache,
            self.clock,
            config.apiserver.service_account_extend_token_expiration,
            issuer=config.apiserver.service_account_issuer or "",
            audiences=config.apiserver.api_audiences or (),
        )

    def _start_storage_and_key_tasks(self) -> None:
        self.spawn(self._reflector.run(), "watch cache feed")
        self.spawn(self._keyring.run(), "encryption key reload")
        if self._backend.background_task is not None:
            self.spawn(self._backend.background_task, "compaction")
        for issuer in self._server.issuers:
            self.spawn(issuer.run(), "OIDC key fetch")
        for reload in self._access.follow(self._server):
            self.spawn(reload, "access configuration reload")

    async def _ensure_initial_objects(self, pki: Path) -> None:
        await ensure_system_objects(self._server, self._handler, self._advertised)
        ca = FollowedFile(pki / "ca.crt")
        await ensure_cluster_info(self._server, self._handler, self._advertised, ca.content)
        if self._extensions.auth_config_map is not None:
            self.spawn(self._publish_renewed_cas(ca, FollowedFile(pki / "front-proxy-ca.crt")), "renewed CAs")
        addons = AddonSetup(self._server, self._advertised, self._send_as_apiserver)
        await asyncio.gather(  # concurrent writes share one sync of the disk
            self._extensions.ensure_extension_auth_config_map(partial(send_loopback_request, self._handler)),
            addons.run_once(),
        )
        if not addons.is_complete:
            self.spawn(addons.run_until_complete(), "add-on objects")

    async def _publish_renewed_cas(self, ca: FollowedFile, front_proxy_ca: FollowedFile) -> None:
        renewed, write = asyncio.Event(), partial(send_loopback_request, self._handler)
        for file in (ca, front_proxy_ca):
            self.spawn(file.follow(renewed.set), "CA reload")
        while await renewed.wait():
            renewed.clear()
            self._extensions.set_authorities(ca.content, front_proxy_ca.content)
            while not await self._extensions.ensure_extension_auth_config_map(write):
                self.log.warning("cannot publish the renewed CA to extension API servers; retrying")
                await asyncio.sleep(POLL_INTERVAL_S)
            await ensure_cluster_info(self._server, self._handler, self._advertised, ca.content)

    async def _start_serving(self, config: Any) -> None:
        """Start accepting requests, publish the URL of this server, and start the background controllers."""
        identities = BusIdentities(config)
        contact = ContactMonitor(self._state, self._backend.activity, self.cache, self._reflector)
        self.spawn(contact.run(self._release_clients, self.setup.directory), "datastore contact")
        bus_handler = self._bus_handler = BusRequestHandler(self._handler, identities, lambda: contact.silence_s)
        self.server.register(ContactRequest, bus_handler.handle_contact)
        self.server.register(ApiRequest, bus_handler.handle_request)
        self.server.register(ApiBatchRequest, bus_handler.handle_batch)
        self.server.register(RenewLeasesRequest, bus_handler.handle_renewals)
        self.server.register(ApiStreamRequest, bus_handler.handle_stream)
        self.server.register(QuorumRequest, lambda request, context: self._backend.check_quorum())
        self.server.register(StreamPortsRequest, self._dispatcher.streams.handle_request)
        FaultInjectionMethods(self._server, self._handler).register(self.server)
        self.server.register(WaitForAccessRequest, partial(wait_for_access, self._server, identities))
        self.server.register(SelectingPolicyRequest, partial(find_selecting_policy, self.cache))
        self._https.start()
        if await self._listen_for_pods():
            summary = "Pods on this machine cannot reach the API server"
            self.spawn(retry_until_solved(summary, self._listen_for_pods, self.log, LISTEN_RETRY_S), "Pod listener")
        host, port = self._https.address
        write_if_changed(self.dir / "endpoint", f"{Address(host, port)}\n")
        self.spawn(self._https.close_idle_connections(), "connection sweep")
        self.spawn(self._handler.deadlines.run_sweep_loop(), "request timeouts")
        self.spawn(self._send_bookmarks(), "bookmarks")
        self.spawn(self._pack_pods(), "packing")
        self.spawn(self._extensions.run(), "custom resources")
        self.spawn(
            DefaultConfigReconciler(self.cache, self.clock, self._write_as_apiserver).run(), "flow control objects"
        )
        cidrs = config.network.service_cidrs
        self._ip_repair = ServiceIPRepair(self.cache, self.clock, self._write_as_apiserver, cidrs)
        self.spawn(self._ip_repair.run(), "Service IP repair")
        span = node_port_range(config.network.node_ports)
        ports = NodePortRepair(self._server.state, self.cache, self.clock, span, self._write_as_apiserver, self.log)
        self.spawn(ports.run(), "node port repair")
        self.spawn(
            PolicyStatusController(self.cache, self._server.registry, self._write_as_apiserver).run(),
            "policy type checking",
        )
        if self.name == self._first and features.enabled("APIServerIdentity"):
            identity = IdentityLease(self.setup.node, self.cache, self.clock, self._write_as_apiserver)
            self.spawn(identity.run(), "identity Lease")
        own = self._advertised
        auth = [self._extensions.auth_config_map] if self._extensions.auth_config_map else []
        permanent = [*auth, *permanent_objects(config)]
        upkeep = recreate_deleted_objects(self._server, self._handler, own, permanent, self._keeps_system_objects.set)
        self.spawn(upkeep, "bootstrap objects")
        if is_reachable_from_pods(own.host):
            peers = Peers(self.client, self.setup.directory, config, self.setup.node, own)
            self._endpoints = EndpointReconciler(peers, self._server.registry, self.cache, self._write_as_apiserver)
            self.spawn(self._endpoints.run(), "endpoints of the API servers")
        self.log.info("listening", address=host, port=port)

    def _release_clients(self) -> None:
        """End the watches and connections, so that a Service or a load balancer can choose another API server.

        New ones are accepted, because no other server may have a quorum either, and the cache can still serve reads.
        """
        self.log.warning("no contact with the datastore; ending all watches")
        for server in filter(None, (self._https, self._https_for_pods)):
            server.drain_connections()
        self.cache.close_watches()

    def _sibling_endpoints(self, config: Any) -> dict[str, str]:
        names = processes_of(config, "apiserver", self.setup.node)
        return {name: self.setup.directory.work(name) for name in names if name != self.name}

    def _start_metrics_scraper(self, config: Any) -> MetricsScraper:
        scraper = MetricsScraper(self.name, self.metrics, self.client, self._sibling_endpoints(config), self.log)
        self.server.register(MetricsRequest, scraper.handle_request)
        return scraper

    def _start_history(self, config: Any) -> None:
        """Start recording writes for `kubus history`. The watch cache must be current."""
        size_mb = self._config.history_size_mb
        size_mb = size_mb if isinstance(size_mb, int) else DEFAULT_SIZE_MB
        self._history = recorder = HistoryRecorder(self.dir / "history", size_mb, self._keyring, self.clock, self.log)
        self._server.store.history = recorder if recorder.is_enabled else None
        names = processes_of(config, "apiserver", self.setup.node)
        HistoryService(recorder, self._server, self.client, self._sibling_endpoints(config)).register(self.server)
        # The control plane's user cannot list the directory of all actors.
        further = (self.dir.with_name(f"{self.name}.{number}") for number in count(len(names) + 1))
        unused = [path / "history" for path in takewhile(path_exists, further)]
        self.spawn(recorder.run(self.cache.revision, unused), "object history")

    async def _start_key_rotation_handler(self) -> None:
        """Start serving key rotation requests, and fetch any missing encryption keys from the other API servers."""
        pki, directory = Path(self.setup.data_dir) / "pki", self.setup.directory
        keys = KeyRotationHandler(pki, self._keyring, self._state, self.cache, self._server.tokens)
        keys.register(self.server)
        self.spawn(keys.watch_token_key_files(), "token key reload")
        if self.setup.keys_dir is not None:  # other machines have API servers, or can get them
            peers = PeerKeyFetcher(keys, self.client, directory, self.log)
            await peers.fetch_from_all_peers()
            self.spawn(peers.run(lambda: bool(self.cache.unreadable)), "peer key fetch")

    async def stop(self) -> None:
        if not hasattr(self, "_https_for_pods"):  # `start` failed before it had created the servers
            return
        if self._endpoints is not None and not await self._endpoints.remove_own_endpoint():
            self.log.warning("could not remove this API server from the endpoints of default/kubernetes")
        self._handler.stopping = True
        await asyncio.sleep(self._config.shutdown_delay_s)
        self.cache.close_watches()
        await self._https.stop()
        if self._https_for_pods is not None:
            await self._https_for_pods.stop()
        await self._handler.wait_until_drained()
        if self._history is not None:
            await self._history.flush()
        await self._server.hooks.close()
        self._server.kubelets.close()
        await self._extensions.close()
        await self._keyring.close()
        if self._backend.close is not None:
            await self._backend.close()

    def _create_handler(self, *arguments: Any) -> RequestHandler:
        return RequestHandler(*arguments)

    def _builtin_resources(self, config: ClusterConfig) -> Registry:
        resources = build_registry(config.network)
        if self._serves_resource_metrics(config):
            return resources
        return Registry(
            (resource for resource in resources if resource.group != METRICS_GROUP), resources.internal.values()
        )

    def _serves_resource_metrics(self, config: ClusterConfig) -> bool:
        return config.resource_metrics is not False

    async def _listen_for_pods(self) -> list[str]:
        """Open a second HTTPS listener if this machine's Pods cannot reach the main one. Return the errors."""
        if self._for_pods is None or sys.platform != "linux":
            return []
        try:
            listener = open_listening_socket(*self._for_pods, is_shared=self._is_shared, is_early=True)
        except ListenError as error:
            return [str(error)]
        self._https_for_pods = HttpsServer(self._dispatcher, listener, self._tls)
        self._https_for_pods.start()
        self.spawn(self._https_for_pods.close_idle_connections(), "Pod connection sweep")
        return []

    def _open_keyring(self, pki: Path, config: ApiServerConfig) -> Keyring:
        """Load the keys for encryption at rest. Raises InvalidConfigurationError if they are invalid."""
        named = config.encryption_provider_config
        marker = self.dir / Path(ENCRYPTION_IN_USE.pattern).name
        return Keyring(
            pki, Path(self.setup.data_dir) / named if named else None, REGISTRY, self.clock, self.log, marker
        )

    def _start_audit(self, config: AuditConfig | None) -> LineWriter | None:
        """Start audit logging if it is configured. Raises InvalidAuditPolicyError if the audit policy is invalid."""
        if config is None:
            return None
        data_dir = Path(self.setup.data_dir)
        file = RotatingFile(
            self._audit_log_path(data_dir / (config.log_file or "logs/audit.log")),
            self.clock,
            max_bytes=config.max_size_mb << 20,
            max_backups=config.max_backups,
            max_age_days=config.max_age_days,
        )
        writer = LineWriter(file, self.log)
        authorizer = self._server.authorizer
        self._handler.auditor = Auditor(
            load_policy(config, data_dir),
            writer,
            self.clock,
            authorizer.decision_on,
        )
        return writer

    def _audit_log_path(self, file: Path) -> Path:
        """Return the audit log path of this API server process. Further processes use numbered files: audit.2.log."""
        number = self.name.removeprefix(self._first)
        return file.with_name(f"{file.stem}{number}{file.suffix}")

    def _current_api_services(self) -> Mapping[str, Mapping[str, Any]]:
        aggregator = self._server.aggregator
        return {} if aggregator is None else aggregator.api_services()

    def _register_metrics(self) -> None:
        self._own_responses: Counter[tuple[str, int]] = Counter()  # of its own writes, by method and status code
        self._own_durations = DurationHistograms()
        servers = [each for each in (self._https, self._https_for_pods) if each is not None]
        lifetimes = CertificateExpiryCollector(
            lambda: (at for each in servers for at in each.certificate_expiry_times())
        )
        for server in servers:
            server.on_certificate = lifetimes.observe
        collectors: list[Collector] = [
            ServerGaugeCollector(self.cache, self._handler.in_flight, lambda: self._https.connections),
            FairnessCollector(self._handler.gate),
            BuildInfoCollector(),
            ApiServiceCollector(self._current_api_services, self._extensions.availability.outages),
            lifetimes,
            ProcessMetrics(),
            RestClientMetrics(self._own_responses, self._own_durations),
            WorkQueueMetrics(lambda: {"crd": self._extensions.controller.queue}),
            *([AuditCollector(self._audit)] if self._audit is not None else []),
        ]
        for collector in collectors:
            self.metrics.register(collector)

    async def _write_as_apiserver(self, method: str, path: str, body: dict[str, Any]) -> int:
        """Write an object as the API server itself and return the HTTP status. Failures are logged, not retried."""
        return (await self._send_as_apiserver(method, path, body))[0]

    async def _send_as_apiserver(self, method: str, path: str, body: dict[str, Any]) -> tuple[int, str]:
        with self._own_durations.timed(method):
            status, message = await send_loopback_request(self._handler, method, path, body)
        self._own_responses[method, status] += 1
        if status >= 300 and status != 409:
            self.log.warning("internal API write failed", method=method, path=path, error=message[:500])
        return status, message

    def inspect(self) -> dict[str, Any]:
        if not hasattr(self, "_https"):
            return {}
        in_flight = self._handler.in_flight
        host, port = self._https.address
        bus = getattr(self, "_bus_handler", None)
        return {
            "address": f"{host}:{port}",
            "revision": self.cache.revision,
            "objects": sum(len(one.entries) for one in self.cache),
            "watches": sum(one.watcher_count for one in self.cache),
            "connections": self._https.connections,
            "https_requests": self._dispatcher.request_count,
            "outside_requests": self._dispatcher.user_request_count + (bus.cli_request_count if bus else 0),
            "in_flight": {"reads": in_flight.reads, "writes": in_flight.writes, "streams": in_flight.streams},
            "rejected": in_flight.rejected,
            "priority_levels": self._handler.gate.dump_priority_levels(),
        }

    def pending_work(self) -> list[str]:
        for cache in self.cache:
            cache.flush()  # delayed watch events are not counted as sent
        return ["a request is in progress"] if self._handler.deadlines.has_running_requests else []

    def datastore_revision(self) -> int:
        return self.cache.revision

    def changed_revision(self) -> int:
        """Ignore Events and Leases, which periodic work writes even if it finds nothing to do."""
        ignored = (EVENTS_STORAGE_PREFIX, LEASES_STORAGE_PREFIX)
        return max(cache.changed_revision for cache in self.cache if cache.prefix not in ignored)

    def _readiness_checks(self) -> dict[str, str]:
        """Return the error message of each readiness check, or an empty string for a check that passes."""
        startup = StartupProgress(
            is_cache_loaded=self.cache.loaded,
            keeps_system_objects=self._keeps_system_objects.is_set(),
            has_checked_service_ips=self._ip_repair is not None and self._ip_repair.has_checked,
            has_registered_api_services=self._extensions.availability.has_registered,
        )
        return {
            "ping": "",
            "log": "logging blocked" if logging.is_blocked() else "",
            "etcd": "" if self._reflector.connected else "the datastore watch is disconnected",
            DATASTORE_READINESS_CHECK: self._state_health.error,
            **startup.checks(),
            **self._keyring.kms_plugin_errors(),
            "shutdown": "the API server is stopping" if self._handler.stopping else "",
        }

    def _open_listening_socket(self, address: str, port: int) -> socket.socket:
        """Open the listening socket of the API server.

        If the configured port is 0, the server reuses the port that it had before the restart, because clients already
        know that port. If several API server processes share a port, the first process chooses it.
        """
        endpoint = self.dir.with_name(self._first) / "endpoint"
        if not port and self.name != self._first:
            return open_listening_socket(address, int(endpoint.read_text().rpartition(":")[2]), is_shared=True)
        if not port and path_exists(endpoint):
            last = int(endpoint.read_text().rpartition(":")[2])
            try:
                return open_listening_socket(address, last, is_shared=self._is_shared)
            except ListenError as error:
                self.log.warning("previous port is in use; choosing another", error=str(error))
        return open_listening_socket(address, port or free_port(address), is_shared=self._is_shared)

    async def _wait_for_cache_sync(self) -> None:
        """Wait until the watch cache has the latest revision, retrying for as long as the datastore is unavailable."""
        await self.cache.wait_loaded()
        while True:
            try:
                await self._server.barrier.wait_until_fresh()
            except BusError as error:
                self.log.warning("waiting for the datastore", error=str(error))
            else:
                return

    async def _pack_pods(self) -> None:
        """Only Pods are numerous and similar enough."""
        while True:
            await asyncio.sleep(PACKING_TICK_S)
            if await run_in_slices(self.cache.for_prefix(PODS_PREFIX).pack_entries()):
                libc.release_free_memory()

    async def _send_bookmarks(self) -> None:
        while True:
            await asyncio.sleep(BOOKMARK_TICK_S)
            self.cache.drop_expired_events(self.clock.monotonic())
            if self._reflector.connected:
                period_revisions = self._reflector.resumable_revisions // 2
                self.cache.send_bookmarks(self.clock.monotonic(), BOOKMARK_PERIOD_S, period_revisions)
            await self.cache.for_prefix(PODS_PREFIX).node_index.update()
