"""Decides which unquoted YAML values are booleans, numbers or null, by the rules of Kubernetes.

Unlike PyYAML, Kubernetes has no sexagesimal numbers (`12:30`), keeps timestamps as written, reads `y` and `n` as
booleans, and reads `1e3` and `09` as numbers.
"""

import math
import re

_TRUE = ("y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON")
_FALSE = ("n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF")
_INTEGER = re.compile(r"[-+]?(?:0[bB][01]+|0[oO]?[0-7]+|0[xX][0-9a-fA-F]+|0|[1-9][0-9]{0,19})")
_DECIMAL = re.compile(r"[-+]?(?:\.[0-9]++|[0-9]++(?:\.[0-9]*+)?)(?:[eE][-+]?[0-9]++)?")
_NOT_FINITE = re.compile(r"[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN)")
_INTEGER_RANGE = range(-(2**63), 2**64)  # larger numbers become floats
_NUMBER_START = frozenset("-+.0123456789")

BOOLEANS = dict.fromkeys(_TRUE, True) | dict.fromkeys(_FALSE, False)
NULLS = frozenset(("", "~", "null", "Null", "NULL"))

Scalar = str | int | float | bool | None


def parse_scalar(text: str) -> Scalar:
    """Return the value of an unquoted scalar."""
    if text in NULLS:
        return None
    if text[0] in _NUMBER_START and (number := parse_number(text)) is not None:
        return number
    return BOOLEANS.get(text, text)


def parse_number(text: str) -> int | float | None:
    """Return the number that a plain scalar stands for, or None if it is a string."""
    if _NOT_FINITE.fullmatch(text):
        return float(text.replace(".", ""))
    digits = text if text.startswith(".") else text.replace("_", "")
    if _INTEGER.fullmatch(digits):
        is_octal = digits.lstrip("+-").isdigit() and digits.lstrip("+-").startswith("0")
        if (integer := int(digits, 8 if is_octal else 0)) in _INTEGER_RANGE:
            return integer
    if not _DECIMAL.fullmatch(digits) or math.isinf(number := float(digits)):
        return None
    return int(number) if number.is_integer() and abs(number) <= 2**53 else number  # JSON has no 1.0


def needs_quotes(text: str) -> bool:
    """Return whether a string would be read as a boolean or a number if it had no quotes."""
    return isinstance(parse_scalar(text), int | float)
