"""Checks the identity and the order of the Pods of StatefulSets."""

from collections.abc import Iterator

from kubus.api.meta import Object
from kubus.simulation.invariants.fields import (
    CONTROLLERS_ONLY,
    annotations_of,
    claim_names,
    is_deleted_by_owner,
    is_healthy,
    is_terminating,
    labels_of,
    node_of,
    owner_uids,
    phase_of,
    replicas_of,
)
from kubus.simulation.invariants.history import History, Record
from kubus.simulation.invariants.violation import Violation


def ordinals_of(stateful_set: Object) -> range:
    start = (stateful_set["spec"].get("ordinals") or {}).get("start", 0)
    return range(start, start + replicas_of(stateful_set))


def check_pod_creation(history: History, pod: Record) -> None:
    """A new Pod has a desired ordinal and that ordinal's claims. With OrderedReady, the lower ordinals were ready."""
    owner = history.controller(pod.last, "apps/statefulsets") if pod.old is None else None
    if owner is None:
        return
    ordinal = _ordinal(owner, pod)
    ranges = [ordinals for ordinals in map(ordinals_of, history.present_views(owner)) if ordinal in ordinals]
    if not ranges:
        raise Violation("one-pod-per-ordinal", f"{pod} has no ordinal that {owner} asks for")
    _check_predecessor_stopped(history, pod)
    for template in owner.last["spec"].get("volumeClaimTemplates") or ():
        claim = f"{template['metadata']['name']}-{pod.name}"
        if claim not in claim_names(pod.last) or not history.latest("persistentvolumeclaims", claim, pod.namespace):
            raise Violation("stable-storage", f"{pod} was created without its PersistentVolumeClaim {claim}")
    if _is_ordered(owner):
        for lower in range(max(ordinals.start for ordinals in ranges), ordinal):
            if not any(view and is_healthy(view) for view in _views_of_ordinal(history, owner, lower)):
                raise Violation("ordered-creation", f"{pod} was created before ordinal {lower} was ready")


def _check_predecessor_stopped(history: History, pod: Record) -> None:
    """A Pod's name is reused only after the Pod has stopped, which the kubelet reports with a terminal phase.

    Deleting the Node or forcing the deletion gives up this guarantee, so the check needs a Pod that no client deletes.
    """
    previous = pod.predecessor
    if (
        previous is None
        or phase_of(previous.last) != "Running"
        or CONTROLLERS_ONLY not in annotations_of(previous.last)
    ):
        return
    node = history.latest("nodes", node_of(previous.last))
    if node and node.is_live and node.created_revision < previous.created_revision:
        raise Violation("one-pod-per-ordinal", f"{pod} was created while its predecessor may still run on {node}")


def check_pod_deletion(history: History, pod: Record) -> None:
    """With OrderedReady, Pods are deleted from the highest ordinal down.

    A scale-down waits until the next higher Pod is removed. A rolling update waits until that Pod is ready with
    another revision, and spares the ordinals below the partition.
    """
    owner = history.controller(pod.last, "apps/statefulsets") if pod.deletion_began else None
    if owner is None or not owner.is_live or not _is_ordered(owner):
        return
    if not is_deleted_by_owner(pod.last) or history.is_namespace_deleted(pod):
        return
    ordinal = _ordinal(owner, pod)
    higher = list(_views_of_ordinal(history, owner, ordinal + 1))
    is_higher_updated = any(view and is_healthy(view) and revision_of(view) != revision_of(pod.last) for view in higher)
    # A terminating orphan is not adopted, so the controller does not wait for it.
    is_higher_gone = any(view is None or (is_terminating(view) and not owner_uids(view)) for view in higher)
    for view in history.present_views(owner):
        ordinals = ordinals_of(view)
        if ordinal not in ordinals:
            if is_higher_gone or ordinal + 1 in ordinals:
                return
        elif ordinal in updated_ordinals(view) and (is_higher_updated or ordinal == ordinals[-1]):
            return
    raise Violation("ordered-deletion", f"{pod} was deleted before its turn in a scale-down or an update of {owner}")


def updated_ordinals(stateful_set: Object) -> range:
    """Return the ordinals whose Pods the controller replaces when the template changes."""
    strategy = stateful_set["spec"].get("updateStrategy") or {}
    if strategy.get("type") == "OnDelete":
        return range(0)
    return ordinals_of(stateful_set)[(strategy.get("rollingUpdate") or {}).get("partition", 0) :]


def revision_of(pod: Object) -> str:
    return labels_of(pod).get("controller-revision-hash", "")


def _is_ordered(stateful_set: Record) -> bool:
    return stateful_set.last["spec"].get("podManagementPolicy") != "Parallel"


def _ordinal(owner: Record, pod: Record) -> int:
    suffix = pod.name.removeprefix(f"{owner.name}-")
    return int(suffix) if suffix.isdecimal() else -1


def _views_of_ordinal(history: History, owner: Record, ordinal: int) -> Iterator[Object | None]:
    """Yield what a cache may hold under an ordinal's name, including earlier Pods with that name."""
    pod = history.latest("pods", f"{owner.name}-{ordinal}", owner.namespace)
    if pod is None:
        yield None
    while pod is not None:
        views = list(history.views(pod))
        yield from views
        pod = pod.predecessor if views[-1] is None else None
