"""Which nodes a machine gets, which Docker daemons are refused, and what nodes in containers get from their host."""

import sys
from pathlib import Path
from unittest import mock

import pytest
import yaml

from kubus.actors.kubelet.node import machine
from kubus.cluster.machine import runtime_choice
from kubus.cluster.machine.node_choice import NodesUnavailableError, choose_nodes
from kubus.cluster.provider import daemon, docker, host_network, layout, lifecycle, record, resources
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.up.plan import load_cluster
from tests.support.pages import ROOT

INFO = {
    "OSType": "linux",
    "ServerVersion": "28.5.2+dfsg4",
    "KernelVersion": "6.1.0-40-amd64",
    "Architecture": "x86_64",
    "CgroupDriver": "cgroupfs",
    "CgroupVersion": "2",
    "MemTotal": 8 << 30,
    "SecurityOptions": ["name=seccomp,profile=builtin"],
}
ROOTLESS = {"SecurityOptions": ["name=rootless"]}
CERTIFICATE = b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"


def new_record(data_dir: Path) -> record.Record:
    return record.Record("ab" * 16, "daemon", str(data_dir), "image", load_cluster(None).value)


@pytest.mark.parametrize(
    ("platform", "variable", "working", "auto", "real"),
    [
        ("linux", "", "native docker", "native", "native"),
        ("linux", "", "docker", "error", "docker"),
        ("linux", "", "", "error", "error"),
        ("linux", "native", "docker", "error", "error"),
        ("linux", "docker", "native docker", "docker", "docker"),
        ("linux", "docker", "native", "error", "error"),
        ("linux", "podman", "native docker", "error", "error"),
        ("darwin", "", "docker", "docker", "docker"),
        ("darwin", "", "", "error", "error"),
    ],
)
def test_real_nodes_run_containers_by_any_provider_or_fail(monkeypatch, platform, variable, working, auto, real):
    def choose(nodes: str, config: str = "single", **obstacles: str) -> str | None:
        loaded = load_cluster(Path(config)).value
        with monkeypatch.context() as patch:
            patch.setattr(sys, "platform", platform)
            try:
                return choose_nodes(nodes, loaded, **obstacles).provider
            except NodesUnavailableError:
                return "error"

    monkeypatch.setenv("KUBUS_PROVIDER", variable)
    monkeypatch.setattr(runtime_choice, "explain_real_nodes_unavailable", lambda: "" if "native" in working else "no")
    monkeypatch.setattr(daemon, "find_problems", lambda: [] if "docker" in working else [daemon.PODMAN])
    assert (choose("auto"), choose("real"), choose("simulated")) == (auto, real, None)
    assert choose("docker") == ("docker" if "docker" in working else "error")
    assert [choose(nodes, "simulated") for nodes in ("auto", "real", "docker")] == [None, "error", "error"]
    assert choose("real", docker_obstacle="unsupported") == (
        "native" if "native" in working and variable != "podman" else "error"
    )


@pytest.mark.parametrize(
    ("change", "cause", "is_fatal"),
    [
        ({"OSType": "windows"}, "Linux containers", True),
        ({"ServerVersion": "19.03.15"}, "too old", True),
        ({"KernelVersion": "3.10.0-1160.el7.x86_64"}, "cgroup namespaces", True),
        ({"SecurityOptions": ["name=userns"]}, "remaps", True),
        (ROOTLESS | {"CgroupVersion": "1"}, "delegated", True),
        (ROOTLESS | {"CgroupDriver": "none"}, "delegated", True),
        (ROOTLESS | {"CPUShares": False}, "delegated", True),
        (ROOTLESS, "untested", False),
        ({"KernelVersion": "5.15.167.4-microsoft-standard-WSL2", "CgroupVersion": "1"}, "WSL2", False),
        ({"MemoryLimit": False}, "resource limits", False),
        ({"MemTotal": 512 << 20}, "512 MiB", False),
        ({"Architecture": "riscv64"}, "wheels", False),
    ],
)
def test_each_condition_of_a_daemon_is_one_problem(change, cause, is_fatal):
    (problem,) = daemon.evaluate(INFO | change, {})
    assert cause in problem.cause and problem.is_fatal == is_fatal


def test_only_another_default_platform_is_refused():
    variables = {"DOCKER_DEFAULT_PLATFORM": "linux/amd64"}
    assert list(daemon.evaluate(INFO, variables)) == []
    assert [problem.remedy for problem in daemon.evaluate(INFO | {"Architecture": "aarch64"}, variables)] == [
        "unset it"
    ]


def test_a_daemon_whose_id_has_changed_is_recognized_by_the_clusters_objects(tmp_path: Path, monkeypatch):
    record.save(tmp_path, new_record(tmp_path))
    monkeypatch.setattr(docker, "info", lambda: {"ID": "new"})
    monkeypatch.setattr(docker, "run", lambda *words, **_: b"")
    with pytest.raises(ProviderError, match="another Docker daemon"), lifecycle.locked(tmp_path, print):
        pass
    monkeypatch.setattr(docker, "run", lambda *words, **_: b"kubus-abababab-w1-3\n" if words[0] == "volume" else b"")
    with lifecycle.locked(tmp_path, print) as cluster:
        assert cluster.record.daemon_id == "daemon"


