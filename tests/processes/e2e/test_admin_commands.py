"""Every command is classified: whether it takes the administrative lock, and which of its paths it writes.

A new command, or a new option that takes a path, fails these tests until it has a row here.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from kubus.cli import root
from kubus.cluster.locking.machine_lock import TIMEOUT_ENV_VAR
from kubus.cluster.machine import service
from tests.support.cluster import Cluster

pytestmark = pytest.mark.processes

# Commands that take the lock, with arguments. FILE is a snapshot, and STOPPED a data directory where nothing runs.
LOCKED = {
    "up": "--config simulated --port 0 --detach --data-dir STOPPED",
    "down": "--purge --data-dir STOPPED",  # stopping alone changes nothing on disk
    "snapshot save": "FILE",
    "snapshot trigger": "",
    "snapshot restore": "FILE --data-dir STOPPED",
    "fork": "copy",
    "service install": "",
    "service uninstall": "",
    "node add": "w9",
    "node remove": "w1",
    "member add": "m1",
    "member remove": "m1",
    "member reset": "--data-dir STOPPED",
    "bundle create": "m1",
    "bundle revoke": "m9",
    "bundle accept": "FILE",
    "certs renew": "--due",  # as the supervisor runs it
    "certs rotate-token-key": "",
    "encryption enable": "",
    "encryption disable": "",
    "encryption rotate": "",
    "encryption rewrite": "",
}
UNLOCKED = {
    "they only read": (
        "status", "doctor", "logs", "tap", "snapshot list", "node list", "member list", "bundle introduce",
        "snapshot verify",
        "image list", "kubeconfig", "certs check-expiration", "encryption status", "examples", "version", "completion",
        "list", "history", "problems", "trace", "time show",
        "kind get clusters", "kind get nodes", "kind get kubeconfig", "kind export kubeconfig", "kind export logs",
    ),
    "they only restart or disturb actors, which every command must tolerate": (
        "restart", "kill", "actor stop", "actor start", "actor isolate", "chaos", "ui",
    ),
    "they only write API objects, as kubectl does": ("node cordon", "node uncordon", "node drain"),
    "containerd serializes their changes": ("image build", "image import", "image prune", "image remove"),
    "the cache belongs to no cluster": ("image cache list", "image cache clear", "image cache limit"),
    "it sends any bus request, for debugging": ("call",),
    "the supervisor serializes advances": ("time advance",),
    "they use no cluster": ("envtest", "node image", "kind install", "kind convert", "kind version"),
    "they run the code of up, down and image import, with its locks": (
        "kind create cluster", "kind delete cluster", "kind delete clusters", "kind load docker-image",
        "kind load image-archive",
    ),
    "they start their own temporary clusters": ("explore", "run"),
    "it runs any other program": ("kubectl", "shell"),
}  # fmt: skip

# Parameters whose path is written, with arguments. FILE has content of the user's, and DIRECTORY a Dockerfile.
OUTPUTS = {
    ("snapshot save", "file"): "FILE",
    ("chaos", "timeline"): "--duration 1 --timeline FILE",
    ("chaos", "history"): "--duration 1 --workload datastore --history FILE",
    ("chaos", "page"): "--duration 1 --page FILE",
    ("explore", "rbac"): "FILE --rbac FILE -- true",
    ("explore", "junit"): "FILE --junit FILE -- true",
    ("explore", "html"): "FILE --html FILE -- true",
    ("explore", "json_file"): "FILE --json FILE -- true",
    ("node add", "output"): "w9 --address 10.0.0.9 -o FILE",
    ("node image", "output"): "-o FILE",
    ("bundle create", "output"): "m1 -o FILE",
    ("image build", "output"): "DIRECTORY example -o FILE",
    ("kubeconfig", "output"): "-o FILE",
}
INPUTS = {
    "up": {"config", "bundle"},
    "snapshot verify": {"file"},
    "snapshot restore": {"file", "config", "state_from"},
    "service install": {"config"},
    "doctor": {"config"},
    "chaos": {"replay", "config", "manifests"},
    "explore": {"scenario", "config", "accepted", "install", "samples"},
    "bundle accept": {"file"},
    "bundle create": {"config"},
    "image build": {"folder", "file"},
    "image import": {"archive"},
    "image prune": {"workloads"},
    # These edit only their own kubeconfig entries and files; see tests/kubus/kind/test_commands.py.
    "kind create cluster": {"config", "kubeconfig"},
    "kind delete cluster": {"kubeconfig"},
    "kind delete clusters": {"kubeconfig"},
    "kind export kubeconfig": {"kubeconfig"},
    "kind export logs": {"directory"},
    "kind install": {"directory"},
    "kind convert": {"config"},
    "kind load image-archive": {"archive"},
    "run": {"config", "artifacts"},  # artifacts always go to a new subdirectory
    "examples": {"directory"},  # it only creates files that do not exist
    "envtest": {"directory"},  # it replaces only its own files; see test_other_programs_are_not_overwritten
}


def commands(group: click.Group = root.kubus, prefix: str = "") -> Iterator[tuple[str, click.Command]]:
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from commands(command, f"{prefix}{name} ")
        else:
            yield prefix + name, command


def words_of(name: str, arguments: str, **paths: Path) -> list[str]:
    return [str(paths.get(word, word)) for word in f"{name} {arguments}".split()]


@contextmanager
def held(directory: Path) -> Iterator[None]:
    """Hold a machine lock as another process would."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def test_every_command_takes_the_lock_or_has_a_reason_not_to():
    classified = [*LOCKED, *(name for names in UNLOCKED.values() for name in names)]
    assert sorted(classified) == sorted(name for name, _ in commands())


