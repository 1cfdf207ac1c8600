"""The units cover every long test and every tested platform."""

import re
import subprocess
import sys

import pytest

from tests.support.pages import ROOT
from tests.tools.gate.execution import script_of
from tests.tools.gate.unit import matches, owners
from tests.tools.gate.units import all_units


@pytest.fixture
def units(monkeypatch):
    monkeypatch.chdir(ROOT)
    return all_units()


@pytest.mark.processes
@pytest.mark.timeout(600)
def test_every_long_test_belongs_to_a_unit_and_every_selector_has_a_test(units):
    command = [sys.executable, "-m", "pytest", "--collect-only", "--quiet", "--tier=long"]
    command += ["--disable-plugin-autoload", "-p", "timeout"]  # for speed, as in tox.ini
    tests = re.findall(r"^tests/\S+::.*", subprocess.check_output(command, text=True), re.M)
    owned = {test: owners(test, units.values()) for test in tests}
    assert [test for test, names in owned.items() if not names] == []
    owning = {name: unit for name, unit in units.items() if unit.tests}
    assert set().union(*owned.values()) == set(owning)
    selectors = {each for unit in owning.values() if not unit.takes_the_rest for each in unit.tests.split()}
    assert [selector for selector in selectors if not any(matches(selector, test) for test in tests)] == []


def test_the_paths_of_the_units_exist(units):
    paths = [path for unit in units.values() for path in re.findall(r"\btests/[\w/.]+", script_of(unit))]
    assert len(paths) > len(units) and [path for path in paths if not (ROOT / path).exists()] == []


def test_no_test_draws_a_fresh_seed():
    files = [file for name in ("test_*.py", "long_*.py") for file in (ROOT / "tests").rglob(name)]
    assert [file for file in files if re.search(r"SystemRandom\(|seed ?= ?int\(time", file.read_text())] == []


def test_each_tested_platform_names_a_unit(units):
    page = (ROOT / "docs/getting-started/installation.md").read_text()
    (table,) = re.findall(r"^\| Platform.*\n.*\n((?:\|.*\n)+)", page, re.M)
    for platform, status, names in (row.split("|")[1:-1] for row in table.splitlines()):
        named = set(re.findall(r"`(.+?)`", names))
        assert named <= set(units), platform
        assert named or status.strip().startswith(("Imitated", "Untested")), platform
