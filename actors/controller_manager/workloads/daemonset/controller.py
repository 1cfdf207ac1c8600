"""The DaemonSet control loop, which watches DaemonSets, ControllerRevisions, Pods and Nodes."""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from kubus.actors.controller_manager.control_loop.actions import Action, Failure
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import (
    OwnerResolver,
    count_unsettled,
    index_by_controller,
    index_by_namespace,
    namespace_of,
    owned_and_orphaned,
    selector_matches,
    selector_predicate,
)
from kubus.actors.controller_manager.objects.ownership import claim_objects
from kubus.actors.controller_manager.objects.pods import fields_affecting_owner
from kubus.actors.controller_manager.workloads.daemonset.reconcile import (
    DAEMON_SETS,
    ObservedState,
    daemon_sets_affected_by_node,
    reconcile,
)
from kubus.actors.controller_manager.workloads.history import CONTROLLER_REVISIONS, next_revision, revision_name
from kubus.api.addons import addon_of
from kubus.api.meta import key_of
from kubus.backoff import backoff_delay_s
from kubus.runtime.objects import ResourceName
from kubus.runtime.offload import is_large_data

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import ControllerRevision, DaemonSet
    from kubus.api_types.core_v1 import Node, Pod, Taint

INITIAL_BACKOFF_S, MAX_BACKOFF_S = 1.0, 900.0  # backoff for replacing a failed Pod, as in Kubernetes


class DaemonSetController(Controller):
    name = "daemonset"
    throttles_slow_keys = True

    def register_watches(self) -> None:
        self.sets = self.watch(ResourceName["DaemonSet"](DAEMON_SETS), self._keys_affected_by_daemon_set)
        self.revisions = self.watch(
            ResourceName["ControllerRevision"](CONTROLLER_REVISIONS),
            lambda key, old, new: self._owner_resolver.affected_owner_keys(old, new),
        )
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod, after_sync=True)
        self.nodes = self.watch(ResourceName["Node"]("nodes"), self._keys_affected_by_node)
        index_by_namespace(self.caches, self.sets)
        index_by_controller(self.caches, self.revisions)
        index_by_controller(self.caches, self.pods)
        self._owner_resolver: OwnerResolver[DaemonSet, Pod | ControllerRevision] = OwnerResolver(
            self.sets, "apps", "DaemonSet", selector_matches
        )
        self._failures_on: dict[str, dict[str, tuple[float, int]]] = {}  # key -> node -> (retry time, failures)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        found = self.sets.get(key)
        if found is None or addon_of(found):
            return []
        matches = selector_predicate(found)
        pods = claim_objects(DAEMON_SETS, found, "pods", owned_and_orphaned(self.pods, found), matches)
        history = owned_and_orphaned(self.revisions, found)
        revisions = claim_objects(DAEMON_SETS, found, CONTROLLER_REVISIONS, history, matches)
        named = self.revisions.get(f"{namespace_of(found)}/{revision_name(found)}")
        update_revision = next_revision(found, revisions.owned, named)
        nodes = list(self.nodes.list())
        observed = ObservedState(
            nodes, pods.owned, revisions.owned, update_revision, self._failed_pod_backoff_lookup(key)
        )
        if is_large_data(found):
            self.slow_keys.add(key)
        decided = await self.decide(key, reconcile, found, observed, self.clock.wall())
        return pods.actions + revisions.actions + decided

    def awaited_changes(self, key: str) -> float:
        if (found := self.sets.get(key)) is None:
            return 0
        status = found.get("status") or {}
        return count_unsettled(self.pods, found, status.get("desiredNumberScheduled", 0), status.get("numberReady", 0))

    def _failed_pod_backoff_lookup(self, key: str) -> Callable[[str], float]:
        """Return a function that gives the seconds to wait before replacing a DaemonSet's failed Pod on a Node."""

        def remaining_backoff_s(node: str) -> float:
            now = self.clock.monotonic()
            known = self._failures_on.setdefault(key, {})
            due, failures = known.get(node, (now, 0))
            if due > now:
                return due - now
            failures = 1 if now - due > 2 * MAX_BACKOFF_S else failures + 1
            known[node] = now + backoff_delay_s(failures, INITIAL_BACKOFF_S, MAX_BACKOFF_S), failures
            return 0.0

        return remaining_backoff_s

    def _keys_affected_by_daemon_set(self, key: str, old: DaemonSet | None, new: DaemonSet | None) -> Iterable[str]:
        if new is None:
            self._failures_on.pop(key, None)
        return (key,)

    def _keys_affected_by_node(self, name: str, old: Node | None, new: Node | None) -> Iterable[str]:
        if old is not None and new is not None and _placement_fields(old) == _placement_fields(new):
            return ()
        return [key_of(found) for found in daemon_sets_affected_by_node(self.sets.list(), old, new)]

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        if not self._owner_resolver.may_affect_owners(old, new):
            return ()
        if old is not None and new is not None and _relevant_fields(old) == _relevant_fields(new):
            return ()
        return self._owner_resolver.affected_owner_keys(old, new)


def _placement_fields(node: Node) -> tuple[dict[str, str] | None, list[Taint] | None]:
    """Return the Node fields that determine eligibility. Most Node updates change none of them."""
    return node["metadata"].get("labels"), node["spec"].get("taints")


def _relevant_fields(pod: Pod) -> tuple[Any, ...]:
    return fields_affecting_owner(pod), pod["spec"].get("nodeName")
