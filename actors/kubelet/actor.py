"""The kubelet actor, which runs the Pods bound to its node and reports Pod and Node status.

One worker per Pod reconciles the Pod's containers with its spec. The actor watches its Pods, its Node, Services, the
ConfigMaps and Secrets that its Pods reference, and container runtime events. It writes Pod and Node status, Leases and
Events, requests tokens, and deletes terminated Pods. It also serves the bus requests in `messages`, such as
`kubelet.logs` and `kubelet.exec`.

The kubelet can safely crash at any point. Containers keep running, and the restarted kubelet recovers its state from
the runtime and the disk. During an API server outage, containers keep running and status updates are retried.
"""

import asyncio
import functools
import socket
from collections.abc import Collection
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from msgspec import structs

from kubus.actors.kubelet.faults.messages import HoldFaultRequest, ReleaseFaultRequest
from kubus.actors.kubelet.images.registry_relay import RegistryRelay
from kubus.actors.kubelet.lifecycles.messages import LifecyclesRequest
from kubus.actors.kubelet.messages import (
    BAD_REQUEST,
    FAILED,
    CheckSandboxReply,
    CheckSandboxRequest,
    PodStat,
    StopPodsReply,
    StopPodsRequest,
)
from kubus.actors.kubelet.node import debug_endpoints
from kubus.actors.kubelet.node.machine import detect_machine, node_addresses, simulated_address, simulated_machine
from kubus.actors.kubelet.node.node import Machine
from kubus.actors.kubelet.node.node_kubelet import NodeKubelet
from kubus.actors.kubelet.node.own_objects import OwnObjects
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.node.shared import BY_NODE_INDEX, SharedDependencies, node_name_index_keys
from kubus.actors.kubelet.pods.isolation import create_isolation
from kubus.actors.kubelet.pods.pod_workers.sync_queue import SyncQueue
from kubus.actors.kubelet.reports.handlers import ReportHandlers
from kubus.actors.kubelet.resources import NODES, PODS, SERVICES
from kubus.actors.kubelet.runtime.runtime import RuntimeDriver
from kubus.actors.kubelet.runtime.simulated.driver import SimulatedDriver
from kubus.actors.kubelet.server.bus_requests import ContainerHandlers, PodLookupResult
from kubus.actors.kubelet.server.port import KUBELET_PORT, open_port, preferred_port
from kubus.actors.kubelet.stats.handlers import StatsHandlers
from kubus.actors.kubelet.stats.metrics import MetricsHandlers
from kubus.actors.kubelet.status.write_slots import WriteSlots
from kubus.actors.kubelet.streaming.handlers import StreamHandlers
from kubus.actors.kubelet.streaming.node_router import NodeRouter
from kubus.actors.kubelet.volumes.store_requests import HostPathRemovalHandler, VolumeStoreHandlers
from kubus.api import features
from kubus.api.addresses import Address
from kubus.api.client import ApiClient
from kubus.api.client.events import EventBroadcaster
from kubus.api.config import ClusterConfig, NodeConfig, cluster_config_from_settings, node_config_from_settings
from kubus.api.machine.data_dir_location import owner_of
from kubus.api.machine.own_address import wait_for_address_change
from kubus.api.monitoring.collectors import ProcessMetrics, RestClientMetrics
from kubus.api.monitoring.targets import is_actor_pod
from kubus.api.monitoring.zpages import ZPages
from kubus.api.registries import relay_ports
from kubus.api.simulated_nodes import kubelet_by_simulated_node
from kubus.bus import Context, RemoteError
from kubus.containerd.paths import containerd_paths
from kubus.node.standard_paths import STATIC_POD_DIR
from kubus.node.verified_runtimes import can_verify, record_path
from kubus.path_checks import path_exists
from kubus.runtime.actor import Actor
from kubus.runtime.clock import ClusterClock, wall_clock_jumps
from kubus.runtime.http_server import StartableServer
from kubus.runtime.informer import Informer
from kubus.runtime.lister_watcher import ListerWatcher
from kubus.runtime.objects import ReadOnlyObject, ResourceName
from kubus.runtime.system.files import write_if_changed
from kubus.runtime.task_throttle import TaskThrottle

