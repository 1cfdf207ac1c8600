"""The proxy actor, which implements Services and enforces NetworkPolicies on a node with nftables.

It watches Services, EndpointSlices and NetworkPolicies, renders what changed and writes the difference. Services and
policies have separate transactions. At startup and after a failed transaction, one transaction rewrites the whole table
with both, which does not break connections. The first rules for Services therefore wait for the policies.

The rules stay in place when the proxy stops. Kubelets notify it of starting Pods over the bus, and load balancers check
its health over HTTP.

If nft is missing or not permitted, the proxy keeps retrying and `inspect` reports the error. On simulated nodes it
renders the rules but does not write them.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import replace
from functools import partial
from ipaddress import ip_network
from typing import TYPE_CHECKING, Any

from prometheus_client import Counter, Histogram

from kubus.actors.proxy import kernel
from kubus.actors.proxy.endpoints import ProxyLocality, UdpServices, udp_frontends
from kubus.actors.proxy.firewall import Firewall, Rule
from kubus.actors.proxy.healthcheck.health_checks import HealthChecks
from kubus.actors.proxy.links import RemotePodRoutes
from kubus.actors.proxy.load_balancer_ips import AnnouncedAddresses
from kubus.actors.proxy.localhost import LocalhostPorts
from kubus.actors.proxy.messages import BlockedFlowsRequest, IsolateRequest
from kubus.actors.proxy.metrics import ProgrammingLatency
from kubus.actors.proxy.nftables.blocked_flows import read_blocked_flows
from kubus.actors.proxy.nftables.elements import try_write_elements
from kubus.actors.proxy.nftables.family import IPV4, IpFamily
from kubus.actors.proxy.nftables.model import LARGE_SYNC_ITEM_COUNT, RulesetDiff
from kubus.actors.proxy.nftables.render import render_service
from kubus.actors.proxy.node import is_eligible_for_load_balancing, node_port_networks, render_node_sets, zone_of
from kubus.actors.proxy.other_machines import RemoteRouteManager
from kubus.actors.proxy.pod_routes import internal_ip, is_address_in_network, vxlan_network_id
from kubus.actors.proxy.policies.informers import NetworkPolicies
from kubus.actors.proxy.policies.starting import StartingPods
from kubus.actors.proxy.policies.sync import PolicySync
from kubus.actors.proxy.shared_ports import SharedPorts
from kubus.actors.proxy.sync_rate import SyncRateLimiter
from kubus.actors.proxy.tables import build_tables, render_transaction, served_hosts
from kubus.api import addresses, cluster_dns, features
from kubus.api.addresses import address_for_pods, dns_addresses, has_dns, nodes_gateway, nodes_of_role
from kubus.api.client import ApiClient
from kubus.api.client.events import EventBroadcaster, EventRecorder
from kubus.api.config import ClusterConfig, cluster_config_from_settings, node_config_from_settings
from kubus.api.machine import nftables
from kubus.api.machine.conntrack import EndpointsByFrontend, delete_stale_flows
from kubus.api.machine.network import bridge_name, instance_id, nodes_bridge, proxy_table, vxlan_name
from kubus.api.machine.port_claims import CONFLICTS_KEY
from kubus.api.meta import Object
from kubus.api.monitoring.server import respond, serve_metrics
from kubus.api.monitoring.targets import pod_facing_host
from kubus.api.objects import ingress
from kubus.api.objects.services import service_key_of_slice
from kubus.api.pod_reports import Traffic
from kubus.backoff import ExponentialBackoff
from kubus.bus import Context, Refused
from kubus.bus.address import node_of
from kubus.bus.periodic import next_period
from kubus.bus.record import Empty
from kubus.runtime import tracing
from kubus.runtime.actor import Actor, Setup
from kubus.runtime.informer import Informer
from kubus.runtime.offload import is_large_data, run_in_thread, run_in_thread_if
from kubus.runtime.problems import set_problem
from kubus.runtime.retry_log import retry_until_solved
from kubus.runtime.system.command import CommandError, run

if TYPE_CHECKING:
    from kubus.actors.proxy.ingress.haproxy import IngressProxy


# label selector for the Services that this proxy handles
PROXIED_SERVICES_SELECTOR = "!service.kubernetes.io/service-proxy-name,!service.kubernetes.io/headless"
INITIAL_RETRY_DELAY_S = 1.0  # after a failed transaction; doubles
MAX_RETRY_DELAY_S = 30.0
RULE_CHECK_PERIOD_S = 2.0  # how often to check whether another program flushed the rules
ROUTE_CHECK_PERIOD_S = 2.0  # the bridge is created with the node's first Pod and may be recreated later
RULE_SYNC_PROBLEM = "cannot write the nftables rules"
NODE_RULES_KEY = ""  # the ruleset owner key of items that belong to the node rather than a Service


class ProxyActor(Actor):
    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        config = cluster_config_from_settings(setup.settings)
        features.activate(config.feature_set)
        self.api = ApiClient.of_node(self.client, setup.directory, setup.node)
        self.network = config.network
        own = node_config_from_settings(setup.settings)
        self.simulated, self._has_kubelet = own.runtime == "simulated", "kubelet" in own.roles
        # A proxy without a kubelet connects the control plane to the Pods, whichever programs the nodes run.
        self._serves_services = config.proxy.services is not False or not self._has_kubelet
        self._routes_pods = config.network.has_builtin_cni or not self._has_kubelet
        self.table = proxy_table(setup.data_dir)
        self.bridge = bridge_name(setup.data_dir, config, setup.node)
        self._node_cidr, self._node_gateways = "", dict[str, str]()  # CIDR of namespaced nodes; gateways by node name
        if gateway := nodes_gateway(config):
            if own.own_network:
                self._node_gateways = {name: gateway for name, node in config.nodes.items() if not node.address}
            else:
                self._node_cidr = config.network.node_cidr
                self.bridge = self.bridge if self._has_kubelet else nodes_bridge(instance_id(setup.data_dir))
        self.tables = build_tables(config.network, self._node_cidr, served_hosts(config, own))
        self._families = [table.family for table in self.tables]
        self._announced = AnnouncedAddresses(instance_id(setup.data_dir), self._node_cidr, self.log, self._families)
        self._locality = ProxyLocality(setup.node, config.network.pod_cidrs[0])
        self._services = Informer(
            self.api.source("services", label_selector=PROXIED_SERVICES_SELECTOR), name="services", log=self.log
        )
        source = self.api.source("endpointslices.discovery.k8s.io", label_selector=PROXIED_SERVICES_SELECTOR)
        self._slices = Informer(source, name="endpointslices", log=self.log)
        self._slices.add_index("service", lambda endpoint_slice: [service_key_of_slice(endpoint_slice)])
        self._services.on_change(lambda key, old, new: self._mark_service_dirty(key))
        self._slices.on_change(self._on_endpoint_slice)
        self._nodes = Informer(self.api.source("nodes", field_selector=f"metadata.name={setup.node}"), name="nodes",
                               log=self.log)  # fmt: skip
        self._nodes.on_change(lambda key, old, new: self._on_node(new))
        self._address = own_address = config.nodes[setup.node].address
        self._local_nodes = {name for name, node in config.nodes.items() if node.address == own_address}
        self._others: Informer | None = None  # Nodes of other machines
        if gateway or any(node.address for node in config.nodes.values()):  # machines can also join later
            self._others = Informer(self.api.source("nodes"), name="remote nodes", log=self.log)
            self._others.on_change(lambda key, old, new: self._on_other_node(key, new))
            number = vxlan_network_id(config.name, config.network.pod_cidrs[0])
            inside = config.network.node_cidr if nodes_gateway(config) else ""
            links = [
                RemotePodRoutes(instance_id(setup.data_dir), number, t.family, inside, t.pod_cidr) for t in self.tables
            ]
            self._machines = RemoteRouteManager(links, self._others, self._slices, self.log)
        beside = [name for name in nodes_of_role(config, "apiserver") if config.nodes[name].address == own_address]
        self._apiservers = [found.host for name in beside if (found := address_for_pods(config, name))]
        if not own.address and (for_metrics := pod_facing_host(config)) not in ("", *self._apiservers):
            self._apiservers.append(for_metrics)
        self._dns = dns_addresses(config) if has_dns(config, setup.node) else []
        metrics = None if config.component_metrics is False else partial(respond, self, self._health_checks)
        self._checks = HealthChecks(config.proxy, self.clock, self.log, metrics)
        self._dirty: set[str] = set()
        self._tracer, self._causes = tracing.of_process(), tracing.PendingCauses()
        self._wake = asyncio.Event()
        self._set_up_policies(config)
        self._transaction_lock = asyncio.Lock()  # a concurrent transaction would make nft read the ruleset again
        self._needs_full_sync = True  # whether the next transaction rewrites the whole table
        self._is_syncing = False
        self._error = ""
        self._problems: list[str] = []
        self._routed = False
        self._udp = UdpServices()
        self._written_udp: EndpointsByFrontend = {}  # frontends whose rules are written and whose flows need a check
        self._flows_stale = asyncio.Event()
        self._first_sync_done = asyncio.Event()  # set after the first successful sync
        self._set_up_localhost_and_firewall(config, own.own_network)
        self._create_metrics()

    def _set_up_policies(self, config: ClusterConfig) -> None:
        dns_by_family = {table.family: table.builtin_dns(self._dns) for table in self.tables}
        nodes, changed = addresses.nodes_on_same_machine(config, self.setup.node), asyncio.Event()
        starting = StartingPods(self.dir / "starting-pods.json")
        self._policies = NetworkPolicies(self.api, nodes, dns_by_family, starting, self.log, changed.set)
        self._policy_sync = PolicySync(self._policies, len(self.tables), changed, self._write_changes, self.clock)

    def _create_metrics(self) -> None:
        self._syncs = Counter(
            "kubeproxy_sync_proxy_rules", "Number of nftables rule syncs, by result.", ["result"], registry=self.metrics
        )
        self._sync_s = Histogram(
            "kubeproxy_sync_proxy_rules_duration_seconds",
            "Time to render and write the nftables rules.",
            registry=self.metrics,
        )
        self._programming = ProgrammingLatency(self.metrics, self.clock)

    def _set_up_localhost_and_firewall(self, config: ClusterConfig, has_own_network: bool) -> None:
        instance = instance_id(self.setup.data_dir)
        self._localhost: LocalhostPorts | None = None
        if not self.simulated and not has_own_network:
            self._localhost = LocalhostPorts(config, self.setup.data_dir, self.dir, self.log, self._mark_service_dirty)
        self._shared: SharedPorts | None = None
        if not self.simulated:
            recorder = EventRecorder(EventBroadcaster(self.api, self.clock), "kube-proxy", self.setup.node, self.clock)
            self._shared = SharedPorts(instance, config, self.setup.node, self._families, recorder)
        self._nodes_bridges = [nodes_bridge(instance)] if self._node_cidr else []
        bridges = list(dict.fromkeys([self.bridge, *self._nodes_bridges]))
        self._firewall = Firewall(instance, self.network.pod_cidrs, bridges, self._firewall_input_rules, self.log)
        self._ingress_address = addresses.proxy_address(self.network.service_cidrs[0])
        self._ingress: IngressProxy | None = None  # exists while the Ingress Service does
        self._ingress_task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        for informer in (self._services, self._slices, self._nodes):
            self.spawn(informer.run(), f"informer {informer.name}")
        self.spawn(self._policies.run(), "network policies")
        self.server.register(IsolateRequest, self._handle_isolate_request)
        self.server.register(BlockedFlowsRequest, self._report_blocked_flows)
        if not self.simulated:
            self._problems = await kernel.enable_forwarding(self._families)
            self.spawn(self._maintain_service_routes(), "route")
            self.spawn(self._maintain_addresses(), "addresses")
            has_own_network = node_config_from_settings(self.setup.settings).own_network
            if not has_own_network:  # otherwise the host's proxy announces the load balancer IPs
                self.spawn(self._announced.sync_forever(), "load balancers")
            if self._others is not None:
                self.spawn(self._others.run(), "informer remote nodes")
            if self._others is not None and self._routes_pods:
                local_networks = (self.network.pod_cidrs[0], self.network.node_cidr)
                self.spawn(
                    self._machines.maintain_routes(self.setup.node, self._address, self._node_gateways, local_networks),
                    "other machines",
                )
            self.spawn(self._detect_flushed_rules(), "look")
            self.spawn(self._delete_stale_flows(), "conntrack")
            self.spawn(self._configure_kernel(), "kernel settings")
            if self._serves_services:  # otherwise kube-proxy needs the port
                self.spawn(self._checks.serve(), "health")
            self.spawn(self._run_after_first_rule_sync(self._firewall.run), "firewall")
        if self._localhost is not None:
            self.spawn(self._run_after_first_rule_sync(self._localhost.run), "localhost ports")
        if self._shared is not None:
            self.spawn(self._shared.run(self._mark_service_dirty), "shared ports")
        self.spawn(self._run_sync_loop(), "sync")
        self.spawn(self._run_after_first_rule_sync(self._policy_sync.run), "policy sync")
        self.spawn(serve_metrics(self, self.api, self._health_checks), "metrics")

    def _health_checks(self) -> dict[str, bool]:
        return {"rule-sync": not self._error}

    async def stop(self) -> None:
        if not self.simulated:
            await self._announced.release_addresses()
        if self._localhost is not None:
            await self._localhost.stop()

    def inspect(self) -> dict[str, Any]:
        has_policy_rules = self._policies.is_written and not self._policy_sync.lock.locked()
        return {
            "mode": "simulated" if self.simulated else "nftables",
            "table": self.table,
            "bridge": self.bridge,
            "services": len(self._services),
            "endpoint_slices": len(self._slices),
            "network_policies": len(self._policies),
            "items": sum(len(table.ruleset) for table in self.tables) + sum(map(len, self._policy_sync.rulesets)),
            "synced": not (self._needs_full_sync or self._dirty or self._is_syncing) and has_policy_rules,
            "error": self._error,
            "problems": self._problems + self._checks.listener_errors,
            "routed": self._routed,
            "localhost_ports": self._localhost.describe() if self._localhost else [],
            "firewall_problems": self._firewall.problems,
            CONFLICTS_KEY: self._shared.conflicts_by_service() if self._shared else {},
            "access_problems": [
                *(self._ingress.problems if self._ingress else ()),
                *(self._shared.problems if self._shared else ()),
                *filter(None, [self._localhost and self._localhost.problem]),
            ],
        }

    async def _run_after_first_rule_sync(self, work: Callable[[], Awaitable[None]]) -> None:
        await self._first_sync_done.wait()
        await work()

    def _firewall_input_rules(self) -> list[Rule]:
        local = [*self._pod_facing_addresses(), *([self._ingress_address] if self._ingress else [])]
        from_nodes = [("INPUT", "-i", bridge) for bridge in self._nodes_bridges]
        return [*(("INPUT", "-d", str(ip_network(address))) for address in local), *from_nodes]

    def _sync_ingress_proxy(self, service: Object | None) -> list[Object]:
        """Run HAProxy while the Ingress Service exists, and return that Service's EndpointSlices on this node."""
        if service is None and self._ingress_task is not None:
            self._ingress_task.cancel()
            self._ingress = self._ingress_task = None
        elif service is not None and self._ingress is None:
            from kubus.actors.proxy.ingress.haproxy import IngressProxy  # most clusters have no Ingress

            on_change = partial(self._mark_service_dirty, ingress.KEY)
            self._ingress = IngressProxy(self.api, self.setup, self._ingress_address, self.clock, self.log, on_change)
            self._ingress_task = self.spawn(self._ingress.run(), "ingress")
        return self._ingress.endpoint_slices(service) if self._ingress and service else []

    async def _handle_isolate_request(self, request: IsolateRequest, context: Context) -> Empty:
        """Apply NetworkPolicies to a starting Pod. Requests from the kubelets of other machines are rejected."""
        if node_of(context.sender) not in self._local_nodes:
            raise Refused(f"{context.sender} is not on this machine")
        return await self._policies.wait_for_pod_rules(request, context)

    async def _report_blocked_flows(self, request: BlockedFlowsRequest, context: Context) -> Traffic:
        if node_of(context.sender) not in self._local_nodes:
            raise Refused(f"{context.sender} is not on this machine")
        families = () if self.simulated else self._families
        return await run_in_thread(read_blocked_flows, self.table, families, set(request.ips), self.clock.wall())

    def _on_endpoint_slice(self, key: str, old: Object | None, new: Object | None) -> None:
        self._programming.slice_changed(old, new)
        for found in (old, new):
            if found is not None and (service := service_key_of_slice(found)):
                self._mark_service_dirty(service)

    def _on_node(self, node: Object | None) -> None:
        """Handle a change to the local Node. Its zone affects topology hints, and its addresses affect node ports."""
        self._checks.health.node_eligible = is_eligible_for_load_balancing(node)
        self._set_locality(replace(self._locality, zone=zone_of(node)))
        self._mark_service_dirty(NODE_RULES_KEY)

    def _on_other_node(self, name: str, node: Object | None) -> None:
        """Handle a change to another Node, to track the nodes that run in network namespaces on this machine."""
        is_behind = (
            node is not None and not self._has_kubelet and is_address_in_network(internal_ip(node), self._node_cidr)
        )
        behind = self._locality.behind - {name} | ({name} if is_behind else set())
        self._set_locality(replace(self._locality, behind=behind))

    def _set_locality(self, locality: ProxyLocality) -> None:
        if locality != self._locality:
            self._locality = locality
            for service in list(self._services.keys()):
                self._mark_service_dirty(service)

    def _mark_service_dirty(self, service: str) -> None:
        self._dirty.add(service)
        if self._tracer.is_on and service != NODE_RULES_KEY and self._first_sync_done.is_set():
            self._causes.add(service, self._tracer.causes())
        if service == cluster_dns.DNS_SERVICE_KEY:
            self._dirty.add(NODE_RULES_KEY)
        self._checks.record_pending_change()
        self._wake.set()

    async def _run_sync_loop(self) -> None:
        await self._services.synced()
        await self._slices.synced()
        await self._nodes.synced()
        await self._policies.wait_until_synced()  # rules without them would allow traffic that was blocked
        self._dirty.add(NODE_RULES_KEY)
        backoff, pace = ExponentialBackoff(INITIAL_RETRY_DELAY_S, MAX_RETRY_DELAY_S), SyncRateLimiter()
        while True:
            self._wake.clear()
            async with pace.paced(self.clock):
                self._is_syncing = True
                is_up_to_date = await self._sync()
                self._is_syncing = False
            if is_up_to_date:
                backoff.reset()
                await self._wake.wait()
            else:
                await asyncio.sleep(backoff.step())

    async def _sync(self) -> bool:
        """Write the pending changes of Service rules. Return whether the kernel's rules are now up to date."""
        with self._sync_s.time():
            dirty, self._dirty = self._dirty, set()
            causes, self._causes = self._causes, tracing.PendingCauses()
            steps = {key: self._tracer.step("write the rules of", key, causes[key], "services") for key in causes}
            self._programming.sync_started()
            if self._shared is not None:
                self._shared.begin_sync(cidr for each in self._families for cidr in self._node_port_networks(each))
            for service in dirty:
                await self._render_rules_for_key(service)
            if self._shared is not None and self._shared.must_take_precedence():
                self._needs_full_sync = True
            is_written = await (self._rewrite_tables() if self._needs_full_sync else self._write_service_changes())
        for key, step in steps.items():
            step.record()
            step.finish("" if is_written else "the transaction failed")
            self._causes.add(key, () if is_written else causes[key])
        if is_written:
            self._on_rules_synced()
        return is_written

    async def _write_service_changes(self) -> bool:
        rulesets = [table.ruleset for table in self.tables]
        is_large = sum(ruleset.dirty_item_count for ruleset in rulesets) > LARGE_SYNC_ITEM_COUNT
        differences = [await run_in_thread_if(is_large, ruleset.difference) for ruleset in rulesets]
        if not await self._write_changes(differences):
            return False
        for ruleset, difference in zip(rulesets, differences, strict=True):
            await run_in_thread_if(is_large, ruleset.mark_written, difference)
        return True

    async def _rewrite_tables(self) -> bool:
        """Replace the tables in one transaction. It includes the policies, so that no Pod is briefly unprotected."""
        async with self._policy_sync.lock:
            await self._policies.render(self._policy_sync.rulesets)
            rulesets = [*(table.ruleset for table in self.tables), *self._policy_sync.rulesets]
            is_large = sum(map(len, rulesets)) > LARGE_SYNC_ITEM_COUNT
            for ruleset in rulesets:
                await run_in_thread_if(is_large, ruleset.forget_written)
            differences = [await run_in_thread_if(is_large, ruleset.difference) for ruleset in rulesets]
            of_services, of_policies = differences[: len(self.tables)], differences[len(self.tables) :]
            merged = [RulesetDiff(added=a.added | b.added) for a, b in zip(of_services, of_policies, strict=True)]
            if not await self._write_transaction(merged, whole=True):
                return False
            if self._error:
                self.log.info("rule sync recovered")
            self._error, self._needs_full_sync = "", False
            if self._first_sync_done.is_set():
                self._udp.changed = True  # the rules may have been flushed, and flows that began since have no endpoint
            for ruleset, difference in zip(rulesets, differences, strict=True):
                await run_in_thread_if(is_large, ruleset.mark_written, difference)
            self._policies.on_rules_written()
        return True

    async def _write_changes(self, differences: Sequence[RulesetDiff]) -> bool:
        """Apply changes to the tables. Return False if the tables must be rewritten instead."""
        if self._needs_full_sync:
            return False
        return not any(differences) or await self._write_transaction(differences, whole=False)

    async def _write_transaction(self, differences: Sequence[RulesetDiff], *, whole: bool) -> bool:
        if not self.simulated:
            by_family = dict(zip(self._families, differences, strict=True))
            async with self._transaction_lock:
                if whole or not await try_write_elements(self.table, by_family, self.log):
                    render = partial(render_transaction, self.table, self.tables, differences, whole=whole)
                    text = await run_in_thread_if(sum(map(len, differences)) > LARGE_SYNC_ITEM_COUNT, render)
                    try:
                        await run("nft", "-f", "-", text=text)
                    except CommandError as error:
                        self._on_sync_failed(str(error))
                        return False
                self._firewall.ignore_own_transaction()
        self._syncs.labels("success").inc()
        return True

    def _on_rules_synced(self) -> None:
        self._programming.sync_finished()
        self._checks.record_sync()
        set_problem(RULE_SYNC_PROBLEM)
        self._announced.on_rules_written()
        self._first_sync_done.set()
        if self._udp.changed:
            self._written_udp = {**self._written_udp, **self._udp.take_endpoints_to_check()}
            self._flows_stale.set()

    def _on_sync_failed(self, error_text: str) -> None:
        self._syncs.labels("failure").inc()
        self._needs_full_sync = True
        self._wake.set()
        if error_text != self._error:
            self.log.error("could not write the nftables rules; will retry", error=error_text)
        self._error = error_text
        set_problem(RULE_SYNC_PROBLEM, error_text)

    async def _render_rules_for_key(self, key: str) -> None:
        if key == NODE_RULES_KEY:
            for table in self.tables:
                networks = self._node_port_networks(table.family)
                table.ruleset.put(
                    key, render_node_sets(networks, filter(table.family.matches_address, self._pod_facing_addresses()))
                )
            return
        if not self._serves_services:
            return
        service, slices = self._services.get(key), self._slices.by_index("service", key)
        if key == ingress.KEY and not self.simulated:
            slices = self._sync_ingress_proxy(service)
        ports: dict[tuple[str, int], int] = {}
        foreign = self._shared.update_service(key, service, slices) if self._shared else frozenset()
        if self._localhost is not None:
            self._localhost.update_service(key, service, foreign)
            ports = self._localhost.ports_of(key)
        if self._shared is not None:
            self._shared.report(key, service, self._localhost.conflicts_of(key) if self._localhost else ())
        udp = await run_in_thread_if(
            is_large_data(service, slices), self._update_service_rules, key, service, slices, ports, foreign
        )
        if not self.simulated:
            self._udp.set_frontends(key, udp)
            self._checks.update_service(key, service, slices, self._locality.local_node_names)
            self._announced.update_service(key, service)

    def _node_port_networks(self, family: IpFamily) -> tuple[str, ...]:
        own = self._nodes.get(self.setup.node)
        return node_port_networks(self.network.node_port_addresses, own, self._has_kubelet, family)

    def _update_service_rules(
        self,
        key: str,
        service: Object | None,
        slices: list[Object],
        localhost_ports: dict[tuple[str, int], int],
        foreign: Collection[tuple[str, str, int]] = (),
    ) -> EndpointsByFrontend:
        for table in self.tables:
            locality, ports = (
                table.locality_with_own_pod_cidr(self._locality),
                localhost_ports if table.family is IPV4 else {},
            )
            table.ruleset.put(key, render_service(service, slices, locality, ports, foreign))
        return udp_frontends(service, slices, self._families, localhost_ports)

    def _pod_facing_addresses(self) -> list[str]:
        """Return the IP addresses at which Pods reach this machine's API servers and the built-in DNS server."""
        service = self._services.get(cluster_dns.DNS_SERVICE_KEY)
        if service is None or not cluster_dns.is_builtin_dns(service):
            return self._apiservers
        return [*self._apiservers, *(each for each in cluster_dns.addresses_of(service) if each in self._dns)]

    async def _configure_kernel(self) -> None:
        """Configure conntrack, and repeat the settings that have failed, which an administrator may make possible."""
        lacks_forwarding = bool(self._problems)

        async def configure() -> list[str]:
            self._problems = await kernel.enable_forwarding(self._families) if lacks_forwarding else []
            try:
                kernel.configure_tcp_tracking()
            except CommandError as error:
                self._problems.append(f"{error}; a delayed TCP segment can reset a connection to a Service")
            return self._problems

        await self._first_sync_done.wait()
        await retry_until_solved("cannot configure the kernel", configure, self.log, MAX_RETRY_DELAY_S)

    async def _delete_stale_flows(self) -> None:
        """Delete the conntrack entries of UDP flows to removed endpoints after each rule sync."""
        while True:
            await self._flows_stale.wait()
            self._flows_stale.clear()
            frontends, self._written_udp = self._written_udp, {}
            try:
                await delete_stale_flows(frontends, [family.slices.lower() for family in self._families])
            except CommandError as error:
                self.log.info("could not delete stale UDP flows; they will time out", error=str(error))

    async def _detect_flushed_rules(self) -> None:
        while True:
            await next_period(RULE_CHECK_PERIOD_S)
            if not self._needs_full_sync and not all(self._has_rules(family) for family in self._families):
                self.log.warning("the nftables rules were deleted; rewriting them")
                self._needs_full_sync = True
                self._wake.set()

    def _has_rules(self, family: IpFamily) -> bool:
        return nftables.has_rules(self.table, "services", family.number)

    async def _maintain_service_routes(self) -> None:
        """Only a repeated failure is reported, because a new bridge is down for a moment."""
        last_error, has_failed = "", False
        while True:
            try:
                self._routed = all([await self._ensure_service_route(table.service_cidr) for table in self.tables])
                last_error, has_failed = "", False
            except CommandError as error:
                self._routed = False
                if has_failed and str(error) != last_error:
                    last_error = str(error)
                    self.log.warning("could not add a route to the Service CIDR", error=last_error)
                has_failed = True
            set_problem("cannot add a route to the Service CIDR", last_error)
            await next_period(ROUTE_CHECK_PERIOD_S)

    async def _ensure_service_route(self, cidr: str) -> bool:
        """Ensure that a Service CIDR has a route. Its target does not matter, because DNAT redirects the packets.

        A machine without Pods has no bridge. It has a default route for IPv4, but often none for IPv6.
        """
        if await kernel.ensure_route(cidr, self.bridge):
            return True
        return ":" in cidr and await kernel.ensure_route(cidr, vxlan_name(instance_id(self.setup.data_dir)))

    async def _maintain_addresses(self) -> None:
        """Periodically add the IPs at which Pods reach the API server and DNS server to the loopback interface."""
        await self._first_sync_done.wait()
        instance = instance_id(self.setup.data_dir)
        while True:
            cause = ""
            try:
                for address in self._pod_facing_addresses():
                    await kernel.ensure_address(address, instance)
            except CommandError as error:
                cause = str(error)
                self.log.warning("could not set up the API server or DNS address for Pods", error=cause)
            set_problem("cannot set up the API server or DNS address for Pods", cause)
            await next_period(ROUTE_CHECK_PERIOD_S)
