"""Tests of the prerequisites, the cgroup delegation and the helpers of rootless clusters that need no cluster."""

import dataclasses
import os
import pwd
import socket
import subprocess
from pathlib import Path

import pytest

from kubus.api.config import ClusterConfig
from kubus.cluster.machine import install
from kubus.cluster.rootless import delegation, host_loopback, namespaces, prerequisites
from kubus.cluster.rootless.prerequisites import RootlessFacts
from kubus.cluster.up.plan import load_cluster, with_overrides
from kubus.runtime.config import parse
from kubus.runtime.supervisor.datadir import DataDirError

pytestmark = pytest.mark.processes

RANGES = [("ada", 100000, 65536)]
READY = RootlessFacts("ada", 1000, RANGES, RANGES)


def unmet(**changes) -> dict[str, str]:
    found = prerequisites.requirements(dataclasses.replace(READY, **changes))
    return {requirement.name: requirement.fix for requirement in found if not requirement.is_met}


def test_subordinate_ids_are_summed_by_name_and_by_user_id():
    ranges = prerequisites.parse_id_ranges("#ada:1:99999\nada:100000:65000\n\nada:x:5\n1000:300000:536\n")
    assert ranges == [("ada", 100000, 65000), ("1000", 300000, 536)]
    assert unmet(subuid_ranges=ranges) == {}
    assert list(unmet(subuid_ranges=ranges[:1])) == ["subordinate user IDs"]


def test_a_new_range_does_not_overlap_the_ranges_of_other_users():
    others = [("bob", 500000, 65536), ("eve", 100000, 65536)]
    assert unmet(subgid_ranges=others) == {"subordinate group IDs": "usermod --add-subgids 565536-631071 ada"}
    assert unmet(subuid_ranges=[], user="a b") == {
        "subordinate user IDs": "usermod --add-subuids 100000-165535 'a b'",
        "subordinate group IDs": "usermod --add-subgids 165536-231071 'a b'",
    }


@pytest.fixture
def machine(tmp_path, monkeypatch) -> Path:
    """A directory that stands in for the system files of Ubuntu 24.04. Its `sudo` only records its arguments."""
    for name, text in {
        "sys/kernel/apparmor_restrict_unprivileged_userns": "1\n",
        "sys/user/max_user_namespaces": "15000\n",
        "sys/net/bridge/bridge-nf-call-iptables": "1\n",
        "apparmor.d/other": "",
        "ids": f"{os.getuid()}:100000:65536\n",
        "tun": "",
        "bin/rootlesskit": "",
        "bin/sudo": f'#!/bin/sh\necho "$@" >> {tmp_path}/sudo.log\n',
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    paths = {"SYSCTL_ROOT": "sys", "APPARMOR_PROFILES_DIR": "apparmor.d", "SUBUID_FILE": "ids", "SUBGID_FILE": "ids"}
    for constant, name in (paths | {"TUN_DEVICE": "tun"}).items():
        monkeypatch.setattr(prerequisites, constant, tmp_path / name)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    return tmp_path


def test_the_apparmor_restriction_is_reported_until_its_fix_has_written_a_profile(machine: Path):
    assert "AppArmor does not let" in prerequisites.describe_unmet_requirement(prerequisites.gather())
    (fix,) = (each.fix for each in prerequisites.requirements(prerequisites.gather()) if not each.is_met)
    subprocess.run(["/bin/sh", "-c", f'apparmor_parser() {{ test -s "$2"; }}; {fix}'], check=True)
    assert prerequisites.describe_unmet_requirement(prerequisites.gather()) == ""


def test_install_missing_uses_sudo_but_does_not_enable_disabled_user_namespaces(machine: Path):
    (machine / "ids").write_text("")
    (machine / "sys/user/max_user_namespaces").write_text("0\n")
    printed: list[str] = []
    prerequisites.fix_unmet_requirements(printed.append)
    commands = (machine / "sudo.log").read_text().splitlines()
    assert [command.split()[2] for command in commands] == ["usermod", "usermod", "echo"]
    assert len(printed) == len(commands)
    assert prerequisites.gather().disabling_sysctls == ["user.max_user_namespaces"]


def test_an_ordinary_user_installs_the_rootless_packages_through_sudo(machine: Path, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(install, "PREREQUISITES", ())
    monkeypatch.setattr(install, "_has_package_lists", lambda: True)
    monkeypatch.setattr(install, "find_program", lambda name: "/usr/bin/apt-get" if name == "apt-get" else None)
    with pytest.raises(install.InstallError, match="rootlesskit is still missing"):
        install.install_missing()
    command = (machine / "sudo.log").read_text()
    assert "DEBIAN_FRONTEND=noninteractive" in command and command.endswith(" rootlesskit slirp4netns uidmap\n")
    (machine / "bin/sudo").unlink()
    with pytest.raises(install.InstallError, match="sudo is not installed"):
        install.install_missing()


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("nodes: {w1: {roles: [kubelet], address: 192.0.2.5}}", "several machines"),
        ("nodes: {w1: {roles: [kubelet], containerd_socket: /run/c.sock}}", "that Kubus does not start"),
        ("nodes: {w1: {roles: [kubelet], runtime: docker}}", "need root with `runtime: docker`"),
        ("nodes: {w1: {roles: [kubelet]}}\napiserver: {bind: 192.0.2.5}", "apiserver.bind is 192.0.2.5"),
    ],
)
def test_a_config_that_needs_root_is_named(text: str, reason: str):
    assert reason in prerequisites.describe_root_only_setting(parse(text.encode(), "test", ClusterConfig).value)


