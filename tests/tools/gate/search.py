"""Looks for new bugs within a time budget. It records no passes, and turns each failing seed into a required unit.

Mutants that survive are printed and fail nothing, because only a reader can tell whether they are harmless.
"""

import random
import re
import time
from collections.abc import Iterable

from tests.tools.gate import execution, record
from tests.tools.gate.unit import Unit
from tests.tools.gate.units import FINDINGS, load_findings
from tests.tools.mutation.subjects import SUBJECTS

# The fuzzer saves a failing input in tests/simulated/fuzz/findings/, where a test of CI replays it.
FUZZ = Unit("fuzz", 9, commands=["python -m tox run -e fuzz -- --seconds 30"])
MUTANTS = Unit(
    "mutants",
    10,
    commands=[f"python -m tests.tools.mutation {name} --sample 50 --seed $RANDOM" for name in SUBJECTS],
)
SURVIVOR = re.compile(r"^(?:survived|unreached) .*", re.M)
FRESH_SEEDS = range(10**6, 10**9)


def subjects(units: Iterable[Unit]) -> dict[str, Unit]:
    """Return the units that try something new in each run."""
    varying = [unit for unit in units if (unit.seeds or unit.is_timing_dependent) and "@" not in unit.name]
    return {unit.name: unit for unit in (*varying, FUZZ, MUTANTS)}


def search(units: list[Unit], minutes: float, lock: int) -> bool:
    """Run the units in turn while they fit and pass, and return whether some ran and all of those passed."""
    choices, results = random.SystemRandom(), record.load()
    deadline_s = time.monotonic() + 60 * minutes
    waiting, passes, survivors = choices.sample(units, len(units)), [], set[str]()
    while waiting:
        unit = waiting.pop(0)
        if time.monotonic() + record.expected_s(unit, results.get(unit.name)) > deadline_s:
            continue
        first = choices.choice(FRESH_SEEDS)
        result = results[unit.name] = execution.run(unit.with_seed(first) if unit.seeds else unit, lock)
        passes.append(result.outcome == "passed")
        if unit is MUTANTS:
            survivors.update(SURVIVOR.findall((record.LOGS / f"{unit.name}.log").read_text()))
        if passes[-1]:
            waiting.append(unit)
        elif unit.seeds:
            findings = load_findings()
            findings.setdefault(unit.name, []).append(first)
            record.write_atomically(FINDINGS, findings)
            print(f"{unit.name}@{first} is now a required unit. Commit {FINDINGS} with the fix.")
    if survivors:
        print(f"No test noticed these {len(survivors)} mutants:", *sorted(survivors), sep="\n  ")
    print(f"{sum(passes)} of {len(passes)} runs passed." if passes else f"Nothing fits into {minutes:g} minutes.")
    return bool(passes) and all(passes)
