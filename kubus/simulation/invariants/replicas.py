"""Checks that ReplicaSets and DaemonSets create and delete no more Pods than necessary.

Creations are checked only while the outcome of every write is known. Pods have generated names, so a controller that
repeats a create request after a timeout or a failover can get two Pods. It deletes the surplus later.
"""

from kubus.api.meta import Object
from kubus.simulation.invariants.fields import is_active, is_deleted_by_owner, labels_of, node_of, replicas_of
from kubus.simulation.invariants.history import History, Record
from kubus.simulation.invariants.violation import Violation


def check_replica_set_pod(history: History, pod: Record) -> None:
    """A ReplicaSet creates a Pod only if it has too few, and deletes one only if it can have seen too many."""
    if pod.old is not None and not pod.deletion_began:
        return
    owner = history.controller(pod.last, "apps/replicasets")
    if owner is None or not owner.is_live or history.is_namespace_deleted(pod):
        return
    sizes = [replicas_of(view) for view in history.present_views(owner)]
    if pod.old is None:
        active = sum(is_active(sibling.last) for sibling in history.owned(owner, "pods"))
        if history.are_outcomes_known and active > max(sizes):
            raise Violation("no-surplus-pod", f"with {pod}, {owner} has {active} Pods for {max(sizes)} replicas")
    elif is_deleted_by_owner(pod.last):
        siblings = history.ever_owned(owner, "pods")
        visible = sum(any(map(is_active, history.present_views(sibling))) for sibling in siblings)
        if visible <= min(sizes):
            detail = f"{pod} was deleted although {owner} had at most {visible} Pods for {min(sizes)} replicas"
            raise Violation("dependent-kept", detail)


def check_daemon_pod(history: History, pod: Record) -> None:
    """A DaemonSet has one Pod of each revision on a node. With maxSurge, two revisions overlap."""
    owner = history.controller(pod.last, "apps/daemonsets") if pod.old is None and history.are_outcomes_known else None
    if owner is None:
        return
    for sibling in history.owned(owner, "pods"):
        if sibling is not pod and is_active(sibling.last) and _placement(sibling.last) == _placement(pod.last):
            raise Violation("no-surplus-pod", f"{owner} created {pod} for the node that has {sibling}")


def _placement(pod: Object) -> tuple[object, str | None]:
    """Return what pins a DaemonSet's Pod to its node, and the Pod's revision."""
    return pod["spec"].get("affinity") or node_of(pod), labels_of(pod).get("controller-revision-hash")
