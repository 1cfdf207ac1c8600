"""Tests of the Docker check of `kubus doctor`, with a fake daemon."""

import contextlib
import json
import socketserver
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from kubus.actors.kubelet.docker import daemon
from kubus.cli import root
from kubus.cli.lifecycle import doctor_sandbox
from kubus.cluster.machine import doctor, machine_facts
from kubus.cluster.up.plan import load_cluster
from kubus.cluster.up.records import write_config_records

pytestmark = [pytest.mark.processes, pytest.mark.skipif(sys.platform != "linux", reason="Docker nodes need Linux")]


@pytest.fixture
def directory(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Provide a healthy machine whose DOCKER_HOST is a socket in the returned directory."""
    path = tmp_path_factory.mktemp("d")
    (path / "containers").mkdir()
    monkeypatch.setenv("DOCKER_HOST", f"unix://{path}/socket")
    monkeypatch.setattr(machine_facts, "gather_facts", lambda *arguments, **options: None)
    monkeypatch.setattr(doctor, "evaluate_machine", lambda facts, version: [])
    monkeypatch.setattr(doctor_sandbox, "check_machine", lambda *arguments: [])  # the fake daemon runs no sandbox
    monkeypatch.setattr(daemon, "is_root", lambda: True)
    return path


@contextlib.contextmanager
def fake_daemon(directory: Path, status: int = 200, **changes: object) -> Iterator[None]:
    """Respond to /version and /info with the same document."""
    document = {"ApiVersion": "1.41", "ServerVersion": "20.10.24", "DockerRootDir": str(directory)} | changes

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            while self.rfile.readline().strip():
                pass
            self.wfile.write(f"HTTP/1.1 {status} X\r\n\r\n{json.dumps(document)}".encode())

    with socketserver.UnixStreamServer(str(directory / "socket"), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield
        finally:
            server.shutdown()


def docker_check(directory: Path, *options: str) -> str:
    """Return the Docker check as one line, or an empty string if there is none."""
    done = CliRunner().invoke(root.kubus, ["doctor", "-o", "json", "--data-dir", str(directory / "data"), *options])
    lines = ["{verdict}: {why}: {cure}".format(**each) for each in json.loads(done.stdout) if each["name"] == "Docker"]
    assert done.exit_code == int(any(line.startswith("missing") for line in lines))
    return "".join(lines)


@pytest.mark.parametrize(
    ("response", "expected"),
    [
        ({}, "ok: version 20.10.24 at "),
        ({"ApiVersion": "1.40", "Version": "19.03"}, "missing: Docker 19.03 is too old: install Docker 20.10 or newer"),
        ({"SecurityOptions": ["name=rootless"]}, "rootless mode: use the default runtime, containerd"),
        ({"status": 403, "message": "denied by a plugin"}, "missing: Docker rejected a request (denied by a plugin)"),
    ],
)
def test_the_daemon_is_checked(directory: Path, response: dict, expected: str):
    with fake_daemon(directory, **response):
        assert expected in docker_check(directory, "--config", "docker")
    assert not (directory / "data").exists()


def test_an_unreachable_daemon_is_reported(directory: Path, monkeypatch: pytest.MonkeyPatch):
    line = docker_check(directory, "--config", "docker")
    assert line.startswith(f"missing: Docker is unreachable at {directory}/socket") and "start Docker" in line
    monkeypatch.setenv("DOCKER_HOST", "tcp://127.0.0.1:1")
    assert "unset DOCKER_HOST" in docker_check(directory, "--config", "docker")
    monkeypatch.setattr(daemon, "is_root", lambda: False)
    assert "needs root" in docker_check(directory, "--config", "docker")


def test_an_existing_cluster_is_checked_with_its_recorded_socket(directory: Path, monkeypatch: pytest.MonkeyPatch):
    with fake_daemon(directory):
        daemon.prepare_node(directory / "data", "w1", "")
        write_config_records(directory / "data", load_cluster(Path("docker")).value, ())
        monkeypatch.setenv("DOCKER_HOST", f"unix://{directory}/other")
        assert f"ok: version 20.10.24 at {directory}/socket" in docker_check(directory)


def test_docker_is_not_checked_without_a_docker_node(directory: Path):
    assert docker_check(directory) == docker_check(directory, "--config", "single") == ""
