"""Selecting a cluster by name, choosing free ports and CIDRs, and the context in the user's kubeconfig."""

import json
import socket
from collections.abc import Iterator
from ipaddress import IPv4Network
from pathlib import Path

import click
import msgspec
import pytest
import yaml
from click.testing import CliRunner

import kubus
from kubus.api.config import ClusterConfig
from kubus.cli.root import kubus as kubus_command
from kubus.cli.shared_options import data_dir_option, fail
from kubus.cluster.keys import kubeconfig, pki, user_kubeconfig
from kubus.cluster.named_clusters import data_dir_for
from kubus.cluster.up import free_settings
from kubus.cluster.up.free_settings import PortAndCidrReservations, with_free_ports_and_cidrs
from kubus.cluster.up.plan import load_cluster
from kubus.cluster.up.records import write_config_records
from tests.tools.command_coverage import commands

pytestmark = pytest.mark.processes

SINGLE = "nodes: {m1: {roles: [state, apiserver]}, w1: {roles: [kubelet, proxy]}}\n"
USER_KUBECONFIG = """# my clusters
apiVersion: v1
kind: Config
clusters: [{name: prod, cluster: {server: "https://prod.example"}}]
users: [{name: me, user: {token: "007"}}]
contexts: [{name: prod, context: {cluster: prod, user: me}}]
current-context: prod
"""


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("KUBUS_DATA_DIR", "KUBUS_NAME", "KUBECONFIG"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("KUBUS_DATA_HOME", str(tmp_path))
    monkeypatch.setenv("HOME", str(tmp_path))
    return tmp_path


@click.command()
@data_dir_option
def print_data_dir(data_dir: Path) -> None:
    click.echo(data_dir, nl=False)


@pytest.mark.parametrize(
    ("options", "variables", "expected"),
    [
        ([], {}, "kubus"),
        (["--name", "default"], {"KUBUS_NAME": "dev"}, "kubus"),
        (["--name", "dev"], {"KUBUS_DATA_DIR": "/other"}, "kubus-clusters/dev"),
        ([], {"KUBUS_NAME": "dev"}, "kubus-clusters/dev"),
        ([], {"KUBUS_NAME": "dev", "KUBUS_DATA_DIR": "/other"}, "/other"),
        (["--data-dir", "/other"], {"KUBUS_NAME": "dev"}, "/other"),
    ],
)
def test_options_and_variables_select_the_data_directory(home, options, variables, expected):
    assert CliRunner().invoke(print_data_dir, options, env=variables).output == str(home / expected)


@pytest.mark.parametrize("name", ["", "..", "a/b", "Dev", "dev\n", "-dev", "a" * 33, "dev-snapshots"])
def test_invalid_name_is_rejected(name):
    result = CliRunner().invoke(print_data_dir, [f"--name={name}"])
    assert result.exit_code == 2 and "cluster name" in result.output


def test_name_and_data_dir_exclude_each_other():
    result = CliRunner().invoke(print_data_dir, ["--name", "dev", "--data-dir", "/other"])
    assert result.exit_code == 2 and "use only one" in result.output
    with pytest.raises(ValueError, match="only one"):
        kubus.connect("/other", name="dev")
    with pytest.raises(kubus.NotRunning, match="kubus-clusters/dev"):
        kubus.connect(name="dev")


@pytest.mark.parametrize(
    "words", ["status", "down", "down --purge --dry-run", "kubeconfig", "logs state", "snapshot save x", "tap"]
)
def test_a_mistyped_name_gets_the_existing_names_and_no_advice_to_start_it(words):
    def output_for(name: str) -> str:
        result = CliRunner().invoke(kubus_command, [*words.split(), "--name", name])
        assert bool(result.exit_code) != ("--purge" in words), result.output
        return result.output

    data_dir_for("dev").mkdir(parents=True)
    (data_dir_for("dev") / "kubus-data-dir").touch()
    assert "there is no cluster named dve, only: dev" in output_for("dve")
    assert "kubus up" not in output_for("dve")
    assert "no cluster named" not in output_for("dev")
    with pytest.raises(kubus.NotRunning, match="only: dev"):
        kubus.connect(name="dve")


def test_every_command_with_a_data_directory_accepts_a_name():
    helps = [CliRunner().invoke(kubus_command, [*words.split(), "--help"]).output for words in commands()]
    assert sum("--name NAME" in text for text in helps) > 30
    assert [text for text in helps if "--data-dir DIR" in text and "--name NAME" not in text] == []


def test_recommended_commands_name_the_selected_cluster():
    @click.command()
    @data_dir_option
    def recommend(data_dir: Path) -> None:
        fail("run `kubus down --purge` or `kubus up --data-dir X`; see `kubus list`")

    expected = "kubus: run `kubus down --purge --name dev` or `kubus up --data-dir X`; see `kubus list`\n"
    assert CliRunner().invoke(recommend, ["--name", "dev"]).output == expected
    assert CliRunner().invoke(recommend, []).output == expected.replace(" --name dev", "")


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (["stop"], "no Kubus cluster is running"),
        (["start", "--config", "missing"], "missing: No such file"),
        (["image", "load", "--help"], "OCI or Docker"),
        (["delete", "cluster"], "did you mean down --purge?"),
        (["delete", "pod", "web"], "use `kubectl delete pod web`"),
        (["logs", "deploy/api"], "use `kubectl logs deploy/api`"),
        (["restart", "deploy/api"], "use `kubectl rollout restart deploy/api`"),
        (["load", "docker-image"], "did you mean image import?"),
    ],
)
def test_commands_of_other_tools_are_aliases_or_get_a_suggestion(words, expected):
    assert expected in " ".join(CliRunner().invoke(kubus_command, words).output.split())


