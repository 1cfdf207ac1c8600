"""PodDisruptionBudgets (PDBs) for preemption, which respects them on a best-effort basis."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.scheduler.cache.cache import PlacedPod
from kubus.api.selectors import NOTHING, Selector, from_label_selector

if TYPE_CHECKING:
    from kubus.api_types.policy_v1 import PodDisruptionBudget


class DisruptionBudget(NamedTuple):
    selector: Selector
    allowed: int
    evicted: frozenset[str]  # names of the Pods in status.disruptedPods, which are already accounted for


class DisruptionBudgets:
    def __init__(self) -> None:
        self._by_namespace: dict[str, dict[str, DisruptionBudget]] = {}
        self.version = 0  # incremented on every change

    def on_budget_changed(self, key: str, budget: PodDisruptionBudget | None) -> None:
        """Handle a PodDisruptionBudget that was added, updated or deleted (None)."""
        self.version += 1
        namespace = key.partition("/")[0]
        if budget is not None:
            status = budget.get("status") or {}
            selector = from_label_selector((budget.get("spec") or {}).get("selector"))
            if selector.is_empty:  # unlike the Eviction API, kube-scheduler ignores a budget that selects all Pods
                selector = NOTHING
            evicted = frozenset(status.get("disruptedPods") or ())
            found = DisruptionBudget(selector, status.get("disruptionsAllowed") or 0, evicted)
            self._by_namespace.setdefault(namespace, {})[key] = found
        elif key in self._by_namespace.get(namespace, {}):
            del self._by_namespace[namespace][key]
            if not self._by_namespace[namespace]:
                del self._by_namespace[namespace]

    def split_by_pdb_violation(self, pods: Iterable[PlacedPod]) -> tuple[list[PlacedPod], list[PlacedPod]]:
        """Split Pods into two lists: those whose deletion would violate a PodDisruptionBudget, and the others.

        The Pods use up the budgets in the given order.
        """
        if not self._by_namespace:
            return [], list(pods)
        spent: dict[str, int] = {}
        violating: list[PlacedPod] = []
        others: list[PlacedPod] = []
        for pod in pods:
            (violating if self._violates_budget(pod, spent) else others).append(pod)
        return violating, others

    def _violates_budget(self, pod: PlacedPod, spent: dict[str, int]) -> bool:
        violated = False
        for key, budget in self._by_namespace.get(pod.namespace, {}).items():
            if pod.key.partition("/")[2] not in budget.evicted and budget.selector.matches(pod.labels):
                spent[key] = spent.get(key, 0) + 1
                violated |= spent[key] > budget.allowed
        return violated
