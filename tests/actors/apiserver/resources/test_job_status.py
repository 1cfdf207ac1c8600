"""Tests for the validation of Job status updates."""

import pytest

from kubus.actors.apiserver.resources.kinds.workloads.job_status import validate_status

EARLY, LATE = "2026-05-04T12:00:00Z", "2026-05-04T12:05:00Z"
INDEXED = {"completionMode": "Indexed", "completions": 4, "parallelism": 2, "backoffLimitPerIndex": 1}


def status_with(*true: str, **fields) -> dict:
    return {"conditions": [{"type": kind, "status": "True"} for kind in true], **fields}


def status_errors(status: dict, before: dict | None = None, **spec) -> list[str]:
    old = {"spec": spec, "status": before or {}}
    return [f"{cause.field}: {cause.message}" for cause in validate_status({"spec": spec, "status": status}, old)]


DONE = status_with("SuccessCriteriaMet", "Complete", startTime=EARLY, completionTime=LATE, succeeded=1)
LOST = status_with("FailureTarget", "Failed", startTime=EARLY, failed=1)
RUNS = {"startTime": EARLY, "active": 2, "ready": 1}


def test_normal_job_status_transitions_are_accepted():
    assert status_errors(RUNS) == status_errors(DONE, RUNS) == status_errors(LOST, RUNS) == []
    assert status_errors({**RUNS, "completedIndexes": "0,2", "failedIndexes": "1"}, RUNS, **INDEXED) == []


@pytest.mark.parametrize(
    ("status", "wrong"),
    [
        ({**DONE, "active": 1}, "status.active: Invalid value: 1: active>0 is invalid for finished job"),
        ({**LOST, "terminating": 1}, "terminating>0 is invalid for finished job"),
        ({**DONE, "uncountedTerminatedPods": {"failed": ["a"]}}, "must be empty for finished job"),
        ({"ready": 2, "active": 1}, "status.ready: Invalid value: 2: cannot set more ready pods than active"),
        (
            status_with("SuccessCriteriaMet", "Complete", startTime=EARLY),
            "completionTime is required for Complete jobs",
        ),
        (
            status_with("FailureTarget", "Failed"),
            "status.startTime: Required value: startTime is required for finished job",
        ),
        ({**RUNS, "completionTime": LATE}, "cannot set completionTime when there is no Complete=True condition"),
        ({**DONE, "startTime": LATE, "completionTime": EARLY}, "must be equal to or after `startTime`"),
        (status_with("Failed", startTime=EARLY), "cannot set Failed=True condition without the FailureTarget=true"),
        (
            status_with("SuccessCriteriaMet", "FailureTarget"),
            "cannot set SuccessCriteriaMet=True and FailureTarget=true",
        ),
        ({"completedIndexes": "0"}, "cannot set non-empty completedIndexes when non-indexed completion mode"),
        ({"failedIndexes": ""}, "cannot set non-null failedIndexes when backoffLimitPerIndex is null"),
    ],
)
def test_contradictory_job_status_is_rejected(status: dict, wrong: str):
    (found,) = status_errors(status)
    assert wrong in found


@pytest.mark.parametrize(
    ("status", "wrong"),
    [
        ({"completedIndexes": "0-4"}, 'error parsing completedIndexes: too large index: "4"'),
        ({"failedIndexes": "x"}, 'error parsing failedIndexes: cannot convert string to integer for index: "x"'),
        ({"completedIndexes": "0,2-3", "failedIndexes": "1,3"}, "completedIndexes overlap at index: 3"),
    ],
)
def test_job_status_indexes_are_validated(status: dict, wrong: str):
    (found,) = status_errors(status, **INDEXED)
    assert wrong in found


@pytest.mark.parametrize(
    ("before", "status", "wrong"),
    [
        (LOST, {**LOST, "conditions": status_with("Failed")["conditions"]}, "terminal FailureTarget=True condition"),
        (status_with("SuccessCriteriaMet"), {}, "cannot disable the SuccessCriteriaMet=True condition"),
        ({"failed": 2}, {"failed": 1}, "status.failed: Invalid value: 1: cannot decrease the failed counter"),
        ({"succeeded": 2}, {}, "status.succeeded: Invalid value: 0: cannot decrease the succeeded counter"),
        (DONE, {**DONE, "completionTime": "2026-05-04T12:06:00Z"}, "status.completionTime"),
        (RUNS, {**RUNS, "startTime": LATE}, "field is immutable for unsuspended job once set"),
    ],
)
def test_terminal_job_status_cannot_be_reverted(before: dict, status: dict, wrong: str):
    assert any(wrong in found for found in status_errors(status, before))


def test_non_terminal_job_status_can_be_reverted():
    assert status_errors({**RUNS, "startTime": LATE}, status_with("Suspended", startTime=EARLY)) == [], "it goes on"
    elastic = {**INDEXED, "completions": 2}
    assert status_errors({"succeeded": 2}, {"succeeded": 3}, **elastic) == [], "it was made smaller"
    stored = {"ready": 2, "active": 1}
    assert status_errors({**stored, "succeeded": 1}, stored) == [], "it was stored before there was a rule"


@pytest.mark.parametrize("name", ["completedIndexes", "failedIndexes"])
@pytest.mark.parametrize("index", ["9" * 30, "9" * 5000, "²"], ids=["30 digits", "5000 digits", "superscript"])
def test_an_index_that_is_no_64_bit_integer_is_invalid(name, index):
    (error,) = status_errors({**RUNS, name: index}, RUNS, **INDEXED)
    assert error.startswith(f"status.{name}: Invalid value") and "cannot convert string to integer" in error


def test_an_index_can_have_a_sign_and_any_number_of_leading_zeros():
    assert status_errors({**RUNS, "completedIndexes": f"+0,{'0' * 5000}2"}, RUNS, **INDEXED) == []
