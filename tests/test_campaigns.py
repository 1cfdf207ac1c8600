"""Runs the campaign runner in a small Git repository, where a script takes the place of tox."""

import os
import subprocess
import sys
from configparser import ConfigParser
from pathlib import Path

import pytest

from tests import campaigns
from tests.pages import ROOT
from tests.polling import eventually

pytestmark = pytest.mark.processes

TOX = """
import os, pathlib, sys, time
assert sys.argv[1:3] == ["run", "-e"] and os.environ["CI"]
name = sys.argv[3]
print("output of", name, flush=True)
if os.environ.get(name) == "hang":
    time.sleep(600)
if os.environ.get(name) == "edit":
    pathlib.Path("new.py").touch()
sys.exit(os.environ.get(name) == "fail")
"""


@pytest.fixture(autouse=True)
def checkout(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    Path("tox.py").write_text(TOX)
    Path("tox.ini").write_text("[testenv:lint]\n[testenv:a]\nlabels = campaign\n[testenv:b]\nlabels = campaign\n")
    Path(".gitignore").write_text("__pycache__\n")
    campaigns.git("init", "--quiet")
    commit()


def commit() -> str:
    campaigns.git("add", ".")
    campaigns.git("-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--allow-empty", "-m", "test")
    return campaigns.git("rev-parse", "HEAD").decode()[:8]


def start(*arguments: str, **behaviours: str) -> subprocess.Popen:
    command = [sys.executable, "-m", "tests.campaigns", *arguments]
    environment = os.environ | behaviours
    return subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def run(*arguments: str, status: int = 0, **behaviours: str) -> str:
    runner = start(*arguments, **behaviours)
    output, _ = runner.communicate()
    assert runner.returncode == status, output
    return " ".join(output.split())


def test_only_campaigns_that_have_not_passed_at_this_commit_run():
    first = commit()
    output = run(a="fail", status=1)
    assert "a never failed" in output and f"b {first} passed" in output and "lint" not in output
    output = run()
    assert "Running a" in output and "Running b" not in output
    assert Path(".campaigns/1-a.log").read_text() == "output of a\n"
    second = commit()
    run("b")
    assert f"a {first} not run b {second} passed" in run("--status", status=1)
    assert f"b {second} failed" in run("--again", "b", b="fail", status=1)


def test_an_interrupted_run_is_resumed():
    with start(b="hang") as runner:
        try:
            eventually(Path(".campaigns/2-b.log").read_text, "the second campaign runs")
            assert "already running" in run(status=1)
        finally:
            runner.terminate()
            runner.communicate()
    assert runner.returncode == campaigns.INTERRUPTED_STATUS
    output = run()
    assert "Running a" not in output and "Running b" in output


def test_results_of_uncommitted_changes_do_not_count_for_the_commit():
    head = commit()
    assert "The checkout changed while a ran" in run(a="edit", status=1)
    assert f"a {head}+" in run("a")
    Path("new.py").unlink()
    assert "not run" in run("--status", "a", status=1)


def test_bad_input_is_refused():
    assert "unknown campaign 'lint'; choose from a, b" in run("lint", status=2)
    campaigns.DIRECTORY.mkdir()
    campaigns.RESULTS.write_text("[{")
    assert "results.json is damaged" in run(status=1)
    assert campaigns.RESULTS.read_text() == "[{"


def test_every_tox_environment_is_in_ci_or_a_campaign(monkeypatch):
    """The exceptions are `fast`, which is part of `test`, and two that produce measurements and constraints."""
    monkeypatch.chdir(ROOT)
    tox = ConfigParser(interpolation=None)
    tox.read("tox.ini")
    environments = {name.removeprefix("testenv:") for name in tox if name.startswith("testenv:")}
    in_ci = tox["tox"]["env_list"].split(", ")
    assert environments - {*in_ci, *campaigns.campaign_names()} == {"fast", "bench", "newest"}
