"""Decides which measurements grow with the work done.

Unfinished clean-up only adds to a sample, so both rules use minima.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

Sample = Mapping[tuple[str, str], int]  # by measure and owner; a missing value is 0

PERIODS = 3
MIN_SAMPLES = 2 * PERIODS
COUNTS = ("collection entries", "descriptors", "mounts", "cgroups", "series", "files")
TOLERANCE_PER_ROUND = {
    "resident bytes": 512 << 10,  # allocators keep freed memory, so blocks and entries find the smaller leaks
    "heap blocks": 300,  # the interpreter's own caches grow as code gets hot
    "file bytes": 32 << 10,  # containerd's databases reuse freed pages late
}
MEASURES = (*COUNTS, *TOLERANCE_PER_ROUND)


@dataclass(frozen=True)
class Leak:
    measure: str
    owner: str
    values: Sequence[int]

    def __str__(self) -> str:
        return f"{self.measure} of {self.owner}: {' '.join(map(str, self.values))}"


def find_leaks(samples: Sequence[Sample]) -> list[Leak]:
    """Judge one sample for each round. Raises ValueError if the samples could not show a leak of every measure."""
    if len(samples) < MIN_SAMPLES:
        raise ValueError(f"{len(samples)} samples are too few to show growth")
    for sample in samples:
        if missing := set(MEASURES) - {measure for (measure, _), value in sample.items() if value}:
            raise ValueError(f"a sample has no {', '.join(sorted(missing))}")
    leaks = []
    for measure, owner in sorted(samples[-1]):
        values = [sample.get((measure, owner), 0) for sample in samples]
        if _count_grows(values) if measure in COUNTS else _size_grows(values, TOLERANCE_PER_ROUND[measure]):
            leaks.append(Leak(measure, owner, values))
    return leaks


def _count_grows(values: Sequence[int]) -> bool:
    """Each round does every kind of work, so a leak leaves something for good in most rounds, and also in late ones."""
    lasting = [min(values[start:]) for start in range(len(values))]
    rises = [later > earlier for earlier, later in pairwise(lasting)]
    rounds = len(values) // PERIODS
    return 2 * sum(rises) >= len(rises) and any(rises[-rounds:]) and lasting[-rounds] > min(values[:rounds])


def _size_grows(values: Sequence[int], tolerance_per_round: int) -> bool:
    """A leak raises the minimum from each period to the next. A lazy import or a resized table raises it once."""
    rounds = len(values) // PERIODS
    minima = [min(values[start : start + rounds]) for start in range(len(values) % PERIODS, len(values), rounds)]
    return all(later - earlier > tolerance_per_round * rounds for earlier, later in pairwise(minima))
