"""Parse and format Kubernetes quantities such as `100m`, `1.5Gi` and `2e3` with exact arithmetic.

Values are rounded up to nine decimal places.
"""

import functools
import re
from decimal import ROUND_CEILING, ROUND_UP, Context, Decimal, localcontext

PATTERN = "^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$"  # quoted in the upstream error message
LARGEST = Decimal(2**63 - 1)  # parsed values are capped at this, as in Kubernetes
LONGEST = 64  # maximum length in characters; longer input is rejected
MAX_EXPONENT = 40  # limit for the exponent form, well beyond the int64 range
NANO = Decimal("1e-9")
EXACT = Context(prec=120)  # exact for every value within the limits above

_QUANTITY_REGEX = re.compile(r"([+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+))([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,4})?")
_BINARY_SUFFIXES = {
    suffix: Decimal(1024) ** power for power, suffix in enumerate(("Ki", "Mi", "Gi", "Ti", "Pi", "Ei"), 1)
}
_DECIMAL_SUFFIXES = {"n": Decimal("1e-9"), "u": Decimal("1e-6"), "m": Decimal("1e-3"), "": Decimal(1)} | {
    suffix: Decimal(1000) ** power for power, suffix in enumerate(("k", "M", "G", "T", "P", "E"), 1)
}
_MULTIPLIERS = _BINARY_SUFFIXES | _DECIMAL_SUFFIXES


class BadQuantity(ValueError):
    """The text is not a valid quantity."""


def parse_uncapped(text: str) -> tuple[Decimal, str]:
    """Return a quantity's uncapped value and its suffix. Raises BadQuantity if the text is invalid."""
    number, suffix = _parse_number_and_suffix(text)
    if suffix[:1] in ("e", "E") and suffix not in _MULTIPLIERS and abs(int(suffix[1:])) > MAX_EXPONENT:
        raise BadQuantity("unable to parse quantity's suffix")
    with localcontext(EXACT):
        return (number * _suffix_multiplier(suffix)).quantize(NANO, rounding=ROUND_UP), suffix


@functools.lru_cache(maxsize=4096)
def parse_quantity(value: str | int | float) -> Decimal:
    """Return a quantity's exact value, capped at LARGEST. Raises ValueError if the text is invalid."""
    text = str(value) if not isinstance(value, float) else repr(value)
    try:
        number, suffix = _parse_number_and_suffix(text)
    except BadQuantity as error:
        problem = f"{text[:LONGEST]!r} is not a quantity: expected a number and a suffix such as m, k, Mi or Gi"
        raise BadQuantity(problem) from error
    with localcontext(EXACT):
        return max(-LARGEST, min(LARGEST, number * _suffix_multiplier(suffix))).quantize(NANO, rounding=ROUND_UP)


def _parse_number_and_suffix(text: str) -> tuple[Decimal, str]:
    found = _QUANTITY_REGEX.fullmatch(text) if len(text) <= LONGEST else None
    if found is None:
        if len(text) <= LONGEST and re.fullmatch(r"[+-]?\d+\.?\d*[eEinumkKMGTP]+[-+]?\d*", text):
            raise BadQuantity("unable to parse quantity's suffix")
        raise BadQuantity(f"quantities must match the regular expression '{PATTERN}'")
    return Decimal(found[1]), found[2] or ""


def _suffix_multiplier(suffix: str) -> Decimal:
    return _MULTIPLIERS[suffix] if suffix in _MULTIPLIERS else Decimal(10) ** int(suffix[1:])


@functools.lru_cache(maxsize=4096)
def cpu_millis(value: str | int | float) -> int:
    """Return a CPU quantity in millicores, rounded up."""
    return int((parse_quantity(value) * 1000).to_integral_value(rounding=ROUND_CEILING))


@functools.lru_cache(maxsize=4096)
def to_integer(value: str | int | float) -> int:
    """Return a quantity as an integer (such as bytes or Pods), rounded up."""
    return int(parse_quantity(value).to_integral_value(rounding=ROUND_CEILING))


bytes_of = to_integer


def format_quantity(amount: Decimal | int, *, binary: bool = False) -> str:
    """Return the canonical form of a quantity, which uses the largest suffix that leaves an integer."""
    amount = Decimal(amount)
    if amount == 0:
        return "0"
    if binary and abs(amount) >= 1024:
        for suffix, factor in reversed(_BINARY_SUFFIXES.items()):
            if amount % factor == 0:
                return f"{int(amount / factor)}{suffix}"
    for suffix in ("E", "P", "T", "G", "M", "k", "", "m", "u", "n"):
        scaled = amount / _DECIMAL_SUFFIXES[suffix]
        if scaled == scaled.to_integral_value():
            return f"{int(scaled)}{suffix}"
    return f"{int((amount / NANO).to_integral_value(rounding=ROUND_UP))}n"
