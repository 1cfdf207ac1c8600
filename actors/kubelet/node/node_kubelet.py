"""Assembly of one node's components: runtime driver, Pod workers, eviction, plugins and registration.

A kubelet process runs one node, or many with the simulated runtime.
"""

import functools
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kubus.actors.kubelet.devices.device_plugins import DevicePlugins
from kubus.actors.kubelet.devices.dra_drivers import DraDrivers, ResourceSliceCleaner
from kubus.actors.kubelet.devices.dra_health import DraHealth
from kubus.actors.kubelet.devices.node_devices import NodeDevices
from kubus.actors.kubelet.devices.plugin_devices import PluginDevices
from kubus.actors.kubelet.devices.pod_claims import PodClaims
from kubus.actors.kubelet.environment.allocation_files import SimulatedPodFiles
from kubus.actors.kubelet.environment.files import PodFileManager
from kubus.actors.kubelet.environment.name_servers import cluster_domain_of, name_servers
from kubus.actors.kubelet.environment.objects import ObjectCache
from kubus.actors.kubelet.environment.pod_certificates import PodCertificates
from kubus.actors.kubelet.environment.pod_files import PodFiles
from kubus.actors.kubelet.environment.tokens import TokenCache
from kubus.actors.kubelet.eviction.eviction import MONITORING_INTERVAL_S, EvictionManager
from kubus.actors.kubelet.images.images import ImagePuller
from kubus.actors.kubelet.logs.rotation import LogLimits, run_rotation_loop
from kubus.actors.kubelet.logs.termination_message import with_termination_message
from kubus.actors.kubelet.messages import CheckSandboxReply
from kubus.actors.kubelet.node.machine import has_apparmor
from kubus.actors.kubelet.node.node import Machine, NodeObservation, allocatable, initial_taints, max_images_in_status
from kubus.actors.kubelet.node.node_admission import NodeAdmission
from kubus.actors.kubelet.node.node_network import NodeNetwork
from kubus.actors.kubelet.node.registration import NodeRegistration, ignore_event
from kubus.actors.kubelet.node.runtime_health import RuntimeHealth
from kubus.actors.kubelet.node.sandbox_check import SandboxCheck
from kubus.actors.kubelet.node.shared import BY_NODE_INDEX, SharedDependencies
from kubus.actors.kubelet.node.shutdown import terminate_all_pods
from kubus.actors.kubelet.plugins.plugin import CSI, DEVICE, DRA, PluginHandler
from kubus.actors.kubelet.plugins.watcher import PluginWatcher
from kubus.actors.kubelet.pods.admission import NodeInfo
from kubus.actors.kubelet.pods.config.static_pods import StaticPods
from kubus.actors.kubelet.pods.events import field_path
from kubus.actors.kubelet.pods.kuberuntime.backoff import restart_backoff
from kubus.actors.kubelet.pods.kuberuntime.container_spec import NodeSettings
from kubus.actors.kubelet.pods.kuberuntime.rootless_limits import detect_rootless_limits
from kubus.actors.kubelet.pods.kuberuntime.starter import ContainerStarter
from kubus.actors.kubelet.pods.kuberuntime.terminator import ContainerTerminator
from kubus.actors.kubelet.pods.node_pods import NodePods
from kubus.actors.kubelet.pods.pleg import Pleg
from kubus.actors.kubelet.pods.pod_workers.dependencies import WorkerDependencies
from kubus.actors.kubelet.probes.checks import run_probe
from kubus.actors.kubelet.probes.prober import Prober, ProberInterface
from kubus.actors.kubelet.reports.journal import PodJournal
from kubus.actors.kubelet.runtime.runtime import RuntimeDriver
from kubus.actors.kubelet.runtime.simulated.driver import SimulatedDriver, SimulatedProber
from kubus.actors.kubelet.runtime.slots import MAX_SLOTS, ContainerStartLimiter, max_concurrent_starts
from kubus.actors.kubelet.stats.counters import NodeCounters
from kubus.actors.kubelet.stats.metrics import NodeCollectors, NodeMetrics, ProbeMetrics
from kubus.actors.kubelet.stats.sampler import (
    KernelUsageReader,
    SimulatedUsageReader,
    UsageReader,
    UsageSampler,
    can_simulate_pressure,
    max_simulated_memory,
    max_simulated_usage,
)
from kubus.actors.kubelet.stats.usage import NodeUsage
from kubus.actors.kubelet.status.writer import StatusWriter
from kubus.actors.kubelet.volumes.claims import PvcResolver
from kubus.actors.kubelet.volumes.cluster_keys import ClusterKeyMasker, create_cluster_key_masker
from kubus.actors.kubelet.volumes.csi.attachments import VolumeAttachmentWaiter
from kubus.actors.kubelet.volumes.csi.csi_node import CsiNode
from kubus.actors.kubelet.volumes.node_filesystem import NodeFilesystem
from kubus.actors.kubelet.volumes.store import VolumeStore
from kubus.actors.kubelet.volumes.volume_metrics import VolumeMetrics
from kubus.api import features
from kubus.api.client.events import EventRecorder
from kubus.api.machine.exposure import shares_network_with_original
from kubus.api.machine.port_claims import CONFLICTS_KEY, PORT_CONFLICT
from kubus.api.monitoring.targets import format_node_targets, is_actor_pod
from kubus.api.objects.local_volumes import INSTANCE_LABEL, SIMULATED_STORE, STORE_LABEL
from kubus.api.objects.pods import MIRROR_ANNOTATION, is_mirror
from kubus.api.pod_reports import ProbeDetails
from kubus.api.quantity import bytes_of, cpu_millis
from kubus.node.images.pull_records import PullRecords, VerificationPolicy
from kubus.node.standard_paths import runtime_socket
from kubus.runtime import cluster_time, environment
from kubus.runtime.problems import add_permanent_problem, end_problem
from kubus.runtime.workqueue import RetryLimiter

