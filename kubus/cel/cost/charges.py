"""Compute the runtime cost of a CEL function call from its arguments.

The costs match Kubernetes (apiserver/pkg/cel/library) and cel-go. A call whose overload is not known statically, such
as one on a dynamically typed value, costs 1. Custom resource rules are typed, so their calls are charged by value.

The cost of `validate` depends on the length of the format's longest regex in Kubernetes.
"""

from collections.abc import Callable, Mapping, Sequence
from math import ceil
from typing import Any

from kubus.api import features
from kubus.cel import opaque
from kubus.cel.values import size_of

PER_CHARACTER = 0.1  # cost per character of a traversed string
REGEX_FACTOR = 0.25  # cost per character of a regex
LIST, MAP, STRUCT = 10, 30, 40  # base cost of creating each container type
AUTHORIZATION_CHECK_COST = 350_000  # cost of an authorization check; allows two per expression
PER_REQUIREMENT = 50  # cost of a selector requirement: one struct and its list of values

Charge = Callable[[Sequence[Any], Any], int]

_FORMAT_REGEX_LENGTHS = {
    "dns1123Label": 30, "dns1123Subdomain": 60, "dns1035Label": 30, "qualifiedName": 60, "dns1123LabelPrefix": 30,
    "dns1123SubdomainPrefix": 60, "dns1035LabelPrefix": 30, "labelValue": 40, "uri": 1_103, "uuid": 70, "byte": 84,
    "date": 71, "datetime": 71,
}  # fmt: skip


def scan_cost(size: int, times: int = 1) -> int:
    """Return the cost of traversing `size` characters `times` times."""
    return ceil(size * times * PER_CHARACTER)


def deep_traversal_cost(value: Any) -> int:
    """Return the cost of traversing a value recursively."""
    if isinstance(value, str):
        return int(len(value.encode()) * PER_CHARACTER)
    if isinstance(value, bytes):
        return int(len(value) * PER_CHARACTER)
    if isinstance(value, list):
        return sum(map(deep_traversal_cost, value))
    if isinstance(value, dict):
        return sum(deep_traversal_cost(key) + deep_traversal_cost(part) for key, part in value.items())
    return 1


def regex_match_cost(text: int, size: int) -> int:
    """Return the cost of matching a string of length `text` against a regex of length `size`."""
    return ceil((1 + text) * PER_CHARACTER) * ceil(size * REGEX_FACTOR)


def _first_arg_scan_cost(args: Sequence[Any], result: Any) -> int:
    return scan_cost(size_of(args[0]))


def _first_arg_double_scan_cost(args: Sequence[Any], result: Any) -> int:
    return scan_cost(size_of(args[0]), 2)


def _affix_cost(args: Sequence[Any], result: Any) -> int:
    return scan_cost(size_of(args[1] if features.enabled("CelAffixCost") else args[0]))


def _traversal_cost(args: Sequence[Any], result: Any) -> int:
    return deep_traversal_cost(args[0]) if args else 1


def _smaller_arg_scan_cost(args: Sequence[Any], result: Any) -> int:
    return scan_cost(min(size_of(args[0]), size_of(args[1])))


def _combined_size_cost(args: Sequence[Any], result: Any) -> int:
    return scan_cost(size_of(args[0]) + size_of(args[1]))


def _regex_cost(args: Sequence[Any], result: Any) -> int:
    return regex_match_cost(size_of(args[0]), size_of(args[1]))


def _matches_function_cost(args: Sequence[Any], result: Any) -> int:
    return _regex_cost(args, result) if features.enabled("CelMatchesFunctionCost") else 1


def _substring_search_cost(args: Sequence[Any], result: Any) -> int:
    return scan_cost(size_of(args[0])) * scan_cost(size_of(args[1]))


def _selector_parse_cost(args: Sequence[Any], result: Any) -> int:
    size = size_of(args[1])
    return LIST + scan_cost(size) + ceil(size * 0.5) * PER_REQUIREMENT


def _cidr_prefix_bytes(cidr: Any) -> int:
    return ceil(int(opaque.text_of(cidr).rpartition("/")[2]) / 8)


def _contains_ip_cost(args: Sequence[Any], result: Any) -> int:
    parsed = scan_cost(len(args[1])) if isinstance(args[1], str) else 0
    return scan_cost(_cidr_prefix_bytes(args[0]), 2) + parsed


def _contains_cidr_cost(args: Sequence[Any], result: Any) -> int:
    return _contains_ip_cost(args, result) + scan_cost(_cidr_prefix_bytes(args[0])) + 1


def _set_operation_cost(factor: int) -> Charge:
    return lambda args, result: 1 + size_of(args[0]) * size_of(args[1]) * factor


def _new_list_cost(size: float) -> int:
    return int(size) + 1 + LIST


def _flatten_cost(args: Sequence[Any], result: Any) -> int:
    return _new_list_cost(size_of(args[0]) * (args[1] if len(args) > 1 else 1))


