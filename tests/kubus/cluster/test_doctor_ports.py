"""Tests that `kubus doctor` checks the ports that `kubus up` would use."""

import errno
from pathlib import Path

import pytest
from click.testing import CliRunner

from kubus.cli import root
from kubus.cluster.machine import doctor, machine_facts
from kubus.cluster.up import free_settings, records
from kubus.cluster.up.plan import load_cluster

pytestmark = pytest.mark.processes


def test_a_taken_default_port_matters_only_to_a_cluster_that_has_it(tmp_path: Path, monkeypatch):
    def probe_port(host: str, port: int) -> None:
        if port == 6443:
            raise OSError(errno.EADDRINUSE, "in use")

    def checked_ports() -> list[int]:
        CliRunner().invoke(root.kubus, ["doctor", "-o", "json", "--data-dir", str(tmp_path)], catch_exceptions=False)
        return [address.port for address in checked.pop()]

    checked = []
    monkeypatch.setattr(free_settings, "probe_port", probe_port)
    monkeypatch.setattr(machine_facts, "gather_facts", lambda data_dir, ports, *_, **__: checked.append(ports))
    monkeypatch.setattr(doctor, "evaluate_machine", lambda facts, version: [])
    (port,) = checked_ports()
    assert port != 6443
    records.write_config_records(tmp_path, load_cluster(None).value, ())
    assert checked_ports() == [6443]
