"""A pytest plugin that appends a line of JSON for each test and each excuse to the file $KUBUS_TEST_REPORT.

An excuse is an event that a test tolerates although it could hide a failure, such as a retry.
"""

import json
import os
from collections.abc import Collection

import pytest

VARIABLE = "KUBUS_TEST_REPORT"

_file = ""
_phases: dict[str, list[pytest.TestReport]] = {}


def excuse(kind: str, cases: Collection[object], *, limit: int) -> None:
    """Report the cases that a test has tolerated, and fail if there are too many."""
    _append(excuse=kind, count=len(cases), limit=limit)
    assert len(cases) <= limit, f"{kind}: {len(cases)} exceed the limit of {limit}: {cases}"


def _append(**entry: object) -> None:
    if _file:
        with open(_file, "a") as file:
            file.write(json.dumps(entry) + "\n")


def _append_test(reports: list[pytest.TestReport] | list[pytest.CollectReport], seconds: float) -> None:
    worst = max(reports, key=lambda report: (report.failed, report.skipped))
    reason = worst.longrepr[2] if isinstance(worst.longrepr, tuple) else getattr(worst, "wasxfail", "")
    _append(test=worst.nodeid, outcome=worst.outcome, seconds=round(seconds, 3), reason=reason)


@pytest.hookimpl(tryfirst=True)
def pytest_collection() -> None:
    """Hide the variable from tests that run pytest themselves. The workers of pytest-xdist have inherited it by now."""
    global _file
    _file = os.environ.pop(VARIABLE, "")
    _file = _file and os.path.abspath(_file)


def pytest_collectreport(report: pytest.CollectReport) -> None:
    if not report.passed:
        _append_test([report], 0)


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    if report.when not in ("setup", "call", "teardown"):  # pytest-xdist's report of a worker that has crashed
        _append_test([report], 0)
    if not _file or hasattr(report, "node"):  # a worker has reported it already
        return
    _phases.setdefault(report.nodeid, []).append(report)
    if report.when == "teardown":
        phases = _phases.pop(report.nodeid)
        _append_test(phases, sum(phase.duration for phase in phases))
