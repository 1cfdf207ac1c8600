"""The scheduler actor, which feeds watch events to `core` and writes its decisions to the API server.

The leader writes many Bindings concurrently. It also writes PodScheduled conditions, preemption deletions, claim
updates, Events and the Lease kube-system/kube-scheduler. Standby schedulers keep their caches up to date, so that
failover is immediate. It serves only its control socket and its metrics.

The process crashes if an invariant is violated, and rebuilds its state from the API server. If a binding gets no
response, the Pod is read before it is retried, so no Pod is bound twice.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Coroutine, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any

from kubus.actors.scheduler.binding import BindingError, BindingRejectedError, bind_pod, write_unscheduled_status
from kubus.actors.scheduler.claims import device_claims
from kubus.actors.scheduler.claims.device_binding import (
    BINDING_CONDITIONS_TIMEOUT_S,
    RESOURCE_CLAIMS,
    ResourceClaimBinder,
)
from kubus.actors.scheduler.claims.extended_resources import extended_claim_status
from kubus.actors.scheduler.claims.pvc_binding import BIND_TIMEOUT_S, PvcBinder
from kubus.actors.scheduler.core import SchedulerCore
from kubus.actors.scheduler.decisions import (
    SCHEDULER_ERROR,
    UNSCHEDULABLE,
    BindDecision,
    Decision,
    NotScheduledDecision,
)
from kubus.actors.scheduler.filters import claim_conflicts
from kubus.actors.scheduler.metrics import SchedulerMetrics
from kubus.actors.scheduler.pod_info.cached_pod import CachedPod, compact_pod
from kubus.actors.scheduler.preemption.pre_binding import PreBindingPods, PreemptedError
from kubus.actors.scheduler.preemption.victim_deletion import VictimDeleter
from kubus.actors.scheduler.queue import MAX_BACKOFF_S
from kubus.api import features
from kubus.api.client import ApiClient
from kubus.api.client.api_client import current_term
from kubus.api.client.election import LeaderElector, NotLeader, rest_period_s
from kubus.api.client.events import EventBroadcaster, EventRecorder
from kubus.api.client.term import Term, TermScope
from kubus.api.config import SchedulerConfig, cluster_config_from_settings
from kubus.api.errors import ApiError
from kubus.api.meta import key_of
from kubus.api.monitoring.server import READINESS_CHECK, serve_metrics
from kubus.api.objects.attachments import ATTACHMENTS
from kubus.api.objects.device_taints import TAINT_RULES, has_taint_rules
from kubus.api.objects.volume_matching import CLAIMS, CLASSES, VOLUMES, claim_key
from kubus.api.scheduler_profiles import parse_profiles
from kubus.bus import BusError
from kubus.runtime import cluster_time, environment, tracing
from kubus.runtime.actor import Actor, CannotServe, Setup
from kubus.runtime.clock import ClusterClock
from kubus.runtime.cluster_time import Pace
from kubus.runtime.informer import Handler, Informer, TransformingListerWatcher
from kubus.runtime.lister_watcher import ListerWatcher
from kubus.runtime.objects import ReadOnlyObject, ResourceName
from kubus.runtime.progress import Backlog, WorkTracker
from kubus.runtime.user_modules import UnloadableClassError

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod
    from kubus.api_types.policy_v1 import PodDisruptionBudget
    from kubus.api_types.resource_v1 import DeviceClass, DeviceTaintRule, ResourceClaim, ResourceSlice
    from kubus.api_types.storage_v1 import CSIDriver, CSINode, CSIStorageCapacity, StorageClass, VolumeAttachment

LEADER_LEASE_NAME = "kube-scheduler"
MAX_CONCURRENT_BINDINGS = 128  # concurrent Binding requests; more would delay other requests at the API server
DECISIONS_PER_BATCH = 64  # decisions before yielding to the event loop, about 3 ms
# Custom plugins can use the whole CPU limit for each Pod, so their batches have one Pod. Between two, the event loop
# runs often enough to pass a response to its caller and send the next request. Otherwise the Lease would expire.
LOOP_ITERATIONS_AFTER_PLUGINS = 16
MAX_CONCURRENT_STATUS_UPDATES = 32  # concurrent Pod status updates; this limit does not delay bindings
NON_TERMINAL_PODS_SELECTOR = "status.phase!=Succeeded,status.phase!=Failed"  # finished Pods use no resources

NODES: ResourceName[Node] = ResourceName("nodes")
NAMESPACES: ResourceName[Namespace] = ResourceName("namespaces")
PODS: ResourceName[Pod] = ResourceName("pods")
BUDGETS: ResourceName[PodDisruptionBudget] = ResourceName("poddisruptionbudgets.policy")
RESOURCE_SLICES: ResourceName[ResourceSlice] = ResourceName("resourceslices.resource.k8s.io")
DEVICE_CLASSES: ResourceName[DeviceClass] = ResourceName("deviceclasses.resource.k8s.io")
DEVICE_TAINT_RULES: ResourceName[DeviceTaintRule] = ResourceName(TAINT_RULES)
VOLUME_CLAIMS: ResourceName[PersistentVolumeClaim] = ResourceName(CLAIMS)
PERSISTENT_VOLUMES: ResourceName[PersistentVolume] = ResourceName(VOLUMES)
STORAGE_CLASSES: ResourceName[StorageClass] = ResourceName(CLASSES)
CSI_DRIVERS: ResourceName[CSIDriver] = ResourceName("csidrivers.storage.k8s.io")
CSI_CAPACITIES: ResourceName[CSIStorageCapacity] = ResourceName("csistoragecapacities.storage.k8s.io")
CSI_NODES: ResourceName[CSINode] = ResourceName("csinodes.storage.k8s.io")
VOLUME_ATTACHMENTS: ResourceName[VolumeAttachment] = ResourceName(ATTACHMENTS)

PAUSE_AFTER_BLOCKING_S = 0.2  # lets the Lease be renewed before a plugin blocks for the next Pod


class SchedulerActor(Actor):
    clock_type = ClusterClock

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.api = ApiClient.of_node(self.client, setup.directory, setup.node)
        config = cluster_config_from_settings(setup.settings)
        policy = config.scheduler or SchedulerConfig()
        profiles = parse_profiles(policy.config or None, policy.plugins)  # `kubus up` has validated them
        self.core = SchedulerCore(setup.settings.get("seed", environment.random().getrandbits(63)), profiles)
        self._load_plugins = partial(self.core.load_plugins, policy.plugins, config.python_path)
        self._batch_size = 1 if self.core.has_custom_plugins else DECISIONS_PER_BATCH
        self._iterations_per_batch = LOOP_ITERATIONS_AFTER_PLUGINS if self.core.has_custom_plugins else 1
        self.broadcaster = EventBroadcaster(self.api, self.clock)
        self._recorders = {name: EventRecorder(self.broadcaster, name, setup.node, self.clock) for name in profiles}
        features.activate(config.feature_set)
        controllers = config.controllers
        self.elector = LeaderElector(
            self.api,
            LEADER_LEASE_NAME,
            self.name,  # no PID, so a restarted process resumes leadership immediately; names are unique
            self.clock,
            self.log,
            lease_duration_s=controllers.lease_duration_s,
            renew_deadline_s=controllers.renew_deadline_s,
            retry_period_s=controllers.retry_period_s,
            rest_period_s=rest_period_s(config, "scheduler"),
        )
        self._election: asyncio.Task[Any] | None = None
        self._tracer = tracing.of_process()
        self._bindings = WorkTracker("scheduling", self._backlog)
        self._wake = asyncio.Event()
        self._binding_slot_freed = asyncio.Event()
        self._reports = asyncio.Semaphore(MAX_CONCURRENT_STATUS_UPDATES)
        # The latest decision of each Pod, with its term, because a reporter can outlast the term that has started it.
        self._unreported: OrderedDict[str, tuple[NotScheduledDecision, Term | None]] = OrderedDict()
        self._reporters = 0
        self._in_flight = 0
        self._informers: list[Informer[Any]] = []
        self._register_watches()
        self._claims = PvcBinder(self.api, self.core.volumes, self._pods.get, self._nodes.get)
        claims, handlers = self.core.device_claims, self._on_claim_written
        self._devices = ResourceClaimBinder(
            self.api, claims.get_claim, self._pods.get, handlers, self.elector.fence, self.clock
        )
        self._pre_binding = PreBindingPods()
        self._victim_deleters = {
            name: VictimDeleter(self.api, recorder, self.clock, self._pods.get, name, self._pre_binding)
            for name, recorder in self._recorders.items()
        }
        self._scheduler_metrics = SchedulerMetrics(self.clock, self.core.queue.counts_by_state)
        self.metrics.register(self._scheduler_metrics)

    async def start(self) -> None:
        try:
            self._load_plugins()
        except UnloadableClassError as error:  # scheduling without a plugin could misplace Pods for good
            raise CannotServe(f"scheduler.plugins: {error}") from error
        for informer in self._informers:
            self.spawn(informer.run(), f"informer {informer.name}")
        self._election = self.spawn(self.elector.run(self._run_as_leader), "election")
        self.spawn(serve_metrics(self, self.api, self._health_checks), "metrics")

    async def stop(self) -> None:
        if self._election is not None:
            self._election.cancel()
            await asyncio.wait((self._election,))
        await self.elector.release()
        await self.broadcaster.flush()

    def inspect(self) -> dict[str, Any]:
        return {
            "leader": self.elector.is_leader,
            "nodes": len(self.core.arrays),
            "queue": self.core.queue.counts_by_state(),
            "assumed": self.core.cache.assumed_count,
            "in_flight": self._in_flight,
            "binding_volumes": self._claims.changes.count,
            "binding_devices": self._devices.changes.count,
            "synced": all(informer.has_synced for informer in self._informers),
            "events_dropped": sum(recorder.dropped for recorder in self._recorders.values()) + self.broadcaster.dropped,
        }

    def _backlog(self) -> Backlog:
        if not self.elector.is_leader:  # its queue keeps the Pods that the leader has found unschedulable
            return Backlog()
        times_s, now_s = self.core.queue.active_since_s(), self.clock.monotonic()
        return Backlog(len(times_s), now_s - min(times_s, default=now_s))

    def _register_watches(self) -> None:
        core, storage, limits = self.core, self.core.volumes, self.core.volume_limits
        self._nodes = self._watch(NODES, self._on_node_event)
        self._watch(NAMESPACES, self._on_namespace_event)
        shape = None if core.has_custom_plugins else CachedPod  # a custom plugin may read any field
        pods = self.api.source(PODS, field_selector=NON_TERMINAL_PODS_SELECTOR, shape=shape)
        source = TransformingListerWatcher(pods, compact_pod) if shape else pods
        self._pods = self._watch(PODS, self._on_pod_event, source)
        self._watch(BUDGETS, lambda key, old, new: core.budgets.on_budget_changed(key, new))

        resource_claims = self._watch(RESOURCE_CLAIMS, self._on_resource_claim_event)
        resource_claims.on_relist(partial(self._discard_lost_claim_writes, resource_claims))
        self._watch(RESOURCE_SLICES, self._on_resource_slice_event)
        self._watch(DEVICE_CLASSES, partial(self._forward_to_core, core.device_class_changed))
        if has_taint_rules():
            self._watch(DEVICE_TAINT_RULES, self._on_taint_rule_event)

        claims = self._watch(VOLUME_CLAIMS, partial(self._on_storage_event, storage.claim_changed))
        claims.on_change(lambda key, old, new: self._claims.changes.notify(CLAIMS, key))
        claims.on_change(lambda key, old, new: limits.claim_changed(key))
        volumes = self._watch(PERSISTENT_VOLUMES, partial(self._on_storage_event, storage.volume_changed))
        volumes.on_change(self._notify_claim_of_volume_change)
        volumes.on_change(lambda key, old, new: limits.volume_changed(key, new))
        self._watch(STORAGE_CLASSES, partial(self._on_storage_event, storage.class_changed))
        self._watch(CSI_DRIVERS, partial(self._on_storage_event, storage.driver_changed))
        self._watch(CSI_CAPACITIES, partial(self._on_storage_event, storage.capacity_changed))
        self._watch(CSI_NODES, partial(self._forward_to_core, core.csi_node_changed))
        self._watch(VOLUME_ATTACHMENTS, partial(self._forward_to_core, core.attachment_changed))

    def _watch[ObjectT: ReadOnlyObject](
        self, resource: ResourceName[ObjectT], handler: Handler[ObjectT], source: ListerWatcher[ObjectT] | None = None
    ) -> Informer[ObjectT]:
        informer = Informer(source or self.api.source(resource), name=resource.name, log=self.log, clock=self.clock)
        informer.on_change(handler)
        self._informers.append(informer)
        return informer

    def _forward_to_core[StateT](
        self, handler: Callable[[str, StateT, float], None], key: str, old: StateT, new: StateT
    ) -> None:
        handler(key, new, self.clock.monotonic())
        self._wake.set()

    def _on_storage_event[StateT](
        self, handler: Callable[[str, StateT], None], key: str, old: StateT, new: StateT
    ) -> None:
        handler(key, new)
        self.core.volumes_changed(self.clock.monotonic())
        self._wake.set()

    def _on_resource_claim_event(self, key: str, old: ResourceClaim | None, new: ResourceClaim | None) -> None:
        self.core.on_resource_claim_changed(key, new, self.clock.monotonic(), old)
        self._devices.changes.notify(device_claims.RESOURCE_CLAIMS_RESOURCE, key)
        self._wake.set()

    def _discard_lost_claim_writes(self, listed: Informer[ResourceClaim], version: str) -> None:
        for key, claim in self.core.device_claims.claims_up_to(version).items():
            if claim is not listed.get(key):
                self._on_resource_claim_event(key, claim, listed.get(key))

    def _on_claim_written(self, key: str, claim: ResourceClaim) -> None:
        """Apply a ResourceClaim write to the cache immediately, without waiting for its watch event."""
        self.core.on_resource_claim_changed(key, claim, self.clock.monotonic())
        self._wake.set()

    def _on_resource_slice_event(self, key: str, old: ResourceSlice | None, new: ResourceSlice | None) -> None:
        self.core.device_claims.allocator.pools.on_slice_changed(key, new)
        self.core.on_resource_slices_changed(self.clock.monotonic())
        self._wake.set()

    def _on_taint_rule_event(self, key: str, old: DeviceTaintRule | None, new: DeviceTaintRule | None) -> None:
        if old is None or new is None or old["spec"] != new["spec"]:
            self.core.device_claims.allocator.pools.on_taint_rule_changed(key, new)
            self.core.on_resource_slices_changed(self.clock.monotonic())
            self._wake.set()

    def _notify_claim_of_volume_change(
        self, key: str, old: PersistentVolume | None, new: PersistentVolume | None
    ) -> None:
        self._claims.changes.notify(VOLUMES, key)
        if new is not None:
            self._claims.changes.notify(CLAIMS, claim_key(new))

    def _health_checks(self) -> dict[str, bool]:
        return {READINESS_CHECK: all(informer.has_synced for informer in self._informers)}

    def _on_node_event(self, key: str, old: Node | None, new: Node | None) -> None:
        self.core.node_changed(old, new, self.clock.monotonic())
        self._claims.changes.notify("nodes", key)
        self._wake.set()

    def _on_namespace_event(self, key: str, old: Namespace | None, new: Namespace | None) -> None:
        labels = None if new is None else new["metadata"].get("labels") or {}
        self.core.namespace_changed(key, labels, self.clock.monotonic())
        self._wake.set()

    def _on_pod_event(self, key: str, old: Pod | None, new: Pod | None) -> None:
        self.core.pod_changed(key, old, new, self.clock.monotonic())
        self._scheduler_metrics.pod_changed(key, new)
        self._claims.changes.notify("pods", key)
        self._devices.changes.notify("pods", key)
        self._wake.set()

    async def _run_as_leader(self) -> None:
        """Run the scheduling loop until leadership is lost and this task is cancelled."""
        for informer in self._informers:
            await informer.synced()
        while True:
            await self._wait_for_binding_slot()
            await self.elector.wait_for_overdue_renewal()  # after a pause, the fence would discard the decisions
            if not self._pods.is_complete:  # deleted Pods still occupy their nodes, and could cause a preemption
                await self._pods.wait_until_complete()
                continue
            now_s = self.clock.monotonic()
            self._wake.clear()
            for key in self.core.expire_assumed_pods(now_s):
                self.log.warning("a Pod was bound, but the watch did not report the binding in time", pod=key)
            decided = self._schedule_batch(now_s, min(self._batch_size, MAX_CONCURRENT_BINDINGS - self._in_flight))
            if decided and self.core.has_plugin_blocked:
                await asyncio.sleep(PAUSE_AFTER_BLOCKING_S)
            elif decided:
                for _ in range(self._iterations_per_batch):
                    await asyncio.sleep(0)  # process responses and watch events between batches
            else:
                await self._wait_for_work(now_s)

    def _schedule_batch(self, now_s: float, limit: int) -> int:
        decisions = self.core.schedule(now_s, limit, explains=self._tracer.is_on)
        for decision in decisions:
            self._scheduler_metrics.attempt_started(decision.key, decision.pod, now_s)
            if isinstance(decision, BindDecision):
                self._start_binding(decision)
            else:
                self._scheduler_metrics.attempt_finished(decision.key, "unschedulable")
                self._start_report(decision)
        if decisions:
            self._scheduler_metrics.algorithm_s.observe((self.clock.monotonic() - now_s) / len(decisions))
        return len(decisions)

    def _traced(self, decision: Decision, work: Coroutine[Any, Any, None]) -> Coroutine[Any, Any, None]:
        """Make the work that carries out a decision a step of a trace. A detail `explanation` can have lines."""
        if not self._tracer.is_on:
            return work
        if isinstance(decision, BindDecision):
            details = {"node": decision.node, "explanation": decision.explanation}
        else:
            details = {"explanation": decision.message}
        causes = tracing.last_write_of(decision.pod)
        return self._tracer.work("schedule", decision.key, causes, "pods", **details).run(work)

    def _start_binding(self, decision: BindDecision) -> None:
        if decision.claims or decision.devices or decision.claim_status != extended_claim_status(decision.pod):
            work, extra_s = self._bind_claims_then_pod(decision), BIND_TIMEOUT_S + BINDING_CONDITIONS_TIMEOUT_S
        else:
            self._in_flight += 1
            work, extra_s = self._bind_pod(decision), 0.0
        task = self.spawn(self._traced(decision, work), f"bind {decision.key}")
        self._bindings.begin(decision.key, task, extra_s)
        task.add_done_callback(lambda _: self._bindings.end(decision.key))

    def _start_report(self, decision: NotScheduledDecision) -> None:
        """Handle an unscheduled Pod. Plain reports are queued, because decisions are much faster than status writes."""
        if decision.victims or decision.claims_to_deallocate or decision.nominated is not None:
            self._unreported.pop(decision.key, None)
            self.spawn(self._traced(decision, self._handle_unscheduled_pod(decision)), f"report {decision.key}")
            return
        self._unreported[decision.key] = decision, current_term()
        if self._reporters < MAX_CONCURRENT_STATUS_UPDATES:
            self._reporters += 1
            self.spawn(self._write_queued_reports(), "reports")

    async def _write_queued_reports(self) -> None:
        try:
            while self._unreported:
                _, (decision, term) = self._unreported.popitem(last=False)
                with TermScope(term):
                    await self._traced(decision, self._report_unschedulable(decision))
                await asyncio.sleep(0)  # a report that needs no write does not yield
        finally:
            self._reporters -= 1

    async def _wait_for_binding_slot(self) -> None:
        while self._in_flight >= MAX_CONCURRENT_BINDINGS:
            self._binding_slot_freed.clear()
            await self._binding_slot_freed.wait()

    async def _wait_for_work(self, now_s: float) -> None:
        wake_s = self.core.next_wake_s()
        delay_s = None if wake_s is None else max(0.0, wake_s - now_s)
        # A longer delay is not a backoff but the periodic retry of unschedulable Pods.
        pace = Pace.POLL if delay_s is not None and delay_s > MAX_BACKOFF_S else Pace.DEADLINE
        try:
            async with cluster_time.timeout(delay_s, pace):
                await self._wake.wait()
        except TimeoutError:
            return

    async def _bind_claims_then_pod(self, decision: BindDecision) -> None:
        """Bind a Pod's PVCs and reserve its devices, and then bind the Pod to its node."""
        plugin = claim_conflicts.NAME
        nominates = features.enabled("NominatedNodeNameForExpectation")
        try:
            self.elector.fence()
            async with self._pre_binding.preemptible(decision.pod["metadata"]["uid"]):
                if nominates:  # tells autoscalers and the next leader that the node is needed
                    await self._write_nomination(decision.pod, decision.node)
                if decision.claims:
                    with self._scheduler_metrics.volumes_s.timed():
                        await self._claims.bind(decision.key, decision.pod, decision.node, decision.claims)
                plugin = device_claims.NAME
                await self._reserve_devices(decision)
        except (BindingError, NotLeader, BusError) as error:
            if isinstance(error, PreemptedError):
                await self._release_devices(decision, deallocate=True)
            if nominates and self.elector.is_leader:
                await self._write_nomination(decision.pod, None)
            self.core.drop_pending_device_allocations(decision.devices, self.clock.monotonic())
            self._handle_binding_failure(decision, error)
            message = f'running PreBind plugin "{plugin}": {error}'
            await self._report_unschedulable(NotScheduledDecision(decision.key, decision.pod, SCHEDULER_ERROR, message))
        else:
            await self._wait_for_binding_slot()
            self._in_flight += 1
            await self._bind_pod(decision)

    async def _reserve_devices(self, decision: BindDecision) -> None:
        """Reserve the Pod's ResourceClaims and wait until their devices are ready. Release them on failure."""
        is_reserved = False
        try:
            if decision.claim_to_create is not None:
                await self._devices.create_extended_resource_claim(decision.claim_to_create)
            await self._devices.reserve(decision.pod, decision.devices)
            is_reserved = True
            self.core.drop_pending_device_allocations(decision.devices, self.clock.monotonic())
            self._wake.set()
            if decision.claim_status != extended_claim_status(decision.pod):
                await self._devices.write_extended_claim_status(decision.pod, decision.claim_status)
            reason = f"waiting for binding conditions for device on node {decision.node}"
            handler = partial(self._record_event, decision.pod, "Normal", "BindingConditionsPending", reason)
            await self._devices.wait_for_binding_conditions(decision.pod, decision.devices, handler)
        except BindingError:
            await self._release_devices(decision, deallocate=is_reserved)
            raise

    async def _release_devices(self, decision: BindDecision, deallocate: bool) -> None:
        await self._release_claims(decision.pod, [key for key, _ in decision.devices], deallocate)

    async def _release_claims(self, pod: Pod, claims: Iterable[str], deallocate: bool) -> None:
        """Remove a Pod's reservations from its ResourceClaims. Errors are ignored, as the next attempt rereads them."""
        try:
            await self._devices.release(pod, claims, deallocate)
        except (ApiError, BusError, NotLeader) as error:
            self.log.info("could not release ResourceClaims", pod=key_of(pod), error=str(error))

    async def _bind_pod(self, decision: BindDecision) -> None:
        try:
            self.elector.fence()
            await bind_pod(self.api, decision.pod, decision.node)
        except (BindingError, NotLeader, BusError) as error:
            self._handle_binding_failure(decision, error)
            if isinstance(error, BindingRejectedError):
                message = f'running Bind plugin "DefaultBinder": {error}'
                self._start_report(NotScheduledDecision(decision.key, decision.pod, SCHEDULER_ERROR, message))
            if isinstance(error, BindingError):
                await self._release_devices(decision, deallocate=False)
        else:
            self._scheduler_metrics.attempt_finished(decision.key, "scheduled")
            self.core.binding_acknowledged(decision.key, self.clock.monotonic())
            message = f"Successfully assigned {decision.key} to {decision.node}"
            self._record_event(decision.pod, "Normal", "Scheduled", message)
        finally:
            self._in_flight -= 1
            self._binding_slot_freed.set()
            self._wake.set()

    def _handle_binding_failure(self, decision: BindDecision, error: Exception) -> None:
        """Requeue a Pod whose binding failed, unless it has been replaced by a new Pod with the same name."""
        self._scheduler_metrics.attempt_finished(decision.key, "error")
        self.log.info("could not bind the Pod", pod=decision.key, node=decision.node, error=str(error))
        pod = self._pods.get(decision.key)
        if pod is not None and pod["metadata"]["uid"] == decision.pod["metadata"]["uid"]:
            self.core.binding_failed(decision.key, self.clock.monotonic())
            self._wake.set()

    async def _handle_unscheduled_pod(self, decision: NotScheduledDecision) -> None:
        if decision.victims:
            await self._preempt_for_pod(decision)
            return
        await self._report_unschedulable(decision)
        if decision.claims_to_deallocate:
            await self._release_claims(decision.pod, decision.claims_to_deallocate, deallocate=True)

    async def _preempt_for_pod(self, decision: NotScheduledDecision) -> None:
        """Nominate a node for the Pod, then delete the preemption victims.

        If the process crashes in between, the next leader finds a nomination without victims and chooses again.
        """
        self._scheduler_metrics.victims += len(decision.victims)
        await self._report_unschedulable(decision)
        for key in decision.displaced:
            await self._clear_nomination(key)
        try:
            self.elector.fence()
            deleter = self._victim_deleters[decision.pod["spec"]["schedulerName"]]
            await deleter.delete_victims(decision.victims, decision.pod, decision.nominated or "")
        except (ApiError, BusError, NotLeader) as error:
            self.log.info("could not delete all preemption victims", pod=decision.key, error=str(error))
            if isinstance(error, ApiError):
                self._record_event(decision.pod, "Warning", "FailedScheduling", f"preemption failed: {error.message}")
            self.core.preemption_failed(decision.key, self.clock.monotonic())
            self._wake.set()

    def _record_event(self, pod: Pod, kind: str, reason: str, message: str) -> None:
        self._recorders[pod["spec"]["schedulerName"]].event(pod, kind, reason, message)

    async def _clear_nomination(self, key: str) -> None:
        pod = self._pods.get(key)
        if pod is not None and (pod.get("status") or {}).get("nominatedNodeName"):
            await self._write_nomination(pod, None)

    async def _write_nomination(self, pod: Pod, node: str | None) -> None:
        metadata = pod["metadata"]
        patch = {"metadata": {"uid": metadata["uid"]}, "status": {"nominatedNodeName": node}}
        try:
            await self.api.patch("pods", metadata["name"], patch, metadata["namespace"], subresource="status")
        except (ApiError, BusError) as error:
            self.log.debug("could not write nominatedNodeName", pod=key_of(pod), error=str(error))

    async def _report_unschedulable(self, decision: NotScheduledDecision) -> None:
        """Report an unscheduled Pod in its status and an Event. This is best effort; the next attempt reports again."""
        async with self._reports:
            pod = self._pods.get(decision.key)
            if pod is None or pod["spec"].get("nodeName") or not self.elector.is_leader:
                return
            if pod["metadata"]["uid"] != decision.pod["metadata"]["uid"]:
                return
            if decision.reason in (UNSCHEDULABLE, SCHEDULER_ERROR):
                self._record_event(pod, "Warning", "FailedScheduling", decision.message)
            try:
                await write_unscheduled_status(self.api, pod, decision, self.clock)
            except (ApiError, BusError) as error:
                self.log.debug("could not write the PodScheduled condition", pod=decision.key, error=str(error))