if TYPE_CHECKING:
    from kubus.actors.kubelet.actor_pods.sync import ActorPods
    from kubus.actors.kubelet.faults.leases import FaultLeases
    from kubus.actors.kubelet.lifecycles.sampler import LifecycleSampler
    from kubus.actors.kubelet.node.lease_renewer import LeaseRenewer
    from kubus.api_types.core_v1 import Node, Pod

# Limits on concurrent API writes. Without them, a process that simulates a thousand nodes overloads the API server
# until requests time out and are all retried.
MAX_CONCURRENT_STATUS_WRITES, MAX_CONCURRENT_HEARTBEATS = 32, 128
MAX_SIMULATED_STATUS_WRITES = 128  # as many as the scheduler's bindings, so that Pods start as fast as they are bound
FAILPOINTS = (
    "kubelet.container-made", "kubelet.devices-released", "kubelet.devices-wanted", "kubelet.files-made",
    "kubelet.huge-pages-mounted", "kubelet.image-layers-held", "kubelet.image-mounted", "kubelet.pod-ended",
    "kubelet.pod-removed", "kubelet.sandbox-made", "kubelet.status-written", "kubelet.subpath-mounted",
    "kubelet.tmpfs-mounted", "kubelet.unmounted", "kubelet.volume-published", "kubelet.volume-staged",
    "kubelet.volume-unpublished", "kubelet.volume-unstaged", "kubelet.volumes-removed",
)  # fmt: skip


