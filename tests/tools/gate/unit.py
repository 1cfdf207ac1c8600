"""The definition of a unit, and the assignment of tests to units.

A selector is a path below tests/, optionally followed by `::` and a test's name, in which `*` matches any text. A long
test belongs to the units with the longest selector that matches it, so a file's unit keeps what no other unit takes.
A directory does not select its files `long_*.py`, because each can take as long as a unit.
"""

import functools
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

LIMIT_MINUTES, EMULATED_LIMIT_MINUTES = 15, 45  # the most that an interrupted run can lose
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
    minutes: float  # an estimate for two cores of 2 GHz, which planning uses until the unit has passed
    tests: str = ""  # selectors, separated by white space
    is_required: bool = True  # for a release; the other units rotate
    seeds: Seeds | None = None
    is_timing_dependent: bool = False  # each run takes another course, so the search repeats it without seeds
    variables: Mapping[str, str] = field(default_factory=dict)
    has_current_programs: bool = False  # those of `.ci/current-programs` instead of the machine's
    repeats: str = ""  # pytest's options for a unit that repeats other tests on another platform, and owns none
    tox_environment: str = ""  # runs pytest, instead of the gate's own Python
    command: str = ""  # a shell command that replaces pytest, and is judged only by its exit status
    allowed_skips: Sequence[str] = ()  # selectors
    limit_minutes: float = LIMIT_MINUTES
    workers: int = (
        1  # pytest processes, each of which takes whole files; clusters mostly wait, so several fit on a core
    )
    splits_files: bool = False  # the workers take single tests, which must not depend on each other

    @property
    def paths(self) -> list[str]:
        return list(dict.fromkeys(selector.partition("::")[0] for selector in self.tests.split()))

    def with_seed(self, first: int) -> "Unit":
        assert self.seeds, f"{self.name} has no seeds"
        return replace(self, name=f"{self.name}@{first}", seeds=replace(self.seeds, first=first))


@functools.cache
def _pattern(selector: str) -> re.Pattern[str]:
    if ".py" not in selector:
        return re.compile(rf"tests/{re.escape(selector)}/([\w-]+/)*test_\w+\.py")
    return re.compile("tests/" + ".*".join(map(re.escape, selector.split("*"))) + r"(\[|::|$)")


def matches(selector: str, test: str) -> bool:
    return bool(_pattern(selector).match(test))


def owners(test: str, units: Iterable[Unit]) -> set[str]:
    """Return the names of the units of a long test. It has several if they differ in their seeds."""
    claims = [(len(each), unit) for unit in units for each in unit.tests.split() if matches(each, test)]
    longest = max((length for length, unit in claims if not unit.repeats), default=0)
    return {unit.name for length, unit in claims if length == longest and not unit.repeats}


def implicit_units(root: Path, declared: Sequence[Unit]) -> list[Unit]:
    """Return a required unit for each undeclared file `long_*.py`, and one for the long tests of other such files."""
    paths = {path for unit in declared if not unit.repeats for path in unit.paths}
    tests = root / "tests"

    def undeclared(files: Iterable[Path]) -> list[str]:
        names = {str(file.relative_to(tests)) for file in files}
        return sorted(name for name in names if not any(matches(path, f"tests/{name}") for path in paths))

    units = [
        Unit(re.sub("[/_]", "-", name.replace("long_", "").removesuffix(".py")), 3, name, has_current_programs=True)
        for name in undeclared(tests.rglob("long_*.py"))
    ]
    marked = [file for file in tests.rglob("test_*.py") if MAY_BE_LONG.search(file.read_text())]
    if rest := undeclared(marked):
        units.append(Unit("other", 6, " ".join(rest), has_current_programs=True, workers=4))
    return units
