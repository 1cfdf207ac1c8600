"""Tracks Node heartbeats, and updates the conditions of a Node that has missed them and of that Node's Pods.

A heartbeat is any change of the Lease's renewTime or the Ready condition's lastHeartbeatTime. It is timed with the
controller's monotonic clock. The timestamps themselves are ignored, because the Node's clock may be wrong.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Batch,
    EmitEvent,
    Patch,
    RequeueAfter,
    Update,
    conditional_patch,
)
from kubus.api.meta import condition_of, deep_copy, rfc3339
from kubus.api.objects.pods import is_ready, is_terminal
from kubus.runtime import cluster_time

if TYPE_CHECKING:
    from kubus.api_types.coordination_v1 import Lease
    from kubus.api_types.core_v1 import Node, NodeCondition, Pod, PodCondition


class ObservationClock:
    """A monotonic clock that stops while the controller cannot observe heartbeats.

    The controller manager renews its leader Lease through the same API server and datastore as the Nodes, and sees the
    result in the same informer. If no Lease has changed for `max_gap_s`, the delay is therefore in the control plane,
    and does not count against any Node.
    """

    def __init__(self, max_gap_s: float) -> None:
        self._max_gap_s = max_gap_s
        self._observed_at: float | None = None  # None until the leader Lease has been seen
        self._stopped_s = 0.0

    def record_lease_change(self, monotonic: float, *, is_leader_lease: bool) -> float:
        """Keep the clock running, and return its time."""
        if is_leader_lease or self._observed_at is not None:
            self._stopped_s = monotonic - self.now(monotonic)
            self._observed_at = monotonic
        return monotonic - self._stopped_s

    def now(self, monotonic: float) -> float:
        if self._observed_at is not None:
            monotonic = min(monotonic, self._observed_at + self._max_gap_s)
        return monotonic - self._stopped_s


class HeartbeatTracker:
    def __init__(self) -> None:
        self._lease_versions: dict[str, int] = {}  # of Leases that were read ahead of the informer
        self._last_values: dict[tuple[str, str], str] = {}
        self._last_seen: dict[str, float] = {}
        self._advanced_s: dict[str, float] = {}  # the offset of cluster time when each Node was last seen

    def observe_lease(self, node: str, lease: Lease, now: float) -> None:
        if node in self._lease_versions:
            if _version_of(lease) < self._lease_versions[node]:
                return
            del self._lease_versions[node]
        self._record_heartbeat(node, "lease", str((lease.get("spec") or {}).get("renewTime")), now)

    def observe_live_lease(self, node: str, lease: Lease, now: float) -> None:
        """Record a Lease that was read from the API server. Older versions from the informer are then ignored."""
        self.observe_lease(node, lease, now)
        self._lease_versions[node] = _version_of(lease)

    def observe_node_status(self, node: str, obj: Node, now: float) -> None:
        ready = condition_of(obj, "Ready") or {}
        self._record_heartbeat(node, "status", str(ready.get("lastHeartbeatTime")), now)

    def seconds_since_heartbeat(self, node: str, now: float) -> float:
        """Return the seconds since the Node's last heartbeat. The first call for an unknown Node returns 0."""
        return now - self._last_seen.setdefault(node, now)

    def has_lease(self, node: str) -> bool:
        return (node, "lease") in self._last_values

    def seconds_advanced(self, node: str) -> float:
        """Return how far cluster time has been advanced since the Node's last heartbeat, if that counts against it.

        A kubelet renews its Lease in real time, so against a Node with a Lease, it counts only up to a roll call.
        """
        time = cluster_time.of_process()
        until_s = time.roll_call_offset_s if self.has_lease(node) else time.offset_s
        return max(0.0, until_s - self._advanced_s.setdefault(node, time.offset_s))

    def reset_all(self, now: float) -> None:
        """Reset the timers of all Nodes after a period in which no heartbeats could be received."""
        self._last_seen = dict.fromkeys(self._last_seen, now)
        self._advanced_s.clear()

    def forget(self, node: str) -> None:
        self._last_seen.pop(node, None)
        self._advanced_s.pop(node, None)
        self._lease_versions.pop(node, None)
        self._last_values.pop((node, "lease"), None)
        self._last_values.pop((node, "status"), None)

    def _record_heartbeat(self, node: str, kind: str, value: str, now: float) -> None:
        if self._last_values.get((node, kind)) != value:
            self._last_values[(node, kind)] = value
            self._last_seen[node] = now
            self._advanced_s[node] = cluster_time.of_process().offset_s


