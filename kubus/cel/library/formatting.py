"""CEL string formatting, such as `'%s has %d'.format(['a', 1])`, as in version 2 of cel-go's strings library.

Doubles use the en-US locale: `%f` formats 12345.678 as 12,345.678000, and `%e` as 1.234568×10⁰⁴. Values inside a list
or map are formatted as CEL literals, so strings are quoted.
"""

import math
import re
from collections.abc import Callable
from typing import Any

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp

from kubus.api import features
from kubus.cel.errors import EvaluationError
from kubus.cel.evaluation.conversions import to_string
from kubus.cel.values import MISSING, Uint, type_of

MAX_PRECISION = 1000  # decimal places; keeps the output proportional to the charged cost
_DEFAULT_PRECISION = 6
_CLAUSE_PATTERN = re.compile(r"%(?:(%)|(\.?)([0-9]*)(.?))", re.DOTALL)
_SUPERSCRIPT_DIGITS = str.maketrans("0123456789-", "⁰¹²³⁴⁵⁶⁷⁸⁹⁻")
CHARACTER_ESCAPES = {"\a": "\\a", "\b": "\\b", "\f": "\\f", "\n": "\\n", "\r": "\\r", "\t": "\\t", "\v": "\\v"}
CHARACTER_ESCAPES |= {"\\": "\\\\", '"': '\\"'}
_SIMPLE_TYPES = frozenset({int, Uint, float, bool, str, bytes, Timestamp, Duration})


def format_string(text: str, values: list[Any]) -> str:
    """Apply a format string to `values`. Raises EvaluationError with cel-go's message if that fails."""
    made: list[str] = []
    used = end = 0
    for found in _CLAUSE_PATTERN.finditer(text):
        made.append(text[end : found.start()])
        end = found.end()
        if found[1]:
            made.append("%")
            continue
        if used >= len(values):
            raise EvaluationError(f"index {used} out of range")
        made.append(_format_clause(found, values[used]))
        used += 1
    return "".join(made) + text[end:]


def clause_verbs(text: str) -> list[str]:
    """Return the letter of each clause that takes an argument, such as "s" for `%s`."""
    return [found[4] for found in _CLAUSE_PATTERN.finditer(text) if not found[1]]


def check_format(text: str, samples: list[Any]) -> None:
    """Check a CEL format string against sample values of its argument types. Raises EvaluationError.

    The sample for an argument of unknown type is MISSING.
    """
    clauses = [found for found in _CLAUSE_PATTERN.finditer(text) if not found[1]]
    if len(clauses) > len(samples):
        raise EvaluationError(f"index {len(samples)} out of range")
    if len(clauses) < len(samples):
        detail = f"expected {len(clauses)}, got {len(samples)}"
        raise EvaluationError(f"too many arguments supplied to string.format ({detail})")
    for found, sample in zip(clauses, samples, strict=True):
        _format_clause(found, sample if sample is not MISSING else 1.0 if found[4] in "fe" else 1)


def _format_clause(found: re.Match[str], value: Any) -> str:
    point, digits, letter = found[2], found[3], found[4]
    if not point and digits:
        letter, digits = digits[0], ""
    if not letter:
        raise EvaluationError(
            "unexpected end of string" if not point else _PARSE_ERROR_PREFIX + _UNTERMINATED_PRECISION_MESSAGE
        )
    if point and not digits:
        detail = 'error while converting precision to integer: strconv.Atoi: parsing "": invalid syntax'
        raise EvaluationError(f"{_PARSE_ERROR_PREFIX}error while parsing precision: {detail}")
    write = _FORMATTERS_BY_VERB.get(letter)
    if write is None:
        raise EvaluationError(f'{_PARSE_ERROR_PREFIX}unrecognized formatting clause "{letter}"')
    precision = int(digits) if digits else _DEFAULT_PRECISION
    if precision > MAX_PRECISION:
        raise EvaluationError(f"{_PARSE_ERROR_PREFIX}precision {precision} exceeds maximum allowed ({MAX_PRECISION})")
    return write(value, precision)


_PARSE_ERROR_PREFIX = "could not parse formatting clause: "
_UNTERMINATED_PRECISION_MESSAGE = "error while parsing precision: could not find end of precision specifier"


