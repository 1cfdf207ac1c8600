"""Writes the gate's results into the page on agreement with Kubernetes: python -m tests.tools.agreement

Run it in the checkout after the gate. No test compares the page with the record, which is not in Git.
"""

import re
from collections.abc import Mapping

from tests.judges.differential.api.comparison import EXPRESSIONS, MIN_LIBRARY_CASES, REQUESTS, SCHEMAS
from tests.support.pages import ROOT
from tests.tools.gate import record
from tests.tools.gate.unit import Unit
from tests.tools.gate.units import DECLARED

PAGE = ROOT / "docs/reference/kubernetes-agreement.md"
SECTION = re.compile(r"(?<=<!-- generated -->\n).*?(?=\n## )", re.S)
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


def row(unit: Unit, result: record.Result) -> str:
    size = INPUTS[unit.name].format(*(seeds.count for seeds in unit.seeds))
    size += f", from seed {' and '.join(str(seeds.first) for seeds in unit.seeds)}" if unit.seeds else ""
    counts = "".join(f"; {kind}: {count:,}" for kind, count in result.excuses.items())
    counts += f"; earlier runs that failed: {len(result.earlier_failures)}" if result.earlier_failures else ""
    return f"| `{unit.name}` | {size} | {result.outcome.capitalize()}{counts} | {result.commit} |\n"


def render(page: str, results: Mapping[str, record.Result]) -> str:
    """Return the page with the last result of each comparison."""
    units = [unit for unit in DECLARED if unit.name in INPUTS]
    recorded = [unit for unit in units if unit.name in results]
    text = "\n| Unit | Input | Result | Commit |\n|---|---|---|---|\n"
    text += "".join(row(unit, results[unit.name]) for unit in recorded)
    text += f"\nThe units ran on {' and on '.join(sorted({results[unit.name].machine for unit in recorded}))}.\n"
    if missing := [f"`{unit.name}`" for unit in units if unit.name not in results]:
        text += f"\nThese units have no recorded run: {', '.join(missing)}.\n"
    before, after = SECTION.split(page)
    return before + text + after


def main() -> None:
    PAGE.write_text(render(PAGE.read_text(), record.load()))


if __name__ == "__main__":
    main()
