"""What the parts of the benchmarks page have in common: the form of their results, and their size."""

import os
import statistics
from collections.abc import Iterator

SMOKE_VARIABLE = "KUBUS_BENCH_SMOKE"

# Names with measured values. A part yields a name once in each round, and the page shows the median.
Figures = Iterator[tuple[str, float]]


def sized[Size](full: Size, *, smoke: Size) -> Size:
    """Choose a count or a duration. A smoke run only checks that a benchmark works."""
    return smoke if os.environ.get(SMOKE_VARIABLE) else full


ROUNDS = sized(3, smoke=1)  # the fewest whose median ignores an outlier
SHORT_ROUNDS = sized(5, smoke=1)  # for measurements of a few seconds, which vary more


def medians(figures: Figures) -> dict[str, float]:
    samples: dict[str, list[float]] = {}
    for name, value in figures:
        samples.setdefault(name, []).append(value)
    return {name: statistics.median(values) for name, values in samples.items()}


def rounded(value: float, digits: int = 3) -> str:
    """Format a value with this many significant digits, and without an exponent."""
    return f"{float(f'{value:.{digits}g}'):,f}".rstrip("0").rstrip(".")


def print_medians(figures: Figures) -> None:
    for name, value in medians(figures).items():
        print(f"{name}: {rounded(value)}", flush=True)
