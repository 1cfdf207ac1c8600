"""Checks the surge and unavailability budgets of Deployments.

The budgets limit how the Deployment controller sizes ReplicaSets. They do not limit Pods, which can fail at any time
and can take long to terminate.

A resize is conditional on the ReplicaSet's resourceVersion, and one ordered watch delivers all ReplicaSets. Even during
faults, the controller therefore saw the siblings as they were at some moment while the replaced version was current.
"""

from collections import defaultdict
from itertools import takewhile

from kubus.api.meta import Object
from kubus.simulation.invariants.fields import annotations_of, is_terminal, replicas_of, scaled, status_count
from kubus.simulation.invariants.history import History, Record
from kubus.simulation.invariants.violation import Violation

Snapshot = dict[str, Object]  # the ReplicaSets of one Deployment at one moment, by UID


class Rollouts:
    """The successive states of each Deployment's ReplicaSets."""

    def __init__(self) -> None:
        self._snapshots: dict[str, list[Snapshot]] = defaultdict(lambda: [{}])

    def check_replica_set(self, history: History, replica_set: Record) -> None:
        deployment = history.controller(replica_set.last, "apps/deployments")
        if deployment is None:
            return
        snapshots = self._snapshots[deployment.uid]
        if replica_set.new and deployment.is_live and replicas_of(replica_set.new) != replicas_of(replica_set.old):
            _check_resize(history, deployment, replica_set, _visible_snapshots(snapshots, replica_set))
        snapshots.append({sibling.uid: sibling.last for sibling in history.owned(deployment, "apps/replicasets")})


def _visible_snapshots(snapshots: list[Snapshot], replica_set: Record) -> list[Snapshot]:
    """Return the states from which the controller can have decided the latest change, newest first."""
    if replica_set.old is not None:
        return list(takewhile(lambda snapshot: snapshot.get(replica_set.uid) is replica_set.old, reversed(snapshots)))
    # A creation has no precondition, but its revision is one more than the highest that the controller saw.
    highest = _annotated_number(replica_set.last, "revision") - 1
    return [
        snapshot
        for snapshot in reversed(snapshots)
        if max((_annotated_number(sibling, "revision") for sibling in snapshot.values()), default=0) == highest
    ]


def _annotated_number(replica_set: Object, name: str) -> int:
    text = annotations_of(replica_set).get(f"deployment.kubernetes.io/{name}", "")
    return int(text) if text.isdecimal() else 0


def _check_resize(history: History, deployment: Record, replica_set: Record, snapshots: list[Snapshot]) -> None:
    before, after = replicas_of(replica_set.old), replicas_of(replica_set.new)
    # The controller records which replica count it saw, which rules out the Deployment's other versions.
    desired = _annotated_number(replica_set.last, "desired-replicas")
    views = history.present_views(deployment)
    specs = [view["spec"] for view in views if replicas_of(view) == desired] or [view["spec"] for view in views]
    invariant, allows = ("rollout-surge", _may_grow) if after > before else ("rollout-availability", _may_shrink)
    if snapshots and not any(allows(spec, snapshot, replica_set) for spec in specs for snapshot in snapshots):
        sizes = [f"{status_count(entry, 'availableReplicas')}/{replicas_of(entry)}" for entry in snapshots[0].values()]
        raise Violation(
            invariant,
            f"{replica_set} went from {before} to {after} replicas while the ReplicaSets had {', '.join(sizes)} Pods "
            f"available; {deployment} has {specs[0]['replicas']} replicas and the strategy {specs[0]['strategy']}",
        )
    if before == 0 and all(spec["strategy"]["type"] == "Recreate" and not spec.get("paused") for spec in specs):
        _check_old_pods_stopped(history, deployment, replica_set)


def _budgets(spec: Object) -> tuple[int, int]:
    """Return maxSurge and maxUnavailable as numbers of Pods. If both round to 0, one Pod may be unavailable."""
    if spec["strategy"]["type"] == "Recreate":
        return 0, spec["replicas"]
    rolling = spec["strategy"]["rollingUpdate"]
    surge = scaled(rolling["maxSurge"], spec["replicas"], round_up=True)
    unavailable = scaled(rolling["maxUnavailable"], spec["replicas"], round_up=False)
    return surge, unavailable if surge or unavailable else 1


def _may_grow(spec: Object, snapshot: Snapshot, replica_set: Record) -> bool:
    others = sum(replicas_of(sibling) for uid, sibling in snapshot.items() if uid != replica_set.uid)
    return others + replicas_of(replica_set.new) <= spec["replicas"] + _budgets(spec)[0]


def _may_shrink(spec: Object, snapshot: Snapshot, replica_set: Record) -> bool:
    """Unavailable Pods may always go. Scaling is spread over the ReplicaSets by size, regardless of availability."""
    size, replicas = replicas_of(replica_set.new), spec["replicas"]
    sized_for = {_annotated_number(entry, "desired-replicas") for entry in snapshot.values() if replicas_of(entry)}
    if spec.get("paused") or sized_for != {replicas} or size >= replicas:
        return True
    lost = _remaining_available(replica_set.old) - size
    available = sum(map(_remaining_available, snapshot.values()))
    return lost <= 0 or available - lost >= replicas - _budgets(spec)[1]


def _remaining_available(replica_set: Object | None) -> int:
    """A status can still count the Pods that an earlier resize has given up."""
    return min(replicas_of(replica_set), status_count(replica_set, "availableReplicas"))


def _check_old_pods_stopped(history: History, deployment: Record, replica_set: Record) -> None:
    """Recreate waits for the Pods of other revisions, except for those that its cache may not have yet."""
    for sibling in history.owned(deployment, "apps/replicasets"):
        for pod in history.owned(sibling, "pods"):
            if sibling is not replica_set and not is_terminal(pod.last) and all(history.views(pod)):
                raise Violation("recreate-waits", f"{replica_set} was scaled up before {pod} had stopped")
