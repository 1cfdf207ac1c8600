"""Which nodes `kubus up` starts for a config without `nodes`, and with --real-nodes."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from kubus.cli import root
from kubus.cli.lifecycle import up as up_command
from kubus.cluster import exits
from kubus.cluster.machine import kubectl, runtime_choice
from kubus.cluster.machine.doctor import check_simulation
from kubus.cluster.up import bringup
from kubus.cluster.up.plan import load_cluster
from kubus.cluster.up.records import CONFIG_RECORD, recorded_config, recorded_local_nodes, write_config_records
from kubus.harness.temporary import load_cluster_config

SETTING = "ingress_classes: [nginx]"
CONTROL_PLANE = "roles: [state, apiserver, scheduler, controller-manager]"
MACHINES = f"""
apiserver: {{bind: 0.0.0.0}}
nodes: {{a: {{{CONTROL_PLANE}, address: 192.0.2.1}}, b: {{roles: [kubelet, proxy], address: 192.0.2.2}}}}
"""
PRIVATE_WITH_POOL = f"""
private_host_paths: true
network: {{domain: corp.example, service_cidr: 10.77.0.0/16}}
nodes: {{a: {{{CONTROL_PLANE}}}}}
pools: {{web: {{count: 1, node: {{roles: [kubelet], runtime: simulated}}}}}}
"""


class Machine:
    """Runs `kubus up` as far as it records the config. `obstacle` says why containers cannot run."""

    def __init__(self, directory: Path) -> None:
        self.file, self.data_dir, self.obstacle = directory / "cluster.yaml", directory / "data", ""

    def serve(self, options, report) -> int:
        self.data_dir.mkdir(exist_ok=True)
        write_config_records(self.data_dir, options.config, options.here)
        return exits.OK

    def up(self, config: str, *flags: str, status: int = exits.OK) -> str:
        self.file.write_text(config)
        words = ["up", f"--config={config if config.isalpha() else self.file}", f"--data-dir={self.data_dir}", *flags]
        done = CliRunner().invoke(root.kubus, words, catch_exceptions=False)
        assert done.exit_code == status, done.output
        return done.output


@pytest.fixture
def machine(tmp_path, monkeypatch) -> Machine:
    made = Machine(tmp_path)
    monkeypatch.setattr(bringup, "serve", made.serve)
    monkeypatch.setattr(up_command, "enter_node_namespaces_and_cgroup", lambda *arguments: None)
    monkeypatch.setattr(kubectl, "describe_problem", lambda version: "")
    for check in ("why_real_nodes_cannot_run", "_start_rootless"):
        monkeypatch.setattr(runtime_choice, check, lambda *arguments: made.obstacle)
    return made


def test_a_new_cluster_gets_the_nodes_of_the_default_config(machine):
    machine.up(SETTING)
    assert recorded_config(machine.data_dir).nodes == load_cluster(None).value.nodes
    assert load_cluster_config({"tracing": True}, Path()).nodes == load_cluster(None).value.nodes


@pytest.mark.parametrize(
    "words",
    [["single", "--nodes=3"], ["simulated", "--nodes=300"], ["ha"], [MACHINES, "--only=b"], [PRIVATE_WITH_POOL]],
    ids=["workers", "simulated", "ha", "machines", "pool"],
)
def test_an_existing_cluster_gains_and_loses_a_setting_and_keeps_its_nodes(machine, words):
    machine.up(*words)
    assert "Warning" not in machine.up(*words)
    before = recorded_config(machine.data_dir), recorded_local_nodes(machine.data_dir)
    assert "Warning" not in machine.up(SETTING)
    assert recorded_config(machine.data_dir).ingress_classes == ["nginx"]
    assert "lacks them: ingress_classes.\n" in machine.up("{}")
    assert (recorded_config(machine.data_dir), recorded_local_nodes(machine.data_dir)) == before


def test_only_the_omitted_keys_of_a_section_are_named(machine):
    machine.up("apiserver: {event_ttl_s: 5, enable_admission_plugins: [AlwaysPullImages]}")
    output = machine.up("apiserver: {event_ttl_s: 6}", "--port=0", "--kubernetes-version=1.38")
    assert "lacks them: apiserver.enable_admission_plugins.\n" in output


def test_a_config_with_nodes_names_the_settings_that_it_drops(machine):
    nodes = f"nodes: {{m1: {{{CONTROL_PLANE}}}, w1: {{roles: [kubelet, proxy], %s}}}}"
    machine.up(f"{SETTING}\n{nodes % 'labels: {disk: ssd}'}", "--private-host-paths")
    (warning,) = (line for line in machine.up(nodes % "").splitlines() if line.startswith("Warning"))
    keys = warning.removesuffix(".").partition("lacks them: ")[2].split(", ")
    assert sorted(keys) == ["ingress_classes", "nodes.w1.labels.disk", "private_host_paths"]


@pytest.mark.parametrize("config", ["single", "simulated", "{}"])
def test_a_setting_that_a_flag_changes_is_not_named(machine, config):
    machine.up(config, "--nodes=2")
    assert "Warning" not in machine.up(config, "--nodes=3", "--private-host-paths")


@pytest.mark.parametrize(("config", "verdicts"), [("single", []), ("simulated", ["ok"])])
def test_doctor_names_simulated_nodes(machine, config, verdicts):
    machine.up(config)
    checks = check_simulation(recorded_config(machine.data_dir))
    assert [check.verdict.value for check in checks if "the nodes are simulated" in check.why] == verdicts


@pytest.mark.parametrize("damage", [Path.unlink, lambda path: path.write_text("{}")], ids=["lost", "damaged"])
def test_unknown_nodes_are_not_replaced_by_the_default_ones(machine, damage):
    machine.up("ha")
    damage(machine.data_dir / CONFIG_RECORD)
    assert "cannot be read" in machine.up(SETTING, status=exits.BAD_CONFIG)
    machine.up("ha")


def test_real_nodes_are_demanded_before_anything_is_created(machine):
    assert "no node with a container runtime" in machine.up("simulated", "--real-nodes", status=exits.FAILURE)
    machine.obstacle = "no containerd"
    assert "no containerd\n`kubus doctor" in machine.up("single", "--real-nodes", status=exits.FAILURE)
    assert not machine.data_dir.exists()
    machine.obstacle = ""
    machine.up("single", "--real-nodes")


def test_a_config_of_comments_has_the_defaults_but_an_empty_one_is_refused(machine):
    assert "cluster.yaml: the file is empty" in machine.up("\n", status=exits.BAD_CONFIG)
    machine.up("# ingress_classes: [nginx]\n")
    assert list(recorded_config(machine.data_dir).nodes) == ["m1", "w1"]


def test_no_free_port_is_recorded_for_nodes_with_an_address(machine):
    assert "need a fixed port" in machine.up(MACHINES, "--port=0", "--only=a", status=exits.USAGE)
    assert recorded_config(machine.data_dir) is None
