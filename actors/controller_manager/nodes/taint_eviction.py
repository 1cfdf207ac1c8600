"""Evicts Pods from Nodes with NoExecute taints, immediately or when their toleration expires.

As in Kubernetes, tolerationSeconds counts from when this controller first sees the Pod on a tainted Node, whatever the
taint's `timeAdded`. The deadline then stays fixed until the Pod needs no timer any more. A new leader starts all timers
again.
"""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Delete,
    EmitEvent,
    Failure,
    RequeueAfter,
    conditional_patch,
)
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import BY_NODE, index_by_node
from kubus.api.meta import is_terminating, key_of
from kubus.api.objects.disruption import disruption_target
from kubus.api.objects.pods import NEVER
from kubus.api.objects.taints import EVICTING_EFFECTS, tolerates, with_effects
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod, Taint


class EvictorIdentity(NamedTuple):
    """The Event reason, condition reason and display name that a taint eviction controller reports."""

    event: str
    reason: str
    name: str


NODE_TAINT_EVICTOR = EvictorIdentity("TaintManagerEviction", "DeletionByTaintManager", "Taint manager")


def toleration_s(pod: Pod, taints: Sequence[Taint]) -> float | None:
    """Return how many seconds a Pod tolerates NoExecute taints, NEVER if indefinitely, or None if not at all."""
    shortest = NEVER
    for taint in taints:
        toleration = next((entry for entry in pod["spec"].get("tolerations") or () if tolerates(entry, taint)), None)
        if toleration is None:
            return None
        if (seconds := toleration.get("tolerationSeconds")) is not None:
            shortest = min(shortest, max(seconds, 0))
    return shortest


def evict_when_due(pod: Pod, due: float, now: float, evictor: EvictorIdentity) -> list[Action]:
    """Return the actions that evict a Pod if its eviction time `due` has passed, or else requeue it until then."""
    if due == NEVER:
        return []
    if due > now:
        return [RequeueAfter(due - now)]
    event = EmitEvent(pod, "Normal", evictor.event, f"Marking for deletion Pod {key_of(pod)}")
    message = f"{evictor.name}: deleting due to NoExecute taint"
    status = disruption_target(pod, evictor.reason, message, now, observed=True)
    if status is None and is_terminating(pod):
        return []
    actions: list[Action] = [event]
    if status is not None:
        actions.append(conditional_patch("pods", pod, {"status": status}, subresource="status"))
    return [*actions, Delete.of("pods", pod)]


def no_execute_taints(node: Node | None) -> list[Taint]:
    taints = node["spec"].get("taints") if node is not None else None
    return with_effects(taints, EVICTING_EFFECTS) if taints else []


class _EvictionTimer(NamedTuple):
    uid: str  # of the Pod, because a new Pod with the same name starts its own timer
    due: float  # monotonic, so that a change of the clock neither shortens nor extends a toleration


class TaintEvictionController(Controller):
    name = "taint-eviction"

    def register_watches(self) -> None:
        self._timers: dict[str, _EvictionTimer] = {}
        self.nodes = self.watch(ResourceName["Node"]("nodes"), self._keys_affected_by_node)
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod, after_sync=True)
        index_by_node(self.caches, self.pods)

    async def on_caches_synced(self) -> None:
        for node in filter(no_execute_taints, self.nodes.list()):
            for key in self._pod_keys_on_node(key_of(node)):
                self.queue.add(key)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        pod, timer, now = self.pods.get(key), self._timers.pop(key, None), self.clock.wall()
        if pod is None:
            return []
        uid, seconds = pod["metadata"]["uid"], toleration_s(pod, self._taints_of(pod))
        if seconds is None:
            return evict_when_due(pod, now, now, NODE_TAINT_EVICTOR)
        if timer is not None and timer.uid != uid:
            timer = None
        if seconds == NEVER:
            cancelled = EmitEvent(pod, "Normal", NODE_TAINT_EVICTOR.event, f"Cancelling deletion of Pod {key}")
            return [cancelled] if timer is not None and timer.due > self.clock.monotonic() else []
        timer = self._timers[key] = timer or _EvictionTimer(uid, self.clock.monotonic() + seconds)
        return evict_when_due(pod, now + (timer.due - self.clock.monotonic()), now, NODE_TAINT_EVICTOR)

    def _keys_affected_by_node(self, key: str, old: Node | None, new: Node | None) -> Iterable[str]:
        return () if no_execute_taints(new) == no_execute_taints(old) else self._pod_keys_on_node(key)

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        if new is None:
            self._timers.pop(key, None)
            return ()
        if not self._taints_of(new):
            return ()
        is_same = old is not None and old["metadata"]["uid"] == new["metadata"]["uid"] and old["spec"] == new["spec"]
        return () if is_same else (key,)

    def _taints_of(self, pod: Pod) -> list[Taint]:
        return no_execute_taints(self.nodes.get(pod["spec"].get("nodeName") or ""))

    def _pod_keys_on_node(self, node: str) -> list[str]:
        return [key_of(pod) for pod in self.pods.by_index(BY_NODE, node)]
