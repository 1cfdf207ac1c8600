"""Checks the binding and the phases of Pods, and the capacity of their nodes."""

from collections import defaultdict
from collections.abc import Callable
from decimal import Decimal

from kubus.api.meta import Object
from kubus.api.quantity import parse_quantity
from kubus.simulation.invariants.fields import (
    claim_names,
    is_terminal,
    is_terminating,
    must_keep_running,
    node_of,
    phase_of,
    status_of,
)
from kubus.simulation.invariants.history import History, Record
from kubus.simulation.invariants.violation import Violation

_CORDON_TAINT = "node.kubernetes.io/unschedulable"


def check_transition(history: History, pod: Record) -> None:
    """A Pod is bound once, and never runs again after it has finished.

    Succeeded and Failed can replace each other on a deleted or out-of-service Node, where the Pod garbage collector
    and the kubelet both patch the phase without a precondition.
    """
    old, new = pod.old, pod.new
    if old is None or new is None:
        return
    if node_of(old) != node_of(new):
        if node_of(old):
            raise Violation("pod-bound-once", f"{pod} moved from node {node_of(old)} to {node_of(new) or 'no node'}")
        if is_terminating(old):
            raise Violation("pod-bound-once", f"{pod} was bound while it was terminating")
        _check_cordon(history, pod)
    if is_terminal(old) and phase_of(new) != phase_of(old) and (history.is_calm or not is_terminal(new)):
        raise Violation("terminal-phase-final", f"{pod} went from {phase_of(old)} to {phase_of(new)}")


def _check_cordon(history: History, pod: Record) -> None:
    """A cordoned Node gets no Pods. A Pod with volumes is bound only after their provisioning, however late that is."""
    node, spec = history.latest("nodes", node_of(pod.new)), pod.last["spec"]
    tolerates = any(toleration.get("key", "") in ("", _CORDON_TAINT) for toleration in spec.get("tolerations") or ())
    if node is None or tolerates or claim_names(pod.last):
        return
    if all(view and view["spec"].get("unschedulable") for view in history.views(node)):
        raise Violation("cordon-respected", f"{pod} was bound to the cordoned {node}")


def check_node_capacity(history: History, pod: Record) -> None:
    """The Pods that run on a node fit into it. Without timeouts and failovers, so do the Pods that are bound to it.

    The scheduler frees the resources of a binding that timed out, and a new leader does not know the bindings that
    are still in flight. Both can commit later. The kubelet then rejects the Pod that does not fit.
    """
    old, new = pod.old, pod.new
    if old is None or new is None:
        return
    if history.are_outcomes_known and node_of(new) and not node_of(old):
        excess = describe_overcommitment(history, node_of(new), lambda other: _is_known_to_scheduler(history, other))
    elif must_keep_running(new) and not must_keep_running(old):
        excess = describe_overcommitment(history, node_of(new), lambda other: must_keep_running(other.last))
    else:
        return
    if excess:
        raise Violation("node-not-overcommitted", f"with {pod}, node {node_of(new)} {excess}")


def _is_known_to_scheduler(history: History, pod: Record) -> bool:
    """The scheduler remembers its own bindings, but learns only from its watch of a Pod created with a nodeName."""
    return pod.binding_revision > pod.created_revision or all(history.views(pod))


def describe_overcommitment(history: History, node_name: str, counts: Callable[[Record], bool]) -> str:
    """Describe a resource of which a node's unfinished Pods request too much, or return "".

    The sum is a lower bound, because it omits init containers and overhead.
    """
    requested: dict[str, Decimal] = defaultdict(Decimal)
    for pod in history.stored("pods"):
        if node_of(pod.last) == node_name and not is_terminal(pod.last) and counts(pod):
            requested["pods"] += 1
            for resource, amount in _granted_requests(pod):
                requested[resource] += parse_quantity(amount)
    allocatable = status_of(history.get("nodes", node_name)).get("allocatable") or {}
    for resource, total in requested.items():
        if resource in allocatable and total > parse_quantity(allocatable[resource]):
            return f"has requests for {total.normalize():f} {resource}, but only {allocatable[resource]} allocatable"
    return ""


def _granted_requests(pod: Record) -> list[tuple[str, str]]:
    """Return the requests of a Pod's containers. A resize can ask for more than the node has, so it does not count."""
    original = _requests(pod.versions[1][1] or pod.last)
    return original if original == _requests(pod.last) else []


def _requests(pod: Object) -> list[tuple[str, str]]:
    resources = (container.get("resources") or {} for container in pod["spec"].get("containers") or ())
    return [request for entry in resources for request in (entry.get("requests") or {}).items()]
