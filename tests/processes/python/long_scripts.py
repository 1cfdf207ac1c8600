"""Users' scripts against the wheel: they pass `mypy --strict`, and the failover example runs with containers."""

import re
import subprocess
import sys

import pytest

from tests.support import installed
from tests.support.pages import ROOT, chapter_examples
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def run(directory, *command):
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_scripts_pass_a_strict_type_check(tmp_path):
    scripts = [text for text in chapter_examples("python.md", "The bus client") if text.startswith("import ")]
    scripts += [
        (ROOT / "examples" / "failover.py").read_text(),
        (ROOT / "tests/repository/typed_objects.py").read_text(),
    ]
    for number, text in enumerate(scripts):
        (tmp_path / f"script{number}.py").write_text(text)
    python = installed.bin_directory(wheel=True) / "python"
    assert "5 source files" in run(
        tmp_path, sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "."
    )


@pytest.mark.real
def test_the_failover_example_kills_the_leader_partitions_pods_and_prints_a_trace(tmp_path):
    need_real()
    run(tmp_path, *installed.command("examples", wheel=True))
    script = (tmp_path / "examples" / "failover.py").read_text()
    assert len(script.splitlines()) <= 20 and re.findall(r"^(?:import|from) .*", script, re.M) == ["import kubus"]
    printed = run(tmp_path, installed.bin_directory(wheel=True) / "python", "examples/failover.py")
    assert re.search(r" 3 ready\nkilled state@m\d .*\npartitioned web/web-.* packets were dropped.*\nDeploy", printed)
    assert "\nDeployment web/web is " in printed and "\nChange " in printed
    steps = ("patch deployments.apps/web", "replicaset controller", "nodes fit", "StartContainer", "write the rules of")
    assert [step for step in steps if step not in printed] == [] and "Waiting for" not in printed, printed
