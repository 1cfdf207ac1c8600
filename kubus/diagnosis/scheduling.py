"""The rules for nodes, and for a Pod that has none yet."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from kubus.api.meta import condition_of, key_of
from kubus.api.objects.pods import init_and_regular_containers
from kubus.api.selectors import format_selector
from kubus.diagnosis.facts import GRACE_S, Facts
from kubus.diagnosis.model import (
    Diagnosis,
    because,
    failed,
    format_labels,
    joined,
    listed,
    missing,
    progressing,
    working,
    worst,
)
from kubus.diagnosis.references import claim_problems
from kubus.diagnosis.resources import NODES

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod, PodSpec, Taint

_REQUIRED: Final = "requiredDuringSchedulingIgnoredDuringExecution"
DAEMON_SET_RULES = "selector, taint"  # by which its controller chooses nodes


def diagnose_node(node: Node, facts: Facts) -> Diagnosis:
    ready = condition_of(node, "Ready") or {}
    if ready.get("status") == "True":
        return working(node, "it is ready")
    is_lost = ready.get("status") == "Unknown" or facts.age_s(ready.get("lastTransitionTime")) > GRACE_S
    return failed(node, joined("it is not ready", ready.get("message")), when=is_lost)


def node_problem(pod: Pod, facts: Facts) -> Diagnosis | None:
    if not (name := pod["spec"].get("nodeName")):
        return None
    node = facts.get(NODES, name)
    return worst([diagnose_node(node, facts)]) if node else missing("Node", name)


def explain_unscheduled(pod: Pod, facts: Facts) -> Diagnosis:
    spec = pod["spec"]
    if gates := spec.get("schedulingGates"):
        return progressing(pod, f"it waits for its scheduling gates {', '.join(gate['name'] for gate in gates)}")
    if cause := worst(claim_problems(pod, facts)):
        return because(progressing(pod, "it cannot be scheduled without its volume"), cause)
    if not (message := (condition_of(pod, "PodScheduled") or {}).get("message")):
        name = spec.get("schedulerName")
        is_absent = name != "default-scheduler" and facts.is_overdue(pod)
        return failed(pod, f"no scheduler with the schedulerName {name} has processed it", when=is_absent)
    if node := pod["status"].get("nominatedNodeName"):
        return progressing(pod, f"it waits for room on the node {node}")
    message = message.partition(" preemption:")[0]
    placement = describe_placement(spec, facts, message)
    text = f"it cannot be scheduled: {message}" + (placement and f" ({placement})")
    nodes = facts.map(diagnose_node, facts.select(NODES))
    outage = None if any(each.is_working for each in nodes) else worst(nodes)
    return because(failed(pod, text, when=facts.is_overdue(pod)), outage)


def describe_placement(spec: PodSpec, facts: Facts, message: str) -> str:
    """Return the values behind the rules that a message of the scheduler names."""
    return "; ".join(dict.fromkeys(text for rule, text in _constraints(spec, facts) if rule in message))


def _constraints(spec: PodSpec, facts: Facts) -> Iterator[tuple[str, str]]:
    """Yield what restricts a Pod's nodes, after the words that the scheduler uses for it."""
    nodes, affinity = facts.select(NODES), spec.get("affinity") or {}
    if selector := spec.get("nodeSelector"):
        yield "selector", f"nodeSelector {format_labels(selector)}"
    for term in ((affinity.get("nodeAffinity") or {}).get(_REQUIRED) or {}).get("nodeSelectorTerms") or ():
        for each in term.get("matchExpressions") or ():
            yield (
                "selector",
                f"nodeAffinity {each['key']} {each['operator']} {','.join(each.get('values') or ())}".rstrip(),
            )
    for rule, terms in (
        ("pod affinity", affinity.get("podAffinity")),
        ("anti-affinity", affinity.get("podAntiAffinity")),
    ):
        for peers in (terms.get(_REQUIRED) if terms else None) or ():
            yield rule, f"{rule} to {format_selector(peers.get('labelSelector'))} by {peers['topologyKey']}"
    for spread in spec.get("topologySpreadConstraints") or ():
        yield "topology spread", f"maxSkew {spread['maxSkew']} by {spread['topologyKey']}"
    for container in init_and_regular_containers(spec):
        for name, amount in ((container.get("resources") or {}).get("requests") or {}).items():
            sizes = listed(((node.get("status") or {}).get("allocatable") or {}).get(name, "0") for node in nodes)
            yield f"Insufficient {name}", f"container {container['name']} requests {name}={amount} of a node's {sizes}"
        yield from (
            ("free ports", f"hostPort {port['hostPort']}")
            for port in container.get("ports") or ()
            if port.get("hostPort")
        )
    for node in nodes:
        for taint in node["spec"].get("taints") or ():
            yield "taint", f"node taint {format_taint(taint)}"
    yield "unschedulable", f"cordoned: {listed(key_of(node) for node in nodes if node['spec'].get('unschedulable'))}"


def format_taint(taint: Taint) -> str:
    return f"{'='.join(filter(None, [taint['key'], taint.get('value')]))}:{taint['effect']}"
