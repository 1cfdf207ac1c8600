"""The Pod garbage collector, which deletes Pods that no kubelet will remove and finished Pods beyond a threshold.

The Pods of a missing Node are deleted only after a grace period and an uncached read, because the Node may be
registering again. Terminating Pods on an unreachable Node may still be running, and a StatefulSet must not run two Pods
with the same name. They are deleted only when the Node has the node.kubernetes.io/out-of-service taint.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Batch,
    ConfirmAbsent,
    Delete,
    Failure,
    RequeueAfter,
    conditional_patch,
)
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import BY_NODE, index_by_node
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.api.meta import Object, has_true_condition, is_terminating, key_of
from kubus.api.objects.disruption import disruption_target
from kubus.api.objects.pods import is_terminal
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod

MISSING_NODE_GRACE_S = 40.0  # delay before the Pods of a missing Node are deleted, as in Kubernetes
TERMINATED_THRESHOLD = 12_500  # finished Pods kept for their logs and status; the oldest are deleted first
DELETE_BATCH_SIZE = 500  # finished Pods removed in one reconcile

OUT_OF_SERVICE_TAINT = "node.kubernetes.io/out-of-service"

TERMINATED_PODS_KEY = "finished pods"  # queue key for the threshold check; Pod keys never contain a space


def reconcile(pod: Pod, node: Node | None, missing_for_s: float, now: float) -> list[Action]:
    """Return the actions that delete a Pod if its Node is gone or out of service, or if it terminates unscheduled."""
    name = pod["spec"].get("nodeName")
    if not name:
        return [_force_delete_pod(pod)] if is_terminating(pod) else []
    if node is not None:
        is_lost = is_terminating(pod) and is_out_of_service(node)
        return [*_mark_pod_failed(pod), _force_delete_pod(pod)] if is_lost else []
    if missing_for_s < MISSING_NODE_GRACE_S:
        return [RequeueAfter(MISSING_NODE_GRACE_S - missing_for_s)]
    gone = disruption_target(pod, "DeletionByPodGC", "PodGC: node no longer exists", now, observed=True)
    return [ConfirmAbsent("nodes", None, name), *_mark_pod_failed(pod, gone), _force_delete_pod(pod)]


def is_out_of_service(node: Node) -> bool:
    is_tainted = any(taint["key"] == OUT_OF_SERVICE_TAINT for taint in node["spec"].get("taints") or ())
    return is_tainted and not has_true_condition(node, "Ready")


def delete_excess_terminated_pods(finished: Iterable[Pod], threshold: int) -> list[Action]:
    """Return the actions that delete the oldest finished Pods if there are more than `threshold` finished Pods."""
    by_age = sorted(
        finished, key=lambda pod: (to_epoch_seconds(pod["metadata"].get("creationTimestamp")), pod["metadata"]["name"])
    )
    excess = by_age[: max(min(len(by_age) - threshold, DELETE_BATCH_SIZE), 0)]
    return [Batch(tuple(_force_delete_pod(pod) for pod in excess), tolerant=True)] if excess else []


def _mark_pod_failed(pod: Pod, conditions: Object | None = None) -> list[Action]:
    """Set an unfinished Pod's phase to Failed, so that controllers waiting for it notice."""
    if is_terminal(pod):
        return []
    patch = {"status": {"phase": "Failed", **(conditions or {})}}
    return [conditional_patch("pods", pod, patch, subresource="status")]


def _force_delete_pod(pod: Pod) -> Delete:
    return Delete.of("pods", pod, grace_period_s=0)


class PodGcController(Controller):
    name = "pod-garbage-collector"
    workers = 4

    def register_watches(self) -> None:
        self._missing_since: dict[str, float] = {}
        self._finished: set[str] = set()
        self.nodes = self.watch(ResourceName["Node"]("nodes"), self._keys_affected_by_node)
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod, after_sync=True)
        index_by_node(self.caches, self.pods)

    async def on_caches_synced(self) -> None:
        for pod in self.pods.list():
            for key in self._keys_affected_by_pod(key_of(pod), None, pod):
                self.queue.add(key)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        if key == TERMINATED_PODS_KEY:
            found = [pod for name in self._finished if (pod := self.pods.get(name)) is not None]
            return await self.decide(
                key,
                delete_excess_terminated_pods,
                [pod for pod in found if not is_terminating(pod)],
                TERMINATED_THRESHOLD,
            )
        pod = self.pods.get(key)
        if pod is None:
            return []
        name = pod["spec"].get("nodeName")
        node = self.nodes.get(name) if name else None
        missing_for_s = 0.0
        if name and node is None:
            monotonic = self.clock.monotonic()
            missing_for_s = monotonic - self._missing_since.setdefault(name, monotonic)
        return reconcile(pod, node, missing_for_s, self.clock.wall())

    def _keys_affected_by_node(self, key: str, old: Node | None, new: Node | None) -> Iterable[str]:
        if new is None:
            self._missing_since[key] = self.clock.monotonic()
        else:
            self._missing_since.pop(key, None)
            if not is_out_of_service(new) or (old is not None and is_out_of_service(old)):
                return ()
        return [key_of(pod) for pod in self.pods.by_index(BY_NODE, key)]

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        if new is None or not is_terminal(new):
            self._finished.discard(key)
        else:
            self._finished.add(key)
        if len(self._finished) > TERMINATED_THRESHOLD:
            self.queue.add(TERMINATED_PODS_KEY)
        if new is None:
            return ()
        name = new["spec"].get("nodeName")
        node = self.nodes.get(name) if name else None
        is_lost = is_terminating(new) and (not name or (node is not None and is_out_of_service(node)))
        return (key,) if (is_lost or (name and node is None)) and self.nodes.has_synced else ()
