"""The generator of the figures in kubernetes-agreement.md, with a prepared record."""

from dataclasses import replace

from tests.tools.agreement import PAGE, render
from tests.tools.gate.record import Result
from tests.tools.gate.units import COMPARISONS


def test_the_page_tells_passes_from_other_results():
    passed = Result("passed", 1, 1, [], {}, {}, "", "a machine", "abc")
    names = {unit.name for unit in COMPARISONS}
    results = dict.fromkeys(names - {"api-gates", "api-schemas"}, passed) | {
        "api": replace(passed, excuses={"different verdicts": 5}),
        "pods": replace(passed, earlier_failures=["failed at abc"]),
        "scenarios": replace(passed, outcome="failed"),
    }
    page = render(PAGE.read_text(), results)
    rows = [line.split(" | ") for line in page.splitlines() if line.endswith("| abc |")]
    outcomes = {name.strip("| `"): outcome for name, _, outcome, _ in rows}
    assert outcomes["api"] == "Passed; different verdicts: 5"
    assert (outcomes["pods"], outcomes["scenarios"]) == ("Passed; earlier runs that failed: 1", "Failed")
    assert "api-gates" not in outcomes and "no recorded run: `api-schemas`, `api-gates`." in page
    assert render(page, results) == page