def test_every_path_is_an_input_or_a_protected_output():
    paths = {
        (name, parameter.name)
        for name, command in commands()
        for parameter in command.params
        if isinstance(parameter.type, click.Path | click.File) and parameter.name != "data_dir"
    }
    assert paths == OUTPUTS.keys() | {(name, each) for name, parameters in INPUTS.items() for each in parameters}


@pytest.fixture(scope="module")
def snapshot(simulated_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Path:
    file = tmp_path_factory.mktemp("admin") / "snapshot"
    simulated_cluster.kubus("snapshot", "save", str(file))
    return file


@pytest.mark.parametrize("name", [name for name in LOCKED if not name.startswith("service")])
def test_a_command_waits_for_the_lock(simulated_cluster: Cluster, snapshot, tmp_path, monkeypatch, name):
    monkeypatch.setenv(TIMEOUT_ENV_VAR, "0")
    words = words_of(name, LOCKED[name], FILE=snapshot, STOPPED=tmp_path)
    with held(simulated_cluster.data_dir), held(tmp_path):
        done = simulated_cluster.kubus(*words, status=1)
    assert "another administrative command is in progress" in done.stdout + done.stderr


@pytest.mark.parametrize("name", [name for name in LOCKED if name.startswith("service")])
def test_a_service_command_waits_for_the_lock(tmp_path, monkeypatch, name):
    monkeypatch.setenv(TIMEOUT_ENV_VAR, "0")
    monkeypatch.setattr(service, "SYSTEMD_UNIT_DIR", tmp_path)
    monkeypatch.setattr(service, "SYSTEMD_RUNTIME_DIR", tmp_path)
    monkeypatch.setattr(service, "_systemctl", lambda *words: None)
    options = ["--data-dir", str(tmp_path)]
    if name != "service install":
        assert CliRunner().invoke(root.kubus, ["service", "install", *options]).exit_code == 0
    with held(tmp_path):
        result = CliRunner().invoke(root.kubus, [*name.split(), *options])
    assert "another administrative command is in progress" in result.output


@pytest.mark.parametrize(("name", "parameter"), OUTPUTS)
def test_existing_user_file_is_not_overwritten(simulated_cluster: Cluster, tmp_path, name, parameter):
    file, directory = tmp_path / "notes.json", tmp_path / "context"
    file.write_text('{"notes": "mine"}')
    directory.mkdir()
    (directory / "Dockerfile").write_text("FROM scratch\nCOPY Dockerfile /\n")
    done = simulated_cluster.kubus(*words_of(name, OUTPUTS[name, parameter], FILE=file, DIRECTORY=directory), status=1)
    assert "did not write" in done.stderr or "is not a Kubus snapshot" in done.stderr
    assert file.read_text() == '{"notes": "mine"}'
