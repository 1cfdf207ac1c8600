"""Tests of a second `kubus up` on the same data directory."""

import os
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cli import root
from kubus.cluster.machine import runtime_choice
from kubus.cluster.machine.simulate import with_simulated_nodes
from kubus.cluster.purge import purge
from kubus.cluster.rootless import namespaces
from kubus.cluster.up import bringup, records
from kubus.cluster.up.pool_nodes import node_names
from kubus.containerd.paths import containerd_paths

pytestmark = pytest.mark.processes


class Machine:
    """A fake machine that may lack prerequisites. Clusters are recorded but not started."""

    def __init__(self, data_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.lacks, self._data_dir = "", data_dir
        monkeypatch.setattr(runtime_choice, "why_real_nodes_cannot_run", lambda install, report: self.lacks)
        monkeypatch.setattr(os, "geteuid", lambda: 0)  # an ordinary user's cluster would keep its simulated nodes
        monkeypatch.setattr(bringup, "serve", self._serve)

    def _serve(self, up_options: bringup.UpOptions, report: object) -> int:
        records.write_config_records(up_options.data_dir, up_options.config, up_options.here)
        return 0

    def up(self, *words: str) -> ClusterConfig:
        """Return the config that the cluster came up with."""
        done = CliRunner().invoke(root.kubus, ["up", "--data-dir", str(self._data_dir), *words])
        assert done.exit_code == 0, done.output
        config = records.recorded_config(self._data_dir)
        assert config is not None
        return config

    def refuses(self, *words: str) -> str:
        """Return the error of a start that has left the recorded config as it was."""
        before = records.recorded_config(self._data_dir)
        done = CliRunner().invoke(root.kubus, ["up", "--data-dir", str(self._data_dir), *words])
        assert done.exit_code and records.recorded_config(self._data_dir) == before, done.output
        return done.output


@pytest.fixture
def machine(tmp_path, monkeypatch) -> Machine:
    return Machine(tmp_path, monkeypatch)


def test_the_same_nodes_come_up_again(machine: Machine):
    first = machine.up("--simulated-nodes", "--nodes", "3")
    assert node_names(first) == ["w1-0", "w1-1", "w1-2"]
    assert machine.up() == first
    assert node_names(machine.up("--nodes", "2")) == ["w1-0", "w1-1"]


def test_nodes_are_simulated_only_on_request(machine: Machine):
    machine.lacks = "real nodes need containerd"
    error = machine.refuses()
    assert all(words in error for words in (machine.lacks, "--install-missing", "--simulated-nodes"))
    assert machine.up("--simulated-nodes").nodes["w1"].runtime == "simulated"


def test_a_refused_config_causes_no_warning_about_its_settings(machine: Machine):
    machine.up("--simulated-nodes")
    machine.lacks = "real nodes need containerd"
    assert "defaults" not in machine.refuses("--config", "single")


def test_a_real_cluster_never_restarts_as_a_simulated_one(machine: Machine):
    first = machine.up()
    machine.lacks = "real nodes need nft"
    assert machine.lacks in machine.refuses()
    assert "has real nodes" in machine.refuses("--simulated-nodes")
    assert "has real nodes" in machine.refuses("--config", "simulated")
    machine.lacks = ""
    assert machine.up() == first


def test_a_cluster_whose_nodes_an_earlier_release_replaced_gets_the_requested_ones(machine: Machine, tmp_path):
    real = machine.up()
    (tmp_path / records.CONFIG_RECORD).rename(tmp_path / records.REQUESTED_CONFIG_RECORD)
    (tmp_path / records.CONFIG_RECORD).write_bytes(msgspec.json.encode(with_simulated_nodes(real)))
    machine.lacks = "real nodes need nft"
    assert machine.lacks in machine.refuses()
    machine.lacks = ""
    assert machine.up() == real


def test_a_hundred_nodes(machine: Machine):
    assert len(node_names(machine.up("--config", "simulated", "--nodes", "100"))) == 100


def test_a_cluster_with_a_simulated_config_does_not_become_rootless(machine: Machine, monkeypatch):
    machine.up("--config", "simulated")
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(namespaces, "ensure_started", lambda *_: pytest.fail("RootlessKit was started"))
    assert "created with simulated nodes" in machine.refuses("--config", "single")


@pytest.mark.parametrize("pids", [[], [7]])
def test_a_missing_runtime_state_is_mentioned_only_if_containers_run(tmp_path, monkeypatch, pids):
    containerd_paths(tmp_path, "w1").root.mkdir(parents=True)
    killed, messages = [], []
    monkeypatch.setattr("kubus.containerd.container_processes.container_pids", lambda paths: pids)
    monkeypatch.setattr(purge, "kill_node_processes", lambda data_dir, node: killed.append(node))
    config = ClusterConfig(nodes={"w1": NodeConfig(roles=["kubelet"])})
    bringup._kill_unrecorded_containers(tmp_path, config, (), messages.append)
    assert (killed, len(messages)) == (["w1"], len(pids))