def _version_of(lease: Lease) -> int:
    return int(lease["metadata"]["resourceVersion"])


NODES = "nodes"

# Time that a newly registered Node has to post its first status, as in Kubernetes.
STARTUP_GRACE_S = 60.0

# The conditions that only the kubelet can report.
KUBELET_CONDITION_TYPES = ("Ready", "MemoryPressure", "DiskPressure", "PIDPressure")


def ready_status(node: Node) -> str | None:
    """Return the status of the Ready condition, None while the Node has none."""
    ready = condition_of(node, "Ready")
    return ready.get("status") if ready is not None else None


def grace_period_s(node: Node, configured_s: float) -> float:
    return configured_s if ready_status(node) is not None else max(configured_s, STARTUP_GRACE_S)


def check_heartbeat(node: Node, elapsed_s: float, grace_s: float, now: float) -> list[Action]:
    """Return a status update if the Node's grace period has expired, or a requeue for when it will."""
    if elapsed_s < grace_s:
        return [RequeueAfter(grace_s - elapsed_s)]
    conditions: list[NodeCondition] = deep_copy((node.get("status") or {}).get("conditions") or [])
    changed = [_set_condition_unknown(conditions, type_, node, now) for type_ in KUBELET_CONDITION_TYPES]
    if not any(changed):
        return []
    status = {**(node.get("status") or {}), "conditions": conditions}
    return [Update(NODES, {**node, "status": status}, subresource="status")]


def _set_condition_unknown(conditions: list[NodeCondition], type_: str, node: Node, now: float) -> bool:
    for entry in conditions:
        if entry["type"] != type_:
            continue
        if entry["status"] == "Unknown":
            return False
        entry |= {
            "status": "Unknown",
            "reason": "NodeStatusUnknown",
            "message": "Kubelet stopped posting node status.",
            "lastTransitionTime": rfc3339(now),
        }
        return True
    conditions.append(
        {
            "type": type_,
            "status": "Unknown",
            "reason": "NodeStatusNeverUpdated",
            "message": "Kubelet never posted node status.",
            "lastHeartbeatTime": node["metadata"].get("creationTimestamp"),
            "lastTransitionTime": rfc3339(now),
        }
    )
    return True


def not_ready_event(node: Node) -> EmitEvent:
    name = node["metadata"]["name"]
    return EmitEvent(node, "Normal", "NodeNotReady", f"Node {name} status is now: NodeNotReady")


def mark_pods_not_ready(pods: Iterable[Pod], now: float) -> list[Action]:
    """Return the patches that set Ready=False on the Pods of a Node that is not ready."""
    marks = tuple(_pod_not_ready_patch(pod, now) for pod in pods if is_ready(pod) and not is_terminal(pod))
    return [Batch(marks, tolerant=True)] if marks else []


def _pod_not_ready_patch(pod: Pod, now: float) -> Patch:
    conditions: list[PodCondition] = [
        {**entry, "status": "False", "lastTransitionTime": rfc3339(now)} if entry["type"] == "Ready" else entry
        for entry in pod["status"]["conditions"]
    ]
    event = EmitEvent(pod, "Warning", "NodeNotReady", "Node is not ready")
    return conditional_patch("pods", pod, {"status": {"conditions": conditions}}, subresource="status", done=event)
