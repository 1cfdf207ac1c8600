"""Match one Node against a NodeSelector, or against a Pod's `nodeSelector` and required node affinity.

Terms are ORed, the requirements of a term are ANDed, and an empty term matches nothing. The scheduler has a separate
implementation that matches all nodes at once.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from kubus.api.integers import parse_int64
from kubus.api.meta import Object

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodSpec


def matches_selector(selector: NodeSelector | Object | None, node: Node | Object) -> bool:
    """Return whether any term of a NodeSelector matches a Node. A missing selector matches every Node."""
    if selector is None:
        return True
    return any(_matches_term(term, node) for term in selector.get("nodeSelectorTerms") or ())


def matches_pod(spec: PodSpec | Object, node: Node | Object) -> bool:
    """Return whether a Node satisfies a Pod's `nodeSelector` and required node affinity."""
    labels = node["metadata"].get("labels") or {}
    if any(labels.get(key) != value for key, value in (spec.get("nodeSelector") or {}).items()):
        return False
    affinity = (spec.get("affinity") or {}).get("nodeAffinity") or {}
    return matches_selector(affinity.get("requiredDuringSchedulingIgnoredDuringExecution"), node)


def _matches_term(term: NodeSelectorTerm, node: Node | Object) -> bool:
    expressions, fields = term.get("matchExpressions") or (), term.get("matchFields") or ()
    if not expressions and not fields:
        return False
    labels = node["metadata"].get("labels") or {}
    names = {"metadata.name": node["metadata"]["name"]}
    return all(_matches_requirement(item, labels) for item in expressions) and all(
        _matches_requirement(item, names) for item in fields
    )


def _matches_requirement(requirement: NodeSelectorRequirement, labels: Mapping[str, str]) -> bool:
    value, values = labels.get(requirement["key"]), requirement.get("values") or ()
    match requirement["operator"]:
        case "In":
            return value is not None and value in values
        case "NotIn":
            return value is None or value not in values
        case "Exists":
            return value is not None
        case "DoesNotExist":
            return value is None
        case "Gt" | "Lt":
            return matches_gt_or_lt(value, requirement["operator"], values)
    return False


def matches_gt_or_lt(value: str | None, operator: str, bounds: Sequence[str]) -> bool:
    """Evaluate Gt or Lt on integers. A value that is not an integer never matches."""
    number, bound = parse_int64(value or ""), parse_int64(bounds[0] if bounds else "")
    if number is None or bound is None:
        return False
    return number > bound if operator == "Gt" else number < bound


def node_name_term(nodes: list[str]) -> NodeSelectorTerm:
    """Return a node selector term that matches these nodes by name."""
    return {"matchFields": [{"key": "metadata.name", "operator": "In", "values": nodes}]}