def _type_error(rule: str, value: Any) -> EvaluationError:
    return EvaluationError(f"error during formatting: {rule}, was given {type_of(value).name}")


def _format_as_string(value: Any, precision: int = 0) -> str:
    if value is None:
        return "null"
    if isinstance(value, list):
        return "[" + ", ".join(map(_format_literal, value)) + "]"
    if type(value) is dict:
        entries = sorted((_format_literal(key), _format_literal(part)) for key, part in value.items())
        return "{" + ", ".join(f"{key}:{part}" for key, part in entries) + "}"
    if type(value) in _SIMPLE_TYPES or type_of(value).name == "type":
        return to_string(value)
    kinds = "strings, bools, bytes, ints, doubles, maps, lists, types, durations, and timestamps"
    raise _type_error(f"string clause can only be used on {kinds}", value)


def _format_literal(value: Any) -> str:
    """Format a value as a CEL literal."""
    kind = type(value)
    if kind is str:
        return _quote_string(value)
    if kind is bytes:
        return "b" + _quote_string(to_string(value))
    if kind is float:
        return f"{value:.6f}" if math.isfinite(value) else f'"{to_string(value)}"'
    if kind is Timestamp or kind is Duration:
        return f'{"timestamp" if kind is Timestamp else "duration"}("{to_string(value)}")'
    return _format_as_string(value)


def _quote_string(text: str) -> str:
    return (
        '"' + "".join(CHARACTER_ESCAPES.get(c) or (c if c.isprintable() else _escape_code_point(c)) for c in text) + '"'
    )


def _escape_code_point(character: str) -> str:
    number = ord(character)
    if number < 0x80:
        return f"\\x{number:02x}"
    return f"\\u{number:04x}" if number < 0x10000 else f"\\U{number:08x}"


def _format_decimal(value: Any, precision: int) -> str:
    if type(value) not in (int, Uint):
        raise _type_error("decimal clause can only be used on integers", value)
    return str(int(value))


def _require_double(value: Any, name: str) -> float:
    if value in ("NaN", "Infinity", "-Infinity"):
        return float(value)
    if type(value) is not float:
        raise _type_error(f"{name} clause can only be used on doubles", value)
    return value


def _format_fixed_point(value: Any, precision: int) -> str:
    number = _require_double(value, "fixed-point")
    return f"{number:,.{precision}f}" if math.isfinite(number) else _format_non_finite(number)


def _format_scientific(value: Any, precision: int) -> str:
    number = _require_double(value, "scientific")
    if not math.isfinite(number):
        return _format_non_finite(number)
    digits, _, exponent = f"{number:.{precision}e}".partition("e")
    multiplication = "\u00d7" if features.enabled("CelCompactExponents") else "\u202f\u00d7\u202f"
    return f"{digits}{multiplication}10{exponent.removeprefix('+').translate(_SUPERSCRIPT_DIGITS)}"


def _format_non_finite(number: float) -> str:
    return "NaN" if math.isnan(number) else ("∞" if number > 0 else "-∞")


def _format_binary(value: Any, precision: int) -> str:
    if type(value) not in (int, Uint, bool):
        raise _type_error("only integers and bools can be formatted as binary", value)
    return f"{int(value):b}"


def _format_octal(value: Any, precision: int) -> str:
    if type(value) not in (int, Uint):
        raise _type_error("octal clause can only be used on integers", value)
    return f"{int(value):o}"


def _format_hexadecimal(value: Any, precision: int) -> str:
    if type(value) is str:
        return value.encode().hex()
    if type(value) is bytes:
        return value.hex()
    if type(value) not in (int, Uint):
        raise _type_error("only integers, byte buffers, and strings can be formatted as hex", value)
    return f"{int(value):x}"


_FORMATTERS_BY_VERB: dict[str, Callable[[Any, int], str]] = {
    "s": _format_as_string,
    "d": _format_decimal,
    "f": _format_fixed_point,
    "e": _format_scientific,
    "b": _format_binary,
    "o": _format_octal,
    "x": _format_hexadecimal,
    "X": lambda value, precision: _format_hexadecimal(value, precision).upper(),
}
