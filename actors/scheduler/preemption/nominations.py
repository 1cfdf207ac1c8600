"""Reserves capacity for preempting Pods on their nominated nodes (`status.nominatedNodeName`).

A reservation applies to other Pods of the same or lower priority. Before each decision, exactly the reservations that
apply are added to the arrays. This is cheap because Pods are scheduled in priority order.

Resources, host ports and volumes are reserved. Affinity is not, because a nominated Pod may still go elsewhere.
"""

from typing import NamedTuple

from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.pod_info.requirements import Requirements


class Nomination(NamedTuple):
    node: str
    priority: int
    requirements: Requirements


class Nominations:
    def __init__(self, arrays: NodeArrays) -> None:
        self._arrays = arrays
        self._pods: dict[str, Nomination] = {}
        self._charged: dict[str, int] = {}  # Pod key -> row where its reservation is applied
        self._priority: int | None = None  # priority for which `_charged` is valid, apart from the current Pod
        self._current_pod = ""

    def __len__(self) -> int:
        return len(self._pods)

    def nominated_node(self, key: str) -> str:
        """Return the Pod's nominated node, or "" if it has none."""
        found = self._pods.get(key)
        return found.node if found is not None else ""

    def lower_priority_pods_on_node(self, priority: int, node: str) -> list[str]:
        """Return the keys of the Pods nominated to the node that have a priority below `priority`."""
        return [key for key, one in self._pods.items() if one.node == node and one.priority < priority]

    def put(self, key: str, nomination: Nomination) -> None:
        if self._pods.get(key) != nomination:
            self.remove(key)
            self._pods[key] = nomination
            self._priority = None

    def remove(self, key: str) -> bool:
        """Remove the Pod's nomination and return whether it had one."""
        self._release_capacity(key)
        return self._pods.pop(key, None) is not None

    def forget_node(self, name: str) -> None:
        """Release the reservations on a deleted node. The nominations are kept in case the node returns."""
        for key, nomination in self._pods.items():
            if nomination.node == name:
                self._release_capacity(key)
        self._priority = None

    def on_node_added(self) -> None:
        self._priority = None

    def apply_reservations_for_pod(self, key: str, priority: int) -> None:
        """Reserve capacity for exactly the other nominated Pods whose priority is at least `priority`."""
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

    def _reserve_capacity(self, key: str, nomination: Nomination) -> None:
        row = self._arrays.rows.get(nomination.node)
        if row is not None and key not in self._charged:
            self._arrays.add_pod(row, nomination.requirements)
            if nomination.requirements.volumes is not None:
                self._arrays.volumes.reserve_slots(nomination.node, nomination.requirements.volumes)
            self._charged[key] = row

    def _release_capacity(self, key: str) -> None:
        row = self._charged.pop(key, None)
        if row is not None:
            nomination = self._pods[key]
            self._arrays.remove_pod(row, nomination.requirements)
            if nomination.requirements.volumes is not None:
                self._arrays.volumes.release_slots(nomination.node, nomination.requirements.volumes)
