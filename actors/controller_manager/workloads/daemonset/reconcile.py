"""Computes the actions for a DaemonSet from the current Nodes and Pods.

Each eligible Node gets one Pod, and Pods on ineligible Nodes are deleted. Finished Pods are replaced, failed ones with
exponential backoff. If a Node has several Pods, the oldest is kept. During a surge, one old and one new Pod are kept.
As in Kubernetes, a rolling update takes its next step only when none of these changes is left.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Batch,
    EmitEvent,
    RequeueAfter,
    Wait,
    create_pod,
    delete_pod,
    update_status_if_changed,
)
from kubus.actors.controller_manager.objects.conditions import set_or_remove_fields
from kubus.actors.controller_manager.objects.pods import seconds_until_next_available
from kubus.actors.controller_manager.workloads.daemonset.placement import (
    NodeShouldRun,
    new_pod,
    node_should_run,
    pin_to_node,
    revision_hash,
    target_node_name,
)
from kubus.actors.controller_manager.workloads.daemonset.rolling_update import (
    ON_DELETE,
    PodChanges,
    plan_rolling_update,
    resolve_limits,
)
from kubus.actors.controller_manager.workloads.history import (
    ON_DELETE_WAIT,
    REVISION_LABEL,
    UpdateRevision,
    increment_collision_count,
    prune_revisions,
)
from kubus.api.meta import deep_copy, is_terminating
from kubus.api.objects.pods import is_active, is_available, is_ready, is_terminal, phase

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import ControllerRevision, DaemonSet, DaemonSetStatus
    from kubus.api_types.core_v1 import Node, Pod

DAEMON_SETS = "daemonsets.apps"
BURST_REPLICAS = 250  # maximum Pod creations or deletions per reconcile, as in Kubernetes


@dataclass(frozen=True, slots=True)
class ObservedState:
    """The cached objects that are needed to reconcile a DaemonSet.

    `failed_wait_s(node)` returns the backoff left before a failed Pod is replaced. A result of 0 is recorded as a
    retry.
    """

    nodes: Sequence[Node]
    pods: Sequence[Pod]
    revisions: Sequence[ControllerRevision]
    next: UpdateRevision
    failed_wait_s: Callable[[str], float]


def reconcile(daemon_set: DaemonSet, observed: ObservedState, now: float) -> list[Action]:
    """Return the actions that create and delete a DaemonSet's Pods, so that each eligible Node runs one."""
    if is_terminating(daemon_set):
        return []
    if observed.next.collides:
        return [increment_collision_count(DAEMON_SETS, daemon_set)]
    planner = _PodPlanner(daemon_set, observed, now)
    steps = planner.actions()
    actions = [*observed.next.actions, *steps]
    status = observed_status(daemon_set, planner.wanted, planner.by_node, planner.is_new, now)
    actions += update_status_if_changed(DAEMON_SETS, daemon_set, status)
    if not any(isinstance(step, Batch) for step in steps):  # as in Kubernetes, a rejected Pod keeps the history
        live = planner.live_revisions()
        actions += prune_revisions(daemon_set, observed.revisions, live, counted=len(live) - 1)
    waits = [*planner.waits, seconds_until_next_available(daemon_set, observed.pods, now)]
    delays = [wait_s for wait_s in waits if wait_s is not None]
    return [*actions, RequeueAfter(min(delays))] if delays else actions


