"""Pods under gVisor, from Debian's package runsc."""

import json
import os
import subprocess
from pathlib import Path

import psutil
import pytest

from tests.containers.nodes.node_agents import config, in_pod, running, start
from tests.containers.nodes.workloads import pod_spec
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(280)]

SERVER = "echo hello | tee /www/index.html; httpd -h /www; trap 'exit 7' TERM; sleep 100000 & wait"


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    need_real()
    directory = tmp_path_factory.mktemp("gvisor")
    subprocess.run(["apt-get", "-qq", "download", "runsc"], cwd=directory, check=True)
    subprocess.run(["dpkg-deb", "--extract", *directory.glob("*.deb"), directory], check=True)
    return directory / "usr/bin"


def processes_of(programs: Path) -> list[psutil.Process]:
    return [each for each in psutil.process_iter(["exe"]) if str(programs) in (each.info["exe"] or "")]


@pytest.mark.parametrize("is_private", [False, True], ids=["shared", "private"])
def test_pod_runs_under_gvisor(programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_private: bool):
    """Debian's release runs here only with the kernel's network stack, which a script of the administrator selects."""

    def status() -> dict:
        return cluster.get("pod", "web")["status"]["containerStatuses"][0]

    script = programs / "with-kernel-network"
    script.write_text(f'#!/bin/sh\nexec {programs}/runsc --network=host "$@"\n')
    script.chmod(0o755)
    (tmp_path / "runsc").symlink_to(script)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    with running(config(private_host_paths=is_private)) as cluster:
        cluster.apply(*examples("kubelet.md", "Other runtimes"))
        start(cluster, {"web": pod_spec(SERVER, runtimeClassName="gvisor"), "client": pod_spec(SERVER)})
        assert "gVisor" in in_pod(cluster, "web", "dmesg")
        assert in_pod(cluster, "web", "hostname") == "web"
        eventually(lambda: cluster.kubectl("logs", "web").strip() == "hello", "the log has the output")
        cluster.kubectl("label", "pod", "web", "sandboxed=true")
        cluster.kubectl("expose", "pod", "web", "--port=80")
        eventually(lambda: in_pod(cluster, "client", "timeout 3 wget -qO- http://web || true") == "hello", "a response")
        client_ip = cluster.get("pod", "client")["status"]["podIP"]
        assert in_pod(cluster, "web", f"(echo GET / HTTP/1.0; echo) | nc {client_ip} 80").endswith("hello")
        cluster.run("kubectl", "exec", "web", "--", "kill", "1", status=None)
        eventually(lambda: status()["restartCount"] == 1 and status()["ready"], "the container has restarted", 60)
        assert status()["lastState"]["terminated"]["exitCode"] == 7
        cluster.kubectl("delete", "service", "web")
    assert processes_of(programs) == []


def test_pod_waits_if_gvisor_cannot_use_its_own_network_stack(programs: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("PATH", str(programs), prepend=os.pathsep)
    with running(config()) as cluster:
        cluster.apply(*examples("kubelet.md", "Other runtimes"))
        spec = pod_spec(SERVER, runtimeClassName="gvisor")
        cluster.apply(json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec}))
        events = ("get", "events", "--field-selector=reason=FailedCreatePodSandBox")
        eventually(lambda: "install a current release of gVisor" in cluster.kubectl(*events), "an Event says why")
        assert cluster.get("pod", "web")["status"]["phase"] == "Pending"
        assert processes_of(programs) == []
