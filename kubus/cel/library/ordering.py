"""The CEL methods `isLessThan`, `isGreaterThan` and `compareTo`, which quantities and semantic versions share."""

from typing import Any

from kubus.cel.errors import NoSuchOverloadError
from kubus.cel.library import quantities, semantic_versions
from kubus.cel.library.declarations import BOOL, INT, QUANTITY, SEMVER, declare, method

_COMPARATORS_BY_TYPE = {"Quantity": quantities.compare, "Semver": semantic_versions.compare}


def _compare(one: Any, other: Any) -> int:
    kind = type(one).DESCRIPTOR.name
    if kind not in _COMPARATORS_BY_TYPE or type(other) is not type(one):
        raise NoSuchOverloadError("no such overload")
    return _COMPARATORS_BY_TYPE[kind](one, other)


def functions() -> list[Any]:
    of_quantities, of_versions = [QUANTITY, QUANTITY], [SEMVER, SEMVER]
    return [
        declare(
            "isLessThan",
            method("quantity_is_less_than", BOOL, of_quantities, lambda a, b: _compare(a, b) < 0),
            method("semver_is_less_than", BOOL, of_versions, lambda a, b: _compare(a, b) < 0),
        ),
        declare(
            "isGreaterThan",
            method("quantity_is_greater_than", BOOL, of_quantities, lambda a, b: _compare(a, b) > 0),
            method("semver_is_greater_than", BOOL, of_versions, lambda a, b: _compare(a, b) > 0),
        ),
        declare(
            "compareTo",
            method("quantity_compare_to", INT, of_quantities, _compare),
            method("semver_compare_to", INT, of_versions, _compare),
        ),
    ]
