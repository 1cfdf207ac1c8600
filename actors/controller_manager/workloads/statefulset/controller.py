"""The StatefulSet control loop, which watches StatefulSets, ControllerRevisions, Pods and PersistentVolumeClaims."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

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
from kubus.actors.controller_manager.workloads.history import CONTROLLER_REVISIONS, next_revision, revision_name
from kubus.actors.controller_manager.workloads.statefulset.claims import CLAIMS
from kubus.actors.controller_manager.workloads.statefulset.identity import ordinal_of
from kubus.actors.controller_manager.workloads.statefulset.reconcile import (
    PARALLEL,
    STATEFUL_SETS,
    ObservedState,
    reconcile,
)
from kubus.api.meta import is_terminating
from kubus.api.objects.rollout import replicas_of
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import ControllerRevision, StatefulSet
    from kubus.api_types.core_v1 import PersistentVolumeClaim, Pod
    from kubus.api_types.meta_v1 import OwnerReference


class StatefulSetController(Controller):
    name = "statefulset"
    throttles_slow_keys = True

    def register_watches(self) -> None:
        self.sets = self.watch(ResourceName["StatefulSet"](STATEFUL_SETS))
        self.revisions = self.watch(
            ResourceName["ControllerRevision"](CONTROLLER_REVISIONS),
            lambda key, old, new: self._owner_resolver.affected_owner_keys(old, new),
        )
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod, after_sync=True)
        self.claims = self.watch(ResourceName["PersistentVolumeClaim"](CLAIMS), self._keys_affected_by_claim)
        index_by_namespace(self.caches, self.sets)
        index_by_controller(self.caches, self.revisions)
        index_by_controller(self.caches, self.pods)
        self._owner_resolver: OwnerResolver[StatefulSet, ControllerRevision] = OwnerResolver(
            self.sets, "apps", "StatefulSet", selector_matches
        )
        self._pod_owner_resolver = OwnerResolver(self.sets, "apps", "StatefulSet", _can_adopt_pod)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        found = self.sets.get(key)
        if found is None:
            return []
        matches = selector_predicate(found)

        def can_adopt_pod(pod: Pod) -> bool:
            return ordinal_of(found, pod["metadata"]["name"]) is not None and matches(pod)

        history = owned_and_orphaned(self.revisions, found)
        revisions = claim_objects(STATEFUL_SETS, found, CONTROLLER_REVISIONS, history, matches)
        namespace = namespace_of(found)
        named = self.revisions.get(f"{namespace}/{revision_name(found)}")
        update_revision = next_revision(found, revisions.owned, named)
        candidates = owned_and_orphaned(self.pods, found)
        pods = await self.decide(key, claim_objects, STATEFUL_SETS, found, "pods", candidates, can_adopt_pod)

        def claim_of(name: str) -> PersistentVolumeClaim | None:
            return self.claims.get(f"{namespace}/{name}")

        observed = ObservedState(pods.owned, revisions.owned, update_revision, claim_of)
        return pods.actions + revisions.actions + await self.decide(key, reconcile, found, observed, self.clock.wall())

    def awaited_changes(self, key: str) -> float:
        found = self.sets.get(key)
        if found is None or found["spec"].get("podManagementPolicy") != PARALLEL:
            return 1
        return count_unsettled(
            self.pods, found, replicas_of(found), (found.get("status") or {}).get("readyReplicas") or 0
        )

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        if not self._pod_owner_resolver.may_affect_owners(old, new):
            return ()
        if old is not None and new is not None and fields_affecting_owner(old) == fields_affecting_owner(new):
            return ()
        return self._pod_owner_resolver.affected_owner_keys(old, new)

    def _keys_affected_by_claim(
        self, key: str, old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None
    ) -> Iterable[str]:
        """Return the keys of the StatefulSets that may use a PVC that was created, deleted or given new owners."""
        if (
            old is not None
            and new is not None
            and _owner_references(old) == _owner_references(new)
            and not is_terminating(new)
        ):
            return ()
        namespace, _, name = key.partition("/")
        parts = name.split("-")
        names = ("-".join(parts[start:-1]) for start in range(1, len(parts) - 1))
        return [found for found in (f"{namespace}/{each}" for each in names) if self.sets.get(found) is not None]


def _can_adopt_pod(stateful_set: StatefulSet, pod: Pod) -> bool:
    """Return whether the Pod matches the StatefulSet's selector and is named SET-ORDINAL."""
    return ordinal_of(stateful_set, pod["metadata"]["name"]) is not None and selector_matches(stateful_set, pod)


def _owner_references(claim: PersistentVolumeClaim) -> list[OwnerReference] | None:
    return claim["metadata"].get("ownerReferences")
