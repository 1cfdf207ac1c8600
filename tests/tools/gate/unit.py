"""The definition of a unit, and the assignment of tests to units.

A selector is a path below tests/, optionally followed by `::` and a test's name, in which `*` matches any text. A long
test belongs to the unit with the longest selector that matches it, so a directory's unit keeps what no other takes.
"""

import functools
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

TEST_LIMIT_MINUTES = 15  # for one test, and the least that a unit gets
SLOWEST_PROCESSOR = 3  # times as slow as that of the estimates
MAY_BE_LONG = re.compile(r"mark\.long|\btiered\(")


@dataclass(frozen=True)
class Seeds:
    """The environment variable from which tests read `FIRST:END`, or a single seed if there is no `count`."""

    variable: str
    first: int
    count: int | None = None

    def __str__(self) -> str:
        return f"{self.first}:{self.first + self.count}" if self.count else str(self.first)


@dataclass(frozen=True)
class Unit:
    name: str
    minutes: float  # an estimate for two cores, which planning uses until the unit has passed
    tests: str = ""  # the selectors of its long tests, separated by white space
    commands: Sequence[str] = ()  # shell commands that replace the gate's own pytest
    is_required: bool = True  # for a release; the other units rotate
    takes_the_rest: bool = False  # also the files with long tests that no unit names
    seeds: Sequence[Seeds] = ()
    is_timing_dependent: bool = False  # each run takes another course, so the search repeats it without seeds
    variables: Mapping[str, str] = field(default_factory=dict)
    has_current_programs: bool = False  # those of `.ci/current-programs` instead of the machine's
    allowed_skips: Sequence[str] = ()  # selectors
    workers: int = 1  # pytest processes, which take whole files; clusters mostly wait, so several fit on a core
    splits_files: bool = False  # the workers take single tests, which must not depend on each other
    first: str = ""  # the selector of a file with many short tests, which the order by timeouts would leave to the end

    @property
    def paths(self) -> list[str]:
        return list(dict.fromkeys(selector.partition("::")[0] for selector in self.tests.split()))

    @property
    def limit_minutes(self) -> float:
        return max(TEST_LIMIT_MINUTES, SLOWEST_PROCESSOR * self.minutes)

    def with_seed(self, first: int) -> Unit:
        assert self.seeds, f"{self.name} has no seeds"
        return replace(self, name=f"{self.name}@{first}", seeds=[replace(each, first=first) for each in self.seeds])


@functools.cache
def _pattern(selector: str) -> re.Pattern[str]:
    return re.compile("tests/" + ".*".join(map(re.escape, selector.split("*"))) + r"(/|\[|::|$)")


def matches(selector: str, test: str) -> bool:
    return bool(_pattern(selector).match(test))


def owners(test: str, units: Iterable[Unit]) -> set[str]:
    """Return the names of the units of a long test. It has several if they differ in their seeds."""
    claims = [(len(each), unit) for unit in units for each in unit.tests.split() if matches(each, test)]
    longest = max((length for length, _ in claims), default=0)
    return {unit.name for length, unit in claims if length == longest}


def unnamed_files(tests: Path, units: Iterable[Unit]) -> list[str]:
    """Return the files that may have long tests, and that are in no path of a unit."""
    paths = {path for unit in units for path in unit.paths}
    files = [
        *tests.rglob("long_*.py"),
        *(file for file in tests.rglob("test_*.py") if MAY_BE_LONG.search(file.read_text())),
    ]
    names = (str(file.relative_to(tests)) for file in files)
    return sorted(name for name in names if not any(matches(path, f"tests/{name}") for path in paths))
