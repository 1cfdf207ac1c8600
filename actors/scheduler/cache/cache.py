"""Tracks which Pods are on which nodes, including assumed Pods whose binding is still in progress.

A Pod is assumed as soon as its node is chosen, so that the next decision accounts for it. The watch confirms it, or a
failed binding removes it. An assumed Pod expires if its binding is acknowledged but never appears in the watch, so a
lost event cannot hold capacity forever. Pods on an unknown node are accounted for when the node appears.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kubus.actors.scheduler.cache.arrays import NodeArrays, NodeChangeLog
from kubus.actors.scheduler.cache.node_info import NodeInfo
from kubus.actors.scheduler.cache.node_volumes import CsiVolume
from kubus.actors.scheduler.pod_info.requirements import PodRequirements
from kubus.api.meta import condition_of
from kubus.api.objects.disruption import DISRUPTION_TARGET

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

ASSUMED_POD_TTL_S = 30.0  # counted from the binding's acknowledgement; the watch normally lags by milliseconds

PREEMPTION_REASON = "PreemptionByScheduler"  # DisruptionTarget reason of a preempted Pod


@dataclass(slots=True)
class PlacedPod:
    uid: str
    node: str
    namespace: str
    name: str
    labels: dict[str, str]
    terminating: bool
    requirements: PodRequirements
    priority: int = 0
    started: str = ""  # status.startTime, or empty if the Pod has not started
    preempted: bool = False  # whether the Pod is terminating because it was preempted
    volumes: tuple[CsiVolume, ...] = ()  # CSI volumes; tracked only while some node has a volume limit

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"


def build_placed_pod(
    pod: Pod, node: str, requirements: PodRequirements, volumes: tuple[CsiVolume, ...] = ()
) -> PlacedPod:
    metadata, terminating = pod["metadata"], "deletionTimestamp" in pod["metadata"]
    return PlacedPod(
        uid=metadata.get("uid") or "",
        node=node,
        namespace=metadata.get("namespace") or "",
        name=metadata["name"],
        labels=metadata.get("labels") or {},
        terminating=terminating,
        requirements=requirements,
        priority=pod["spec"].get("priority") or 0,
        started=(pod.get("status") or {}).get("startTime") or "",
        preempted=terminating and _is_preempted(pod),
        volumes=volumes,
    )


def _is_preempted(pod: Pod) -> bool:
    target = condition_of(pod, DISRUPTION_TARGET)
    return target is not None and target.get("reason") == PREEMPTION_REASON


class SchedulerCache:
    def __init__(self, arrays: NodeArrays) -> None:
        self.arrays = arrays
        self._pods: dict[str, PlacedPod] = {}
        self._by_node: dict[str, dict[str, PlacedPod]] = {}
        self._assumed: set[str] = set()
        self._expiring: dict[str, float] = {}  # expiry times of acknowledged assumed Pods, oldest first
        self._priorities: dict[int, int] = {}  # priority -> number of placed Pods
        self.order_changes = NodeChangeLog()  # rows where a Pod's start time changed, which affects victim order

    def get(self, key: str) -> PlacedPod | None:
        return self._pods.get(key)

    def is_assumed(self, key: str) -> bool:
        return key in self._assumed

    @property
    def assumed_count(self) -> int:
        return len(self._assumed)

    def pods_on_node(self, name: str) -> Collection[PlacedPod]:
        found = self._by_node.get(name)
        return found.values() if found is not None else ()

    def has_pod_below_priority(self, priority: int) -> bool:
        """Return whether any Pod that is assigned to a node has a priority below `priority`."""
        return any(other < priority for other in self._priorities)

    def put_node(self, info: NodeInfo) -> None:
        new = info.name not in self.arrays.rows
        row = self.arrays.put_node(info)
        if new:
            for pod in self._by_node.get(info.name, {}).values():
                self.add_pod_usage(row, pod)

    def remove_node(self, name: str) -> None:
        row = self.arrays.rows.get(name)
        if row is None:
            return
        for pod in self._by_node.get(name, {}).values():
            self.remove_pod_usage(row, pod)
        self.arrays.remove_node(name)

    def assume(self, key: str, pod: PlacedPod) -> None:
        """Account for a Pod on its chosen node before the binding is confirmed."""
        assert key not in self._pods, f"pod {key} is placed already"
        self._assumed.add(key)
        self._add_pod(key, pod)

    def on_binding_acknowledged(self, key: str, now_s: float) -> None:
        if key in self._assumed:
            self._expiring[key] = now_s + ASSUMED_POD_TTL_S

    def forget_assumed_pod(self, key: str) -> bool:
        """Undo a Pod's unconfirmed assignment to a node. Return False if the Pod had no such assignment."""
        if key not in self._assumed:
            return False
        self.remove(key)
        return True

    def confirm_bound_pod(self, key: str, pod: PlacedPod) -> bool:
        """Record a Pod that the watch reports as bound to a node, and return whether the cache changed."""
        old = self._pods.get(key)
        if old is not None and old.node == pod.node and old.uid == pod.uid and _has_same_resource_usage(old, pod):
            self._clear_assumed_state(key)
            self._update_start_time(old, pod.started)
            old.uid, old.name = pod.uid, pod.name  # equal, but the informer no longer keeps the earlier strings
            return False
        if old is not None:
            self.remove(key)
        self._add_pod(key, pod)
        return True

    def set_volumes(self, key: str, volumes: tuple[CsiVolume, ...]) -> None:
        """Update which CSI volumes a Pod counts against its node's limits, after its PVCs have changed."""
        pod = self._pods[key]
        if pod.volumes == volumes:
            return
        row = self.arrays.rows.get(pod.node)
        if row is not None:
            self.arrays.volumes.remove(pod.node, pod.volumes)
            self.arrays.volumes.add(pod.node, volumes)
            self.arrays.usage_changes.mark_changed(row)
        pod.volumes = volumes

    def remove(self, key: str) -> PlacedPod | None:
        pod = self._pods.pop(key, None)
        if pod is None:
            return None
        self._clear_assumed_state(key)
        left = self._priorities[pod.priority] = self._priorities[pod.priority] - 1
        if not left:
            del self._priorities[pod.priority]
        siblings = self._by_node[pod.node]
        del siblings[key]
        if not siblings:
            del self._by_node[pod.node]
        row = self.arrays.rows.get(pod.node)
        if row is not None:
            self.remove_pod_usage(row, pod)
        return pod

    def expired_assumed_pods(self, now_s: float) -> list[str]:
        """Return the keys of the Pods whose binding succeeded but was not reported by the watch in time."""
        expired = []
        for key, deadline_s in self._expiring.items():
            if deadline_s > now_s:
                break
            expired.append(key)
        return expired

    def next_expiry_s(self) -> float | None:
        return next(iter(self._expiring.values()), None)

    def _clear_assumed_state(self, key: str) -> None:
        self._assumed.discard(key)
        self._expiring.pop(key, None)

    def _add_pod(self, key: str, pod: PlacedPod) -> None:
        self._pods[key] = pod
        self._priorities[pod.priority] = self._priorities.get(pod.priority, 0) + 1
        self._by_node.setdefault(pod.node, {})[key] = pod
        row = self.arrays.rows.get(pod.node)
        if row is not None:
            self.add_pod_usage(row, pod)

    def _update_start_time(self, pod: PlacedPod, started: str) -> None:
        if pod.started != started:
            pod.started = started
            row = self.arrays.rows.get(pod.node)
            if row is not None:
                self.order_changes.mark_changed(row)

    def add_pod_usage(self, row: int, pod: PlacedPod) -> None:
        self.arrays.add_pod(row, pod.requirements)
        self.arrays.pods.add(row, pod.namespace, pod.labels, pod.requirements.affinity, pod.terminating)
        if pod.volumes:
            self.arrays.volumes.add(pod.node, pod.volumes)

    def remove_pod_usage(self, row: int, pod: PlacedPod) -> None:
        """Subtract a Pod from its node's arrays, but keep it in the cache. Preemption simulates removals this way."""
        self.arrays.remove_pod(row, pod.requirements)
        self.arrays.pods.remove(row, pod.namespace, pod.labels, pod.requirements.affinity, pod.terminating)
        if pod.volumes:
            self.arrays.volumes.remove(pod.node, pod.volumes)


def _has_same_resource_usage(old: PlacedPod, new: PlacedPod) -> bool:
    return (
        old.requirements is new.requirements
        and old.labels == new.labels
        and old.terminating == new.terminating
        and old.volumes == new.volumes
    )
