"""Holds a Deployment's ReplicaSets and collects the changes that one reconcile makes to them.

Each ReplicaSet gets at most one patch. A ReplicaSet's status can lag behind its spec, so `max_pod_count` and
`min_available_pods` use the more conservative value. This keeps a rollout within its limits despite stale counts.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Literal

from kubus.actors.controller_manager.control_loop.actions import Action, EmitEvent, Patch, conditional_patch
from kubus.actors.controller_manager.workloads.deployment.revisions import (
    REPLICA_SETS,
    annotations_of,
    replica_count_annotations,
)
from kubus.api.integers import saturate_int32
from kubus.api.objects.rollout import replicas_of

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import Deployment, ReplicaSet, ReplicaSetSpec


StatusCounter = Literal["replicas", "readyReplicas", "availableReplicas", "terminatingReplicas"]


def status_count(workload: Deployment | ReplicaSet, name: StatusCounter) -> int:
    return (workload.get("status") or {}).get(name) or 0


@dataclass(slots=True)
class Rollout:
    """A Deployment and its ReplicaSets. `new` has the current template or is None, and `old` is sorted oldest first."""

    deployment: Deployment
    new: ReplicaSet | None
    old: list[ReplicaSet]
    _sizes: dict[str, int] = field(default_factory=dict)
    _annotations: dict[str, dict[str, str]] = field(default_factory=dict)
    _min_ready_s: dict[str, int] = field(default_factory=dict)

    @property
    def all_replica_sets(self) -> list[ReplicaSet]:
        return [*self.old, self.new] if self.new is not None else list(self.old)

    @property
    def active_old_replica_sets(self) -> list[ReplicaSet]:
        return [replica_set for replica_set in self.old if self.size(replica_set) > 0]

    def size(self, replica_set: ReplicaSet) -> int:
        """Return a ReplicaSet's replica count, including any change made in this reconcile."""
        return self._sizes.get(replica_set["metadata"]["uid"], replicas_of(replica_set))

    def resize(self, replica_set: ReplicaSet, size: int) -> bool:
        """Set a ReplicaSet's replica count and return whether it changed."""
        size = saturate_int32(size)
        if self.size(replica_set) == size:
            return False
        self._sizes[replica_set["metadata"]["uid"]] = size
        self.annotate(replica_set, replica_count_annotations(self.deployment))
        return True

    def annotate(self, replica_set: ReplicaSet, annotations: dict[str, str]) -> None:
        current = annotations_of(replica_set)
        changed = {name: value for name, value in annotations.items() if current.get(name) != value}
        if changed:
            self._annotations.setdefault(replica_set["metadata"]["uid"], {}).update(changed)

    def set_min_ready_s(self, replica_set: ReplicaSet, seconds: int) -> None:
        if (replica_set["spec"].get("minReadySeconds") or 0) != seconds:
            self._min_ready_s[replica_set["metadata"]["uid"]] = seconds

    def max_pod_count(self, replica_sets: Iterable[ReplicaSet]) -> int:
        """Return an upper bound on the Pods of these ReplicaSets, using the larger of spec and status for each."""
        return sum(max(self.size(found), status_count(found, "replicas")) for found in replica_sets)

    def total_replicas(self, replica_sets: Iterable[ReplicaSet]) -> int:
        return sum(self.size(found) for found in replica_sets)

    def min_available_pods(self, replica_set: ReplicaSet) -> int:
        """Return a lower bound on a ReplicaSet's available Pods, capped at its desired replica count."""
        return min(self.size(replica_set), status_count(replica_set, "availableReplicas"))

    @property
    def has_size_changes(self) -> bool:
        return bool(self._sizes)

    def patches(self) -> list[Action]:
        """Return one patch for each ReplicaSet that changes."""
        return [patch for found in self.all_replica_sets if (patch := self._replica_set_patch(found)) is not None]

    def _replica_set_patch(self, replica_set: ReplicaSet) -> Patch | None:
        metadata = replica_set["metadata"]
        uid = metadata["uid"]
        spec: ReplicaSetSpec = {}
        done = None
        old_size = replicas_of(replica_set)
        if self._sizes.get(uid, old_size) != old_size:
            spec["replicas"] = self._sizes[uid]
            done = self.scaled_event(metadata["name"], old_size, self._sizes[uid])
        if uid in self._min_ready_s:
            spec["minReadySeconds"] = self._min_ready_s[uid]
        annotations = self._annotations.get(uid)
        if not spec and not annotations:
            return None
        patch: ReplicaSet = {"metadata": {"annotations": annotations}} if annotations else {}
        if spec:
            patch["spec"] = spec
        return conditional_patch(REPLICA_SETS, replica_set, patch, done=done)

    def scaled_event(self, name: str, before: int, after: int) -> EmitEvent:
        direction = "up" if after > before else "down"
        message = f"Scaled {direction} replica set {name} from {before} to {after}"
        return EmitEvent(self.deployment, "Normal", "ScalingReplicaSet", message)