class KubeletActor(Actor):
    clock_type = ClusterClock
    _actor_pods: ActorPods | None = None

    async def start(self) -> None:
        self._cluster: ClusterConfig = cluster_config_from_settings(self.setup.settings)
        features.activate(self._cluster.feature_set)
        self._config: NodeConfig = self._with_static_pods_of_kind(node_config_from_settings(self.setup.settings))
        self._simulated = self._config.runtime == "simulated"
        directory = self.setup.directory
        api = ApiClient.of_node(self.client, directory, self.setup.node)
        names = self._node_names()
        self._pods = self._create_node_informer(api, PODS, "spec.nodeName", names)
        self._pods.add_index(BY_NODE_INDEX, node_name_index_keys)
        self._nodes = self._create_node_informer(api, NODES, "metadata.name", names)
        services = None if self._simulated else self._create_informer(api.source(SERVICES), "services")
        self._port = open_port(
            preferred_port(self._cluster, self.setup.node),
            self.setup.data_dir / "pki",
            self._create_https_server,
            self.log,
        )
        self._turns = TaskThrottle()
        has_test_sandbox = can_verify(self._config) and self._cluster.network.has_builtin_cni
        status_writes = WriteSlots(MAX_SIMULATED_STATUS_WRITES if self._simulated else MAX_CONCURRENT_STATUS_WRITES)
        shared = self._shared = SharedDependencies(
            cluster=self._cluster,
            config=self._config,
            data_dir=self.setup.data_dir,
            owner=owner_of(self.setup.data_dir),
            api=api,
            broadcaster=EventBroadcaster(api, self.clock),
            status_writes=status_writes,
            heartbeats=asyncio.Semaphore(MAX_CONCURRENT_HEARTBEATS),
            nodes=self._nodes,
            pods=self._pods,
            services=services,
            spawn=self.spawn,
            clock=self.clock,
            log=self.log,
            port=self._port.port if self._port is not None else KUBELET_PORT,
            isolation=None
            if self._simulated
            else create_isolation(self.client, self._cluster, self.setup.node, directory),
            turns=self._turns,
            sandbox_check_record=record_path(self._config, self.setup.data_dir) if has_test_sandbox else None,
            sync_queue=SyncQueue(status_writes, self.spawn) if self._simulated else None,
            keep_renewing=self._create_lease_renewer(api).keep_renewing if len(names) > 1 else None,
        )
        machine = self._detect_machine()
        self._kubelets = {name: NodeKubelet(name, self._create_runtime_driver(name), machine, shared) for name in names}
        self._subscribe_to_informers()
        paths = shared.paths_of(self.setup.node)
        if not self._simulated:
            await self._prepare_node_files(paths)
        self._register_handlers()
        self._router = self._create_node_router(api)
        if ports := relay_ports(self._cluster, self.setup.node):
            self.spawn(
                RegistryRelay(self.setup.data_dir, self.log, is_inside_node=paths.has_namespaces).run(ports),
                "registry relay",
            )
        for informer in (self._pods, self._nodes, services):
            if informer is not None:
                self.spawn(informer.run(), informer.name)
        for kubelet in self._kubelets.values():
            await self._turns.acquire()
            await kubelet.start()
        self.spawn(self._sync_pods_after_list(), "initial sync")
        self.spawn(self._resync_after_clock_jumps(), "clock jumps")
        if not self._simulated and not self._config.address:
            self.spawn(self._follow_address_changes(self._kubelets[self.setup.node]), "address changes")

    async def stop(self) -> None:
        port = getattr(self, "_port", None)
        if port is not None:
            await port.close()
        for kubelet in getattr(self, "_kubelets", {}).values():
            await kubelet.stop()

    def failpoints(self) -> Collection[str]:
        runtime = node_config_from_settings(self.setup.settings).runtime
        if runtime == "simulated":
            return FAILPOINTS
        if runtime == "docker":
            from kubus.actors.kubelet.docker import driver

            return (*FAILPOINTS, *driver.FAILPOINTS)
        # imported here because simulated nodes do not need it
        from kubus.containerd.rpc import method_names

        return (*FAILPOINTS, *(f"containerd.{call}{when}" for call in method_names() for when in ("", ".done")))

    def inspect(self) -> dict[str, Any]:
        kubelets = getattr(self, "_kubelets", {})
        faults = {"pod_faults": self._faults.effects_by_pod()} if "_faults" in vars(self) else {}  # loaded on demand
        if len(kubelets) == 1:
            return next(iter(kubelets.values())).inspect() | faults
        pods = sum(len(kubelet.pods) for kubelet in kubelets.values())
        return {"nodes": len(kubelets), "pods": pods, "runtime": "simulated"} | faults

    def runtime_drivers(self) -> dict[str, RuntimeDriver]:
        return {node: kubelet.driver for node, kubelet in self._kubelets.items()}

    # -- parts ------------------------------------------------------------------------------------------------------

    def _leadership_status(self) -> None:
        """A kubelet has no leader. `inspect` would visit each simulated node for each health check."""

    def _with_static_pods_of_kind(self, config: NodeConfig) -> NodeConfig:
        """Use kind's directory, but only in a private node: the machine's may hold the control plane of kubeadm."""
        if not self._cluster.kind_name or config.kubelet.pod_manifests:
            return config
        root = self.setup.data_dir / "nodes" / self.setup.node
        if not KubeletPaths.detect(root, private_host_paths=bool(self._cluster.private_host_paths)).has_private_root:
            return config
        try:
            STATIC_POD_DIR.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            self.log.warning("cannot create the static pod directory", error=str(error))
        return structs.replace(config, kubelet=structs.replace(config.kubelet, pod_manifests=str(STATIC_POD_DIR)))

    async def _prepare_node_files(self, paths: KubeletPaths) -> None:
        if paths.has_namespaces:
            try:
                write_if_changed(paths.config_file, debug_endpoints.render_config_file(self._cluster, self._config))
            except OSError as error:  # the disk is full, or one of the node's `mounts` is there
                self.log.warning(
                    "cannot describe the kubelet's settings", path=str(paths.config_file), error=str(error)
                )
        if path_exists(paths.faults):
            from kubus.actors.kubelet.faults.guard import revert_recorded_faults

            await revert_recorded_faults(paths.faults)

    def _create_lease_renewer(self, api: ApiClient) -> LeaseRenewer:
        from kubus.actors.kubelet.node.lease_renewer import LeaseRenewer

        return LeaseRenewer(api, self._config.kubelet.lease_renew_s, self.clock)

    def _register_handlers(self) -> None:
        self._container_handlers = ContainerHandlers(self._find_pod, self.clock, self._find_actor_pods)
        self._container_handlers.register(self.server)
        StreamHandlers(self._find_pod, self._find_actor_metrics, self.setup.run_dir).register(self.server)
        self.server.register(HoldFaultRequest, lambda request, context: self._faults.hold(request))
        self.server.register(ReleaseFaultRequest, lambda request, context: self._faults.release(request))
        filesystem, paths = next(iter(self._kubelets.values())).filesystem, self._shared.paths_of(self.setup.node)
        HostPathRemovalHandler(filesystem, has_private_root=paths.has_private_root).register(self.server)
        if not self._simulated:
            self.server.register(LifecyclesRequest, lambda request, context: self._lifecycles.report(request))
            VolumeStoreHandlers(self._kubelets[self.setup.node].store).register(self.server)
            self.server.register(CheckSandboxRequest, self._check_sandbox)
        self.server.register(StopPodsRequest, lambda request, context: self._stop_pods(request))

    async def _stop_pods(self, request: StopPodsRequest) -> StopPodsReply:
        from kubus.actors.kubelet.node.pod_stop import stop_pods

        return StopPodsReply() if self._simulated else await stop_pods(self._kubelets[self.setup.node], request)

    @functools.cached_property
    def _faults(self) -> FaultLeases:
        from kubus.actors.kubelet.faults.leases import FaultLeases

        return FaultLeases(self._kubelets, self.setup.data_dir, self.spawn)

    @functools.cached_property
    def _lifecycles(self) -> LifecycleSampler:
        from kubus.actors.kubelet.lifecycles.sampler import LifecycleSampler

        return LifecycleSampler(next(iter(self._kubelets.values())))

    def _sync_actor_pods(self) -> None:
        if self.setup.name != f"kubelet@{self.setup.node}":  # an additional process for simulated nodes
            return
        if self._actor_pods is None:
            from kubus.actors.kubelet.actor_pods.sync import ActorPods

            kubelet = next(iter(self._kubelets.values()))
            addresses = kubelet.registration.machine.addresses
            self._actor_pods = ActorPods(kubelet.name, addresses, self.setup, self.client, self._shared)
            self.spawn(self._actor_pods.run(), "mirror Pods of actors")
        self._actor_pods.schedule_sync()

    async def _actor_stats(self, node: str) -> list[PodStat]:
        return await self._actor_pods.pod_stats(node) if self._actor_pods else []

    def _find_actor_metrics(self, key: str, port: int) -> Address | None:
        return self._actor_pods.metrics_addresses.get((key, port)) if self._actor_pods else None

    def _find_actor_pods(self, key: str) -> ActorPods | None:
        pod = self._pods.get(key)
        return self._actor_pods if pod is not None and is_actor_pod(pod) else None

    def _create_https_server(self, listener: socket.socket) -> StartableServer:
        """Create the kubelet's HTTPS server. It is called when the first client connects to the kubelet's port."""
        from kubus.actors.kubelet.server.access import AccessControl
        from kubus.actors.kubelet.server.handlers import HttpHandlers
        from kubus.actors.kubelet.server.server import HttpsServer

        node = self.setup.node
        access = AccessControl(node, ApiClient.of_node(self.client, self.setup.directory, node), self.clock)
        handlers = HttpHandlers(node, self._router, self._container_handlers, StreamHandlers(self._find_pod))
        return HttpsServer(listener, self.setup.data_dir / "pki", access, handlers, self.log)

    def _create_node_router(self, api: ApiClient) -> NodeRouter:
        router = NodeRouter(self._kubelets, self._pods_on_node)
        router.register(self.server)
        stats = StatsHandlers({name: kubelet.sampler for name, kubelet in self._kubelets.items()}, self._actor_stats)
        stats.register(self.server)
        self.metrics.register(ProcessMetrics())
        process = (self.metrics, RestClientMetrics(api.answers, api.durations))
        metrics = MetricsHandlers(process, {name: kubelet.metrics for name, kubelet in self._kubelets.items()})
        plegs = {name: kubelet.pleg for name, kubelet in self._kubelets.items()}
        debug_handlers = debug_endpoints.debug_handlers_by_path(self._cluster, self._config, plegs)
        nodes = {name: kubelet.dependencies for name, kubelet in self._kubelets.items()}
        debug_handlers |= ReportHandlers(nodes, self._cluster, self.client, self.setup.directory).handlers_by_path()
        for path, handler in (stats.handlers_by_path() | metrics.handlers_by_path() | debug_handlers).items():
            router.add_handler(path, handler)
        router.serves_log_queries = bool(self._config.kubelet.enable_system_log_query)
        router.zpages = ZPages("kubelet", ("/configz", "/healthz", "/metrics"), self._config.kubelet)
        return router

    def _node_names(self) -> list[str]:
        if self._config.count == 1:
            return [self.setup.node]
        additional = self.setup.settings.get("additional_kubelets", ())
        kubelets = kubelet_by_simulated_node(self._cluster, self.setup.node, additional)
        return [name for name, actor in kubelets.items() if actor == self.setup.name]

    def _create_node_informer[ObjectT: ReadOnlyObject](
        self, api: ApiClient, resource: ResourceName[ObjectT], field: str, names: list[str]
    ) -> Informer[ObjectT]:
        """Create an informer of the objects whose `field` is the name of one of this process's nodes."""
        if len(names) == 1:
            return self._create_informer(api.source(resource, field_selector=f"{field}={names[0]}"), resource.name)
        source = api.source(resource, field_selector="spec.nodeName!=" if resource is PODS else "")
        own, (section, key) = frozenset(names), field.split(".")
        return self._create_informer(OwnObjects(source, lambda found: found[section].get(key) in own), resource.name)

    def _create_informer[ObjectT: ReadOnlyObject](self, source: ListerWatcher[ObjectT], name: str) -> Informer[ObjectT]:
        return Informer(source, name=name, log=self.log, clock=self.clock, in_slices=True)

    def _create_runtime_driver(self, name: str) -> RuntimeDriver:
        if self._simulated:
            return SimulatedDriver(self._config.kubelet.start_latency_ms / 1000, self.clock)
        # The drivers are imported lazily, because a node needs only one of them.
        if self._config.runtime == "docker":
            from kubus.actors.kubelet.docker.driver import DockerDriver

            return DockerDriver(self.setup, name)
        from kubus.actors.kubelet.containerd.driver import ContainerdDriver

        driver = ContainerdDriver(self.setup, name)
        names = [handler.name for handler in driver.handlers.all]
        self.log.info("container runtime", handlers=names, default=driver.handlers.why)
        return driver

    def _detect_machine(self) -> Machine:
        config, overrides = self._config.kubelet, self._config.capacity
        if self._simulated:
            return simulated_machine(config.max_pods, overrides, self._config.address or simulated_address(config))
        dual_stack = len(self._cluster.network.pod_cidrs) > 1
        paths = self._shared.paths_of(self.setup.node)
        machine = detect_machine(paths.node_fs, config, overrides, self._config.address, dual_stack=dual_stack)
        if not paths.has_namespaces:
            return machine
        # A node's ID is mounted at /etc/machine-id only if the machine has that file.
        own_id = containerd_paths(self.setup.data_dir, self.setup.node).machine_id_file.read_text().strip()
        return replace(machine, info={**machine.info, "machineID": own_id})

    # -- event handlers

    async def _check_sandbox(self, request: CheckSandboxRequest, context: Context) -> CheckSandboxReply:
        return await self._kubelets[self.setup.node].check_sandbox(force=request.force)

    def _subscribe_to_informers(self) -> None:
        self._pods.on_change(self._pod_changed)
        self._pods.on_relist(lambda _: self.spawn(self._report_pods_again(), "statuses after a list"))
        self._nodes.on_change(self._on_node_changed)
        self._nodes.on_relist(self._report_nodes_again)

    def _pod_changed(self, key: str, old: Pod | None, new: Pod | None) -> None:
        if old is not None and new is not None and old["spec"].get("nodeName") != new["spec"].get("nodeName"):
            self._pod_changed(key, old, None)  # a relist found another Pod with the same name on another node
            old = None
        found = new or old
        kubelet = self._kubelets.get((found or {}).get("spec", {}).get("nodeName", ""))
        if kubelet is not None:
            kubelet.pod_changed(key, old, new)
        if found is not None and is_actor_pod(found):
            self._sync_actor_pods()

    def _on_node_changed(self, key: str, old: Node | None, new: Node | None) -> None:
        kubelet = self._kubelets.get(key)
        if kubelet is not None:
            kubelet.node_changed()
        if self._cluster.mirror_pods and old is None:
            self._sync_actor_pods()

    def _pods_on_node(self, node: str) -> list[Pod]:
        return self._pods.by_index(BY_NODE_INDEX, node)

    async def _sync_pods_after_list(self) -> None:
        """Wait for the initial Pod list. Then sync all Pods and find local Pods that were deleted from the API."""
        await self._pods.synced()
        for kubelet in self._kubelets.values():
            await self._turns.acquire()
            kubelet.pods.sync_all()

    async def _report_pods_again(self) -> None:
        for kubelet in self._kubelets.values():
            await self._turns.acquire()
            kubelet.pods.on_relisted()

    def _report_nodes_again(self, version: str) -> None:
        for kubelet in self._kubelets.values():
            kubelet.registration.on_relisted()

    async def _resync_after_clock_jumps(self) -> None:
        async for jump_s in wall_clock_jumps(self.clock):
            self.log.info("the wall clock has jumped; syncing all Pods", by_s=round(jump_s))
            for kubelet in self._kubelets.values():
                await self._turns.acquire()
                kubelet.resync()

    async def _follow_address_changes(self, kubelet: NodeKubelet) -> None:
        while True:
            address = await wait_for_address_change(kubelet.registration.machine.addresses[0])
            self.log.info("the machine's address has changed", address=address)
            kubelet.set_addresses(node_addresses(address, dual_stack=len(self._cluster.network.pod_cidrs) > 1))

    def _find_pod(self, key: str) -> PodLookupResult | None:
        cached = self._pods.get(key)
        if cached is not None and is_actor_pod(cached):
            raise RemoteError(
                f"pod {key} shows a process of Kubus, and has no container to connect to", kind=BAD_REQUEST
            )
        own = self._kubelets.get(cached["spec"]["nodeName"]) if cached is not None else None
        for kubelet in self._kubelets.values() if own is None else (own,):  # a static Pod may have no mirror Pod
            worker = kubelet.pods.find(key)
            if not kubelet.pleg.synced.is_set() and (worker is not None or kubelet is own):
                raise RemoteError(
                    f"the kubelet of {kubelet.name} has not listed its containers yet; retry", kind=FAILED
                )
            if worker is not None:
                return worker.pod, functools.partial(kubelet.pleg.pod, worker.uid), kubelet.driver
        return None
