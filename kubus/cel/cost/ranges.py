"""Integer ranges for estimated sizes and costs. The arithmetic saturates at 64 bits."""

import math
from dataclasses import dataclass

MAX = 2**64 - 1


def _saturate(value: int) -> int:
    return min(value, MAX)


@dataclass(frozen=True, slots=True)
class Range:
    """An inclusive range from `least` to `most`."""

    least: int
    most: int

    def __add__(self, other: Range) -> Range:
        return Range(_saturate(self.least + other.least), _saturate(self.most + other.most))

    def __mul__(self, other: Range) -> Range:
        return Range(_saturate(self.least * other.least), _saturate(self.most * other.most))

    def __or__(self, other: Range) -> Range:
        """Return the smallest range that contains both ranges."""
        return Range(min(self.least, other.least), max(self.most, other.most))

    def times(self, factor: float) -> Range:
        """Multiply both bounds by `factor`, rounding up."""
        return Range(_saturating_multiply(self.least, factor), _saturating_multiply(self.most, factor))


def _saturating_multiply(value: int, factor: float) -> int:
    product = math.ceil(float(value) * factor)
    return MAX if product >= 2.0**64 else product


def exactly(value: int) -> Range:
    return Range(value, value)


NOTHING, ONE, UNKNOWN = exactly(0), exactly(1), Range(0, MAX)
