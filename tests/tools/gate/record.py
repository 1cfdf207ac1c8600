"""The last result of each unit with its earlier failures, and the order in which units are due."""

import json
import os
import sys
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from tests.tools.gate.unit import Unit

LOGS = Path(os.environ.get("KUBUS_GATE_RESULTS") or ".gate")
RECORD = LOGS / "record.json"
MAX_NAMED_TESTS = 3  # for an earlier failure; a broken prerequisite fails hundreds


@dataclass(frozen=True)
class Result:
    outcome: str  # passed, failed or timed out
    seconds: float
    passed_tests: int
    failures: list[str]
    skips: dict[str, str]  # the reason, by test
    excuses: dict[str, int]  # retries and other tolerated events, by kind
    ended: str
    machine: str
    commit: str = ""
    earlier_failures: list[str] = field(default_factory=list)  # one line for each run, oldest first


def load() -> dict[str, Result]:
    try:
        return {name: Result(**fields) for name, fields in json.loads(RECORD.read_text()).items()}
    except FileNotFoundError:
        return {}
    except (AttributeError, TypeError, ValueError) as error:
        sys.exit(f"{RECORD} is damaged: {error}. Delete it to begin a new record.")


def save(name: str, result: Result) -> None:
    """Replace a unit's result. Its failures stay, because a rerun that passes may only have won a race."""
    results = load()
    last = results.get(name)
    results[name] = replace(result, earlier_failures=failed_runs(last) if last else [])
    write_atomically(RECORD, {unit: asdict(each) for unit, each in results.items()})


def failed_runs(result: Result) -> list[str]:
    """Describe each recorded run of a unit that did not pass, including the last."""
    if result.outcome == "passed":
        return result.earlier_failures
    named, others = result.failures[:MAX_NAMED_TESTS], len(result.failures) - MAX_NAMED_TESTS
    causes = (f": {', '.join(named)}" if named else "") + (f" and {others} more" if others > 0 else "")
    return [*result.earlier_failures, f"{result.outcome} at {result.commit} on {result.ended[:10]}{causes}"]


def write_atomically(file: Path, entries: Mapping[str, object]) -> None:
    """Each entry gets one line."""
    lines = [f"  {json.dumps(name)}: {json.dumps(entries[name])}" for name in sorted(entries)]
    temporary = file.with_suffix(".new")
    temporary.write_text("{\n" + ",\n".join(lines) + "\n}\n")
    temporary.replace(file)


def expected_s(unit: Unit, result: Result | None) -> float:
    """A failed run may have ended early, so only a pass replaces the estimate."""
    return result.seconds if result and result.outcome == "passed" else 60 * unit.minutes


def by_urgency(units: Iterable[Unit], results: Mapping[str, Result]) -> list[Unit]:
    """Put failed units first, and then the oldest. Of those that never ran, required and short ones come first."""

    def rank(unit: Unit) -> tuple[bool, str, bool, float]:
        result = results.get(unit.name)
        has_failed = result is not None and result.outcome != "passed"
        return not has_failed, result.ended if result else "", not unit.is_required, unit.minutes

    return sorted(units, key=rank)
