"""The CEL `quantity('1Gi')` library: exact comparison and arithmetic for resource quantities."""

from decimal import Decimal
from typing import Any

from kubus.api import features
from kubus.api.quantity import EXACT, parse_quantity, parse_uncapped
from kubus.cel import opaque
from kubus.cel.library.declarations import BOOL, DOUBLE, INT, QUANTITY, STRING, declare, function, method, succeeds

_LARGEST_INT = 2**63 - 1
_PLACES_OF_LONG_QUANTITY = 9
_MAX_DECIMAL_DIGITS = 18
_MAX_BINARY_DIGITS = {"Ki": 11, "Mi": 8, "Gi": 5, "Ti": 2}  # with `Pi` and `Ei`, every quantity is long


def _to_quantity(amount: Decimal) -> Any:
    return opaque.make("Quantity", format(amount, "f"))


def _to_decimal(value: Any) -> Decimal:
    return Decimal(opaque.text_of(value))


def parse(text: str) -> Any:
    """Parse a quantity. It keeps its decimal places, because Kubernetes does not count `1000m` as an integer."""
    rounded, suffix = parse_uncapped(text)
    if suffix.endswith("i"):
        rounded = parse_quantity(text)  # only binary quantities are capped
    unit = parse_uncapped("1" + suffix)[0].normalize(EXACT)
    written = EXACT.multiply(Decimal(text.removesuffix(suffix)), unit)
    if _is_long(text.removesuffix(suffix), suffix):
        return opaque.make("Quantity", format(rounded, f".{_PLACES_OF_LONG_QUANTITY}f"))
    return _to_quantity(written if written == rounded else rounded)


def _is_long(number: str, suffix: str) -> bool:
    """Return whether Kubernetes keeps a quantity as a decimal with nine places, so that `100Ti` is not an integer."""
    whole, _, fraction = number.lstrip("+-").partition(".")
    digits = len(whole.lstrip("0") or "0") + len(fraction)
    if suffix.endswith("i"):
        return bool(fraction) or digits > _MAX_BINARY_DIGITS.get(suffix, 0)
    return digits > _MAX_DECIMAL_DIGITS + features.enabled("CelLongIntegerQuantities")


def _as_approximate_float(value: Any) -> float:
    """Multiply the digits by a power of ten as floats, as Kubernetes does. `700m` is therefore not exactly 0.7."""
    whole, _, fraction = opaque.text_of(value).partition(".")
    return float(whole + fraction) * float(f"1e-{len(fraction)}")


def _is_integer(value: Any) -> bool:
    amount = _to_decimal(value)
    return "." not in opaque.text_of(value) and abs(amount) <= _LARGEST_INT


def _as_integer(value: Any) -> int:
    if not _is_integer(value):
        raise ValueError("cannot convert value to integer")
    return int(_to_decimal(value))


def _sign(value: Any) -> int:
    amount = _to_decimal(value)
    return (amount > 0) - (amount < 0)


def compare(one: Any, other: Any) -> int:
    a, b = _to_decimal(one), _to_decimal(other)
    return (a > b) - (a < b)


def functions() -> list[Any]:
    pair = [QUANTITY, QUANTITY]
    return [
        declare("quantity", function("string_to_quantity", QUANTITY, [STRING], parse)),
        declare("isQuantity", function("is_quantity_string", BOOL, [STRING], succeeds(parse_quantity))),
        declare("isInteger", method("quantity_is_integer", BOOL, [QUANTITY], _is_integer)),
        declare("asInteger", method("quantity_as_integer", INT, [QUANTITY], _as_integer)),
        declare("asApproximateFloat", method("quantity_as_float", DOUBLE, [QUANTITY], _as_approximate_float)),
        declare(
            "sign",
            function("quantity_get_sign", INT, [QUANTITY], _sign),
            method("quantity_sign", INT, [QUANTITY], _sign),  # only for stored expressions
        ),
        declare(
            "add",
            method("quantity_add", QUANTITY, pair, lambda a, b: _to_quantity(_to_decimal(a) + _to_decimal(b))),
            method("quantity_add_int", QUANTITY, [QUANTITY, INT], lambda a, b: _to_quantity(_to_decimal(a) + b)),
        ),
        declare(
            "sub",
            method("quantity_sub", QUANTITY, pair, lambda a, b: _to_quantity(_to_decimal(a) - _to_decimal(b))),
            method("quantity_sub_int", QUANTITY, [QUANTITY, INT], lambda a, b: _to_quantity(_to_decimal(a) - b)),
        ),
    ]
