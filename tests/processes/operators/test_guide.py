"""Follows the tutorial "Testing an operator" with the wheel, as an ordinary user."""

import os
import pwd
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.support import installed
from tests.support.ordinary_user import become
from tests.support.pages import ROOT, examples

pytestmark = pytest.mark.processes

GO_EXAMPLES = examples("testing-operators.md", "Test a Go operator")  # tests/processes/envtest/long_go.py runs them
INSTALLED = examples("testing-operators.md", "Start from your manifests")  # test_installed.py runs it
EXAMPLES = [text for text in examples("testing-operators.md") if text not in GO_EXAMPLES + INSTALLED]
FILES = dict(found.groups() for each in EXAMPLES if (found := re.fullmatch(r"# (\S+)\n(.*)", each, re.S)))
TEST, FIND, REPLAY, FIX, EXPLORE, CHECK_RBAC = (each for each in EXAMPLES if not each.startswith("# "))
FINDING, CONDUCT = re.findall(r"\n\n```\n(.*?)```", (ROOT / "docs/guides/testing-operators.md").read_text(), re.S)


@pytest.fixture
def project() -> Iterator[Path]:
    """The tutorial's files, in a directory whose parents an ordinary user can enter."""
    with tempfile.TemporaryDirectory(prefix="kubus-tutorial-") as directory:
        for name, text in FILES.items():
            (Path(directory) / name).write_text(f"{text}\n")
        yield Path(directory)


def run(project: Path, command: str, status: int = 0) -> str:
    programs = installed.bin_directory(wheel=True)
    words = shlex.split(re.sub("^pytest", "python -m pytest", command))
    options: dict[str, Any] = {"env": {"HOME": str(project), "PATH": f"{programs}:/usr/sbin:/usr/bin:/sbin:/bin"}}
    if os.geteuid() == 0:
        user = pwd.getpwnam("nobody")
        os.chown(project, user.pw_uid, user.pw_gid)
        options["preexec_fn"] = partial(become, user, [str(programs.parent), sys.prefix, sys.base_prefix])
    done = subprocess.run(words, cwd=project, capture_output=True, text=True, **options)
    assert done.returncode == status, f"{command}\n{done.stdout[-8000:]}{done.stderr[-4000:]}"
    return done.stdout


def without_variable_parts(text: str) -> str:
    return re.sub(r"(?<=db-password-)\w{5}|(?<=waited )\d+", "", text)


@pytest.mark.long
@pytest.mark.timeout(600)
def test_ordinary_tests_pass_despite_the_bug(project):
    assert "3 passed" in run(project, f"{TEST} --ignore test_faults.py")


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_bug_is_found_replayed_and_fixed(project):
    assert "secrets default/db-password-*: 2 objects, expected 1" in run(project, FIND, status=1)
    replayed = run(project, REPLAY, status=1)
    assert without_variable_parts(FINDING.replace(" --fail-fast", "")) in without_variable_parts(replayed)
    assert REPLAY in replayed

    operator = project / "passwords.py"
    operator.write_text(re.sub(r"def create_secret.*?(?=\n\n)", FIX, operator.read_text(), flags=re.S))
    assert CONDUCT in run(project, EXPLORE)
    assert "1 passed" in run(project, f"{TEST} test_faults.py")

    scenario = project / "scenario.yaml"
    scenario.write_text(scenario.read_text().replace("steps:", "  - apply: rbac.yaml\nsteps:"))
    assert "Denied requests: none" in run(project, CHECK_RBAC)
