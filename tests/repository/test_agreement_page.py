"""The generator of the figures in kubernetes-agreement.md, with a prepared record."""

from dataclasses import replace

from tests.gate.record import Result
from tests.gate.units import COMPARISONS
from tests.tools.agreement import PAGE, render


def test_the_page_tells_current_passes_from_other_results():
    passed = Result("passed", 1, 1, [], {}, {}, "", "a machine", "abc", "current")
    keys = {unit.name: "current" for unit in COMPARISONS}
    results = dict.fromkeys(keys.keys() - {"pods-3", "pods-4"}, passed) | {
        "api": replace(passed, excuses={"different verdicts": 5}),
        "pods-1": replace(passed, key="earlier"),
        "pods-2": replace(passed, outcome="failed"),
    }
    page = render(PAGE.read_text(), results, keys)
    rows = [line.split(" | ") for line in page.splitlines() if line.endswith("| abc |")]
    outcomes = {name.strip("| `"): outcome for name, _, outcome, _ in rows}
    assert outcomes["api"] == "Passed; different verdicts: 5"
    assert (outcomes["pods-1"], outcomes["pods-2"]) == ("Passed for earlier source", "Failed")
    assert "pods-3" not in outcomes and "The other 2 units" in page
    assert render(page, results, keys) == page
