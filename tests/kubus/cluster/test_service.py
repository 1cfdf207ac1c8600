"""Tests of the systemd unit, the systemctl calls, and the readiness notification."""

import os
import socket
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from kubus.api.config import ClusterConfig, KubeletConfig, NodeConfig
from kubus.cli import root
from kubus.cluster import exits
from kubus.cluster.machine import service
from kubus.cluster.up.notify import create_console_report
from kubus.runtime.supervisor.datadir import DataDir

pytestmark = pytest.mark.processes

DATA = Path("/var/lib/kubus")
CONFIG = ClusterConfig(nodes={"w1": NodeConfig(roles=["kubelet"])})
TEXT = service.render_unit(DATA, CONFIG, [])


@pytest.fixture
def machine(tmp_path, monkeypatch):
    """Provide a fake systemd machine whose systemctl records its calls."""
    (tmp_path / "systemctl").write_text(f'#!/bin/sh\necho "$@" >> {tmp_path}/asked\n[ "$2" != bad.service ]\n')
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setattr(service, "SYSTEMD_UNIT_DIR", tmp_path)
    monkeypatch.setattr(service, "SYSTEMD_RUNTIME_DIR", tmp_path)
    return tmp_path


def recorded_calls(machine: Path) -> list[str]:
    return (machine / "asked").read_text().splitlines()


def test_unit_leaves_containers_running_and_delegates_cgroups():
    lines = service.render_unit(DATA, CONFIG, ("--config", "/etc/kubus.yaml")).splitlines()
    assert {"KillMode=process", "Delegate=yes", "Restart=on-failure", "WantedBy=multi-user.target"} <= set(lines)
    command = next(line for line in lines if line.startswith("ExecStart="))
    assert command.endswith(" up --data-dir /var/lib/kubus --config /etc/kubus.yaml")
    assert command.startswith("ExecStart=/")


def test_stop_timeout_includes_the_pods_grace_period():
    kubelet = KubeletConfig(shutdown_grace_period_s=120)
    node = msgspec.structs.replace(CONFIG.nodes["w1"], kubelet=kubelet)
    slow = msgspec.structs.replace(CONFIG, nodes={"w1": node})
    assert "TimeoutStopSec=90\n" in service.render_unit(DATA, CONFIG, ())
    assert f"TimeoutStopSec={90 + round(kubelet.shutdown_s)}\n" in service.render_unit(DATA, slow, ())
    assert kubelet.shutdown_s >= 120


@pytest.mark.parametrize(
    ("word", "written"),
    [
        ("/var/lib/kubus", "/var/lib/kubus"),
        ("my data", '"my data"'),
        ('a"b\\c', '"a\\"b\\\\c"'),
        ("50%", '"50%%"'),
        ("$HOME", '"$$HOME"'),
        ("", '""'),
        ("Müll", "Müll"),
    ],
)
def test_arguments_are_quoted_for_systemd(word, written):
    assert service.quote_systemd_argument(word) == written


def test_service_is_installed_and_removed(machine):
    path = service.install(DATA, TEXT, start=True)
    assert (path, path.read_text()) == (machine / "kubus.service", TEXT)
    assert service.uninstall(DATA) == path
    assert not path.exists()
    assert service.uninstall(DATA) is None
    assert recorded_calls(machine) == [
        "daemon-reload",
        "enable kubus.service",
        "start kubus.service",
        "disable --now kubus.service",
        "daemon-reload",
    ]


def test_the_command_selects_nodes_and_starts_the_service_unless_it_only_prints(machine):
    nodes = {
        "m1": {"roles": ["state", "apiserver"], "address": "192.0.2.1"},
        "w1": {"roles": ["kubelet"], "address": "192.0.2.2"},
    }
    (config := machine / "cluster.yaml").write_bytes(msgspec.json.encode({"nodes": nodes}))
    words = ["service", "install", f"--data-dir={machine}/data", f"--config={config}", "--only=w1", "--start"]
    printed = CliRunner().invoke(root.kubus, [*words, "--print"])
    assert "--only w1\n" in printed.stdout and "--start has no effect" in printed.stderr
    assert not [*machine.glob("*.service")]
    assert CliRunner().invoke(root.kubus, words).exit_code == exits.OK
    (unit,) = machine.glob("*.service")
    assert (unit.read_text(), recorded_calls(machine)[-1]) == (printed.stdout, f"start {unit.name}")


