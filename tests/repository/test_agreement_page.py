"""The generator of tests/judges/results/agreement.csv, with a prepared record."""

from dataclasses import replace

from tests.tools.agreement import INPUTS, rows
from tests.tools.gate.record import Result


def test_the_rows_tell_passes_from_other_results():
    passed = Result("passed", 1, 1, [], {}, {}, "", "a machine", "abc")
    results = dict.fromkeys(INPUTS.keys() - {"streams", "api-schemas"}, passed) | {
        "api": replace(passed, excuses={"different verdicts": 5}),
        "libraries": replace(passed, earlier_failures=["failed at abc"]),
        "life-cycles": replace(passed, outcome="failed"),
    }
    outcomes = {name.strip("`"): outcome for name, _, outcome, _, _ in rows(results)}
    assert outcomes["api"] == "Passed; different verdicts: 5"
    assert (outcomes["libraries"], outcomes["life-cycles"]) == ("Passed; earlier runs that failed: 1", "Failed")
    assert outcomes["streams"] == outcomes["api-schemas"] == "No recorded run"
