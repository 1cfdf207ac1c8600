"""The control loops for PodDisruptionBudgets (PDBs) and for stale DisruptionTarget conditions.

The decision logic is imported on first use, because many clusters have no PDBs.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import (
    index_by_label,
    index_by_selector,
    namespace_of,
    objects_selecting,
    select_by_labels,
)
from kubus.actors.controller_manager.objects.scales import ScaleReader, ScaleUnavailableError
from kubus.api.meta import controller_of, has_true_condition, is_terminating, key_of
from kubus.api.objects.disruption import DISRUPTION_TARGET
from kubus.api.objects.pods import is_ready
from kubus.api.selectors import from_label_selector
from kubus.runtime.informer import Informer
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.actors.controller_manager.disruption.scale import Replicated
    from kubus.api_types.core_v1 import Pod
    from kubus.api_types.meta_v1 import ObjectMeta
    from kubus.api_types.policy_v1 import PodDisruptionBudget

BUDGETS = "poddisruptionbudgets.policy"
SCALABLE_OWNER_RESOURCES = ("replicasets.apps", "deployments.apps", "statefulsets.apps", "replicationcontrollers")


class DisruptionController(Controller):
    name = "disruption"
    throttles_slow_keys = True

    def register_watches(self) -> None:
        self.budgets = self.watch(ResourceName["PodDisruptionBudget"](BUDGETS))
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod, after_sync=True)
        self.owners: dict[str, Informer[Replicated]] = {
            resource: self.watch(ResourceName["Replicated"](resource), self._keys_affected_by_owner)
            for resource in SCALABLE_OWNER_RESOURCES
        }
        index_by_selector(self.caches, self.budgets)
        index_by_label(self.caches, self.pods)
        self._scales = ScaleReader(self.api)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        from kubus.actors.controller_manager.disruption import reconcile, scale

        budget = self.budgets.get(key)
        if budget is None:
            return []
        pods, size = self._pods_selected_by(budget), scale.ExpectedScale()
        if reconcile.needs_owner_scale(budget):
            try:
                size = await scale.sum_owner_replicas(
                    pods, lambda resource, name: self.owners[resource].get(name), self._scales
                )
            except ScaleUnavailableError as error:
                return reconcile.disallow_disruptions(budget, str(error), self.clock.wall())
        return await self.decide(key, reconcile.reconcile, budget, pods, size, self.clock.wall())

    def _pods_selected_by(self, budget: PodDisruptionBudget) -> list[Pod]:
        return select_by_labels(self.pods, namespace_of(budget), from_label_selector(budget["spec"].get("selector")))

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        if not len(self.budgets) or (
            old is not None and new is not None and _relevant_fields(old) == _relevant_fields(new)
        ):
            return ()
        return {name for pod in (old, new) if pod is not None for name in self._matching_budgets(pod, pod["metadata"])}

    def _keys_affected_by_owner(self, key: str, old: Replicated | None, new: Replicated | None) -> Iterable[str]:
        """Return the keys of the PDBs that select a workload's Pods, if its replica count has changed."""
        if old is not None and new is not None and old["spec"].get("replicas") == new["spec"].get("replicas"):
            return ()
        found = new or old
        assert found is not None
        return self._matching_budgets(found, (found["spec"].get("template") or {}).get("metadata") or {})

    def _matching_budgets(self, found: Pod | Replicated, metadata: ObjectMeta) -> list[str]:
        return [key_of(one) for one in objects_selecting(self.budgets, namespace_of(found), metadata.get("labels"))]


class StaleDisruptionController(Controller):
    """A controller that resets the DisruptionTarget condition of Pods that were never actually deleted."""

    name = "stale-disruption"
    workers = 1

    def register_watches(self) -> None:
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        from kubus.actors.controller_manager.disruption.reconcile import reset_stale_condition

        pod = self.pods.get(key)
        return [] if pod is None else reset_stale_condition(pod, self.clock.wall())

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        is_target = new is not None and not is_terminating(new) and has_true_condition(new, DISRUPTION_TARGET)
        return (key,) if is_target else ()


def _relevant_fields(pod: Pod) -> tuple[str, dict[str, str] | None, bool, bool, str | None]:
    """Return the Pod fields that affect a PodDisruptionBudget. Most Pod updates change none of them."""
    owner = controller_of(pod) or {}
    return pod["metadata"]["uid"], pod["metadata"].get("labels"), is_ready(pod), is_terminating(pod), owner.get("uid")
