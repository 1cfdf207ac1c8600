"""Tests for the default number of API server processes."""

from pathlib import Path
from types import SimpleNamespace

import click
import pytest

from kubus.api.config import ApiServerConfig, ClusterConfig, NodeConfig
from kubus.cli.lifecycle import up
from kubus.cluster.compose import compose
from kubus.cluster.up import free_settings
from kubus.cluster.up.plan import load_cluster
from kubus.cluster.up.records import CONFIG_RECORD, write_config_records
from kubus.runtime.system.capacity import CORES_VARIABLE

pytestmark = pytest.mark.processes

WORKERS = "w1: {roles: [kubelet], runtime: simulated, count: 600}"
LARGE = f"network: {{pod_cidr: 10.128.0.0/9}}\nnodes: {{m1: {{roles: [state, apiserver]}}, {WORKERS}}}"


@pytest.fixture
def load(tmp_path, monkeypatch):
    """A function that loads a config as `kubus up` does on a machine with the given number of cores."""
    monkeypatch.setattr(free_settings, "with_free_ports_and_cidrs", lambda config, *others: config)

    def load_config(source: Path | str, cores: int, nodes: int | None = None) -> ClusterConfig:
        monkeypatch.setenv(CORES_VARIABLE, str(cores))
        if isinstance(source, str):
            (tmp_path / "c.yaml").write_text(source)
            source = tmp_path / "c.yaml"
        with click.Context(click.Command("up")):
            return up.with_machine_defaults(load_cluster(source), tmp_path, None, nodes, SimpleNamespace(note=print))

    return load_config


@pytest.mark.parametrize(
    ("name", "nodes", "cores", "processes"),
    [
        ("simulated", None, 64, 1),
        ("simulated", 499, 64, 1),
        ("simulated", 5000, 2, 1),
        ("simulated", 5000, 3, 1),
        ("simulated", 500, 4, 2),
        ("simulated", 1000, 7, 3),
        ("simulated", 5000, 64, 4),
        ("single", None, 64, 1),
        ("ha", 5000, 64, 1),
    ],
)
def test_only_a_large_cluster_with_spare_cores_gets_several_processes(load, name, nodes, cores, processes):
    assert load(Path(name), cores, nodes).apiserver.processes == processes


def test_configured_number_takes_precedence(load):
    assert load(LARGE, 64).apiserver.processes == 2
    assert load(LARGE + "\napiserver: {processes: 1}", 64).apiserver.processes == 1


def test_cluster_on_several_machines_gets_one_process(load):
    text = LARGE.replace("apiserver]", "apiserver], address: 127.0.1.1").replace("600", "600, address: 127.0.1.2")
    assert load(text, 64).apiserver.processes == 1


def test_restart_without_a_config_keeps_the_recorded_number(load, tmp_path):
    write_config_records(tmp_path, load(LARGE, 64), ())
    assert load(tmp_path / CONFIG_RECORD, 2).apiserver.processes == 2


@pytest.mark.parametrize(("own", "other"), [("m1", "m2"), ("m.1", "m.2")])
def test_actors_wait_only_for_the_processes_of_their_own_node(tmp_path, own, other):
    nodes = {name: NodeConfig(["state", "apiserver", "scheduler"]) for name in (other, own)}
    config = ClusterConfig(nodes=nodes, apiserver=ApiServerConfig(processes=2))
    after = {spec.name: spec.after for spec in compose(config, tmp_path, tmp_path).specs}
    assert after[f"apiserver@{own}"] == (f"state@{own}",)
    assert after[f"scheduler@{own}"] == (f"apiserver@{own}", f"apiserver@{own}.2")
