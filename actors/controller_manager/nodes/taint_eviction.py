"""Evicts Pods from Nodes with NoExecute taints, immediately or when their toleration expires.

tolerationSeconds counts from the taint's `timeAdded`, so the deadline survives a leader change. If `timeAdded` is
missing, as with `kubectl taint`, it counts from when this controller first saw the taint.
"""

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from kubus.actors.controller_manager.control_loop.actions import Action, Delete, EmitEvent, Failure, Patch, RequeueAfter
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import BY_NODE, index_by_node
from kubus.actors.controller_manager.objects.pods import Pod, is_terminal, is_terminating
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.api.meta import key_of
from kubus.api.objects.disruption import disruption_target

Object = dict[str, Any]

NEVER = float("inf")


class EvictorIdentity(NamedTuple):
    """The Event reason, condition reason and display name that a taint eviction controller reports."""

    event: str
    reason: str
    name: str


NODE_TAINT_EVICTOR = EvictorIdentity("TaintManagerEviction", "DeletionByTaintManager", "Taint manager")


def tolerates(toleration: Object, taint: Object) -> bool:
    if toleration.get("effect") and toleration["effect"] != taint["effect"]:
        return False
    if toleration.get("key") and toleration["key"] != taint["key"]:
        return False
    if toleration.get("operator", "Equal") == "Exists":
        return True
    return bool(toleration.get("key")) and (toleration.get("value") or "") == (taint.get("value") or "")


def eviction_time(pod: Pod, taints: Sequence[Object], first_seen: float) -> float:
    """Return when these NoExecute taints evict the Pod: 0 for immediately, NEVER if it tolerates them indefinitely."""
    due = NEVER
    for taint in taints:
        toleration = next((entry for entry in pod["spec"].get("tolerations") or () if tolerates(entry, taint)), None)
        if toleration is None:
            return 0.0
        seconds = toleration.get("tolerationSeconds")
        if seconds is None:
            continue
        if seconds <= 0:
            return 0.0
        due = min(due, to_epoch_seconds(taint.get("timeAdded"), first_seen) + seconds)
    return due


def reconcile(pod: Pod, taints: Sequence[Object], first_seen: float, now: float) -> list[Action]:
    """Return the Pod's eviction, or a requeue for when it is due. `taints` are its Node's NoExecute taints."""
    if is_terminating(pod) or is_terminal(pod):
        return []
    return evict(pod, eviction_time(pod, taints, first_seen), now, NODE_TAINT_EVICTOR)


def evict(pod: Pod, due: float, now: float, evictor: EvictorIdentity) -> list[Action]:
    """Return the actions that evict a Pod if `due` has passed, or a requeue if it is in the future."""
    if due == NEVER:
        return []
    if due > now:
        return [RequeueAfter(due - now)]
    metadata = pod["metadata"]
    event = EmitEvent(pod, "Normal", evictor.event, f"Marking for deletion Pod {key_of(pod)}")
    status = disruption_target(pod, evictor.reason, f"{evictor.name}: deleting due to NoExecute taint", now)
    actions: list[Action] = [event]
    if status is not None:
        patch = {"metadata": {"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"]}, "status": status}
        actions.append(Patch("pods", metadata["namespace"], metadata["name"], patch, subresource="status"))
    return [*actions, Delete("pods", metadata["namespace"], metadata["name"], metadata["uid"])]


def no_execute_taints(node: Object | None) -> list[Object]:
    taints = (node["spec"].get("taints") or ()) if node is not None else ()
    return [taint for taint in taints if taint["effect"] == "NoExecute"]


class TaintEvictionController(Controller):
    name = "taint-eviction"

    def register_watches(self) -> None:
        self._first_seen: dict[str, float] = {}  # Node -> wall-clock time when its NoExecute taint was first seen
        self.nodes = self.watch("nodes", self._keys_affected_by_node)
        self.pods = self.watch("pods", self._keys_affected_by_pod)
        index_by_node(self.caches, self.pods)

    async def on_caches_synced(self) -> None:
        for name in list(self._first_seen):
            for key in self._pod_keys_on_node(name):
                self.queue.add(key)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        pod = self.pods.get(key)
        name = pod["spec"].get("nodeName") if pod is not None else None
        if pod is None or not name:
            return []
        taints = no_execute_taints(self.nodes.get(name))
        if not taints:
            return []
        now = self.clock.wall()
        return reconcile(pod, taints, self._first_seen.setdefault(name, now), now)

    def _keys_affected_by_node(self, key: str, old: Object | None, new: Object | None) -> Iterable[str]:
        taints = no_execute_taints(new)
        if not taints:
            self._first_seen.pop(key, None)
            return ()
        self._first_seen.setdefault(key, self.clock.wall())
        return () if taints == no_execute_taints(old) else self._pod_keys_on_node(key)

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        if new is None or new["spec"].get("nodeName") not in self._first_seen:
            return ()
        if old is not None and old["spec"] == new["spec"]:
            return ()
        return (key,)

    def _pod_keys_on_node(self, node: str) -> list[str]:
        return [key_of(pod) for pod in self.pods.by_index(BY_NODE, node)]
