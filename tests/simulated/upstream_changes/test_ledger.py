"""Every row of the ledger is decided."""

import functools
import re
from collections import Counter

import pytest

from tests.simulated.upstream_changes.ledger import HEADINGS, IMPLEMENTED, MISSING, NOT_APPLICABLE, Row, read_rows
from tests.support.pages import ROOT


@functools.cache
def names_of_tests(path: str) -> set[str]:
    file = ROOT / "tests" / path
    return set(re.findall(r"^(?:async )?def (test_\w+)\(", file.read_text(), re.M)) if file.is_file() else set()


def is_decided(row: Row) -> bool:
    path, _, name = row.detail.partition("::")
    has_valid_detail = {
        IMPLEMENTED: name in names_of_tests(path),
        NOT_APPLICABLE: bool(row.detail),
        MISSING: row.detail in HEADINGS,
    }
    return row.number.isdecimal() and bool(row.summary) and has_valid_detail.get(row.status, False)


def test_each_row_is_decided_and_its_test_exists():
    rows = read_rows()
    assert rows and [row for row in rows if not is_decided(row)] == []


def test_no_pull_request_has_two_rows():
    assert [number for number, count in Counter(row.number for row in read_rows()).items() if count > 1] == []


@pytest.mark.parametrize(
    ("status", "detail"),
    [
        ("", ""),
        ("later", "a"),
        (MISSING, "a"),
        (NOT_APPLICABLE, ""),
        (IMPLEMENTED, "repository/test_manual.py::test_absent"),
    ],
)
def test_undecided_row_is_detected(status, detail):
    assert not is_decided(Row("1.37", "1", "A change", status, detail))
