"""Detect invalid literals such as `duration('1d')` or `self.s.matches('(')` when a rule is created.

This corresponds to cel-go's literal validators, which Kubernetes enables.
"""

from typing import Any

from kubus.api.patterns import BadPattern, compile_pattern
from kubus.cel import tree
from kubus.cel.errors import EvaluationError
from kubus.cel.library import times


def _is_valid_regex(text: str) -> bool:
    try:
        compile_pattern(text)
    except BadPattern:
        return False
    return True


_VALIDATORS = {
    "duration": lambda text: times.parsed_duration(text) is not None,
    "timestamp": lambda text: times.parsed_timestamp(text) is not None,
    "matches": _is_valid_regex,
}


def find_invalid_literal(serialized: bytes) -> str:
    """Return the error for the first invalid duration, timestamp or regex literal, or "" if there is none."""
    for node in tree.nodes(tree.parse(serialized).root):
        if node.DESCRIPTOR.name != "Call" or node.function not in _VALIDATORS or not node.args:
            continue
        text = _string_literal_value(node.args[-1])
        if text is not None and not _is_valid_literal(node.function, text):
            return f"invalid {node.function} argument"
    return ""


def _string_literal_value(node: Any) -> str | None:
    constant = node.const_expr
    return constant.string_value if constant.WhichOneof("kind") == "string_value" else None


def _is_valid_literal(function: str, text: str) -> bool:
    try:
        return _VALIDATORS[function](text)
    except EvaluationError:
        return False


# Former names, kept for compatibility.
unreadable = find_invalid_literal