@pytest.mark.parametrize(
    ("subnet", "conflict"),
    [
        ("10.96.1.0/24", "service_cidr"),
        ("10.244.0.0/15", "pod_cidr"),
        ("172.18.0.0/30", "too few"),
        ("10.0.0.0/29", ""),
    ],
)
def test_dockers_subnet_must_fit_the_cluster(subnet: str, conflict: str):
    found = layout.describe_subnet_conflict(load_cluster(None).value, subnet)
    assert conflict in found and bool(found) == bool(conflict)


@pytest.mark.parametrize(
    ("proxy", "in_virtual_machine", "on_linux"),
    [
        ("proxy.test:3128", "proxy.test:3128", "proxy.test:3128"),
        ("localhost:3128", "http://host.docker.internal:3128", None),
        ("http://ada:p%40ss@[::1]:3128/", "http://ada:p%40ss@host.docker.internal:3128/", None),
    ],
)
def test_a_proxy_on_the_loopback_interface_is_translated_or_reported(proxy, in_virtual_machine, on_linux):
    shell = {"https_proxy": proxy, "NO_PROXY": "localhost"}
    assert host_network.read(shell, (), lambda: True).proxies == {
        "HTTPS_PROXY": in_virtual_machine,
        "NO_PROXY": "localhost",
    }
    network = host_network.read(shell, (), lambda: False)
    assert (network.proxies.get("HTTPS_PROXY"), bool(network.warnings)) == (on_linux, on_linux is None)


def test_a_proxys_password_stays_out_of_command_lines_and_errors():
    shell = {"HTTP_PROXY": (url := "http://ada:secret@proxy.test")}
    options, variables = host_network.read(shell, (), bool).build_options(shell)
    assert options == ["--build-arg=HTTP_PROXY", "--build-arg=http_proxy"] and variables["http_proxy"] == url
    with pytest.raises(ProviderError, match=r"^HTTP_PROXY is not a valid URL; correct it or unset it$"):
        host_network.read({"HTTP_PROXY": f"{url}:port"}, (), bool)


def test_only_certificates_leave_the_host(tmp_path: Path):
    (tmp_path / "with-key.pem").write_bytes(CERTIFICATE.replace(b"CERTIFICATE", b"PRIVATE KEY") + CERTIFICATE * 2)
    network = host_network.read({"SSL_CERT_FILE": f"{tmp_path}/missing"}, [tmp_path, tmp_path / "none"], bool)
    assert network.certificates == CERTIFICATE and ["missing: No such" in each for each in network.warnings] == [True]


def test_two_clusters_can_create_kinds_network_at_once(monkeypatch):
    failure = ProviderError("not created")
    monkeypatch.setattr(docker, "mtu_options", list)
    monkeypatch.setattr(docker, "run", mock.Mock(side_effect=[b"", failure, b"kind\n", b"", failure, b""]))
    creator = resources.Creator(new_record(Path("/data")), 0)
    creator.create_kind_network()
    with pytest.raises(ProviderError, match="not created"):
        creator.create_kind_network()


@pytest.mark.parametrize(("state", "verb"), [("exited", "start"), ("paused", "unpause")])
def test_a_start_resumes_a_paused_container(tmp_path: Path, monkeypatch, state: str, verb: str):
    monkeypatch.setattr(docker, "lines", lambda *_: [f"w1 0123 {state}"])
    cluster = lifecycle.LockedCluster(tmp_path, new_record(tmp_path), creator := mock.Mock(), print)
    cluster.start_container(record.Machine("w1", 2, {}), cluster.prepare_containers())
    creator.run.assert_called_once_with(verb, "0123")


def test_nodes_that_share_hardware_report_their_own_uuid(tmp_path: Path, monkeypatch):
    for name in ("MACHINE_ID", "PRODUCT_UUID", "MACHINE_NETWORK_NAMESPACE"):
        (tmp_path / name).write_text(name)
        monkeypatch.setattr(machine, name, tmp_path / name)
    assert machine.system_info()["systemUUID"] == "MACHINE_ID"
    (tmp_path / "MACHINE_NETWORK_NAMESPACE").unlink()
    assert machine.system_info()["systemUUID"] == "PRODUCT_UUID"


def test_the_tests_for_kinds_host_conditions_exist():
    for conditions in yaml.safe_load((ROOT / "tests/kubus/kind/host_conditions.yaml").read_text()).values():
        for ((outcome, text),) in map(dict.items, conditions.values()):
            file, _, name = text.partition("::")
            assert outcome in ("handled", "reported", "absent")
            assert outcome == "absent" or f"def {name}(" in (ROOT / "tests" / file).read_text(), text
