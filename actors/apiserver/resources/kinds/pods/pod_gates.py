"""Update rules for Pods with scheduling gates (KEP-3838).

Gates can be removed but not added. The node selector and required node affinity can only become more restrictive.
Preferred node affinity can change freely.
"""

from kubus.actors.apiserver.resources.kinds.pods.placement import REQUIRED_TERMS
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.api.errors import Cause
from kubus.api.meta import Object

_TERMS_PATH = f"spec.affinity.nodeAffinity.{REQUIRED_TERMS}.nodeSelectorTerms"


def validate_gated_pod_update(spec: Object, before: Object) -> list[Cause]:
    """Reject new scheduling gates, and changes that would allow a gated Pod on additional Nodes."""
    had = _gate_names(before)
    causes = [
        field.forbidden(
            f"spec.schedulingGates[{i}].name", f"only deletion is allowed, but found new scheduling gate '{name}'"
        )
        for i, name in enumerate(_gate_names(spec))
        if name not in had
    ]
    if had:
        causes += _validate_node_selector_update(spec, before) + _validate_node_affinity_update(spec, before)
    return causes


def revert_node_affinity(spec: Object, before: Object) -> Object:
    """Return a spec whose affinity has only the changes that a gated Pod may not make."""
    if inter_pod_affinity(spec) == inter_pod_affinity(before):
        return before
    old = before.get("affinity") or {}
    return {"affinity": inter_pod_affinity(spec) | {kind: old[kind] for kind in old if kind == "nodeAffinity"}}


def _gate_names(spec: Object) -> list[str]:
    return [gate.get("name", "") for gate in spec.get("schedulingGates") or ()]


def _validate_node_selector_update(spec: Object, before: Object) -> list[Cause]:
    selector = spec.get("nodeSelector") or {}
    if (before.get("nodeSelector") or {}).items() <= selector.items():
        return []
    detail = "only additions to spec.nodeSelector are allowed (no mutations or deletions)"
    return [field.invalid("spec.nodeSelector", spec.get("nodeSelector"), detail)]


def _validate_node_affinity_update(spec: Object, before: Object) -> list[Cause]:
    """Validate that an update only narrows a gated Pod's node affinity: it may add requirements, but no terms."""
    terms, old = _required_node_selector_terms(spec), _required_node_selector_terms(before)
    if not old:
        return []
    if len(terms) != len(old):
        shown = go_structs.format_struct(terms or None, "core_v1.NodeSelectorTerm")
        return [
            field.invalid(_TERMS_PATH, shown, "no additions/deletions to non-empty NodeSelectorTerms list are allowed")
        ]
    detail = "only additions are allowed (no mutations or deletions)"
    return [
        field.invalid(f"{_TERMS_PATH}[{i}]", go_structs.format_struct(term, "core_v1.NodeSelectorTerm"), detail)
        for i, (term, was) in enumerate(zip(terms, old, strict=True))
        if not _only_adds_selector_requirements(term, was)
    ]


def _only_adds_selector_requirements(term: Object, was: Object) -> bool:
    parts = [(term.get(kind) or [], was.get(kind) or []) for kind in ("matchExpressions", "matchFields")]
    if not any(old for _, old in parts):
        return not any(new for new, _ in parts)  # an empty term matches no Node
    return all(new[: len(old)] == old for new, old in parts)


def _required_node_selector_terms(spec: Object) -> list[Object]:
    required = ((spec.get("affinity") or {}).get("nodeAffinity") or {}).get(REQUIRED_TERMS) or {}
    return required.get("nodeSelectorTerms") or []


def inter_pod_affinity(spec: Object) -> Object:
    """Return a Pod spec's podAffinity and podAntiAffinity, that is, its affinity without nodeAffinity."""
    return {kind: part for kind, part in (spec.get("affinity") or {}).items() if kind != "nodeAffinity"}