if TYPE_CHECKING:
    from kubus.actors.kubelet.devices.pod_resources import PodResources
    from kubus.actors.kubelet.volumes.csi.csi_volumes import CsiVolumes
    from kubus.api_types.core_v1 import Node, Pod


class NodeKubelet:
    def __init__(self, name: str, driver: RuntimeDriver, machine: Machine, shared: SharedDependencies):
        self.name = name
        self.driver = driver
        self._shared = shared
        self._machine = machine
        self._paths = shared.paths_of(name)
        self.store = VolumeStore(self._paths)
        is_private = (
            shared.cluster.private_host_paths and shared.services is not None and not self._paths.has_namespaces
        )
        self.filesystem = NodeFilesystem(self._paths, shared.config.mounts or ()) if is_private else None
        self._local_storage_node_labels()  # before anything else creates files in the node's directory
        self._owner = f"{shared.owner}/{name}"
        self._has_apparmor = shared.services is None or has_apparmor()
        self._counts = NodeCounters()
        self._attachments = VolumeAttachmentWaiter(shared.api, name, self._node)
        self._csi: CsiVolumes | None = None  # None on simulated nodes
        self._pod_resources: PodResources | None = None  # None on simulated nodes
        self._dra_drivers = DraDrivers(self._on_dra_driver_registered)
        self._dra_health = DraHealth(
            self._dra_drivers, self._on_devices_changed, shared.spawn, shared.clock, shared.log
        )
        self._slices: ResourceSliceCleaner | None = None  # None on simulated nodes
        self._device_plugins = DevicePlugins(self._paths, self._on_devices_changed, shared.spawn, shared.log)
        self._pull_records = None if shared.services is None else self._create_pull_records()
        self.recorder = EventRecorder(shared.broadcaster, "kubelet", name, shared.clock)
        complete = functools.partial(with_termination_message, places=self._paths)
        self._is_simulated = driver.is_simulated
        self._journal = PodJournal(shared.clock, is_enabled=not self._is_simulated)
        self.pleg = Pleg(
            driver, self._pod_changed, complete, self._owner, shared.log, can_miss_events=not self._is_simulated
        )
        self.pleg.on_reachable = self._on_runtime_changed
        self._runtime = RuntimeHealth(driver, self.pleg, shared.clock, shared.log)
        self._admission = NodeAdmission(name, machine, lambda: self.pods, self._node_info_for_admission, shared)
        record = shared.sandbox_check_record
        self._sandbox_check = SandboxCheck(driver, self.pleg, self._owner, record, shared.log) if record else None
        has_builtin_cni = self._is_simulated or shared.cluster.network.has_builtin_cni
        assigns_addresses = self._is_simulated or (has_builtin_cni and not shared.config.containerd_socket)
        self._network = NodeNetwork(
            name, self._set_up_network, lambda: self.registration.node, lambda: self.pleg.reachable,
            self._on_network_changed, shared.log,
            None if has_builtin_cni else self._runtime.network_plugin_fault,
            shared.cluster.network.pod_cidrs if assigns_addresses else (),
        )  # fmt: skip
        self.writer = StatusWriter(shared.api, shared.status_writes, shared.log, self.record_pod_event)
        deps = self.dependencies = self._worker_dependencies()
        self.pods = NodePods(deps, lambda: shared.pods.has_synced, self._actor_pod_hashes)
        self.sampler = self._create_sampler(deps.files)
        self.eviction = self._create_eviction_manager()
        self._eviction_check: cluster_time.Timer | None = None  # set from scheduling a check until it ends
        own = NodeMetrics(name, deps.counts, self.pleg, self.pods, self.eviction.evictions, driver)
        volumes = VolumeMetrics(deps.files, self.pods.active_pods)
        self.metrics = NodeCollectors((own, volumes), ProbeMetrics(deps.prober), self.pleg)
        self.static = self._create_static_pods()
        # Simulated nodes emit no Node Events, because there can be thousands of them.
        record_event = self._record_node_event if shared.services is not None else ignore_event
        taints = initial_taints(shared.cluster, shared.config)
        self.registration = NodeRegistration(
            name, machine, shared.config.kubelet, dict(shared.config.labels), taints,
            self._observe_node_state, shared.nodes, shared.api, shared.heartbeats, record_event, shared.clock,
            shared.log, self._local_storage_node_labels,
            format_node_targets(shared.cluster, name) if name in shared.cluster.nodes else "",
            self.pleg.synced if self._is_simulated else None,
        )  # fmt: skip

    async def start(self) -> None:
        await self.driver.open()
        self._on_usage_changed()
        for work, what in (
            (self._run_pleg(), "pleg"),
            (self.registration.run_status_updates(), "status"),
            (self.registration.run_lease_renewal(self._shared.keep_renewing), "lease"),
            (self._network.run(), "network"),
        ):
            self._shared.spawn(work, f"{what} of {self.name}")
        if self._shared.services is not None:
            limits, wall = LogLimits.of(self._shared.config.kubelet), self._shared.clock.wall
            rotating = run_rotation_loop(self.driver, self.pleg.containers, limits, wall, self._shared.log)
            self._shared.spawn(rotating, f"log rotation of {self.name}")
            self._shared.spawn(self.sampler.run(), f"usage of {self.name}")
            self._shared.spawn(self._network.run_repair_loop(self._repair_network), f"network repair of {self.name}")
            self._shared.spawn(self.eviction.run(), f"eviction on {self.name}")
            self._shared.spawn(self.eviction.run_garbage_collection(), f"garbage of {self.name}")
            self._shared.spawn(self.pods.run_orphan_cleanup(), f"orphans of {self.name}")
            self._shared.spawn(self._create_plugin_watcher().run(), f"drivers of {self.name}")
            self._shared.spawn(self._device_plugins.run(), f"device plugins of {self.name}")
        if self._csi is not None:
            creation = self._csi.drivers.csi_node.create(self.registration.registered, self._shared.log)
            self._shared.spawn(creation, f"CSINode of {self.name}")
        if self._slices is not None:
            self._shared.spawn(self._slices.run(), f"ResourceSlices of {self.name}")
        if self._pod_resources is not None:
            self._shared.spawn(self._pod_resources.run(), f"pod resources of {self.name}")
        if self._shared.config.kubelet.pod_manifests:
            self._shared.spawn(self.static.run(), f"static pods of {self.name}")

    async def _repair_network(self, pod_cidrs: Sequence[str]) -> bool:
        for sandbox, message in self.driver.take_host_port_conflicts():
            metadata = {"namespace": sandbox.pod_namespace, "name": sandbox.pod_name, "uid": sandbox.pod_uid}
            pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata}
            self.recorder.event(pod, "Warning", PORT_CONFLICT, message)
        return await self.driver.repair_network(pod_cidrs)

    async def stop(self) -> None:
        if self._shared.config.kubelet.shutdown_groups:
            self._admission.is_shutting_down = True
            await terminate_all_pods(self.pods.workers, self._shared.config.kubelet)
        await self.driver.close()

    def pod_changed(self, key: str, old: Pod | None, new: Pod | None) -> None:
        """Handle a Pod watch event. Mirror Pods go to the static Pod manager instead of a Pod worker."""
        if is_mirror(new or old or {"metadata": {}}):
            self.static.on_mirror_pod_changed(key, new)
        else:
            self.pods.pod_changed(key, old, new)
            if self._is_simulated and new is not None and max_simulated_memory(new):
                self._on_usage_changed()

    def node_changed(self) -> None:
        """Handle a Node watch event, such as a podCIDR assignment or a deletion."""
        self._network.schedule_check()
        self._attachments.node_changed()
        self.registration.on_node_changed()

    def set_addresses(self, addresses: Sequence[str]) -> None:
        """Report new addresses of the machine in the status of the Node and its Pods."""
        self._machine.addresses[:] = addresses  # in place, because the node's components share this list
        self.resync()

    def resync(self) -> None:
        """Update the Node's status, and sync all Pods, which also renews their expiring tokens."""
        self.registration.schedule_status_update()
        self.pods.refresh_all()

    async def check_sandbox(self, *, force: bool) -> CheckSandboxReply:
        if self._sandbox_check is None:
            return CheckSandboxReply()
        return await self._sandbox_check.run_on_request(self._network, force=force)

    def inspect(self) -> dict[str, Any]:
        return {
            "pods": len(self.pods),
            "ended": len(self.pods.deleted_pods_awaiting_cleanup()),
            "runtime": f"{self._runtime.version.name}://{self._runtime.version.version}",
            "faults": self._not_ready_reasons(),
            "status_writes": self.writer.writes,
            "worker_faults": self._counts.worker_faults,
            "events_dropped": self.recorder.dropped + self._shared.broadcaster.dropped,
            CONFLICTS_KEY: self.driver.host_port_conflicts(),
        }

    # -- parts ------------------------------------------------------------------------------------------------------

    def _actor_pod_hashes(self) -> set[str]:
        pods = self._shared.pods.by_index(BY_NODE_INDEX, self.name)
        return {pod["metadata"]["annotations"][MIRROR_ANNOTATION] for pod in pods if is_actor_pod(pod)}

    async def _set_up_network(self, pod_cidrs: Sequence[str]) -> None:
        await self.driver.ensure_network(pod_cidrs)
        if self._sandbox_check is not None:
            await self._sandbox_check.run_before_ready()

    def _local_storage_node_labels(self) -> dict[str, str]:
        """Return the Node labels that identify the directory of local volumes, or that mark it as unavailable."""
        if self._shared.services is None:
            return {STORE_LABEL + SIMULATED_STORE: "true"}
        summary = "cannot initialize the volume store"
        try:
            self.store.record_whether_node_was_upgraded()
            labels = self.store.labels()
        except OSError as error:
            self._shared.log.error(summary, path=str(self.store.root), error=str(error))
            add_permanent_problem(summary, str(error))
            return {INSTANCE_LABEL: "unavailable"}
        end_problem(summary)
        return labels

    def _worker_dependencies(self) -> WorkerDependencies:
        shared, driver = self._shared, self.driver
        files, prober, counts = self._create_file_manager(), self._create_prober(), self._counts
        images = ImagePuller(
            driver, self.record_pod_event, shared.clock, self._pull_records, is_simulated=self._is_simulated,
            on_missing=lambda: self.registration.schedule_status_update(),
        )  # fmt: skip
        node = NodeSettings(
            memory_bytes=bytes_of(self._machine.capacity["memory"]),
            owner=self._owner,
            seccomp_root=self._paths.seccomp,
            cluster_domain=cluster_domain_of(shared.cluster, shared.config),
            host_ips=self._machine.addresses,
            seccomp_default=shared.config.kubelet.seccomp_default,
            rootless=None if self._is_simulated else detect_rootless_limits(self._paths.has_private_root),
            is_simulated=self._is_simulated,
            mapped_ports=frozenset((each.node_port, each.protocol) for each in shared.config.port_mappings or ()),
            shares_network_with_original=shares_network_with_original(shared.cluster, shared.config),
        )
        terminator = ContainerTerminator(
            driver, self.pleg, self.record_pod_event, self._machine.addresses, shared.log, self._journal
        )
        starter = ContainerStarter(
            driver, self.pleg, images, files, self._paths, node, self.record_pod_event,
            lambda: self._network.fault, shared.api.get, self._create_start_limiter(), counts, shared.clock,
            shared.log, self._journal, terminator,
        )  # fmt: skip
        return WorkerDependencies(
            driver=driver,
            pleg=self.pleg,
            prober=prober,
            images=images,
            files=files,
            starter=starter,
            terminator=terminator,
            writer=self.writer,
            check_admission=self._admission.check,
            check_resize=self._admission.check_resize,
            preempt_for=self._admission.preempt_for_critical_pod,
            api=shared.api,
            backoff=restart_backoff(shared.config.kubelet.max_container_restart_period_s),
            limiter=RetryLimiter(base_s=0.05),
            record_event=self.record_pod_event,
            journal=self._journal,
            counts=counts,
            isolation=shared.isolation,
            is_foreign_address=self._network.is_foreign,
            spawn=shared.spawn,
            turns=shared.turns,
            sync_queue=shared.sync_queue,
            runtime_name=lambda: self._runtime.version.name,
            host_ips=self._machine.addresses,
            clock=shared.clock,
            log=shared.log,
        )

    def _create_pull_records(self) -> PullRecords:
        config = self._shared.config.kubelet
        allowed = config.preloaded_images_verification_allowlist
        verification = VerificationPolicy(config.image_pull_credentials_verification_policy, allowed)
        return PullRecords(self._paths.image_pull_records_dir, verification)

    def _create_start_limiter(self) -> ContainerStartLimiter:
        if isinstance(self.driver, SimulatedDriver):
            return ContainerStartLimiter(MAX_SLOTS)
        slots = ContainerStartLimiter(max_concurrent_starts())
        self._shared.broadcaster.give_way(slots.calm)
        return slots

    def _create_sampler(self, files: PodFileManager) -> UsageSampler:
        shared, capacity = self._shared, self._machine.capacity
        reader: UsageReader
        if isinstance(self.driver, SimulatedDriver):
            reader = SimulatedUsageReader(
                shared.clock, bytes_of(capacity["memory"]), cpu_millis(capacity["cpu"]) // 1000
            )
        else:
            reader = KernelUsageReader(self.driver.cgroup_of, self._paths.node_fs)
        watched = self.pods.pods_with_runtime_state
        return UsageSampler(reader, watched, self.driver, self._paths, shared.clock, shared.log, files.pvc_volume_paths)

    def _create_eviction_manager(self) -> EvictionManager:
        shared = self._shared
        return EvictionManager(
            shared.config.kubelet, self.pods.workers, self.sampler, self.driver, self.pleg,
            self._record_node_event, lambda: self.registration.schedule_status_update(), shared.clock, shared.log,
            self._pull_records,
        )  # fmt: skip

    def _create_plugin_watcher(self) -> PluginWatcher:
        shared = self._shared
        handlers: dict[str, PluginHandler] = {DRA: self._dra_drivers, DEVICE: self._device_plugins}
        if self._csi is not None:
            handlers[CSI] = self._csi.drivers
        return PluginWatcher(self._paths, handlers, shared.spawn, shared.clock, shared.log)

    def _create_static_pods(self) -> StaticPods:
        shared = self._shared
        directory = Path(shared.config.kubelet.pod_manifests or "none")
        return StaticPods(
            directory, self.name, shared.api, self._mirror_pods, self._node,
            self.pods.pod_changed, shared.log,
        )  # fmt: skip

    def _mirror_pods(self) -> list[Pod] | None:
        if not self._shared.pods.has_synced:
            return None
        return [
            pod
            for pod in self._shared.pods.by_index(BY_NODE_INDEX, self.name)
            if is_mirror(pod) and not is_actor_pod(pod)
        ]

    def _record_node_event(self, kind: str, reason: str, message: str) -> None:
        node = self.registration.registered_node
        if node is not None:
            self.recorder.event(node, kind, reason, message)

    def _create_file_manager(self) -> PodFileManager:
        shared = self._shared
        if shared.services is None:
            return SimulatedPodFiles(shared.data_dir / "actors" / f"kubelet@{self.name}" / "allocations", shared.log)
        objects = ObjectCache(shared.api, shared.spawn, self._on_referenced_objects_changed, shared.log, shared.clock)
        free = allocatable(self._machine)
        node, others = self._node, self._admitted_pods
        claims = PvcResolver(
            shared.api, objects.get, node, others, self._on_referenced_objects_changed, self._paths, self.filesystem
        )
        tokens = TokenCache(shared.api, shared.clock, shared.log)
        self._csi = self._create_csi_volumes(tokens)
        certificates = PodCertificates(
            self.name, shared.api, shared.spawn, self._on_referenced_objects_changed, shared.log, shared.clock
        )
        return PodFiles(
            self._paths, objects, claims, tokens, shared.services,
            cluster_domain_of(shared.cluster, shared.config), self._machine.addresses, lambda: free, self.driver,
            self._csi, self._create_devices(), shared.log,
            name_servers(shared.cluster, self.name, shared.config), self._create_cluster_key_masker(),
            certificates if features.enabled("PodCertificateRequest") else None, self.filesystem, self.record_pod_event,
        )  # fmt: skip

    def _create_devices(self) -> NodeDevices:
        # Imported lazily because simulated nodes do not need the protobuf messages.
        from kubus.actors.kubelet.devices.pod_resources import PodResources

        plugins, paths = self._device_plugins, self._paths
        claims = PodClaims(paths.dra_checkpoint_dir, self._dra_drivers, self._shared.api.get)
        file = paths.dra_checkpoint_dir / "drivers"
        self._slices = ResourceSliceCleaner(file, self.name, self._dra_drivers, self._shared.api, self._shared.log)
        plugin_devices = PluginDevices(paths.device_plugin_checkpoint_dir, plugins)
        self._pod_resources = PodResources(
            paths.pod_resources,
            plugins,
            plugin_devices,
            claims,
            self._admitted_pods,
            self._find_pod,
            self._shared.clock,
        )
        return NodeDevices(claims, plugin_devices, self._dra_health)

    def _node(self) -> Node | None:
        return self._shared.nodes.get(self.name)

    def _admitted_pods(self) -> list[Pod]:
        return self.pods.admitted_pods()

    def _find_pod(self, key: str) -> Pod | None:
        worker = self.pods.find(key)
        return worker.pod if worker is not None else None

    def _create_csi_volumes(self, tokens: TokenCache) -> CsiVolumes:
        # Imported lazily because simulated nodes do not need the CSI protobuf messages.
        from kubus.actors.kubelet.volumes.csi.csi_volumes import CsiApiObjectReader, CsiVolumes
        from kubus.actors.kubelet.volumes.csi.drivers import CsiDrivers

        shared, report = self._shared, lambda: self.registration.schedule_status_update()
        drivers = CsiDrivers(self._paths, CsiNode(shared.api, self.name), self._on_csi_driver_registered)
        inputs = CsiApiObjectReader(shared.api, tokens)
        return CsiVolumes(
            self._paths, drivers, self._attachments, inputs, shared.api, report, shared.spawn, shared.clock, shared.log
        )

    def _on_dra_driver_registered(self, name: str) -> None:
        if self._slices is not None:
            self._slices.add_driver(name)
        if features.enabled("ResourceHealthStatus"):
            self._dra_health.watch(name)
        self.pods.sync_all()

    def _on_csi_driver_registered(self, name: str) -> None:
        """Clean up a newly registered CSI driver's volumes, and sync the Pods that may be waiting for it."""
        if self._csi is not None:
            self._shared.spawn(self._csi.unstage_unused(name), f"volumes of {name}")
            self._shared.spawn(self._csi.run_volume_limit_updates(name), f"volume limit of {name}")
        self.pods.sync_all()

    def _create_cluster_key_masker(self) -> ClusterKeyMasker | None:
        shared = self._shared
        if not shared.config.kubelet.hide_cluster_keys:
            return None
        socket = runtime_socket(shared.config.kubelet.container_runtime_endpoint or "")
        return create_cluster_key_masker(shared.data_dir, shared.cluster.nodes, self._paths.root / "nothing", socket)

    def _create_prober(self) -> ProberInterface:
        if isinstance(self.driver, SimulatedDriver):
            return SimulatedProber()
        check = functools.partial(run_probe, self.driver)
        changed = lambda uid: self.pods.on_probe_result_changed(uid)  # noqa: E731 - self.pods does not exist yet
        return Prober(check, changed, self._record_probe_event, self._shared.clock, self._machine.addresses)

    def _record_probe_event(
        self, pod: Pod, container: str, reason: str, message: str, probe: ProbeDetails | None
    ) -> None:
        with self.pods.traced_step(pod["metadata"]["uid"], "probe"):
            self.record_pod_event(pod, "Warning", reason, message, container, probe)

    def record_pod_event(
        self, pod: Pod, kind: str, reason: str, message: str, container: str = "", probe: ProbeDetails | None = None
    ) -> None:
        self._journal.record_notice(pod, kind, reason, message, container, probe)
        if self._shared.broadcaster.is_full:
            self.recorder.dropped += 1
        elif "apiVersion" in pod:  # an orphaned Pod has no API object to attach an Event to
            self.recorder.event(pod, kind, reason, message, field_path(pod, container) if container else "")

    # -- event handlers

    def _pod_changed(self, uid: str) -> None:
        self.pods.schedule_sync(uid)
        if self._shared.config.kubelet.pod_manifests:  # static Pods have no watch events
            self._on_usage_changed()

    def _on_usage_changed(self) -> None:
        """Schedule an eviction check on a simulated node, whose usage changes only when its Pods change."""
        if self._is_simulated and self._eviction_check is None:
            delay_s = MONITORING_INTERVAL_S * environment.random().uniform(0.5, 1.0)
            self._eviction_check = cluster_time.call_later(delay_s, self._start_eviction_check)

    def _start_eviction_check(self) -> None:
        self._shared.spawn(self._check_simulated_usage(), f"eviction on {self.name}")

    async def _check_simulated_usage(self) -> None:
        await self._shared.turns.acquire()
        await self.eviction.run_while_under_pressure(self._simulated_node_usage)
        self._eviction_check = None

    def _simulated_node_usage(self) -> NodeUsage:
        node_pods = [worker.pod for worker in self.pods.workers()]
        counted = node_pods if can_simulate_pressure(node_pods, self._shared.config.kubelet) else ()
        return max_simulated_usage(counted, bytes_of(self._machine.capacity["memory"]))

    def _on_referenced_objects_changed(self, uid: str) -> None:
        self.pods.on_referenced_objects_changed(uid)

    def _on_runtime_changed(self) -> None:
        self._network.schedule_check()
        if self.pleg.reachable:
            self.registration.schedule_status_update()
            self.pods.sync_all()
        else:
            self._runtime.start_grace_period(self.registration.schedule_status_update)

    async def _run_pleg(self) -> None:
        if isinstance(self.driver, SimulatedDriver):
            await self._shared.pods.synced()
            if pod_count := self._shared.pods.count_by_index(BY_NODE_INDEX, self.name):
                await self._shared.turns.acquire(pod_count)  # also for the first relist, which follows at once
            for pod in self._shared.pods.by_index(BY_NODE_INDEX, self.name):
                self.driver.restore(pod, self._owner)
        await self._runtime.load_version()
        await self.pleg.run()

    def _on_devices_changed(self) -> None:
        self.registration.schedule_status_update()
        self.pods.sync_all()

    def _on_network_changed(self) -> None:
        self.registration.settled.set()
        self.registration.schedule_status_update()
        self.pods.sync_all()

    # -- the node's status ------------------------------------------------------------------------------------------

    def _not_ready_reasons(self) -> list[str]:
        if self._admission.is_shutting_down:
            return ["node is shutting down"]
        if fault := self._runtime.not_ready_reason():
            return [fault]
        if self._network.fault:
            return [f"container runtime network not ready: {self._network.fault}"]
        return []

    def _node_info_for_admission(self) -> NodeInfo:
        """Return the node conditions and features that Pod admission checks."""
        return NodeInfo(
            conditions=self.eviction.conditions,
            sysctls=self._shared.config.kubelet.allowed_unsafe_sysctls,
            has_apparmor=self._has_apparmor,
            has_strict_groups=self._runtime.features.strict_groups,
        )

    async def _observe_node_state(self) -> NodeObservation:
        faults, images, version = self._not_ready_reasons(), await self._runtime.images(), self._runtime.version
        return NodeObservation(
            now_s=self._shared.clock.wall(),
            faults=faults,
            pressures=self.eviction.conditions,
            runtime=version.for_node_status(),
            images=images,
            max_images=max_images_in_status(self._shared.config.kubelet),
            port=self._shared.port,
            features=self._runtime.features,
            volumes_in_use=self._csi.volumes_in_use if self._csi is not None else (),
            devices=self._device_plugins.capacity_and_allocatable(),
        )