def _all_pairs_comparison_cost(index: int) -> Charge:
    """Return the cost function for CEL calls that may compare all pairs of list elements, such as `sort`."""

    def compute_cost(args: Sequence[Any], result: Any) -> int:
        members = args[index]
        factor = 2 + (PER_CHARACTER if members and isinstance(members[0], str | bytes) else 0)
        return _new_list_cost(len(members) ** 2 * factor)

    return compute_cost


def _format_validate_cost(args: Sequence[Any], result: Any) -> int:
    return regex_match_cost(size_of(args[1]), _FORMAT_REGEX_LENGTHS[opaque.text_of(args[0])])


def _is_opaque(value: Any) -> bool:
    return hasattr(value, "DESCRIPTOR")


_SCALAR_TYPES = frozenset({int, bool, float, type(None)})


def _equality_cost(args: Sequence[Any], result: Any) -> int:
    one, other = args
    if one.__class__ in _SCALAR_TYPES and other.__class__ in _SCALAR_TYPES:
        return 1
    return 1 if _is_opaque(one) else _smaller_arg_scan_cost(args, result)


def _comparison_cost(args: Sequence[Any], result: Any) -> int:
    one = args[0]
    return _smaller_arg_scan_cost(args, result) if one.__class__ is str or one.__class__ is bytes else 1


def _addition_cost(args: Sequence[Any], result: Any) -> int:
    one = args[0]
    return _combined_size_cost(args, result) if one.__class__ is str or one.__class__ is bytes else 1


def _membership_cost(args: Sequence[Any], result: Any) -> int:
    return size_of(args[1]) if isinstance(args[1], list) else 1


def _bytes_to_string_cost(args: Sequence[Any], result: Any) -> int:
    return _first_arg_scan_cost(args, result) if isinstance(args[0], bytes) else 1


def _string_to_bytes_cost(args: Sequence[Any], result: Any) -> int:
    return _first_arg_scan_cost(args, result) if isinstance(args[0], str) else 1


_COSTS_BY_FUNCTION: Mapping[str, Charge] = {
    "check": lambda args, result: AUTHORIZATION_CHECK_COST,
    "fieldSelector": _selector_parse_cost,
    "labelSelector": _selector_parse_cost,
    "join": lambda args, result: scan_cost(size_of(result), 2),
    "find": _regex_cost,
    "findAll": _regex_cost,
    "ip": lambda args, result: 1 if _is_opaque(args[0]) else _first_arg_scan_cost(args, result),
    "ip.isCanonical": _first_arg_double_scan_cost,
    "containsIP": _contains_ip_cost,
    "containsCIDR": _contains_cidr_cost,
    "validate": _format_validate_cost,
    "sets.contains": _set_operation_cost(1),
    "sets.intersects": _set_operation_cost(1),
    "sets.equivalent": _set_operation_cost(2),
    "flatten": _flatten_cost,
    "distinct": _all_pairs_comparison_cost(0),
    "sort": _all_pairs_comparison_cost(0),
    "@sortByAssociatedKeys": _all_pairs_comparison_cost(1),
    **dict.fromkeys(("slice", "reverse", "lists.range"), lambda args, result: _new_list_cost(size_of(result))),
    "_==_": _equality_cost,
    "_!=_": _smaller_arg_scan_cost,
    "startsWith": _affix_cost,
    "endsWith": _affix_cost,
    "matches": _regex_cost,
    "strings.quote": _first_arg_scan_cost,
    "format": _first_arg_scan_cost,
    **dict.fromkeys(("isSorted", "sum", "max", "min", "indexOf", "lastIndexOf", "includes"), _traversal_cost),
    **dict.fromkeys(
        ("url", "lowerAscii", "upperAscii", "substring", "trim", "jsonpatch.escapeKey"), _first_arg_scan_cost
    ),
    **dict.fromkeys(("cidr", "isIP", "isCIDR", "quantity", "isQuantity", "semver", "isSemver"), _first_arg_scan_cost),
    **dict.fromkeys(("replace", "split"), _first_arg_double_scan_cost),
}
_VALUE_DEPENDENT_COSTS: Mapping[str, Charge] = {
    "@in": _membership_cost,
    "_+_": _addition_cost,
    "contains": _substring_search_cost,
    "string": _bytes_to_string_cost,
    "bytes": _string_to_bytes_cost,
    **dict.fromkeys(("_<_", "_<=_", "_>_", "_>=_"), _comparison_cost),
}


def find_cost_function(function: str, overloads: tuple[str, ...], is_typed: bool) -> Charge | None:
    """Return the function that computes the runtime cost of a CEL call, or None if the call always costs 1.

    If `is_typed` is set, the cost also depends on the arguments for calls whose overload is unknown at compile time.
    """
    if overloads == ("matches",):
        return _matches_function_cost
    fixed = _COSTS_BY_FUNCTION.get(function)
    if fixed is not None:
        return fixed
    return _VALUE_DEPENDENT_COSTS.get(function) if is_typed or len(overloads) == 1 else None
