"""Evaluates node selector terms against all nodes with vector operations.

A term matches if all its expressions and fields match, and an empty term matches no node. A node without the label
matches NotIn. Gt and Lt compare integers and do not match other values.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

import numpy as np
import orjson

from kubus.actors.scheduler.cache.arrays import NodeArrays, Rows
from kubus.actors.scheduler.pod_info.node_selector import (
    NODE_NAME_FIELD,
    NodeSelectorRequirement,
    NodeSelectorTerm,
    parse_selector_term,
)
from kubus.api.objects.node_selector import matches_gt_or_lt

if TYPE_CHECKING:
    from kubus.api_types import core_v1

_OPERATORS_REQUIRING_LABEL = frozenset({"In", "Exists", "Gt", "Lt"})  # operators that match only nodes with the label
MAX_CACHED_SELECTORS = 16384  # at one byte for each node; enough for a different volume on every node


def matching_nodes(arrays: NodeArrays, terms: list[core_v1.NodeSelectorTerm] | None) -> np.ndarray:
    """Return a boolean array of the nodes that match any NodeSelector term, or of all nodes if `terms` is None.

    The array is cached until a Node changes, and must not be modified.
    """
    valid = arrays.valid[arrays.all_rows]
    if terms is None:
        return valid
    masks: dict[bytes, np.ndarray] = arrays.memoize(("node selectors",), dict)
    key = orjson.dumps(terms)
    if key not in masks:
        if len(masks) >= MAX_CACHED_SELECTORS:
            masks.clear()
        masks[key] = valid & match_any_term(arrays, map(parse_selector_term, terms), arrays.all_rows)
    return masks[key]


def match_any_term(arrays: NodeArrays, terms: Iterable[NodeSelectorTerm], rows: Rows) -> np.ndarray:
    """Return a boolean array of the nodes that match any of the node selector terms."""
    matched = np.zeros_like(arrays.valid[rows])
    for term in dict.fromkeys(terms):
        if can_any_node_match(arrays, term):
            matched |= match_term(arrays, term, rows)
            if matched.all():
                break
    return matched


def can_any_node_match(arrays: NodeArrays, term: NodeSelectorTerm) -> bool:
    """Return False if a node selector term certainly matches no node. This is much cheaper than evaluating it."""
    return bool(term.expressions or term.fields) and _can_any_node_meet_requirements(arrays, term.expressions)


def _can_any_node_meet_requirements(arrays: NodeArrays, requirements: tuple[NodeSelectorRequirement, ...]) -> bool:
    """Return False if a requirement needs a label or value that no node has."""
    for key, operator, values in requirements:
        if operator in _OPERATORS_REQUIRING_LABEL:
            column = arrays.labels.get(key)
            if column is None or (operator == "In" and column.values.keys().isdisjoint(values)):
                return False
    return True


def match_term(arrays: NodeArrays, term: NodeSelectorTerm, rows: Rows) -> np.ndarray:
    """Return, for each of the given nodes, whether it matches a node selector term."""
    if not term.expressions and not term.fields:
        return np.zeros_like(arrays.valid[rows])
    return match_all_requirements(arrays, term.expressions, rows) & _match_fields(arrays, term.fields, rows)


def match_all_requirements(
    arrays: NodeArrays, requirements: tuple[NodeSelectorRequirement, ...], rows: Rows
) -> np.ndarray:
    """Return, for each of the given nodes, whether its labels meet all of the selector requirements."""
    if not _can_any_node_meet_requirements(arrays, requirements):
        return np.zeros_like(arrays.valid[rows])
    matched = np.ones_like(arrays.valid[rows])
    for requirement in requirements:
        matched &= _match_label(arrays, requirement, rows)
    return matched


def _match_label(arrays: NodeArrays, requirement: NodeSelectorRequirement, rows: Rows) -> np.ndarray:
    key, operator, values = requirement
    column = arrays.labels.get(key)
    if column is None:
        everywhere = operator in ("NotIn", "DoesNotExist")
        return np.full_like(arrays.valid[rows], everywhere)
    if operator == "In":
        table = column.lookup_table_for_values(values)
    elif operator == "NotIn":
        table = ~column.lookup_table_for_values(values)
    elif operator == "Exists":
        table = ~column.lookup_table_for_values(())
        table[-1] = False
    elif operator == "DoesNotExist":
        table = column.lookup_table_for_values((), absent=True)
    else:
        table = column.lookup_table_for_predicate(lambda value: matches_gt_or_lt(value, operator, values))
    return table[column.ids[rows]]


def _match_fields(arrays: NodeArrays, fields: tuple[NodeSelectorRequirement, ...], rows: Rows) -> np.ndarray:
    matched = np.ones(arrays.capacity, dtype=bool)
    for key, operator, values in fields:
        named = np.zeros(arrays.capacity, dtype=bool)
        named[[arrays.rows[name] for name in values if name in arrays.rows]] = True
        matched &= (named if operator == "In" else ~named) & (key == NODE_NAME_FIELD)
    return matched[rows]
