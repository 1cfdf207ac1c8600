"""Tests of installing missing programs, with a fake apt that records its calls."""

import os
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from kubus.actors.apiserver.resources.discovery.discovery import version_info
from kubus.api import features
from kubus.cli import root
from kubus.cluster.machine import install, kubectl
from kubus.cluster.machine.install import Prerequisite
from kubus.cluster.up import bringup

pytestmark = pytest.mark.processes


def test_available_optional_package_is_installed_if_another_is_unavailable(tmp_path, monkeypatch):
    def absent(name: str, *, optional: bool = False) -> Prerequisite:
        return Prerequisite(name, "serves a test", name, (tmp_path / name).exists, optional)

    calls_file = tmp_path / "asked"
    programs = {
        "apt-cache": "[ $3 != unknown ] && echo Package: $3",
        "apt-get": f"for last; do :; done; echo $last >>{calls_file}; touch {tmp_path}/$last",
    }
    for name, script in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(install, "_has_package_lists", lambda: True)
    needs = (absent("needed"), absent("unknown", optional=True), absent("better", optional=True))
    monkeypatch.setattr(install, "PREREQUISITES", needs)
    assert install.install_missing() == ["needed", "better"]
    assert calls_file.read_text().split() == ["needed", "better"]


@pytest.mark.parametrize(("user", "prefix"), [(0, ""), (1000, "sudo ")])
def test_system_service_of_a_newly_installed_haproxy_is_disabled(tmp_path, monkeypatch, user, prefix):
    calls = tmp_path / "calls"
    programs = {"apt-cache": "echo Package: $3", "apt-get": f"touch {tmp_path}/done", "systemctl": f"echo $* >>{calls}"}
    programs["sudo"] = f'[ $1 = systemctl ] && printf "sudo " >>{calls}; exec "$@"'
    for name, script in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setattr(os, "geteuid", lambda: user)
    monkeypatch.setattr(install, "ROOTLESS_PREREQUISITES", ())
    monkeypatch.setattr(install, "_has_package_lists", lambda: True)
    monkeypatch.setattr(install, "SYSTEMD_RUN_DIR", tmp_path)
    haproxy = Prerequisite("haproxy", "serve Ingresses", "haproxy", (tmp_path / "done").exists, optional=True)
    monkeypatch.setattr(install, "PREREQUISITES", (haproxy,))
    assert (install.install_missing(), install.install_missing()) == (["haproxy"], [])
    assert calls.read_text() == f"{prefix}disable --now haproxy.service\n"


def test_apt_may_not_remove_a_conflicting_package(monkeypatch):
    calls = []
    monkeypatch.setattr(install, "_run_apt_get", lambda *arguments: calls.append(arguments))
    install._install_packages(["runc"])
    assert "--no-remove" in calls[0]


class Distribution:
    """A machine whose PATH has only a fake apt. Its kubectl packages have the given minor versions."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.script("apt-cache", f'[ ! -e {directory}/"$3".deb ] || echo Package: $3')
        install_last = f"for last; do :; done; echo $last >>{directory}/installed; /bin/cp {directory}/$last.deb"
        self.script("apt-get", f"{install_last} {directory}/kubectl")

    def script(self, name: str, text: str) -> None:
        (self.directory / name).write_text(f"#!/bin/sh\n{text}\n")
        (self.directory / name).chmod(0o755)

    def offer(self, package: str, minor: int) -> None:
        self.script(f"{package}.deb", f"""echo '{{"clientVersion": {{"gitVersion": "v1.{minor}.2"}}}}'""")

    def installed(self) -> list[str]:
        log = self.directory / "installed"
        return log.read_text().split() if log.exists() else []

    def up(self, *words: str) -> str:
        data_dir = str(self.directory / "data")
        done = CliRunner().invoke(root.kubus, ["up", "--config", "simulated", "--data-dir", data_dir, *words])
        assert done.exit_code == 0, done.output
        return done.output


@pytest.fixture
def distribution(tmp_path, monkeypatch) -> Distribution:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(install, "_has_package_lists", lambda: True)
    monkeypatch.setattr(bringup, "serve", lambda options, report: 0)
    return Distribution(tmp_path)


def test_an_existing_kubectl_is_kept(distribution: Distribution):
    distribution.offer("kubectl", 36)
    distribution.script("kubectl", "")
    assert distribution.up("--install-missing") == ""
    assert distribution.installed() == []


def test_the_kubectl_package_is_preferred(distribution: Distribution):
    distribution.offer("kubectl", 36)
    distribution.offer("kubernetes-client", 20)
    assert distribution.up("--install-missing").strip() == "apt-get install kubectl"
    assert distribution.installed() == ["kubectl"]


def test_an_old_kubectl_is_installed_with_a_warning(distribution: Distribution):
    distribution.offer("kubernetes-client", 20)
    assert "kubectl 1.20 is outside the supported range 1.36 to 1.38" in distribution.up("--install-missing")
    assert distribution.installed() == ["kubernetes-client"]


@pytest.mark.parametrize("flags", [[], ["--install-missing"]])
def test_an_existing_kubectl_outside_the_skew_is_named(distribution: Distribution, flags):
    distribution.offer("old", 20)
    path = (distribution.directory / "old.deb").rename(distribution.directory / "kubectl")
    assert f"{path}: kubectl 1.20 is outside the supported range" in distribution.up(*flags)


def test_the_cluster_starts_if_the_distribution_has_no_kubectl(distribution: Distribution):
    output = distribution.up("--install-missing")
    assert "no package named kubectl or kubernetes-client" in output and kubectl.DOWNLOAD_URL in output


def test_kubectl_is_not_installed_without_the_option(distribution: Distribution):
    distribution.offer("kubectl", 36)
    assert "kubectl is not installed: `kubus up --install-missing --data-dir " in distribution.up()
    assert distribution.installed() == []


@pytest.mark.parametrize("version", features.VERSIONS)
def test_the_skew_is_measured_from_the_version_that_the_api_server_reports(version):
    with features.using(features.FeatureSet(version)):
        minor = int(version_info()["minor"])
    assert [skew for skew in range(-3, 4) if not kubectl.version_skew_warning(minor + skew, version)] == [-1, 0, 1]


def test_the_installed_kubectl_is_compared_with_the_requested_version(distribution: Distribution):
    distribution.offer("kubectl", 37)
    assert "range 1.31 to 1.33" in distribution.up("--install-missing", "--kubernetes-version", "1.32")


@pytest.mark.parametrize(
    ("manager", "remedy"),
    [
        ("dnf", "`dnf install iproute containernetworking-plugins busybox`"),
        ("pacman", "`pacman -S iproute2 cni-plugins busybox`"),
        ("apk", "`apk add iproute2 cni-plugins busybox-static`"),
        ("zypper", "install the equivalent of Debian's iproute2 containernetworking-plugins busybox-static"),
    ],
)
def test_other_distributions_get_their_own_package_names(monkeypatch, manager, remedy):
    packages = ("iproute2", "containernetworking-plugins", "busybox-static")
    missing = [need for need in install.PREREQUISITES if need.package in packages]
    monkeypatch.setattr(install, "missing_prerequisites", lambda: missing)
    monkeypatch.setattr(install, "find_program", lambda name: name if name == manager else None)
    monkeypatch.setattr(install.os, "geteuid", lambda: 0)
    with pytest.raises(install.InstallError) as refusal:
        install.install_missing()
    assert str(refusal.value).endswith(remedy)
