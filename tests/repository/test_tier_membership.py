"""Every test belongs to a tier, and CI or the release gate runs every tier.

`tiers.tier_of` gives each collected test exactly one tier, and the plugin stops a run in which a test's tier would not
collect its file. What remains is a file that pytest never collects, and a tier that nothing runs.
"""

import fnmatch
import re
from configparser import ConfigParser

from tests.support import tiers
from tests.support.pages import ROOT
from tests.tools.gate.execution import script_of
from tests.tools.gate.search import FUZZ
from tests.tools.gate.units import DECLARED

DEFINES_TESTS = re.compile(r"^(def test|async def test|class Test)", re.M)


def tox_environments() -> dict[str, dict[str, str]]:
    tox = ConfigParser(interpolation=None)
    tox.read(ROOT / "tox.ini")
    environments = {name.removeprefix("testenv:"): dict(tox[name]) for name in tox if name.startswith("testenv:")}
    for name in tox["tox"]["env_list"].split(", "):
        environments[name]["labels"] = "default"
    return environments


def test_every_file_with_tests_is_collected(pytestconfig):
    patterns = pytestconfig.getini("python_files")
    files = [file for file in (ROOT / "tests").rglob("*.py") if DEFINES_TESTS.search(file.read_text())]
    assert len(files) > 500
    assert [file for file in files if not any(fnmatch.fnmatch(file.name, pattern) for pattern in patterns)] == []
    skipped_directories = pytestconfig.getini("norecursedirs")
    parts = {part for file in files for part in file.parent.relative_to(ROOT).parts}
    assert [part for part in parts if any(fnmatch.fnmatch(part, pattern) for pattern in skipped_directories)] == []


def test_a_file_that_is_named_long_is_marked_long():
    assert [file for file in (ROOT / "tests").rglob("long_*.py") if tiers.possible_tiers(file) != {"long"}] == []


def test_tox_runs_every_tier():
    commands = "\n".join(tox_environments()[name]["commands"] for name in ("test", "full", "long"))
    assert ",".join(re.findall(r"--tier (\S+) {posargs}$", commands, re.M)) == ",".join(tiers.TIERS)


def test_every_tox_environment_is_in_ci_or_the_gate():
    """The exceptions are two parts of `test`, and two that produce measurements and constraints."""
    scripts = "\n".join(map(script_of, [*DECLARED, FUZZ]))
    in_gate = {"gate", "long", *re.findall(r"tox run -e (\S+)", scripts)}
    unlabelled = {name for name, environment in tox_environments().items() if "labels" not in environment}
    assert unlabelled - in_gate == {"docs", "full", "fast", "type", "bench", "pin", "py3{14,15}"}
    assert {"lowest", "newest"} <= in_gate
    commands = re.findall(r'"\$tox" (run.*) --skip-pkg-install', (ROOT / ".ci/run").read_text(), re.M)
    assert commands == ["run -e docs", "run-parallel --parallel all --parallel-live", "run -e full"]
    assert 'wait "$docs" || status=$?' in (ROOT / ".ci/run").read_text()
