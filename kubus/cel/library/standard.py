"""Declarations of standard functions with extra overloads in Kubernetes: `1 < 1.5`, and `string` of an IP or CIDR.

cel-expr-python does not allow adding overloads to its own functions. `checker` therefore excludes these functions from
the standard library, and this module declares all of their overloads. `operators` and `conversions` implement them.
"""

from typing import Any

from kubus.cel.library.declarations import (  # fmt: skip
    BOOL,
    BYTES,
    CIDR,
    DOUBLE,
    DURATION,
    INT,
    IP,
    STRING,
    TIMESTAMP,
    UINT,
    declare,
    function,
)

_COMPARISONS = {"_<_": "less", "_<=_": "less_equals", "_>_": "greater", "_>=_": "greater_equals"}
_NUMERIC_TYPES = {"int64": INT, "double": DOUBLE, "uint64": UINT}
_ORDERED_TYPES = {"bool": BOOL, "string": STRING, "bytes": BYTES, "timestamp": TIMESTAMP, "duration": DURATION}

REDECLARED = (*_COMPARISONS, "string")


def functions() -> list[Any]:
    return [
        *(_declare_comparison(name, overload) for name, overload in _COMPARISONS.items()),
        _declare_string_conversion(),
    ]


def _declare_comparison(name: str, overload: str) -> Any:
    numbers = [
        function(f"{overload}_{one}" if one == other else f"{overload}_{one}_{other}", BOOL, [left, right], None)
        for one, left in _NUMERIC_TYPES.items()
        for other, right in _NUMERIC_TYPES.items()
    ]
    return declare(
        name, *numbers, *(function(f"{overload}_{of}", BOOL, [kind] * 2, None) for of, kind in _ORDERED_TYPES.items())
    )


def _declare_string_conversion() -> Any:
    kinds = _NUMERIC_TYPES | _ORDERED_TYPES | {"ip": IP, "cidr": CIDR}
    return declare("string", *(function(f"{of}_to_string", STRING, [kind], None) for of, kind in kinds.items()))
