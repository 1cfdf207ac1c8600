"""The wheel's pytest plugin under released versions of pytest and pluggy, which pip installs."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import installed

pytestmark = [pytest.mark.processes, pytest.mark.timeout(installed.BUILD_LIMIT_S)]

RELEASES = ["pytest==7.4.4 pluggy==1.0.0", "pytest"]  # earlier series cannot rewrite assertions on Python 3.14
SUITE = """
def test_plain():
    pass

def test_failure(kubus_session_cluster, kubus_cluster):
    assert not kubus_cluster.get("namespace/default")
"""


@pytest.fixture(scope="module", params=RELEASES)
def python(request: pytest.FixtureRequest) -> Path:
    """An interpreter with pytest and Kubus, but without the dependencies of Kubus."""
    home = installed.temporary_directory()
    installed.run(sys.executable, "-m", "venv", "--without-pip", home)
    install = (*installed.PIP, "--python", home / "bin/python", "install", "--quiet")
    # Compiling an old pluggy prints a SyntaxWarning, which must not happen in the test's run.
    installed.run("env", "-u", "PIP_CONSTRAINT", *install, "--compile", *request.param.split())
    installed.run(*install, "--no-compile", "--no-deps", installed.built_wheel())
    return home / "bin/python"


def run_pytest(python: Path, project: Path, *options: str, status: int, **variables: str) -> str:
    (project / "test_it.py").write_text(SUITE)
    command = [python, "-m", "pytest", *options]
    done = subprocess.run(command, cwd=project, env=os.environ | variables, capture_output=True, text=True)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.mark.parametrize("option", ["-Werror", "-pno:terminal", "--collect-only", "-okubus_kubernetes_version=all"])
def test_a_run_without_a_cluster_is_not_disturbed(python: Path, tmp_path: Path, option: str) -> None:
    output = run_pytest(python, tmp_path, option, "-k", "test_plain", status=0)
    assert "kubus:" not in output and "warning" not in output.lower()
    assert "plugins: kubus" in output or option == "-pno:terminal"


@pytest.mark.parametrize("cause", ["ModuleNotFoundError: No module named", "AttributeError: too old"])
def test_unusable_dependencies_fail_only_the_tests_with_a_cluster(python: Path, tmp_path: Path, cause: str) -> None:
    if cause.startswith("AttributeError"):
        (tmp_path / "msgspec.py").write_text("raise AttributeError('too old')")
    output = run_pytest(python, tmp_path, status=1)
    assert "1 passed, 1 error" in output
    assert f"Kubus cannot run in this environment: {cause}" in output


def test_the_option_explains_missing_dependencies_and_leaves_the_help_usable(python: Path, tmp_path: Path) -> None:
    assert "Kubus cannot run in this environment" in run_pytest(python, tmp_path, "--kubus", status=4)
    assert "--kubus-nodes" in run_pytest(python, tmp_path, "--kubus", "--help", status=0)


def test_the_option_and_the_fixtures_work_with_the_dependencies(python: Path, tmp_path: Path) -> None:
    own_packages = python.parents[1] / installed.SITE_PACKAGES.relative_to(sys.prefix)
    variables = {"PYTHONPATH": f"{own_packages}:{installed.SITE_PACKAGES}", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    options = ("-p", "kubus", "--kubus", "--kubus-nodes=simulated", "-Werror")
    output = run_pytest(python, tmp_path, *options, status=1, **variables)
    assert "1 failed, 1 passed" in output and "No problems found" in output and "The cluster has simulated" in output