class Machine(PortAndCidrReservations):
    """The routes, listening ports and reservations of a simulated machine."""

    def __init__(self, home: Path) -> None:
        super().__init__()
        self.home, self.routes, self.ports, self.reserved, self.notes = home, [], set(), set(), []

    def reserve(self, resources) -> bool:
        is_free = self.reserved.isdisjoint(resources)
        self.reserved |= set(resources) if is_free else set()
        return is_free

    def probe_port(self, host: str, port: int) -> None:
        if port in self.ports:
            raise OSError(free_settings.errno.EADDRINUSE, "in use")

    def choose(self, name: str, text: str = "", builtin: str = "single") -> ClusterConfig:
        (self.home / "config.yaml").write_text(text)
        loaded = load_cluster(self.home / "config.yaml" if text else Path(builtin))
        return with_free_ports_and_cidrs(loaded.value, loaded.lines, data_dir_for(name), self, self.notes.append)


@pytest.fixture
def machine(home: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Machine]:
    with Machine(home) as made:
        monkeypatch.setattr(free_settings, "networks_in_use", lambda instance: made.routes)
        monkeypatch.setattr(free_settings, "probe_port", made.probe_port)
        yield made


def record(name: str, config: ClusterConfig) -> Path:
    data_dir = data_dir_for(name)
    data_dir.mkdir(parents=True)
    (data_dir / "kubus-data-dir").touch()
    write_config_records(data_dir, config, ())
    return data_dir


def values(config: ClusterConfig) -> tuple:
    network = config.network
    return config.apiserver.port, config.proxy.healthz_bind_address, network.pod_cidr, network.service_cidr


DEFAULTS = (6443, "0.0.0.0:10256", "10.244.0.0/16", "10.96.0.0/16")
SECOND = (6543, "0.0.0.0:10356", "10.245.0.0/16", "10.97.0.0/16")


def test_first_cluster_gets_the_defaults_and_a_concurrent_one_gets_alternatives(machine):
    assert values(machine.choose("one")) == DEFAULTS and machine.notes == []
    assert values(machine.choose("two")) == SECOND and len(machine.notes) == 4


def test_values_of_a_stopped_cluster_are_avoided_and_an_existing_cluster_keeps_its_own(machine):
    record("default", load_cluster(None).value)
    record("two", machine.choose("two"))
    (data_dir_for("default") / "cluster.json").unlink()
    machine.reserved.clear()
    machine.ports.add(6543)
    assert values(machine.choose("two", SINGLE)) == SECOND


def test_listeners_and_routes_are_avoided(machine):
    machine.ports |= {6443, 10256}
    machine.routes += [IPv4Network("10.244.7.0/24"), IPv4Network("10.96.0.0/16")]
    assert values(machine.choose("default")) == SECOND


def test_default_stays_if_no_alternative_is_free(machine):
    machine.routes.append(IPv4Network("10.0.0.0/8"))
    assert values(machine.choose("one")) == DEFAULTS and machine.notes == []