def test_a_directory_does_not_replace_a_built_in_config_in_the_unit(machine, monkeypatch):
    monkeypatch.chdir(machine)
    (machine / "ha").mkdir()
    printed = CliRunner().invoke(root.kubus, ["service", "install", "--data-dir=ha", "--config=ha", "--print"])
    assert "--config ha\n" in printed.stdout


def test_a_cluster_that_was_started_by_hand_is_not_started_twice(machine, tmp_path):
    held = DataDir(tmp_path / "data")
    try:
        (machine / "systemctl").write_text('#!/bin/sh\n[ "$1" != is-active ]\n')
        with pytest.raises(service.ServiceError, match="run `kubus down`, then `systemctl start kubus-"):
            service.install(held.path, TEXT, start=True)
        (machine / "systemctl").write_text("#!/bin/sh\n")
        assert service.install(held.path, TEXT, start=True).exists()
    finally:
        held.close()


def test_two_clusters_have_two_services(machine):
    names = {service.unit_path(path).name for path in (DATA, Path("/srv/a"), Path("/srv/b"))}
    assert len(names) == 3
    assert "kubus.service" in names


def test_a_purge_removes_the_service(machine, tmp_path):
    path = service.install(tmp_path / "gone", TEXT, start=False)
    done = CliRunner().invoke(root.kubus, ["down", "--purge", "--data-dir", str(tmp_path / "gone")])
    assert (done.exit_code, path.exists()) == (0, False)
    assert f"Removed {path}." in done.output


def test_a_unit_that_kubus_did_not_write_is_neither_replaced_nor_removed(machine, tmp_path):
    path = service.unit_path(tmp_path / "gone")
    path.write_text("[Unit]")
    with pytest.raises(service.ServiceError, match="content that this command did not write"):
        service.install(tmp_path / "gone", TEXT, start=False)
    done = CliRunner().invoke(root.kubus, ["down", "--purge", "--data-dir", str(tmp_path / "gone")])
    assert (done.exit_code, path.read_text()) == (0, "[Unit]")
    assert "was not written by Kubus and is kept" in done.output


def test_install_fails_without_systemd(machine, monkeypatch):
    monkeypatch.setattr(service, "SYSTEMD_RUNTIME_DIR", machine / "none")
    done = CliRunner().invoke(root.kubus, ["service", "install", "--data-dir", str(machine / "data")])
    assert done.exit_code == exits.FAILURE
    assert "this machine does not use systemd" in done.output


def test_systemd_is_notified_when_the_cluster_is_ready(tmp_path, monkeypatch):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(tmp_path / "notify"))
        systemd.settimeout(5)
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
        report = create_console_report()
        assert "NOTIFY_SOCKET" not in os.environ  # no child speaks for the cluster
        report.ready({"seconds": "1", "server": "https://x", "nodes": "1 node", "kubeconfig": ""})
        assert systemd.recv(1000) == b"READY=1\nSTATUS=Ready: https://x, 1 node"
        report.failed("not ready: no node\nsee logs", exits.NOT_READY)
        assert systemd.recv(1000) == b"READY=1\nSTATUS=not ready: no node"
        report.failed("port 6443 is taken", exits.FAILURE)
        assert systemd.recv(1000) == b"STATUS=port 6443 is taken"


def test_install_needs_root(machine, monkeypatch):
    monkeypatch.setattr(service.os, "geteuid", lambda: 1000)
    monkeypatch.setattr(service, "SYSTEMD_UNIT_DIR", machine / "not-writable")
    with pytest.raises(service.ServiceError, match="run this command as root"):
        service.install(machine / "data", TEXT, start=False)


def test_install_rejects_a_rootless_cluster(machine):
    (machine / "data/rootless").mkdir(parents=True)
    if os.geteuid() == 0:
        os.chown(machine / "data/rootless", 1000, 1000)
    done = CliRunner().invoke(root.kubus, ["service", "install", "--data-dir", str(machine / "data")])
    assert done.exit_code == exits.FAILURE
    assert "contains a rootless cluster" in done.output
    assert not list(machine.glob("*.service"))
