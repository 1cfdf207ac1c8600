"""Renders the benchmarks page and the README's figures from the results file: python -m tests.tools.bench.page

In the templates, `{PART.FIGURE UNIT}` is a median, `{PART.FIGURE / PART.FIGURE}` is a ratio of medians, and `{NAME}` is
a fact about the run or a generated table. Their prose must hold whatever the figures are.
"""

import re
import statistics
from pathlib import Path

from tests.support.pages import ROOT
from tests.tools.bench import results
from tests.tools.bench.figures import rounded
from tests.tools.bench.results import Run

TEMPLATES = Path(__file__).parent / "templates"
PAGE = ROOT / "docs/reference/benchmarks.md"
README = ROOT / "README.md"
OPTIONAL_SIDES = ("rollout.kwok.", "kubelet.reference.")  # a part leaves them out if their programs are missing
PLACEHOLDER = re.compile(r"\{([\w.-]+)(?: / ([\w.-]+)|([^{}]*))\}")
MISSING = "not measured"
RATIO_DIGITS = 2
HEADLINE_DIGITS = 2  # a third digit would be less than the variation between runs


def median(run: Run, reference: str) -> float | None:
    """Return None for a figure that the run did not reach or left out. Raises KeyError for one that does not exist."""
    part_name, _, figure = reference.partition(".")
    part = run.parts[part_name]
    measured_sides = {name.partition(".")[0] for name in part.samples}
    if reference.startswith(OPTIONAL_SIDES) and figure.partition(".")[0] not in measured_sides:
        return None
    return statistics.median(part.samples[figure]) if part.is_complete or figure in part.samples else None


def operation_rows(run: Run) -> str:
    parts = ("operations", "distinct")
    if not all(run.parts[part].is_complete for part in parts):
        return f"| {MISSING} | | | | |"
    equal, distinct = (
        {name: statistics.median(values) for name, values in run.parts[part].samples.items()} for part in parts
    )
    ratios = {
        name: [latencies[f"kubernetes.{name}"] / latencies[f"kubus.{name}"] for latencies in (equal, distinct)]
        for name in (key.removeprefix("kubus.") for key in equal if key.startswith("kubus."))
    }
    rows = [
        (f"{name} | {rounded(equal[f'kubus.{name}'])} | {rounded(equal[f'kubernetes.{name}'])}", pair)
        for name, pair in ratios.items()
    ]
    writes = [pair for name, pair in ratios.items() if not name.startswith(("Get", "List"))]
    rows.append(("**Median of the writes** | |", list(map(statistics.median, zip(*writes, strict=True)))))
    rows.append(("**Lowest of all** | |", list(map(min, zip(*ratios.values(), strict=True)))))
    return "\n".join(
        f"| {cells} | {' | '.join(rounded(ratio, RATIO_DIGITS) for ratio in pair)} |" for cells, pair in rows
    )


def fill(template: str, run: Run, digits: int = 3) -> str:
    def replacement(match: re.Match[str]) -> str:
        name, divisor_name, unit = match.groups()
        if name == "operations":
            return operation_rows(run)
        if "." not in name:
            return run.date if name == "date" else run.setup[name]
        value, divisor = median(run, name), median(run, divisor_name) if divisor_name else 1
        if value is None or not divisor:
            return MISSING
        return rounded(value / divisor, RATIO_DIGITS) if divisor_name else rounded(value, digits) + unit

    return PLACEHOLDER.sub(replacement, template)


def render(run: Run) -> dict[Path, str]:
    """Return the content that each page must have."""
    headlines = fill((TEMPLATES / "headlines.md").read_text(), run, HEADLINE_DIGITS)
    before, after = re.split(rf"(?ms)^{re.escape(headlines.splitlines()[0])}\n.*?(?=\n## )", README.read_text())
    return {PAGE: fill((TEMPLATES / "benchmarks.md").read_text(), run), README: before + headlines + after}


def write(run: Run, directory: Path | None = None) -> None:
    """Update the pages, or write copies of them into a directory."""
    for path, text in render(run).items():
        destination = directory / path.name if directory else path
        destination.write_text(text)
        print(f"wrote {destination}")


if __name__ == "__main__":
    write(results.load(results.RESULTS))