class _PodPlanner:
    def __init__(self, daemon_set: DaemonSet, observed: ObservedState, now: float):
        self._set, self._observed, self._now = daemon_set, observed, now
        self._revision = observed.next.revision
        self._eligibility = {node["metadata"]["name"]: node_should_run(daemon_set, node) for node in observed.nodes}
        self.wanted = {name for name, eligibility in self._eligibility.items() if eligibility is NodeShouldRun.YES}
        self.waits: list[float] = []
        wanted_hash = revision_hash(self._revision)
        labels = {pod["metadata"]["uid"]: pod["metadata"].get("labels") or {} for pod in observed.pods}
        self.is_new = {uid: found.get(REVISION_LABEL) == wanted_hash for uid, found in labels.items()}
        self.by_node: dict[str, list[Pod]] = {}  # for existing Nodes, oldest Pod first
        self._stranded: list[Pod] = []  # pinned to a Node that is gone; the Pod garbage collector deletes bound Pods
        for pod in sorted(observed.pods, key=_oldest_first_sort_key):
            node = target_node_name(pod)
            if node not in self._eligibility:
                self._stranded += [] if pod["spec"].get("nodeName") or is_terminating(pod) else [pod]
            elif not (is_terminal(pod) and is_terminating(pod)):
                self.by_node.setdefault(node, []).append(pod)

    def live_revisions(self) -> set[str]:
        used = {(pod["metadata"].get("labels") or {}).get(REVISION_LABEL) for pod in self._observed.pods}
        names = {found["metadata"]["name"] for found in self._observed.revisions if revision_hash(found) in used}
        return names | {self._revision["metadata"]["name"]}

    def actions(self) -> list[Action]:
        changes = PodChanges(delete=list(self._stranded))
        surges = bool(resolve_limits(self._set, len(self.wanted)).surge)
        events: list[Action] = []
        for node, pods in self.by_node.items():
            events += self._delete_unneeded_pods(node, pods, surges, changes)
        for node in sorted(self.wanted):  # without a surge, a new Pod waits until the previous one has stopped
            if not any(is_active(pod) or not surges for pod in self.by_node.get(node, ())):
                changes.create_on.append(node)
        if (self._set["spec"].get("updateStrategy") or {}).get("type") != ON_DELETE:
            gone = {pod["metadata"]["uid"] for pod in changes.delete}
            remaining = {
                node: [
                    p for p in self.by_node.get(node, ()) if not is_terminating(p) and p["metadata"]["uid"] not in gone
                ]
                for node in sorted(self.wanted | self.by_node.keys())
            }
            more = plan_rolling_update(self._set, remaining, self.wanted, self.is_new, self._now)
            if not changes.delete and not changes.create_on:
                changes = more
            elif surges:  # the Pods that a surge has replaced may hold the quota that the other changes need
                changes.delete += more.delete
        elif not all(self.is_new.values()):
            events.append(Wait.of(self._set, ON_DELETE_WAIT))
        return events + self._pod_writes(changes)

    def _delete_unneeded_pods(self, node: str, pods: list[Pod], surges: bool, changes: PodChanges) -> list[Action]:
        """Mark a Node's finished and duplicate Pods for deletion, or all its Pods if the Node is no longer eligible."""
        present = [pod for pod in pods if not is_terminating(pod)]
        if self._eligibility[node] is NodeShouldRun.NO:
            changes.delete += present
            return []
        events: list[Action] = []
        for pod in filter(is_terminal, present):
            wait_s = self._observed.failed_wait_s(node) if phase(pod) == "Failed" else 0.0
            if wait_s:
                self.waits.append(wait_s)
                continue
            events.append(self._finished_pod_event(pod, node))
            changes.delete.append(pod)
        running = [pod for pod in present if not is_terminal(pod)]
        kinds = [[p for p in running if self.is_new[p["metadata"]["uid"]] is new] for new in (True, False)]
        for same in kinds if surges else [running]:
            changes.delete += same[1:]
        return events

    def _pod_writes(self, changes: PodChanges) -> list[Action]:
        """Return the planned Pod deletions followed by the creations, an order that keeps the Pods within maxSurge."""
        pods = {pod["metadata"]["uid"]: pod for pod in changes.delete}
        deletions = tuple(delete_pod(self._set, pod) for pod in list(pods.values())[:BURST_REPLICAS])
        nodes = list(dict.fromkeys(changes.create_on))[:BURST_REPLICAS]
        template = new_pod(self._set, self._revision) if nodes else {}
        creations = tuple(create_pod(self._set, pin_to_node(template, node)) for node in nodes)
        batches: list[Action] = [Batch(deletions, tolerant=True)] if deletions else []
        return [*batches, Batch(creations, slow_start=True, tolerant=True)] if creations else batches

    def _finished_pod_event(self, pod: Pod, node: str) -> EmitEvent:
        kind, reason = ("Warning", "FailedDaemonPod") if phase(pod) == "Failed" else ("Normal", "SucceededDaemonPod")
        metadata = pod["metadata"]
        which = f"{phase(pod).lower()} daemon pod {metadata['namespace']}/{metadata['name']} on node {node}"
        return EmitEvent(self._set, kind, reason, f"Found {which}, will try to delete it")


def _oldest_first_sort_key(pod: Pod) -> tuple[bool, str, str]:
    """Return a sort key that puts scheduled Pods first, and then older Pods."""
    metadata = pod["metadata"]
    return not pod["spec"].get("nodeName"), metadata.get("creationTimestamp") or "", metadata["name"]


def daemon_sets_affected_by_node(
    daemon_sets: Iterable[DaemonSet], old: Node | None, new: Node | None
) -> list[DaemonSet]:
    """Return the DaemonSets for which a changed Node has become eligible or ineligible to run a Pod."""
    none = NodeShouldRun.NO
    return [
        found
        for found in daemon_sets
        if (node_should_run(found, old) if old else none) is not (node_should_run(found, new) if new else none)
    ]


def observed_status(
    daemon_set: DaemonSet,
    wanted: set[str],
    by_node: Mapping[str, Sequence[Pod]],
    is_new: Mapping[str, bool],
    now: float,
) -> DaemonSetStatus:
    """Return the DaemonSet's status. `wanted` names the eligible Nodes, and `by_node` has the Pods on all Nodes.

    The oldest Pod represents its Node, even if it is terminating.
    """
    min_ready_s = daemon_set["spec"].get("minReadySeconds") or 0
    first = {node: by_node[node][0] for node in wanted if by_node.get(node)}
    available = sum(is_ready(pod) and is_available(pod, min_ready_s, now) for pod in first.values())
    status: DaemonSetStatus = deep_copy(daemon_set.get("status") or {})
    optional_counts: DaemonSetStatus = {
        "updatedNumberScheduled": sum(is_new[pod["metadata"]["uid"]] for pod in first.values()),
        "numberAvailable": available,
        "numberUnavailable": len(wanted) - available,
    }
    set_or_remove_fields(status, optional_counts)
    return status | {
        "desiredNumberScheduled": len(wanted),
        "currentNumberScheduled": len(first),
        "numberMisscheduled": sum(bool(pods) and node not in wanted for node, pods in by_node.items()),
        "numberReady": sum(map(is_ready, first.values())),
        "observedGeneration": daemon_set["metadata"].get("generation", 0),
    }
