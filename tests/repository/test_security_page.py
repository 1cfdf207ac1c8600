"""Check that each CIS recommendation is assessed once, and that security.md tells users what is left to them."""

import ast
import re
from collections import Counter
from pathlib import Path

import pytest
import yaml

from kubus.api.config import ClusterConfig
from kubus.cluster.up.checks import check
from kubus.runtime.config import parse
from tests.support.pages import examples

TESTS = Path(__file__).resolve().parents[1]
PAGE = (TESTS.parent / "docs" / "guides" / "security.md").read_text()
ROWS = yaml.safe_load(Path(__file__).with_name("cis_benchmark.yaml").read_text())
STATES = {"met", "by configuration", "not applicable", "not met"}
POINTS = {  # section of the CIS Kubernetes Benchmark 1.12 -> how many points it has
    "1.1": 21, "1.2": 30, "1.3": 7, "1.4": 2, "2": 7, "3.1": 3, "3.2": 2, "4.1": 10, "4.2": 14, "4.3": 1,
    "5.1": 13, "5.2": 12, "5.3": 2, "5.4": 2, "5.5": 1, "5.6": 4,
}  # fmt: skip


def numbers(points: str) -> list[str]:
    """Expand a list such as `1.3.2, 1.4.1-1.4.2`."""
    found = []
    for part in points.split(", "):
        first, _, last = part.partition("-")
        section, _, number = first.rpartition(".")
        found += [f"{section}.{each}" for each in range(int(number), int((last or first).rpartition(".")[2]) + 1)]
    return found


def test_each_cis_recommendation_is_listed_once():
    covered = Counter(number for row in ROWS for number in numbers(row["numbers"]))
    assert covered == Counter(f"{section}.{each}" for section, many in POINTS.items() for each in range(1, many + 1))


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row["numbers"])
def test_named_tests_exist(row):
    shown = re.findall(r"`([\w/]+\.py)::(\w+)`", row["notes"])
    assert row["status"] in STATES
    assert shown or row["status"] != "met"
    for path, name in shown:
        functions = (ast.FunctionDef, ast.AsyncFunctionDef)
        assert name in {each.name for each in ast.parse((TESTS / path).read_text()).body if isinstance(each, functions)}


def test_the_page_lists_what_is_not_met_by_default():
    listed = {
        number: "not met" if advice.startswith("Not met") else "by configuration"
        for points, advice in re.findall(r"^\| (\d.*?) \| (.+) \|$", PAGE, re.M)
        for number in numbers(points)
    }
    remaining = [row for row in ROWS if row["status"] in ("by configuration", "not met")]
    assert listed == {number: row["status"] for row in remaining for number in numbers(row["numbers"])}


def test_documented_config_is_valid():
    (text,) = examples("security.md", "Hardened configuration")
    check(parse(text.encode(), "docs/guides/security.md", ClusterConfig))
