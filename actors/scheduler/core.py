"""The scheduling logic without I/O, which turns watch events into decisions.

`node_changed` and `pod_changed` update the cache and the queue. `schedule` pops Pods and assumes each placement
immediately, so that the next decision sees it. The caller reports results through `binding_acknowledged` and
`binding_failed`. Time is passed in as an argument, and the seed makes tie-breaking reproducible.
"""

from collections.abc import Iterable, Mapping, Sequence
from random import Random
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from kubus.actors.scheduler import cluster_events
from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.cache.cache import SchedulerCache, build_placed_pod
from kubus.actors.scheduler.cache.node_info import has_same_scheduling_fields, parse_node_info
from kubus.actors.scheduler.cache.node_volumes import VolumeSlotRequest
from kubus.actors.scheduler.claims import device_claims, lost_node_volumes, volume_restrictions
from kubus.actors.scheduler.claims.device_claims import ResourceClaimCache, claim_keys, claim_statuses
from kubus.actors.scheduler.claims.extended_resources import device_classes_by_resource
from kubus.actors.scheduler.claims.lost_node_volumes import LostNodeVolumeTracker
from kubus.actors.scheduler.claims.pod_devices import CANNOT_ALLOCATE_MESSAGE, ClaimReservation, PodDevices
from kubus.actors.scheduler.claims.volume_limits import VolumeLimits
from kubus.actors.scheduler.claims.volume_restrictions import PvcUsageIndex
from kubus.actors.scheduler.claims.volumes import StorageCache, VolumePlacement
from kubus.actors.scheduler.custom_plugins import (
    PluginError,
    PluginRunner,
    PluginSnapshot,
    ProfilePlugins,
    load_plugins,
)
from kubus.actors.scheduler.decisions import (
    SCHEDULER_ERROR,
    SCHEDULING_GATED,
    UNSCHEDULABLE,
    BindDecision,
    Decision,
    NotScheduledDecision,
)
from kubus.actors.scheduler.devices.requests import AllocationError
from kubus.actors.scheduler.diagnosis import SchedulingDiagnosis, diagnose_unschedulable_pod
from kubus.actors.scheduler.evaluation import Evaluation, run_filters
from kubus.actors.scheduler.filters import ALL_FILTERS, claim_conflicts, inter_pod_affinity, node_resources_fit
from kubus.actors.scheduler.filters.node_matching import matching_nodes
from kubus.actors.scheduler.plans import NO_FEASIBLE_NODE, NodeRankingCache
from kubus.actors.scheduler.pod_info.requirements import PodRequirements, compile_requirements, requirements_cache_key
from kubus.actors.scheduler.preemption.budgets import DisruptionBudgets
from kubus.actors.scheduler.preemption.candidates import nodes_feasible_when_empty
from kubus.actors.scheduler.preemption.nominations import Nomination, Nominations
from kubus.actors.scheduler.preemption.preemption import PreemptionEvaluator
from kubus.actors.scheduler.queue import SchedulingQueue
from kubus.api import features
from kubus.api.objects.held_resources import held_spec
from kubus.api.objects.node_selector import node_name_term
from kubus.api.objects.pods import is_terminal, priority
from kubus.api.objects.volume_matching import claim_keys_of_pod
from kubus.api.scheduler_profiles import DEFAULT_PROFILE, DEFAULT_SCHEDULER_NAME, Profile
from kubus.runtime.process.blocking_limit import BlockedError
from kubus.runtime.process.cpu_limit import CpuLimit, CpuLimitExceededError, defer_cpu_limit

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, NodeSelectorTerm, Pod
    from kubus.api_types.resource_v1 import DeviceClass, ResourceClaim
    from kubus.api_types.storage_v1 import CSINode, VolumeAttachment

PREEMPTION_PLUGIN = "DefaultPreemption"
# CPU time limit per decision; one normally takes microseconds, or milliseconds with preemption.
DECISION_CPU_LIMIT_S = 0.5
SCHEDULING_GATED_MESSAGE = "Scheduling is blocked due to non-empty scheduling gates"


