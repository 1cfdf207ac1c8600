"""Reserves capacity for preempting Pods on their nominated nodes (`status.nominatedNodeName`).

A reservation applies to other Pods of the same or lower priority. Before each decision, exactly the reservations that
apply are added to the arrays. This is cheap because Pods are scheduled in priority order.

Resources, host ports and volumes are reserved. A nominated Pod may still go elsewhere, so it satisfies no Pod affinity.
It counts for anti-affinity and topology spread only on its own node, and it does not affect node scores.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.filters import POD_FILTERS, node_resources_fit
from kubus.actors.scheduler.pod_info.requirements import PodRequirements, compile_requirements
from kubus.api.scheduler_profiles import Profile
from kubus.runtime.process.cpu_limit import defer_cpu_limit

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod


class Nomination(NamedTuple):
    node: str
    priority: int
    requirements: PodRequirements


class Nominations:
    def __init__(self, arrays: NodeArrays) -> None:
        self._arrays = arrays
        self._pods: dict[str, Nomination] = {}
        self._charged: dict[str, int] = {}  # Pod key -> row where its reservation is applied
        self._priority: int | None = None  # priority for which `_charged` is valid, apart from the current Pod
        self._current_pod = ""
        self._anti_affine: set[str] = set()  # nominated Pods that have required anti-affinity

    def __len__(self) -> int:
        return len(self._pods)

    def nominated_node(self, key: str) -> str:
        """Return the Pod's nominated node, or "" if it has none."""
        found = self._pods.get(key)
        return found.node if found is not None else ""

    def lower_priority_pods_on_node(self, priority: int, node: str) -> list[str]:
        """Return the keys of the Pods nominated to the node that have a priority below `priority`."""
        return [key for key, one in self._pods.items() if one.node == node and one.priority < priority]

    def reserved_pods_by_row(self) -> dict[int, list[str]]:
        """Return the keys of the Pods whose reservations `apply_reservations_for_pod` has applied."""
        nominated: dict[int, list[str]] = {}
        for key, row in self._charged.items():
            nominated.setdefault(row, []).append(key)
        return nominated

    def put(self, key: str, nomination: Nomination) -> None:
        if self._pods.get(key) != nomination:
            self.remove(key)
            self._pods[key] = nomination
            if nomination.requirements.affinity.required_anti:
                self._anti_affine.add(key)
            self._priority = None

    def remove(self, key: str) -> bool:
        """Remove the Pod's nomination and return whether it had one."""
        self._release_capacity(key)
        self._anti_affine.discard(key)
        return self._pods.pop(key, None) is not None

    def forget_node(self, name: str) -> None:
        """Release the capacity that nominated Pods reserve on a deleted node, but keep their nominations."""
        for key, nomination in self._pods.items():
            if nomination.node == name:
                self._release_capacity(key)
        self._priority = None

    def on_node_added(self) -> None:
        self._priority = None

    def apply_reservations_for_pod(self, key: str, priority: int) -> None:
        """Before scheduling a Pod, reserve node capacity for the other nominated Pods of equal or higher priority."""
        if not self._pods:
            return
        if priority != self._priority:
            for other, nomination in self._pods.items():
                if nomination.priority >= priority:
                    self._reserve_capacity(other, nomination)
                else:
                    self._release_capacity(other)
            self._priority = priority
        elif self._current_pod != key and (before := self._pods.get(self._current_pod)) and before.priority >= priority:
            self._reserve_capacity(self._current_pod, before)
        self._current_pod = key
        self._release_capacity(key)

    def blocked_nodes(self, pod: Pod, pending: Mapping[str, Pod], profile: Profile) -> np.ndarray | None:
        """Return a boolean array of the nodes that reject a Pod only because of nominated Pods, or None if none do.

        Call this after `apply_reservations_for_pod`. `pending` has the nominated Pods by key.
        """
        spec, arrays = pod["spec"], self._arrays
        is_constrained = "podAntiAffinity" in (spec.get("affinity") or {}) or spec.get("topologySpreadConstraints")
        if not is_constrained and not self._anti_affine:
            return None
        requirements = compile_requirements(pod, profile=profile)  # shared ones may have the labels of another Pod
        blocked = np.zeros(arrays.size, dtype=bool)
        for row, keys in self.reserved_pods_by_row().items():
            if node_resources_fit.is_row_feasible(arrays, requirements, row) and self._passes_pod_filters(
                requirements, row
            ):
                blocked[row] = not self._passes_with_nominated_pods(
                    requirements, row, {key: pending[key] for key in keys}
                )
        return blocked if blocked.any() else None

    def _passes_pod_filters(self, requirements: PodRequirements, row: int) -> bool:
        filters = (one for one in POD_FILTERS if one.NAME in requirements.profile.filters)
        return all(one.feasible_mask(self._arrays, requirements, np.array([row]))[0] for one in filters)

    def _passes_with_nominated_pods(
        self, requirements: PodRequirements, row: int, nominated: Mapping[str, Pod]
    ) -> bool:
        entries = [
            (pod["metadata"]["namespace"], pod["metadata"].get("labels") or {}, self._pods[key].requirements.affinity)
            for key, pod in nominated.items()
        ]
        with defer_cpu_limit():
            for entry in entries:
                self._arrays.pods.add(row, *entry, terminating=False)
            passes = self._passes_pod_filters(requirements, row)
            for entry in entries:
                self._arrays.pods.remove(row, *entry, terminating=False)
        return passes

    def _reserve_capacity(self, key: str, nomination: Nomination) -> None:
        row = self._arrays.rows.get(nomination.node)
        if row is not None and key not in self._charged:
            self._arrays.add_pod(row, nomination.requirements)
            self._arrays.exclude_nominated_pod_from_scores(row, nomination.requirements, 1)
            if nomination.requirements.volumes is not None:
                self._arrays.volumes.reserve_slots(nomination.node, nomination.requirements.volumes)
            self._charged[key] = row

    def _release_capacity(self, key: str) -> None:
        row = self._charged.pop(key, None)
        if row is not None:
            nomination = self._pods[key]
            self._arrays.exclude_nominated_pod_from_scores(row, nomination.requirements, -1)
            self._arrays.remove_pod(row, nomination.requirements)
            if nomination.requirements.volumes is not None:
                self._arrays.volumes.release_slots(nomination.node, nomination.requirements.volumes)
