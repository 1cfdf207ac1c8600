"""The generator of the figures in kubernetes-agreement.md, with a prepared record."""

from dataclasses import replace

from tests.tools.agreement import INPUTS, PAGE, render
from tests.tools.gate.record import Result


def test_the_page_tells_passes_from_other_results():
    passed = Result("passed", 1, 1, [], {}, {}, "", "a machine", "abc")
    results = dict.fromkeys(INPUTS.keys() - {"streams", "api-schemas"}, passed) | {
        "api": replace(passed, excuses={"different verdicts": 5}),
        "libraries": replace(passed, earlier_failures=["failed at abc"]),
        "life-cycles": replace(passed, outcome="failed"),
    }
    page = render(PAGE.read_text(), results)
    rows = [line.split(" | ") for line in page.splitlines() if line.endswith("| abc |")]
    outcomes = {name.strip("| `"): outcome for name, _, outcome, _ in rows}
    assert outcomes["api"] == "Passed; different verdicts: 5"
    assert (outcomes["libraries"], outcomes["life-cycles"]) == ("Passed; earlier runs that failed: 1", "Failed")
    assert "streams" not in outcomes and "no recorded run: `api-schemas`, `streams`." in page
    assert render(page, results) == page
