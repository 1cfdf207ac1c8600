"""The ReplicaSet and ReplicationController control loops, which watch those objects and their Pods."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import (
    BY_CONTROLLER,
    OwnerResolver,
    count_unsettled,
    dependents,
    index_by_controller,
    index_by_namespace,
    owned_and_orphaned,
)
from kubus.actors.controller_manager.objects.ownership import claim_objects
from kubus.actors.controller_manager.objects.pods import fields_affecting_owner
from kubus.actors.controller_manager.workloads.replicaset.reconcile import (
    REPLICA_SETS,
    REPLICATION_CONTROLLERS,
    reconcile,
)
from kubus.api.meta import controller_of
from kubus.api.objects.pods import is_active
from kubus.api.objects.rollout import replicas_of
from kubus.api.selectors import Selector, from_label_selector, from_labels
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.actors.controller_manager.workloads.replicaset.reconcile import ReplicaOwner
    from kubus.api_types.apps_v1 import ReplicaSet
    from kubus.api_types.core_v1 import Pod, ReplicationController


class _ReplicaController[OwnerT: "ReplicaOwner"](Controller):
    resource: str
    group: str
    kind: str
    throttles_slow_keys = True
    # Each reconcile during a scale-up also costs two status writes, one of them by the Deployment controller.
    throttle_threshold_s = 0.0005
    reconcile_time_fraction = 0.03
    defers_large_batches = True

    def register_watches(self) -> None:
        self.owners = self.watch(ResourceName[OwnerT](self.resource))
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod, after_sync=True)
        index_by_controller(self.caches, self.owners)
        index_by_namespace(self.caches, self.owners)
        index_by_controller(self.caches, self.pods)
        self._owner_resolver = OwnerResolver(self.owners, self.group, self.kind, self._selector_matches)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        owner = self.owners.get(key)
        if owner is None:
            return []
        selector = self.selector_of(owner)

        def matches(pod: Pod) -> bool:
            return selector.matches(pod["metadata"].get("labels"))

        # Finished and terminating Pods are neither adopted nor released.
        candidates = (
            pod
            for pod in owned_and_orphaned(self.pods, owner)
            if is_active(pod) or (controller_of(pod) and matches(pod))
        )
        claimed = await self.decide(key, claim_objects, self.resource, owner, "pods", candidates, matches)
        related = self._pods_of_sibling_sets(owner, claimed.owned)
        actions = await self.decide(
            key, reconcile, self.resource, owner, claimed.owned, related, failure, self.clock.wall()
        )
        return claimed.actions + actions

    def awaited_changes(self, key: str) -> float:
        owner: ReplicaOwner | None = self.owners.get(key)
        if owner is None:
            return 0
        ready = owner["status"].get("readyReplicas", 0) if "status" in owner else 0
        return count_unsettled(self.pods, owner, replicas_of(owner), ready)

    def selector_of(self, owner: OwnerT) -> Selector:
        raise NotImplementedError

    def _pods_of_sibling_sets(self, owner: OwnerT, owned: list[Pod]) -> list[Pod]:
        """Return the Pods of all ReplicaSets with the same owner, or [] if no Pods need to be deleted."""
        if len(owned) <= replicas_of(owner) or sum(map(is_active, owned)) <= replicas_of(owner):
            return []
        reference = controller_of(owner)
        if reference is None:
            return owned
        siblings = self.owners.by_index(BY_CONTROLLER, reference["uid"])
        return [pod for sibling in siblings for pod in dependents(self.pods, sibling)]

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        if not self._owner_resolver.may_affect_owners(old, new):
            return ()
        if old is not None and new is not None and fields_affecting_owner(old) == fields_affecting_owner(new):
            return ()
        return self._owner_resolver.affected_owner_keys(old, new)

    def _selector_matches(self, owner: OwnerT, pod: Pod) -> bool:
        return self.selector_of(owner).matches(pod["metadata"].get("labels"))


class ReplicaSetController(_ReplicaController["ReplicaSet"]):
    name = "replicaset"
    resource = REPLICA_SETS
    group, kind = "apps", "ReplicaSet"

    def selector_of(self, owner: ReplicaSet) -> Selector:
        return from_label_selector(owner["spec"].get("selector"))


class ReplicationControllerController(_ReplicaController["ReplicationController"]):
    name = "replication"
    resource = REPLICATION_CONTROLLERS
    group, kind = "", "ReplicationController"

    def selector_of(self, owner: ReplicationController) -> Selector:
        return from_labels(owner["spec"].get("selector"))
