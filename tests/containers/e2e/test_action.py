"""The decisions of the GitHub action, with programs that only record their calls. test_kind.py runs it with Kubus."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.containers.e2e.kind_job import action_command, action_variables
from tests.support.pages import ROOT

pytestmark = pytest.mark.processes

RECORDER = """#!/bin/sh
echo "${0##*/} $*" >>"$RUNNER_TEMP/calls"
case "$*" in
  *"get clusters") echo taken ;;
  "kind install"*) mkdir -p "$3" ;;
  "create --name"*) echo container-id ;;
  "tee "*) cat >/dev/null ;;  # otherwise the writer can get SIGPIPE
  "kind delete"*) exit "${DELETION_STATUS:-0}" ;;
esac
"""


@pytest.fixture(autouse=True)
def programs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (directory := tmp_path / "kubus/bin").mkdir(parents=True)
    for name in ("kubus", "kubectl", "docker", "sudo"):
        (directory / name).write_text(RECORDER)
        (directory / name).chmod(0o755)
    (tmp_path / "state").touch()
    monkeypatch.setenv("PATH", str(directory), prepend=os.pathsep)
    monkeypatch.delenv("KUBUS_PROVIDER", raising=False)
    monkeypatch.delenv("KUBUS_ALLOW_NO_CGROUPS", raising=False)


def run_job(directory: Path, inputs: dict[str, str], runner: str = "self-hosted") -> tuple[int, str]:
    """Return the status of the clean-up, and the calls. The action must print no annotation."""
    output = subprocess.check_output(action_command(inputs, directory, "set_up", runner), shell=True, text=True)
    assert "::" not in output
    status = subprocess.call(action_command(inputs, directory, "clean_up", runner), shell=True)
    return status, (directory / "calls").read_text()


@pytest.mark.parametrize(
    "name", ["registry", "cloud_provider", "provider", "registry_name", "registry_port", "cluster_name"]
)
def test_an_invalid_input_is_rejected_before_any_change(tmp_path: Path, name: str):
    done = subprocess.run(action_command({name: "a\nb"}, tmp_path, "set_up"), shell=True, capture_output=True)
    assert done.returncode == 1 and done.stdout.startswith(f"::error::{name} ".encode())
    assert not (tmp_path / "calls").exists()


@pytest.mark.parametrize("runner", ["github-hosted", "self-hosted"])
def test_settings_are_relaxed_only_on_a_disposable_runner(tmp_path: Path, runner: str):
    _, calls = run_job(tmp_path, {"version": "v0.20.0", "version_file": "f", "kubectl_version": "v1.30.0"}, runner)
    assert ("ip_unprivileged_port_start=0" in calls) == (runner == "github-hosted")
    variables = (tmp_path / "env").read_text() if (tmp_path / "env").exists() else ""
    assert variables == ("KUBUS_ALLOW_NO_CGROUPS=1\n" if runner == "github-hosted" else "")


@pytest.mark.parametrize(("provider", "host"), [("", "localhost"), ("docker", "kind-registry")])
def test_a_registry_is_started_announced_and_removed(tmp_path: Path, provider: str, host: str):
    _, calls = run_job(tmp_path, {"registry": "true", "registry_port": "5001", "provider": provider})
    assert f"--set registries: {{'kind-registry:5001': {{mirrors: ['http://{host}:5001']}}}}" in calls
    assert "local-registry-hosting" in calls and "docker rm --force --volumes container-id" in calls
    assert ('\nhostFromClusterNetwork: "kind-registry:5001"' in calls) == bool(provider)
    assert (tmp_path / "output").read_text() == "LOCAL_REGISTRY=kind-registry:5001\n"
    assert ("network connect kind" in calls) == (tmp_path / "env").exists() == bool(provider)


@pytest.mark.parametrize("name", ["new", "taken"])
def test_the_clean_up_leaves_the_cluster_of_another_job(tmp_path: Path, name: str):
    _, calls = run_job(tmp_path, {"cluster_name": name, "install_only": "true"})
    assert "create cluster" not in calls and (f"delete cluster --name {name}" in calls) == (name == "new")


@pytest.mark.parametrize(("is_ignored", "status"), [("false", 1), ("true", 0)])
def test_a_failed_clean_up_fails_the_job(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_ignored: str, status: int):
    monkeypatch.setenv("DELETION_STATUS", "1")
    assert run_job(tmp_path, {"ignore_failed_clean": is_ignored})[0] == status


@pytest.mark.skipif(not shutil.which("node"), reason="needs Node.js, with which GitHub's runner starts the action")
def test_the_launcher_sets_up_and_then_cleans_up(tmp_path: Path):
    runs = yaml.safe_load((ROOT / "action.yml").read_text())["runs"]
    environment = os.environ | action_variables({}, tmp_path)
    subprocess.run(["node", ROOT / runs["main"]], env=environment, check=True)
    state = dict(f"STATE_{line}".split("=") for line in (tmp_path / "state").read_text().split())
    assert subprocess.call(["node", ROOT / runs["post"]], env=environment | state | {"DELETION_STATUS": "1"}) == 1
    assert [line.split()[2] for line in (tmp_path / "calls").read_text().splitlines()[-2:]] == ["create", "delete"]
