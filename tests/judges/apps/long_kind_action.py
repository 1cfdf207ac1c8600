"""The parts of the GitHub Action that need a package index: actionlint, and the installation with pip."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.containers.e2e.kind_job import action_scripts
from tests.support import installed
from tests.support.pages import ROOT, examples

pytestmark = pytest.mark.long


def test_actionlint_accepts_the_workflows_and_the_action(prefix: Path, tmp_path: Path):
    """actionlint checks only the metadata of an action, so its steps are also checked as a reusable workflow."""
    action = yaml.safe_load(Path(shutil.copy(ROOT / "action.yml", tmp_path)).read_text())
    (workflow,) = examples("ci.md", "Replace helm/kind-action")
    steps = {
        "on": {"workflow_call": {"inputs": {name: {"type": "string"} for name in action["inputs"]}}},
        "jobs": {"steps": {"runs-on": "ubuntu-24.04", "steps": action["runs"]["steps"]}},
    }
    (tmp_path / ".git").mkdir()
    (workflows := tmp_path / ".github/workflows").mkdir(parents=True)
    shutil.copytree(ROOT / ".github/workflows", workflows, dirs_exist_ok=True)
    (workflows / "guide.yml").write_text(workflow.replace("OWNER/kubus@main", "./"))
    (workflows / "steps.yml").write_text(yaml.safe_dump(steps))
    subprocess.run([prefix / "bin/actionlint", "-shellcheck", prefix / "bin/shellcheck"], cwd=tmp_path, check=True)


def test_the_action_installs_kubus_from_its_own_checkout(tmp_path: Path):
    checkout, path_file = tmp_path / "action", tmp_path / "path"
    for name in installed.SOURCES:
        shutil.copytree(ROOT / name, checkout / name, symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
    for file in filter(Path.is_file, ROOT.glob("[!.]*")):
        shutil.copy(file, checkout)
    variables = {"RUNNER_TEMP": tmp_path, "KUBUS_DATA_HOME": tmp_path, "GITHUB_ACTION_PATH": checkout}
    environment = {**os.environ, **variables, "GITHUB_PATH": path_file}
    for script in action_scripts({"install_only": "true"}).values():
        subprocess.run(script, shell=True, cwd=tmp_path, env=environment, check=True)
    command = [Path(path_file.read_text().strip(), "kind"), "get", "clusters"]
    assert subprocess.run(command, env=environment, capture_output=True).stderr == b"No kind clusters found.\n"
