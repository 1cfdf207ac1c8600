"""Parsed node selector terms, which `filters.node_matching` evaluates."""

from typing import TYPE_CHECKING, Literal, NamedTuple

if TYPE_CHECKING:
    from kubus.api_types import core_v1

NODE_NAME_FIELD = "metadata.name"


class NodeSelectorRequirement(NamedTuple):
    key: str
    operator: str
    values: tuple[str, ...] = ()


class NodeSelectorTerm(NamedTuple):
    expressions: tuple[NodeSelectorRequirement, ...]
    fields: tuple[NodeSelectorRequirement, ...]

    @property
    def node_names(self) -> frozenset[str] | None:
        """Return the node names that the term's matchFields allow, or None if the term does not list names."""
        listed = [set(f.values) for f in self.fields if f.key == NODE_NAME_FIELD and f.operator == "In"]
        return frozenset(set.intersection(*listed)) if listed else None


def parse_selector_term(obj: core_v1.NodeSelectorTerm) -> NodeSelectorTerm:
    def parse_requirements(field: Literal["matchExpressions", "matchFields"]) -> tuple[NodeSelectorRequirement, ...]:
        return tuple(
            NodeSelectorRequirement(r["key"], r["operator"], tuple(r.get("values") or ())) for r in obj.get(field) or ()
        )

    return NodeSelectorTerm(parse_requirements("matchExpressions"), parse_requirements("matchFields"))
