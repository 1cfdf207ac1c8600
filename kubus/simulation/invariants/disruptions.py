"""Checks that evictions respect PodDisruptionBudgets (PDBs).

A PDB does not guarantee a number of healthy Pods, because Pods can fail before the controller notices. It guarantees
that each eviction of a healthy Pod consumes an allowed disruption, and that only spare healthy Pods are offered.
"""

from collections.abc import Iterable

from kubus.api.meta import Object, get_condition
from kubus.api.selectors import from_label_selector
from kubus.simulation.invariants.fields import is_healthy, labels_of, phase_of, scaled, status_count, status_of
from kubus.simulation.invariants.history import History, Record
from kubus.simulation.invariants.violation import Violation

INVARIANT = "disruption-budget"


class DisruptionBudgets:
    """The disruptions that PDBs have granted."""

    def __init__(self) -> None:
        self._granted: set[tuple[str, str]] = set()  # the PDB's UID and the Pod's name
        self._written_off: set[str] = set()  # UIDs of evicted Pods that the controller knew before their eviction

    def check_status(self, history: History, budget: Record) -> None:
        if budget.old is None or budget.new is None:
            return
        before, after = status_count(budget.old, "disruptionsAllowed"), status_count(budget.new, "disruptionsAllowed")
        granted = [name for name in _disrupted_pods(budget.new) if name not in _disrupted_pods(budget.old)]
        if granted and not 0 <= after <= before - len(granted):
            detail = f"{budget} granted the eviction of {granted[0]}, and went from {before} to {after} disruptions"
            raise Violation(INVARIANT, detail)
        if granted:
            self._record_grants(history, budget, granted)
        elif after > before:
            self._check_allowance(history, budget, after)

    def _record_grants(self, history: History, budget: Record, names: list[str]) -> None:
        """The controller drops the entry of a Pod that it does not know yet, and may then count the Pod as healthy."""
        self._granted.update((budget.uid, name) for name in names)
        for pod in history.stored("pods", budget.namespace):
            if pod.name in names and all(history.views(pod)):
                self._written_off.add(pod.uid)

    def _check_allowance(self, history: History, budget: Record, allowed: int) -> None:
        """An evicted Pod stays in `disruptedPods` until the cache shows its deletion, so it never counts again."""
        candidates = {
            pod.name
            for pod in history.ever("pods", budget.namespace)
            if (pod.is_live or pod.uid not in self._written_off)
            and any(map(is_healthy, selected_by(budget.last, history.present_views(pod))))
        }
        healthy, desired = len(candidates.difference(_disrupted_pods(budget.last))), desired_healthy(budget.last)
        if allowed > healthy - desired:
            detail = f"{budget} allows {allowed} disruptions with at most {healthy} healthy Pods, but needs {desired}"
            raise Violation(INVARIANT, detail)

    def check_eviction(self, history: History, pod: Record) -> None:
        """The eviction of a healthy Pod needs a grant, unless the request can have begun before the PDB applied."""
        if not pod.deletion_began or pod.old is None or not is_healthy(pod.old) or phase_of(pod.old) != "Running":
            return
        target = get_condition(status_of(pod.last).get("conditions"), "DisruptionTarget") or {}
        if target.get("reason") != "EvictionByEvictionAPI":
            return
        for budget in history.stored("policy/poddisruptionbudgets", pod.namespace):
            is_known = budget.created_revision < pod.created_revision or all(history.views(budget))
            applies = all(selected_by(view, [pod.last]) for view in history.present_views(budget))
            if is_known and applies and (budget.uid, pod.name) not in self._granted:
                raise Violation(INVARIANT, f"{pod} was evicted without consuming a disruption of {budget}")


def selected_by(budget: Object, pods: Iterable[Object]) -> list[Object]:
    selector = from_label_selector(budget["spec"].get("selector"))
    return [pod for pod in pods if selector.matches(labels_of(pod))]


def desired_healthy(budget: Object) -> int:
    spec, expected = budget["spec"], status_count(budget, "expectedPods")
    if "maxUnavailable" in spec:
        return max(0, expected - scaled(spec["maxUnavailable"], expected, round_up=True))
    return scaled(spec.get("minAvailable", 0), expected, round_up=True)


def _disrupted_pods(budget: Object) -> dict[str, str]:
    return status_of(budget).get("disruptedPods") or {}
