"""Writes the gate's results of the comparisons with Kubernetes into a data file: python -m tests.tools.agreement

Run it in the checkout after the gate. No test compares the file with the record, which is not in Git.
"""

import csv
from collections.abc import Mapping

from tests.judges.differential.api.comparison import EXPRESSIONS, MIN_LIBRARY_CASES, REQUESTS, SCHEMAS
from tests.tools.gate import record
from tests.tools.gate.unit import Unit
from tests.tools.gate.units import DECLARED
from tests.tools.site_tables import RESULTS

HEADER = ["Unit", "Input", "Result", "Commit", "Machine"]
# The input of each unit that compares Kubus with Kubernetes. `{}` is a number of seeds.
INPUTS = {
    "api": f"At least {REQUESTS:,} requests",
    "api-schemas": f"{SCHEMAS:,} schemas and {EXPRESSIONS:,} expressions",
    "life-cycles": "{} scenarios and {} Pods",
    "libraries": f"At least {MIN_LIBRARY_CASES:,} cases for 1.37",
    "libraries-more": f"At least {MIN_LIBRARY_CASES:,} cases for each other version from 1.35",
    "written-cases": "Fixed",
    "streams": "Fixed",
}


def row(unit: Unit, result: record.Result | None) -> list[str]:
    size = INPUTS[unit.name].format(*(seeds.count for seeds in unit.seeds))
    size += f", from seed {' and '.join(str(seeds.first) for seeds in unit.seeds)}" if unit.seeds else ""
    if result is None:
        return [f"`{unit.name}`", size, "No recorded run", "", ""]
    counts = "".join(f"; {kind}: {count:,}" for kind, count in result.excuses.items())
    counts += f"; earlier runs that failed: {len(result.earlier_failures)}" if result.earlier_failures else ""
    return [f"`{unit.name}`", size, result.outcome.capitalize() + counts, result.commit, result.machine]


def rows(results: Mapping[str, record.Result]) -> list[list[str]]:
    """Return the last result of each comparison."""
    return [row(unit, results.get(unit.name)) for unit in DECLARED if unit.name in INPUTS]


def main() -> None:
    found = rows(record.load())
    with (RESULTS / "agreement.csv").open("w", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows([HEADER, *found])


if __name__ == "__main__":
    main()
