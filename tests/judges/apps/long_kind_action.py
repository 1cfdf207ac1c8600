"""The parts of the GitHub Action that need a package index: actionlint, and the installation with pip."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.containers.e2e.kind_job import action_variables
from tests.support import installed
from tests.support.pages import ROOT, examples

pytestmark = pytest.mark.long


def test_actionlint_accepts_the_workflows_and_the_action(prefix: Path, tmp_path: Path):
    shutil.copy(ROOT / "action.yml", tmp_path)
    (workflow,) = examples("kind.md", "Replace helm/kind-action")
    (tmp_path / ".git").mkdir()
    shutil.copytree(ROOT / ".github", tmp_path / ".github")
    (tmp_path / ".github/workflows/guide.yml").write_text(workflow.replace("OWNER/kubus@main", "./"))
    subprocess.run([prefix / "bin/shellcheck", ROOT / ".github/action/steps.sh"], check=True)
    subprocess.run([prefix / "bin/actionlint", "-shellcheck", prefix / "bin/shellcheck"], cwd=tmp_path, check=True)


def test_the_action_installs_kubus_from_its_own_checkout(tmp_path: Path):
    checkout, path_file = tmp_path / "action", tmp_path / "path"
    for name in (*installed.SOURCES, ".github"):
        shutil.copytree(ROOT / name, checkout / name, symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
    for file in filter(Path.is_file, ROOT.glob("[!.]*")):
        shutil.copy(file, checkout)
    environment = {**os.environ, **action_variables({"install_only": "true"}, tmp_path), "KUBUS_DATA_HOME": tmp_path}
    set_up = ["bash", checkout / ".github/action/steps.sh", "set_up"]
    (tmp_path / "bin").mkdir()
    for name in ("python3", "python3.14"):
        (tmp_path / "bin" / name).symlink_to("/bin/false")
    environment |= {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}", "RUNNER_TOOL_CACHE": tmp_path / "tools"}
    refused = subprocess.run(set_up, cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert refused.returncode == 1 and "::error::Kubus needs Python 3.14" in refused.stdout

    (cached := tmp_path / "tools/Python/3.14.0/x64/bin").mkdir(parents=True)
    (cached / "python3.14").symlink_to(Path(sys.executable).resolve())
    subprocess.run(set_up, cwd=tmp_path, env=environment, check=True)
    command = [Path(path_file.read_text().strip(), "kind"), "get", "clusters"]
    assert subprocess.run(command, env=environment, capture_output=True).stderr == b"No kind clusters found.\n"
