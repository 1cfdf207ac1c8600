"""The warnings about the machine of a Docker daemon. Files and mocks stand in for each platform."""

import json
import os
import socket
from pathlib import Path
from unittest import mock

import psutil
import pytest

from kubus.cluster.provider import daemon, docker, host_checks

pytestmark = pytest.mark.processes

PROFILE = "#include <tunables/global>\n/usr/sbin/mysqld {\n  /etc/mysql/** r,\n}\n"
MYSQL = "APPARMOR_PROFILES/usr.sbin.mysqld"


@pytest.mark.parametrize(
    ("settings", "remedy"),
    [
        ({"user namespace": ""}, "security.nesting"),
        ({MYSQL: PROFILE}, "aa-complain"),
        ({MYSQL: PROFILE.replace("{", "flags=(complain) {")}, None),
        ({MYSQL: "# /usr/sbin/mysqld {\n"}, None),
        ({MYSQL: PROFILE, "APPARMOR_PROFILES/disable/usr.sbin.mysqld": ""}, None),
        ({"process": "firewalld", "DAEMON_CONFIG": '{"iptables": false}'}, "zone trusted"),
        ({"process": "firewalld", "DAEMON_CONFIG": '{"ip6tables": false}'}, None),
        ({"DAEMON_CONFIG": '{"iptables": false}'}, None),
        ({"system": "Fedora 33 (Workstation Edition)", "SELINUX_MODE": "1"}, "Fedora 34"),
        ({"system": "Fedora 33 (Workstation Edition)", "SELINUX_MODE": "0"}, None),
        ({"system": "Fedora 34 (Workstation Edition)", "SELINUX_MODE": "1"}, None),
    ],
)
def test_a_setting_of_a_local_daemons_machine_is_a_warning(tmp_path: Path, monkeypatch, settings, remedy):
    for name, text in settings.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    for name in ("APPARMOR_PROFILES", "DAEMON_CONFIG", "SELINUX_MODE"):
        monkeypatch.setattr(host_checks, name, tmp_path / name)
    monkeypatch.setattr(host_checks, "is_in_user_namespace", lambda: "user namespace" in settings)
    monkeypatch.setattr(psutil, "process_iter", lambda _: [mock.Mock(info={"name": settings.get("process")})])
    info = {"OSType": "linux", "Name": os.uname().nodename, "KernelVersion": os.uname().release}
    info |= {"OperatingSystem": settings.get("system", ""), "SecurityOptions": ["name=apparmor"]}
    for name in ("command", "server_components"):
        monkeypatch.setattr(docker, name, list)
    monkeypatch.setattr(docker, "info", lambda: info)
    assert [remedy in problem.remedy for problem in daemon.require_usable()] == ([True] if remedy else [])
    info["Name"] = "another-machine"
    assert daemon.require_usable() == []


@pytest.mark.parametrize("has_iproute2", [True, False])
@pytest.mark.parametrize(
    ("device", "network", "overlaps"),
    [
        ("tun0", "172.16.0.0/12", True),
        ("wg0", "172.18.4.0/24", True),
        ("tun0", "10.0.0.0/8", False),
        ("tun0", "128.0.0.0/1", False),
        ("br-0123456789ab", "172.18.0.0/16", False),
    ],
)
def test_only_a_foreign_network_in_the_subnet_is_a_warning(monkeypatch, has_iproute2, device, network, overlaps):
    routes = [{"dst": "default", "dev": "eth0"}, {"dst": network, "type": "blackhole"}, {"dst": network, "dev": device}]
    listed = mock.Mock(returncode=int(not has_iproute2), stdout=json.dumps(routes).encode())
    address = mock.Mock(family=socket.AF_INET, address=network.split("/")[0], netmask=network.split("/")[1])
    monkeypatch.setattr(host_checks, "find_program", str)
    monkeypatch.setattr(host_checks.subprocess, "run", lambda *_, **__: listed)
    monkeypatch.setattr(psutil, "net_if_addrs", lambda: {} if has_iproute2 else {device: [address]})
    found = host_checks.of_subnet("172.18.0.0/16")
    assert [f"{network} on {device}" in each.cause and not each.is_fatal for each in found] == [True] * overlaps