def test_keys_that_the_config_sets_are_never_replaced(machine):
    machine.choose("one")
    text = SINGLE + "apiserver: {port: 6443}\nnetwork: {pod_cidr: 10.97.0.0/16}"
    assert values(machine.choose("two", text)) == (6443, "0.0.0.0:10356", "10.97.0.0/16", "10.98.0.0/16")


def test_api_servers_get_consecutive_free_ports(machine):
    machine.ports |= {6443, 6446}
    config = machine.choose("one", builtin="ha")
    assert (config.balancer.port, config.apiserver.port) == (6543, 6544)


def test_cluster_on_several_machines_keeps_the_defaults(machine):
    machine.choose("one")
    assert (
        values(
            machine.choose(
                "two",
                SINGLE.replace("roles", "address: 192.0.2.1, roles", 1).replace(
                    "[kubelet, proxy]", "[kubelet, proxy], address: 192.0.2.2"
                ),
            )
        )
        == DEFAULTS
    )


@pytest.mark.skipif(not hasattr(socket, "AF_NETLINK"), reason="abstract sockets need Linux")
def test_reservation_is_exclusive_until_it_is_released(tmp_path):
    resources = [f"{tmp_path.stat().st_ino}-{number}" for number in range(2)]
    with PortAndCidrReservations() as first, PortAndCidrReservations() as second:
        assert first.reserve(resources[1:]) and not second.reserve(resources)
        assert first.reserve(resources[:1]), "a failed reservation keeps nothing"
        first.close()
        assert second.reserve(resources)


def test_list_shows_clusters_even_if_their_config_is_damaged():
    assert "No clusters found" in CliRunner().invoke(kubus_command, ["list"]).output
    record("default", load_cluster(None).value)
    (record("dev", load_cluster(None).value) / "cluster.json").write_text("{")
    data_dir_for("dev").with_name("dev-snapshots").mkdir()
    listed = json.loads(CliRunner().invoke(kubus_command, ["list", "-o", "json"]).stdout)
    assert [(each["name"], each["status"], each["server"]) for each in listed] == [
        ("default", "Stopped", "https://127.0.0.1:6443"),
        ("dev", "Stopped", ""),
    ]


def create_cluster_with_keys(name: str) -> Path:
    config = msgspec.convert(yaml.safe_load(SINGLE), ClusterConfig)
    data_dir = record(name, config)
    pki.ensure_pki(data_dir, config)
    kubeconfig.write(data_dir, config)
    return data_dir


def test_purge_removes_only_the_entries_that_up_added(home):
    file, notes = home / ".kube" / "config", []
    file.parent.mkdir()
    file.write_text(USER_KUBECONFIG)
    clusters = [create_cluster_with_keys(name) for name in ("dev", "dev-2")]
    for data_dir in clusters:
        user_kubeconfig.add_named_cluster_context(data_dir, notes.append)
    assert yaml.safe_load(file.read_text())["current-context"] == "prod"
    user_kubeconfig.remove_named_cluster_context(clusters[0], notes.append)
    assert [each["name"] for each in yaml.safe_load(file.read_text())["contexts"]] == ["prod", "kubus-dev-2"]
    user_kubeconfig.remove_named_cluster_context(clusters[1], notes.append)
    assert yaml.safe_load(file.read_text()) == yaml.safe_load(USER_KUBECONFIG) and "# my clusters" in file.read_text()
    assert not any("Warning" in note for note in notes)


def test_purge_keeps_a_context_that_now_belongs_to_another_cluster(home, monkeypatch):
    first = create_cluster_with_keys("dev")
    user_kubeconfig.add_named_cluster_context(first, print)
    monkeypatch.setenv("KUBUS_DATA_HOME", str(home / "other"))
    user_kubeconfig.add_named_cluster_context(create_cluster_with_keys("dev"), print)
    before = (home / ".kube" / "config").read_text()
    user_kubeconfig.remove_named_cluster_context(first, print)
    assert (home / ".kube" / "config").read_text() == before


def test_invalid_user_kubeconfig_is_kept_and_reported(home, monkeypatch):
    (home / "config").write_text("notes: [")
    monkeypatch.setenv("KUBECONFIG", str(home / "config"))
    notes = []
    user_kubeconfig.add_named_cluster_context(create_cluster_with_keys("dev"), notes.append)
    assert (home / "config").read_text() == "notes: [" and "not valid YAML" in notes[0]
