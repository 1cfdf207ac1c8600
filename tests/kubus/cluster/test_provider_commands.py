"""The provider's commands with a fake `docker`. tests/containers/e2e/long_provider.py has those that need a daemon."""

import errno
import subprocess
import tarfile
from pathlib import Path

import pytest

from kubus.cluster.rootless import delegation
from tests.support import installed
from tests.support.pages import ROOT

pytestmark = pytest.mark.processes

FAKE_DOCKER = """#!/bin/sh
case $1 in
  build) /bin/cat >context.tar ;;
  image) [ ! -e context.tar ] || echo 0123 ;;
  save) echo archive ;;
  *) echo "the daemon is down" >&2; exit 1 ;;
esac
"""


@pytest.fixture
def kubus(tmp_path: Path):
    (tmp_path / "docker").write_text(FAKE_DOCKER)
    (tmp_path / "docker").chmod(0o755)

    def run(line: str, status: int = 0, **variables: str) -> str:
        variables |= {"PATH": str(tmp_path), "KUBUS_DATA_DIR": str(tmp_path / "data")}
        done = subprocess.run(installed.command(*line.split()), env=variables, cwd=tmp_path, capture_output=True)
        assert done.returncode == status, done
        return (done.stdout + done.stderr).decode()

    return run


def test_the_node_image_is_built_once_from_the_installation_and_overwrites_no_foreign_file(kubus, tmp_path: Path):
    assert "Building" in kubus("node image")
    with tarfile.open(tmp_path / "context.tar") as context:
        assert {"Dockerfile", "kubus/bus/client.py", "kubus/cluster/provider/kubus-node.sh"} <= set(context.getnames())
        requirements = context.extractfile("requirements.txt").read().decode()
    assert "pyzmq" in requirements and "kubectl" in requirements and "pytest" not in requirements
    assert "Building" not in kubus("node image --output node.tar")
    assert (tmp_path / "node.tar").read_text() == "archive\n"
    assert "did not write" in kubus("node image --output context.tar", status=1)


def test_a_start_that_cannot_work_creates_nothing(kubus, tmp_path: Path):
    assert "the daemon is down" in kubus("up --provider docker", status=1)
    assert "down: start Docker" in kubus("doctor", status=1, KUBUS_PROVIDER="docker")
    assert "not simulated" in kubus("up --provider docker --config simulated", status=5)
    assert "--join is not available" in kubus("up --provider docker --join", status=2)
    assert not (tmp_path / "data").exists()


def test_macos_fails_without_a_daemon_and_an_existing_cluster_keeps_its_provider(kubus):
    macos = {"PYTHONPATH": str(ROOT / "tests/support/imitated_macos")}
    try:
        output = kubus("up --detach --port 0", status=1, **macos)
        assert "the daemon is down" in output and "--simulated-nodes" in output
        kubus("up --detach --port 0 --simulated-nodes", **macos)
        assert "in use" in kubus("up --detach", status=4, KUBUS_PROVIDER="docker", **macos)
        assert "does not run in containers" in kubus("up --provider docker", status=5)
    finally:
        kubus("down --purge", **macos)


def test_a_containers_cgroup_gets_its_controllers_although_a_command_enters_it_meanwhile(tmp_path: Path, monkeypatch):
    for name, content in {"procs": "7", "controllers": "cpu memory pids", "subtree_control": ""}.items():
        (tmp_path / f"cgroup.{name}").write_text(content)
    writes = []

    def write_as_kernel(path: Path, text: str) -> None:
        writes.append(text)
        if text == "+memory" and writes.count(text) == 1:
            raise OSError(errno.EBUSY, "the cgroup has a process")

    monkeypatch.setattr(Path, "write_text", write_as_kernel)
    delegation.enable_controllers_for_children(tmp_path)
    assert writes[:4] == ["7", "+memory", "7", "+memory"] and set(writes[4:]) == {"+cpu", "+pids"}
