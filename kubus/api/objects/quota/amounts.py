"""Exact arithmetic on resource lists that preserves the quantity format, as Kubernetes does.

A sum keeps the format of its first operand: `1Gi` + `512Mi` is `1536Mi`, and `500m` + `1` is `1500m`.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from decimal import ROUND_CEILING, Decimal

from kubus.api.quantity import format_quantity, parse_quantity

_BINARY_SUFFIXES = ("", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei")


@dataclass(frozen=True, slots=True)
class Amount:
    value: Decimal
    binary: bool = False  # whether it uses a binary suffix such as Ki or Mi

    def __add__(self, other: Amount) -> Amount:
        return Amount(self.value + other.value, self.binary if self.value else other.binary)

    def __sub__(self, other: Amount) -> Amount:
        return Amount(self.value - other.value, self.binary if self.value else other.binary)

    def __gt__(self, other: Amount) -> bool:
        return self.value > other.value

    def rounded_up(self) -> Amount:
        """Return the amount rounded up to an integer, as for byte counts."""
        return Amount(self.value.to_integral_value(rounding=ROUND_CEILING), self.binary)

    def __str__(self) -> str:
        whole = self.value == self.value.to_integral_value()
        if not self.binary or not whole or abs(self.value) < 1024:
            return format_quantity(self.value)
        number, power = int(self.value), 0
        while number % 1024 == 0 and power < len(_BINARY_SUFFIXES) - 1:
            number //= 1024
            power += 1
        return f"{number}{_BINARY_SUFFIXES[power]}"


Amounts = dict[str, Amount]

ZERO = Amount(Decimal(0))
ONE = Amount(Decimal(1))


def amount(text: str | int | float) -> Amount:
    """Parse a quantity. Raises ValueError if it is invalid."""
    return Amount(parse_quantity(text), isinstance(text, str) and text.endswith("i"))


def amounts(listed: Mapping[str, str | int | float] | None) -> Amounts:
    """Parse the quantities of a ResourceList."""
    return {name: amount(text) for name, text in (listed or {}).items()}


def to_resource_list(listed: Mapping[str, Amount]) -> dict[str, str]:
    """Return amounts as a ResourceList."""
    return {name: str(one) for name, one in listed.items()}


def add_amounts(one: Mapping[str, Amount], other: Mapping[str, Amount]) -> Amounts:
    """Add two resource lists. A resource that is in only one list keeps its amount."""
    total = dict(one)
    for name, more in other.items():
        total[name] = total[name] + more if name in total else more
    return total


def masked(listed: Mapping[str, Amount], names: Iterable[str]) -> Amounts:
    """Return a resource list reduced to the resources in `names`."""
    return {name: listed[name] for name in names if name in listed}


def format_amounts(listed: Mapping[str, Amount]) -> str:
    """Format amounts for a message, for example `cpu=2,pods=1`."""
    return ",".join(f"{name}={listed[name]}" for name in sorted(listed))