class SchedulerCore:
    def __init__(self, seed: int, profiles: Mapping[str, Profile] | None = None) -> None:
        """If a profile has custom plugins, call `load_plugins` before `schedule`, and pass whole Pods."""
        self.profiles = profiles or {DEFAULT_SCHEDULER_NAME: DEFAULT_PROFILE}
        self.arrays = NodeArrays()
        self.cache = SchedulerCache(self.arrays)
        self.volumes = StorageCache(self.arrays)
        self.device_claims = ResourceClaimCache()
        self._claim_users = PvcUsageIndex()
        self.volume_limits = VolumeLimits(self.cache, self.volumes, self._claim_users)
        self._lost_volumes = LostNodeVolumeTracker(self.volumes)
        claim_plugins = (volume_restrictions, lost_node_volumes, device_claims)
        about_claims = {module.NAME: module.EVENTS for module in claim_plugins}
        custom = {
            name: cluster_events.CUSTOM_FILTER_EVENTS for p in self.profiles.values() for name in p.custom_plugins
        }
        self.queue = SchedulingQueue({f.NAME: f.EVENTS for f in ALL_FILTERS} | about_claims | custom)
        self._snapshot = PluginSnapshot(self.cache) if custom else None
        self._plugins: dict[str, ProfilePlugins] = {}  # by profile
        self.budgets = DisruptionBudgets()
        self._preemption = PreemptionEvaluator(self.cache, self.budgets)
        self._nominations = Nominations(self.arrays)
        self._random = Random(seed)
        self._pending: dict[str, Pod] = {}
        self._gated: dict[str, Pod] = {}  # newly gated, to be reported
        self._compiled: WeakValueDictionary[bytes, PodRequirements] = WeakValueDictionary()
        self._plans = NodeRankingCache(self.arrays, self._random)
        self._limit = CpuLimit(DECISION_CPU_LIMIT_S)
        self.has_plugin_blocked = False  # in the last batch, which then ends so that the event loop runs

    @property
    def has_custom_plugins(self) -> bool:
        return self._snapshot is not None

    def load_plugins(self, targets: Mapping[str, str], python_path: Sequence[str]) -> None:
        """Import the custom plugins, given as "module:Class" by name. Raises UnloadableClassError."""
        self._plugins = {name: load_plugins(profile, targets, python_path) for name, profile in self.profiles.items()}

    def node_changed(self, old: Node | None, new: Node | None, now_s: float) -> None:
        """Handle a Node that was added, updated or deleted (`new` is None)."""
        if self._snapshot is not None and (node := new or old):
            self._snapshot.node_changed(node["metadata"]["name"], new)
            self.queue.requeue_for_event(cluster_events.OBJECT_CHANGED, now_s)
        if new is None:
            if old is not None:
                self._nominations.forget_node(old["metadata"]["name"])
                self.cache.remove_node(old["metadata"]["name"])
                self._lost_volumes.on_node_changed(old["metadata"]["name"], None)
                self.queue.requeue_for_event(cluster_events.NODE_DELETED, now_s)
            return
        if old is not None and has_same_scheduling_fields(old, new):
            return
        self.cache.put_node(parse_node_info(new))
        self._lost_volumes.on_node_changed(new["metadata"]["name"], new)
        if old is None:
            self._nominations.on_node_added()
        for event in cluster_events.events_for_node_change(old, new):
            self.queue.requeue_for_event(event, now_s)

    def namespace_changed(self, name: str, labels: Mapping[str, str] | None, now_s: float) -> None:
        self.arrays.pods.set_namespace(name, labels)
        self.queue.requeue_for_event(cluster_events.NAMESPACE_CHANGED, now_s)

    def volumes_changed(self, now_s: float) -> None:
        """Requeue the Pods that wait for volumes. Call this after updating `self.volumes`."""
        self.queue.requeue_for_event(cluster_events.VOLUMES_CHANGED, now_s)

    def csi_node_changed(self, name: str, csi_node: CSINode | None, now_s: float) -> None:
        if self.volume_limits.csi_node_changed(name, csi_node):
            self.queue.requeue_for_event(cluster_events.VOLUME_LIMITS_CHANGED, now_s)

    def attachment_changed(self, name: str, attachment: VolumeAttachment | None, now_s: float) -> None:
        """Handle a VolumeAttachment change. A deletion frees one of the node's volume slots."""
        self.volume_limits.attachment_changed(name, attachment)
        if attachment is None:
            self.queue.requeue_for_event(cluster_events.VOLUME_DETACHED, now_s)

    def on_resource_claim_changed(
        self, key: str, claim: ResourceClaim | None, now_s: float, replaced: ResourceClaim | None = None
    ) -> None:
        """Handle a ResourceClaim from a watch event or a write response. It is known to follow `replaced`."""
        self._requeue_claim_waiters((key,), self.device_claims.on_claim_changed(key, claim, replaced), now_s)

    def on_resource_slices_changed(self, now_s: float) -> None:
        """Requeue the Pods that wait for devices. Call this after updating `self.device_claims.allocator`."""
        self.queue.requeue_for_event(cluster_events.RESOURCE_SLICE_CHANGED, now_s)

    def device_class_changed(self, name: str, device_class: DeviceClass | None, now_s: float) -> None:
        self.device_claims.allocator.classes.on_class_changed(name, device_class)
        self.queue.requeue_for_event(cluster_events.DEVICE_CLASS_CHANGED, now_s)

    def drop_pending_device_allocations(self, reservations: Iterable[ClaimReservation], now_s: float) -> None:
        """Drop a Pod's pending device allocations after their writes have succeeded or failed."""
        freed = self.device_claims.drop_pending_allocations(reservations)
        self._requeue_claim_waiters([key for key, _ in reservations], freed, now_s)

    def pod_changed(self, key: str, old: Pod | None, new: Pod | None, now_s: float) -> None:
        """Handle a Pod that was added, updated or deleted (`new` is None)."""
        if self._snapshot is not None:
            self._snapshot.pod_changed(key, new)
            if new is not None and new["spec"].get("nodeName"):
                self.queue.requeue_for_event(cluster_events.OBJECT_CHANGED, now_s)
            elif new and old and new["metadata"].get("annotations") != old["metadata"].get("annotations"):
                self.queue.requeue(key, now_s)
        if new is not None and old is not None and _is_replaced(old, new):
            self._on_pod_removed(key, now_s)
            old = None
        if new is None or is_terminal(new):
            self._on_pod_removed(key, now_s)
        elif new["spec"].get("nodeName"):
            self._on_pod_assigned(key, new, now_s)
        else:
            self._on_pod_pending(key, old, new, now_s)

    def schedule(self, now_s: float, limit: int, explains: bool = False) -> list[Decision]:
        """Return scheduling decisions for up to `limit` Pods from the active queue.

        With `explains`, each BindDecision has an explanation. That takes longer, but changes no decision.
        """
        decisions: list[Decision] = [
            NotScheduledDecision(key, pod, SCHEDULING_GATED, SCHEDULING_GATED_MESSAGE)
            for key, pod in self._gated.items()
        ]
        self._gated.clear()
        self.has_plugin_blocked = False
        with self._limit:
            while len(decisions) < limit and not self.has_plugin_blocked:
                self._limit.disable()
                key = self.queue.pop(now_s)
                if key is None:
                    break
                decision = self._schedule_pod_with_cpu_limit(key, self._pending[key], now_s, explains)
                decisions.append(decision)
                if isinstance(decision, NotScheduledDecision) and decision.victims:
                    break  # preemption takes as long as many ordinary decisions
        return decisions

    def binding_acknowledged(self, key: str, now_s: float) -> None:
        """Record that the API server bound the Pod. The Pod stays assumed until the watch confirms it."""
        self.volumes.release_choices(key)
        self.cache.on_binding_acknowledged(key, now_s)

    def binding_failed(self, key: str, now_s: float) -> None:
        """Release the resources assumed for a Pod whose binding failed, and requeue it with backoff."""
        self._release_volumes(key, now_s)
        if self.cache.forget_assumed_pod(key):
            self._claim_users.remove_pod(key)
            self.queue.requeue_for_event(cluster_events.POD_DELETED, now_s)
        if key in self._pending:
            self.queue.retry_with_backoff(key, now_s)

    def preemption_failed(self, key: str, now_s: float) -> None:
        """Clear the nominated node of a Pod whose preemption failed, and requeue the Pod with backoff.

        Otherwise the Pod would wait for victim deletions that may never happen.
        """
        self.queue.move_unschedulable_to_backoff(key, now_s)
        self._replace_nomination(key, None, now_s)

    def expire_assumed_pods(self, now_s: float) -> list[str]:
        """Forget assumed pods that the watch never confirmed; return their keys."""
        expired = self.cache.expired_assumed_pods(now_s)
        for key in expired:
            self.binding_failed(key, now_s)
        return expired

    def next_wake_s(self) -> float | None:
        """Return when a Pod's backoff or unconfirmed binding next times out, or None if no timeout is pending."""
        return min((at_s for at_s in (self.queue.next_wake_s(), self.cache.next_expiry_s()) if at_s), default=None)

    def _schedule_pod_with_cpu_limit(self, key: str, pod: Pod, now_s: float, explains: bool) -> Decision:
        """Schedule one Pod within the CPU limit. On timeout, requeue it and discard partly computed caches."""
        try:
            self._limit.renew()
            return self._schedule_pod(key, pod, now_s, explains)
        except CpuLimitExceededError as error:
            self._plans.clear()
            self._preemption = PreemptionEvaluator(self.cache, self.budgets)
            self.queue.retry_with_backoff(key, now_s)
            return NotScheduledDecision(key, pod, SCHEDULER_ERROR, f"scheduling exceeded its CPU time limit: {error}")
        except (AllocationError, PluginError) as error:
            self._limit.disable()
            self.has_plugin_blocked = isinstance(error.__cause__, BlockedError)
            self.queue.retry_with_backoff(key, now_s)
            plugin = f'running "{device_claims.NAME}" filter plugin: ' if isinstance(error, AllocationError) else ""
            return NotScheduledDecision(key, pod, SCHEDULER_ERROR, f"{plugin}{error}")

    def _schedule_pod(self, key: str, pod: Pod, now_s: float, explains: bool) -> Decision:
        """Choose a node for a Pod. The CPU time limit is disabled before the scheduler's state is changed."""
        if pod["spec"].get("schedulingGroup"):
            why = "Kubus cannot schedule the Pods of a PodGroup; remove spec.schedulingGroup"
            return self._mark_unschedulable(key, pod, "GangScheduling", why, now_s)
        placement = self.volumes.evaluate_claims(pod)
        if placement.pending_reason:
            return self._mark_unschedulable(key, pod, claim_conflicts.NAME, placement.pending_reason, now_s)
        if (claims := claim_keys_of_pod(pod)) and (
            why := self._lost_volumes.conflict_reason(pod, self._claim_users.pods_using_claims(claims))
        ):
            return self._mark_unschedulable(key, pod, lost_node_volumes.NAME, why, now_s)
        devices, conflicts = None, placement.conflicts
        classes = device_classes_by_resource(pod, self.device_claims.allocator.classes)
        if classes or pod["spec"].get("resourceClaims"):
            devices = self.device_claims.resolve_pod_claims(pod, classes, self.arrays)
            with defer_cpu_limit():
                self.device_claims.register_waiter(key, claim_keys(pod))
            if devices.pending_reason:
                return self._mark_unschedulable(key, pod, device_claims.NAME, devices.pending_reason, now_s)
            for terms in devices.node_terms:
                conflicts = self._add_device_node_conflicts(terms, conflicts)
        nominated_node, blocked = "", None
        if len(self._nominations):
            with defer_cpu_limit():
                self._nominations.apply_reservations_for_pod(key, priority(pod))
            nominated_node = self._nominations.nominated_node(key)
            if (blocked := self._nominations.blocked_nodes(pod, self._pending, self._profile_of(pod))) is not None:
                conflicts = claim_conflicts.add_node_conflict_flag(conflicts, blocked, claim_conflicts.NOMINATED)
        volumes = self.volume_limits.volume_request_for_pod(pod)
        requirements = self._requirements_of(devices.pod if devices else pod, volumes, conflicts)
        evaluation = self._evaluate(key, requirements, placement) if requirements.profile.custom_plugins else None
        if claims and (holders := self._claim_users.pods_using_claims(self.volumes.read_write_once_pod_claims(claims))):
            return self._try_preemption(key, pod, requirements, self._diagnose_used_claim(), evaluation, now_s, holders)
        row = self._choose_node(requirements, nominated_node, placement, devices, evaluation)
        if row == NO_FEASIBLE_NODE and devices is not None:
            return self._handle_insufficient_devices(key, pod, devices, requirements, evaluation, now_s)
        if row == NO_FEASIBLE_NODE:
            diagnosis = self._diagnose_failure(requirements, evaluation, claims, is_blocked=blocked is not None)
            return self._try_preemption(key, pod, requirements, diagnosis, evaluation, now_s)
        self._limit.disable()
        explanation = ""
        if explains:
            explanation = (evaluation or self._evaluate(key, requirements, placement)).explain(row, nominated_node)
        node = self.arrays.names[row]
        if nominated_node:
            self._nominations.remove(key)
            if nominated_node != node:  # the capacity that was reserved there is free again
                self.queue.requeue_for_event(cluster_events.POD_DELETED, now_s)
        if classes:
            requirements = self._requirements_of(pod, requirements.volumes)  # account for the extended resources too
        self.cache.assume(key, build_placed_pod(pod, node, requirements, self.volume_limits.volumes_of(pod)))
        self._claim_users.add_pod(key, pod)
        choices = placement.choices(row) if placement.unbound else ()
        if choices:
            self.volumes.assume(key, node, choices)
        if devices is None:
            return BindDecision(key, pod, node, choices, explanation=explanation)
        self.device_claims.add_pending_allocations(devices.reservations())
        return BindDecision(
            key,
            pod,
            node,
            choices,
            devices.reservations(),
            devices.claim_to_create(),
            devices.extended_resource_claim_status(),
            explanation,
        )

    def _evaluate(self, key: str, requirements: PodRequirements, placement: VolumePlacement) -> Evaluation:
        profile, custom = requirements.profile, None
        if self._snapshot is not None and profile.custom_plugins:
            nominated = self._nominations.reserved_pods_by_row()
            custom = PluginRunner(self._plugins[profile.name], self._snapshot, key, nominated)
        evaluation = Evaluation(self.arrays, requirements, custom)
        if claim_conflicts.NAME in profile.weights and (scores := self.volumes.score_nodes(placement)) is not None:
            evaluation.add_scores(claim_conflicts.NAME, scores)
        return evaluation

    def _choose_node(
        self,
        requirements: PodRequirements,
        nominated_node: str,
        placement: VolumePlacement,
        devices: PodDevices | None,
        evaluation: Evaluation | None,
    ) -> int:
        """Storage scores depend on the Pod's own claims, so they are not part of the cached ranking."""
        weights = requirements.profile.weights
        if evaluation is not None:
            ranked = evaluation.ranked_nodes(nominated_node, self._random)
        elif claim_conflicts.NAME in weights and (scores := self.volumes.score_nodes(placement)) is not None:
            cached, weight = self._plans.ranked_nodes(requirements, nominated_node), weights[claim_conflicts.NAME]
            ranked = iter(
                sorted(((row, rank + weight * int(scores[row])) for row, rank in cached), key=lambda n: -n[1])
            )
        elif devices is not None and devices.needs_devices:
            ranked = self._plans.ranked_nodes(requirements, nominated_node)
        else:
            return self._plans.choose_best_node(requirements, nominated_node)
        if devices is not None and devices.needs_devices:
            return devices.choose_node(ranked, self.arrays.infos, self._random, weights.get(device_claims.NAME, 0))
        return next((row for row, _ in ranked), NO_FEASIBLE_NODE)

    def _diagnose_used_claim(self) -> SchedulingDiagnosis:
        count = len(self.arrays)
        why = f"0/{count} nodes are available: {count} {volume_restrictions.READ_WRITE_ONCE_POD_CONFLICT_MESSAGE}."
        return SchedulingDiagnosis(why, frozenset({volume_restrictions.NAME}))

    def _diagnose_failure(
        self, requirements: PodRequirements, evaluation: Evaluation | None, claims: list[str], *, is_blocked: bool
    ) -> SchedulingDiagnosis:
        """Explain why a Pod fits on no node. `is_blocked` means that a nominated Pod keeps it off some node."""
        if evaluation is None:
            message, plugins = self._plans.diagnose_failure(requirements)
        else:
            message, plugins = diagnose_unschedulable_pod(len(self.arrays), evaluation.filtered)
        if claims:
            missing = self.volumes.missing_data_message(claims, self._any_node_has_label)
            message, plugins = f"{message} {missing}." if missing else message, plugins | {claim_conflicts.NAME}
        return SchedulingDiagnosis(message, plugins | {inter_pod_affinity.NAME} if is_blocked else plugins)

    def _add_device_node_conflicts(self, terms: list[NodeSelectorTerm], conflicts: bytes) -> bytes:
        elsewhere = matching_nodes(self.arrays, None) & ~matching_nodes(self.arrays, terms)
        return claim_conflicts.add_node_conflict_flag(conflicts, elsewhere, claim_conflicts.NO_DEVICES)

    def _release_volumes(self, key: str, now_s: float) -> None:
        """Make the volumes that were chosen for a Pod available to other Pods, because the Pod will not be bound."""
        if self.volumes.release_choices(key):
            self.volumes_changed(now_s)

    def _any_node_has_label(self, key: str) -> bool:
        return any(key in info.labels for info in self.arrays.infos.values())

    def _mark_unschedulable(self, key: str, pod: Pod, plugin: str, why: str, now_s: float) -> NotScheduledDecision:
        """Mark the Pod as unschedulable for a reason that preemption cannot fix."""
        self._limit.disable()
        self.queue.mark_unschedulable(key, frozenset({plugin}), now_s)
        message = f"0/{len(self.arrays)} nodes are available: {why}."
        if PREEMPTION_PLUGIN in self._profile_of(pod).post_filters:
            message += f" preemption: {self._preemption.not_helpful_message()}"
        return NotScheduledDecision(key, pod, UNSCHEDULABLE, message)

    def _try_preemption(
        self,
        key: str,
        pod: Pod,
        requirements: PodRequirements,
        diagnosis: SchedulingDiagnosis,
        evaluation: Evaluation | None,
        now_s: float,
        holders: frozenset[str] = frozenset(),
    ) -> NotScheduledDecision:
        """Attempt preemption for a Pod that fits on no node.

        `holders` are the Pods that use its ReadWriteOncePod claims, which must be preempted.
        """
        message, plugins = diagnosis
        if not len(self.arrays) or PREEMPTION_PLUGIN not in requirements.profile.post_filters:
            self._limit.disable()
            self.queue.mark_unschedulable(key, plugins, now_s)
            return NotScheduledDecision(key, pod, UNSCHEDULABLE, message)
        nominated_node = self._nominations.nominated_node(key)
        custom = evaluation.custom if evaluation else None
        attempt = self._preemption.try_preempt(pod, requirements, nominated_node, self._random, holders, custom)
        self._limit.disable()
        if attempt.is_hopeless:
            self._replace_nomination(key, None, now_s)
        displaced: tuple[str, ...] = ()
        if attempt.victims:  # while the Pod is in flight, so that leaving its former node does not requeue it
            displaced = self._nominate_node(key, Nomination(attempt.node, priority(pod), requirements), now_s)
        self.queue.mark_unschedulable(key, plugins, now_s, backs_off=not attempt.is_waiting)
        if not attempt.victims:
            cleared = "" if attempt.is_hopeless and (pod.get("status") or {}).get("nominatedNodeName") else None
            return NotScheduledDecision(key, pod, UNSCHEDULABLE, f"{message} preemption: {attempt.message}", cleared)
        if features.enabled("PreemptionPlacementMessage"):
            message += f" preemption: {attempt.message}"
        return NotScheduledDecision(key, pod, UNSCHEDULABLE, message, attempt.node, attempt.victims, displaced)

    def _handle_insufficient_devices(
        self,
        key: str,
        pod: Pod,
        devices: PodDevices,
        requirements: PodRequirements,
        evaluation: Evaluation | None,
        now_s: float,
    ) -> NotScheduledDecision:
        """Handle a Pod for which no feasible node has enough devices.

        Deallocate a ResourceClaim that restricts the Pod to unsuitable nodes, or else try preemption on nodes with
        devices.
        """
        filtered = evaluation.filtered if evaluation else run_filters(self.arrays, requirements)
        diagnosis = diagnose_unschedulable_pod(len(self.arrays), filtered, CANNOT_ALLOCATE_MESSAGE)
        plugins = diagnosis.plugins | {claim_conflicts.NAME, device_claims.NAME}
        diagnosis = diagnosis._replace(
            plugins=plugins | ({node_resources_fit.NAME} if devices.has_extended_resources else set())
        )
        may_deallocate = device_claims.NAME in requirements.profile.post_filters
        to_deallocate = devices.claims_to_deallocate(self.arrays.infos) if may_deallocate else ()
        if not to_deallocate and devices.pod_for_device_plugins is not None:
            requirements = self._requirements_of(
                devices.pod_for_device_plugins, requirements.volumes, requirements.claim_conflicts
            )
        elif not to_deallocate and devices.needs_devices:
            nodes: list[str] = []
            if self.cache.has_pod_below_priority(priority(pod)):
                rows = nodes_feasible_when_empty(self.arrays, requirements).nonzero()[0].tolist()
                nodes = devices.nodes_with_devices(rows, self.arrays.infos, self._random)
            conflicts = self._add_device_node_conflicts([node_name_term(nodes)], requirements.claim_conflicts)
            requirements = self._requirements_of(devices.pod, requirements.volumes, conflicts)
        if not to_deallocate:
            return self._try_preemption(key, pod, requirements, diagnosis, evaluation, now_s)
        self._limit.disable()
        self.queue.mark_unschedulable(key, diagnosis.plugins, now_s)
        return NotScheduledDecision(key, pod, UNSCHEDULABLE, diagnosis.message, claims_to_deallocate=to_deallocate)

    def _requeue_claim_waiters(self, claims: Iterable[str], is_any_free: bool, now_s: float) -> None:
        if is_any_free:
            self.queue.requeue_for_event(cluster_events.DEVICES_FREED, now_s)
        for claim in claims:
            for pod in self.device_claims.pods_waiting_for(claim):
                self.queue.requeue(pod, now_s)

    def _nominate_node(self, key: str, nomination: Nomination, now_s: float) -> tuple[str, ...]:
        """Nominate a node for a preempting Pod, and return the lower-priority Pods that lose their nomination to it."""
        displaced = tuple(self._nominations.lower_priority_pods_on_node(nomination.priority, nomination.node))
        for other in displaced:
            self._nominations.remove(other)
            self.queue.move_unschedulable_to_backoff(other, now_s)
        self._replace_nomination(key, nomination, now_s)
        return displaced

    def _replace_nomination(self, key: str, nomination: Nomination | None, now_s: float) -> None:
        """Move or remove a Pod's reservation, and requeue the Pods that may fit on the node that it leaves."""
        former_node = self._nominations.nominated_node(key)
        if nomination is None:
            self._nominations.remove(key)
        else:
            self._nominations.put(key, nomination)
        if former_node and former_node != self._nominations.nominated_node(key):
            self.queue.requeue_for_event(cluster_events.POD_DELETED, now_s)

    def _requirements_of(
        self, pod: Pod, volumes: VolumeSlotRequest | None = None, conflicts: bytes = b""
    ) -> PodRequirements:
        pods = self.arrays.pods
        digest = requirements_cache_key(
            pod, bool(pods.anti_affinity_terms or pods.scored_affinity_terms), volumes, conflicts
        )
        requirements = self._compiled.get(digest)
        if requirements is None:
            requirements = self._compiled[digest] = compile_requirements(pod, volumes, conflicts, self._profile_of(pod))
        return requirements

    def _profile_of(self, pod: Pod) -> Profile:
        """A Pod of another scheduler only occupies its node, so its profile does not matter."""
        return self.profiles.get(pod["spec"].get("schedulerName", DEFAULT_SCHEDULER_NAME), DEFAULT_PROFILE)

    def _on_pod_removed(self, key: str, now_s: float) -> None:
        self._remove_pending_pod(key, now_s)
        self._release_volumes(key, now_s)
        self._claim_users.remove_pod(key)
        self._lost_volumes.on_pod_removed(key)
        if self.cache.remove(key) is not None:
            self.queue.requeue_for_event(cluster_events.POD_DELETED, now_s)

    def _on_pod_assigned(self, key: str, pod: Pod, now_s: float) -> None:
        self._remove_pending_pod(key, now_s)
        is_new = self.cache.get(key) is None or self.cache.is_assumed(key)
        requirements = self._requirements_of({**pod, "spec": held_spec(pod)})
        placed = build_placed_pod(pod, pod["spec"]["nodeName"], requirements, self.volume_limits.volumes_of(pod))
        changed = self.cache.confirm_bound_pod(key, placed)
        self._claim_users.add_pod(key, pod)
        self._lost_volumes.on_pod_assigned(key, pod)
        if is_new:
            self.queue.requeue_for_event(cluster_events.POD_ADDED, now_s)
        elif changed:
            self.queue.requeue_for_event(cluster_events.POD_UPDATED, now_s)

    def _on_pod_pending(self, key: str, old: Pod | None, new: Pod, now_s: float) -> None:
        spec = new["spec"]
        if (
            spec.get("schedulerName", DEFAULT_SCHEDULER_NAME) not in self.profiles
            or "deletionTimestamp" in new["metadata"]
        ):
            self._on_pod_removed(key, now_s)
            return
        known = key in self._pending
        self._pending[key] = new
        self._sync_nomination(key, old if known else None, new, now_s)
        if known and old is not None and not _should_requeue_pod(old, new):
            return
        gated = bool(spec.get("schedulingGates"))
        if gated:
            self._gated[key] = new
        else:
            self._gated.pop(key, None)
        self.queue.add(key, spec.get("priority") or 0, now_s, gated)

    def _sync_nomination(self, key: str, old: Pod | None, new: Pod, now_s: float) -> None:
        """Apply a change of the Pod's `status.nominatedNodeName`, made by this scheduler or a previous leader."""
        nominated = (new.get("status") or {}).get("nominatedNodeName")
        before = (old.get("status") or {}).get("nominatedNodeName") if old is not None else None
        if nominated == before:
            return
        nomination = None
        if nominated and not self.cache.is_assumed(key):  # an assumed Pod already holds its capacity
            requirements = self._requirements_of(new, self.volume_limits.volume_request_for_pod(new))
            nomination = Nomination(nominated, priority(new), requirements)
        self._replace_nomination(key, nomination, now_s)

    def _remove_pending_pod(self, key: str, now_s: float) -> None:
        self._pending.pop(key, None)
        self.device_claims.unregister_waiter(key)
        self._replace_nomination(key, None, now_s)
        self._gated.pop(key, None)
        self.queue.remove(key)


def _is_replaced(old: Pod, new: Pod) -> bool:
    """Return whether a list has found another Pod with the same name, or a Pod whose binding a restore has undone."""
    is_unbound = bool(old["spec"].get("nodeName")) and not new["spec"].get("nodeName")
    return is_unbound or old["metadata"].get("uid") != new["metadata"].get("uid")


def _should_requeue_pod(old: Pod, new: Pod) -> bool:
    if old["spec"] != new["spec"] or old["metadata"].get("labels") != new["metadata"].get("labels"):
        return True
    return claim_statuses(old) != claim_statuses(new)
