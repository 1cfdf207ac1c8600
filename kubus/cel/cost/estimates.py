"""Estimate the cost and the result size of a CEL function call from the sizes of its arguments.

The numbers match Kubernetes (apiserver/pkg/cel/library) and cel-go exactly, because they determine which rules a
CustomResourceDefinition may have.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from math import ceil
from typing import Protocol

from kubus.api import features
from kubus.cel import declared
from kubus.cel.cost.charges import AUTHORIZATION_CHECK_COST, LIST, PER_CHARACTER, PER_REQUIREMENT, REGEX_FACTOR
from kubus.cel.cost.ranges import MAX, ONE, Range, exactly
from kubus.cel.declared import Declared

MAX_FORMAT_REGEX = 128  # maximum length of a format's regex
MAX_FORMAT_NAME = 64
_ADDRESS_BYTES = Range(4, 16)
_FIXED_SIZE_OPAQUE_TYPES = frozenset(
    {"kubernetes.Quantity", "kubernetes.Semver", "kubernetes.IP", "kubernetes.CIDR", "kubernetes.Authorizer"}
)


class Argument(Protocol):
    """What the CEL cost estimator knows about a function argument: its type, size, element size and literal value."""

    @property
    def type(self) -> Declared: ...
    @property
    def size(self) -> Range: ...
    @property
    def known_size(self) -> Range | None: ...
    @property
    def member_size(self) -> Range | None: ...
    @property
    def literal(self) -> object: ...


@dataclass(frozen=True, slots=True)
class Call:
    """The estimated cost of a call, excluding its arguments. `size` is the size of the result, if known."""

    cost: Range
    size: Range | None = None


Estimate = Callable[[list[Argument]], Call]


def _string_traversal_estimator(index: int, factor: float = PER_CHARACTER, keeps_size: bool = False) -> Estimate:
    def estimate(args: list[Argument]) -> Call:
        size = args[index].size
        return Call(size.times(factor), size if keeps_size else None)

    return estimate


def _fixed_cost_estimator(cost: int) -> Estimate:
    return lambda args: Call(exactly(cost))


def _estimate_selector_parse(args: list[Argument]) -> Call:
    size = args[1].size
    return Call(exactly(LIST) + size.times(PER_CHARACTER) + size.times(0.5).times(PER_REQUIREMENT))


def _estimate_list_traversal(args: list[Argument]) -> Call:
    """Estimate the cost of a CEL function that visits each element of a list and scans each string element."""
    target = args[0]
    if target.type.kind != declared.LIST:
        return Call(target.size.times(PER_CHARACTER))
    each = ONE
    element = target.type.element
    if element is not None and element.kind in (declared.STRING, declared.BYTES):
        each = each + (target.member_size or Range(0, MAX)).times(PER_CHARACTER)
    return Call(target.size * each)


def _estimate_includes(args: list[Argument]) -> Call:
    return _estimate_list_traversal(args) if args[0].type.kind == declared.LIST else Call(args[0].size)


def _estimate_matches_function(args: list[Argument]) -> Call:
    return Call(_estimate_regex_find(args).cost if features.enabled("CelMatchesFunctionCost") else ONE)


def _url_part_estimator(growth: int) -> Estimate:
    """Return the estimator for a part of a URL that can be `growth` times as long as the URL."""
    return lambda args: Call(
        ONE, args[0].size * Range(1, growth) if features.enabled("CelResultSizeEstimates") else None
    )


def _estimate_replace(args: list[Argument]) -> Call:
    size, old, new = (one.size for one in args[:3])
    most = kept = 0
    if old.least == 0:
        most, kept = min(size.most + 1, MAX), size.most
    elif new.most <= old.least:
        kept = size.most
    else:
        most = ceil(size.most / old.least)
    least = kept_least = 0
    if old.most == 0:
        least, kept_least = min(size.least + 1, MAX), size.least
    elif old.most <= new.least:
        kept_least = size.least
    else:
        least = ceil(size.least / old.most)
    return Call(size.times(2 * PER_CHARACTER), Range(least, most) * new + Range(kept_least, kept))


def _estimate_split(args: list[Argument]) -> Call:
    size = args[0].size
    limit = args[2].literal if len(args) > 2 else None
    return Call(size.times(2 * PER_CHARACTER), Range(0, limit % (MAX + 1) if type(limit) is int else size.most))


def _estimate_join(args: list[Argument]) -> Call:
    items = args[0].size
    size = items * (args[0].member_size or Range(0, MAX))
    if len(args) > 1:
        size = size + args[1].size * Range(max(items.least - 1, 0), max(items.most - 1, 0))
    return Call(size.times(PER_CHARACTER), size)


def _estimate_regex_find(args: list[Argument]) -> Call:
    text, pattern = args[0].size, args[1].size
    return Call((text + ONE).times(PER_CHARACTER) * pattern.times(REGEX_FACTOR), Range(0, text.most))


def _cidr_contains_estimator(is_network: bool) -> Estimate:
    def estimate(args: list[Argument]) -> Call:
        cost = (_ADDRESS_BYTES + _ADDRESS_BYTES).times(PER_CHARACTER)
        if is_network:
            cost = cost + _ADDRESS_BYTES.times(PER_CHARACTER) + ONE
        if args[1].type.kind == declared.STRING:
            cost = cost + args[1].size.times(PER_CHARACTER)
        return Call(cost)

    return estimate


def _estimate_format_validate(args: list[Argument]) -> Call:
    return Call(args[1].size.times(PER_CHARACTER).times(MAX_FORMAT_REGEX * REGEX_FACTOR))


def _set_operation_estimator(factor: int) -> Estimate:
    return lambda args: Call(ONE + args[0].size * args[1].size * exactly(factor))


def _estimate_equality(args: list[Argument]) -> Call:
    one, other = args
    if one.type.kind == other.type.kind == declared.OPAQUE and one.type.name == other.type.name:
        if one.type.name in _FIXED_SIZE_OPAQUE_TYPES:
            return Call(ONE)
        if one.type.name == "kubernetes.Format":
            return Call(Range(1, MAX_FORMAT_NAME).times(PER_CHARACTER))
        if one.type.name == "kubernetes.URL":
            return Call(Range(1, (other.known_size or ONE).most).times(PER_CHARACTER))
    return _estimate_comparison(args)


def _estimate_comparison(args: list[Argument]) -> Call:
    most = min(args[0].size.most, args[1].size.most)
    return Call(Range(1 if most else 0, most).times(PER_CHARACTER))


def _estimate_concatenation(args: list[Argument]) -> Call:
    size = args[0].size + args[1].size
    return Call(size.times(PER_CHARACTER), size)


def _estimate_list_concatenation(args: list[Argument]) -> Call:
    return Call(ONE, args[0].size + args[1].size)


def _estimate_string_to_bytes(args: list[Argument]) -> Call:
    size = args[0].size
    return Call(size.times(PER_CHARACTER), Range(size.least, min(size.most * 4, MAX)))


def _estimate_bytes_to_string(args: list[Argument]) -> Call:
    size = args[0].size
    return Call(size.times(PER_CHARACTER), Range(size.least // 4, size.most))


def _estimate_quote(args: list[Argument]) -> Call:
    size = args[0].size
    return Call(size.times(PER_CHARACTER), Range(size.least + 2, min(size.most * 2 + 2, MAX)))


def _estimate_contains(args: list[Argument]) -> Call:
    return Call(args[0].size.times(PER_CHARACTER) * args[1].size.times(PER_CHARACTER))


def _estimate_address_parse(args: list[Argument]) -> Call:
    return Call(args[0].size.times(PER_CHARACTER) if args[0].type.kind == declared.STRING else ONE)


def _int_literal_or_default(arg: Argument, otherwise: int) -> int:
    return max(arg.literal, 0) if type(arg.literal) is int else otherwise


def _estimate_new_list(size: Range, factor: float = 1) -> Call:
    """Estimate the cost of a CEL function that returns a new list, including the cost of each element."""
    return Call(size.times(factor) + ONE + exactly(LIST), size)


def _estimate_slice(args: list[Argument]) -> Call:
    start, end = _int_literal_or_default(args[1], 0), _int_literal_or_default(args[2], args[0].size.most)
    return _estimate_new_list(exactly((end - start) % (MAX + 1)))  # unsigned, as in cel-go


def _estimate_flatten(args: list[Argument]) -> Call:
    return _estimate_new_list(args[0].size, _int_literal_or_default(args[1], MAX) if len(args) > 1 else 1)


def _all_pairs_comparison_estimator(index: int) -> Estimate:
    """Return the cost estimator for CEL functions that may compare all pairs of list elements, such as `sort`."""

    def estimate(args: list[Argument]) -> Call:
        size, element = args[index].size, args[index].type.element
        may_be_text = element is None or element.kind in (declared.STRING, declared.BYTES, declared.DYN)
        return _estimate_new_list(size * size, 2 + (PER_CHARACTER if may_be_text else 0))

    return estimate


OF_FUNCTIONS: Mapping[str, Estimate] = {
    "check": _fixed_cost_estimator(AUTHORIZATION_CHECK_COST),
    "fieldSelector": _estimate_selector_parse,
    "labelSelector": _estimate_selector_parse,
    "includes": _estimate_includes,
    "getEscapedPath": _url_part_estimator(len("%20")),
    **dict.fromkeys(("getScheme", "getHostname", "getHost", "getPort", "getQuery"), _url_part_estimator(1)),
    "replace": _estimate_replace,
    "split": _estimate_split,
    "join": _estimate_join,
    "find": _estimate_regex_find,
    "findAll": _estimate_regex_find,
    "ip": _estimate_address_parse,
    "ip.isCanonical": _string_traversal_estimator(0, 2 * PER_CHARACTER),
    "containsIP": _cidr_contains_estimator(False),
    "containsCIDR": _cidr_contains_estimator(True),
    "validate": _estimate_format_validate,
    "sets.contains": _set_operation_estimator(1),
    "sets.intersects": _set_operation_estimator(1),
    "sets.equivalent": _set_operation_estimator(2),
    "_==_": _estimate_equality,
    "slice": _estimate_slice,
    "flatten": _estimate_flatten,
    "reverse": lambda args: _estimate_new_list(args[0].size),
    "lists.range": lambda args: _estimate_new_list(exactly(_int_literal_or_default(args[0], MAX))),
    "distinct": lambda args: _estimate_new_list(args[0].size * args[0].size, 2),
    "sort": _all_pairs_comparison_estimator(0),
    "@sortByAssociatedKeys": _all_pairs_comparison_estimator(1),
    **dict.fromkeys(("isSorted", "sum", "max", "min", "indexOf", "lastIndexOf"), _estimate_list_traversal),
    **dict.fromkeys(
        ("url", "jsonpatch.escapeKey", "lowerAscii", "upperAscii", "substring", "trim"),
        _string_traversal_estimator(0, keeps_size=True),
    ),
    **dict.fromkeys(
        ("cidr", "isIP", "isCIDR", "quantity", "isQuantity", "semver", "isSemver"), _string_traversal_estimator(0)
    ),
}
OF_OVERLOADS: Mapping[str, Estimate] = {
    "string_format": _string_traversal_estimator(0),
    "string_to_bytes": _estimate_string_to_bytes,
    "bytes_to_string": _estimate_bytes_to_string,
    "strings_quote": _estimate_quote,
    "starts_with_string": _string_traversal_estimator(1),
    "ends_with_string": _string_traversal_estimator(1),
    "in_list": lambda args: Call(args[1].size),
    "matches": _estimate_matches_function,
    "matches_string": lambda args: Call(_estimate_regex_find(args).cost),
    "contains_string": _estimate_contains,
    "add_string": _estimate_concatenation,
    "add_bytes": _estimate_concatenation,
    "add_list": _estimate_list_concatenation,
    "not_equals": _estimate_comparison,
    **dict.fromkeys(
        (
            f"{order}_{of}"
            for order in ("less", "less_equals", "greater", "greater_equals")
            for of in ("string", "bytes")
        ),
        _estimate_comparison,
    ),
}


def estimate_call(function: str, overload: str, args: list[Argument]) -> Call:
    """Return the estimated cost and result size of a call to one overload of a CEL function."""
    estimate = OF_FUNCTIONS.get(function) or OF_OVERLOADS.get(overload)
    return Call(ONE) if estimate is None else estimate(args)
