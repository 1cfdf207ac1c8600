"""The Deployment control loop, which watches Deployments, ReplicaSets and Pods."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import (
    OwnerResolver,
    dependents,
    index_by_controller,
    index_by_namespace,
    namespace_of,
    owned_and_orphaned,
    selector_matches,
    selector_predicate,
)
from kubus.actors.controller_manager.objects.ownership import claim_objects
from kubus.actors.controller_manager.workloads.deployment import revisions
from kubus.actors.controller_manager.workloads.deployment.reconcile import ObservedState, reconcile
from kubus.actors.controller_manager.workloads.deployment.revisions import DEPLOYMENTS, REPLICA_SETS
from kubus.actors.controller_manager.workloads.deployment.strategy import is_rolling
from kubus.api.addons import addon_of
from kubus.api.objects.pods import is_terminal
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import Deployment, ReplicaSet
    from kubus.api_types.core_v1 import Pod


class DeploymentController(Controller):
    name = "deployment"

    def register_watches(self) -> None:
        self.deployments = self.watch(ResourceName["Deployment"](DEPLOYMENTS))
        self.replica_sets = self.watch(
            ResourceName["ReplicaSet"](REPLICA_SETS),
            lambda key, old, new: self._owner_resolver.affected_owner_keys(old, new),
        )
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod, after_sync=True)
        index_by_namespace(self.caches, self.deployments)
        index_by_controller(self.caches, self.replica_sets)
        index_by_controller(self.caches, self.pods)
        self._owner_resolver: OwnerResolver[Deployment, ReplicaSet] = OwnerResolver(
            self.deployments, "apps", "Deployment", selector_matches
        )
        self._pod_owner_resolver: OwnerResolver[ReplicaSet, Pod] = OwnerResolver(
            self.replica_sets, "apps", "ReplicaSet", lambda owner, pod: False
        )

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        deployment = self.deployments.get(key)
        if deployment is None or addon_of(deployment):
            return []
        candidates = owned_and_orphaned(self.replica_sets, deployment)
        claimed = claim_objects(DEPLOYMENTS, deployment, REPLICA_SETS, candidates, selector_predicate(deployment))
        new = revisions.find_new_replica_set(deployment, claimed.owned)
        name_conflict = None
        if new is None:
            name_conflict = self.replica_sets.get(
                f"{namespace_of(deployment)}/{revisions.new_replica_set_name(deployment)}"
            )
        old_pods = () if is_rolling(deployment) else self._old_pods(claimed.owned, new)
        observed = ObservedState(claimed.owned, name_conflict, old_pods, failure)
        return claimed.actions + await self.decide(key, reconcile, deployment, observed, self.clock.wall())

    def _old_pods(self, replica_sets: list[ReplicaSet], new: ReplicaSet | None) -> list[Pod]:
        """Return the Pods of the old ReplicaSets. Only the Recreate strategy waits for them."""
        return [pod for found in replica_sets if found is not new for pod in dependents(self.pods, found)]

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        """Return the key of a Pod's Deployment if the Pod finished or was deleted and the strategy is Recreate."""
        if new is not None and not (is_terminal(new) and old is not None and not is_terminal(old)):
            return ()
        owner_key = self._pod_owner_resolver.owner_key(new or old)
        replica_set = self.replica_sets.get(owner_key) if owner_key is not None else None
        deployment_key = self._owner_resolver.owner_key(replica_set)
        deployment = self.deployments.get(deployment_key) if deployment_key is not None else None
        return () if deployment is None or is_rolling(deployment) else (str(deployment_key),)