@pytest.mark.parametrize("name", ["single", "ha"])
def test_the_built_in_configs_do_not_need_root(name: str):
    assert prerequisites.describe_root_only_setting(with_overrides(load_cluster(Path(name)).value, nodes=3)) == ""


@pytest.mark.parametrize(
    ("controllers", "obstacle"),
    [("cpu io memory pids", ""), ("memory pids", "these cgroup controllers are not delegated to this user: cpu")],
)
def test_limits_need_three_delegated_controllers(tmp_path, monkeypatch, controllers: str, obstacle: str):
    monkeypatch.setattr(delegation, "CGROUP_ROOT", tmp_path)
    assert delegation.why_limits_unavailable() == "this machine does not use cgroup v2"
    (tmp_path / "cgroup.controllers").write_text("cpu io memory pids")
    assert delegation.why_limits_unavailable() == "no cgroup is delegated to this user"
    subtree = tmp_path / f"user.slice/user-{os.getuid()}.slice/user@{os.getuid()}.service"
    subtree.mkdir(parents=True)
    (subtree / "cgroup.procs").touch()
    (subtree / "cgroup.controllers").write_text(controllers)
    assert delegation.why_limits_unavailable() == obstacle


def test_a_user_without_lingering_is_warned_that_a_logout_stops_the_cluster(tmp_path, monkeypatch):
    monkeypatch.setattr(delegation, "LINGER_DIR", tmp_path)
    monkeypatch.setattr(pwd, "getpwuid", lambda uid: pwd.struct_passwd(("ada", "x", uid, uid, "", "/", "/bin/sh")))
    cgroup = Path("/sys/fs/cgroup/user.slice/user-1000.slice/user@1000.service/kubus-1")
    assert "`sudo loginctl enable-linger ada`" in delegation.logout_notice(cgroup)
    assert delegation.logout_notice(Path("/sys/fs/cgroup/system.slice/runner.service/kubus-1")) == ""
    (tmp_path / "ada").touch()
    assert delegation.logout_notice(cgroup) == ""


@pytest.mark.skipif(not Path("/proc/net/tcp").exists(), reason="only Linux has this file")
def test_only_ports_that_accept_connections_at_localhost_are_found():
    with (
        socket.create_server(("127.0.0.1", 0)) as local,
        socket.create_server(("127.0.0.2", 0)) as other,
        socket.create_connection(local.getsockname()) as client,
    ):
        ports = host_loopback.parse_listening_ports(Path("/proc/net/tcp").read_text().splitlines())
        assert [each.getsockname()[1] in ports for each in (local, other, client)] == [True, False, False]


def test_a_directory_that_is_not_a_data_directory_keeps_its_rootless_subdirectory(tmp_path):
    (tmp_path / "rootless").mkdir()
    (tmp_path / "rootless/notes").write_text("mine")
    with pytest.raises(DataDirError, match="neither empty nor a data directory"):
        namespaces.ensure_started(tmp_path, print)
    namespaces.discard_if_unused(tmp_path)
    assert (tmp_path / "rootless/notes").read_text() == "mine"


@pytest.mark.processes
@pytest.mark.parametrize(("script", "has_option"), [("echo Usage; exit 1", False), ("echo 2", False), ("echo 3", True)])
def test_only_rootlesskit_3_gets_the_option_for_source_addresses(tmp_path, monkeypatch, script: str, has_option: bool):
    (tmp_path / "rootlesskit").write_text(f"#!/bin/sh\n{script}\n")
    (tmp_path / "rootlesskit").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert ("--source-ip-transparent=false" in namespaces.rootlesskit_options()) == has_option
