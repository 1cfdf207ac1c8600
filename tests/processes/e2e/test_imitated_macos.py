"""Simulated clusters, envtest, exploration and the pytest plugin, while support/imitated_macos hides Linux's calls."""

import json
import resource
import subprocess
import sys
import tempfile

import psutil
import pytest

import kubus
from tests.processes.e2e.password_operator import FIXED
from tests.processes.envtest.control_plane import ControlPlane, create_assets, programs_in
from tests.support import installed
from tests.support.cluster import Cluster
from tests.support.pages import ROOT, examples
from tests.support.polling import eventually

pytestmark = pytest.mark.processes

CALLS_AS_KUBUS = """
__name__ = "kubus.probe"
import asyncio, concurrent.futures, pathlib, socket, sys, pytest
from kubus.runtime.process import cpu_limit
from kubus.runtime.system import files
from kubus.runtime.linux import sockets

assert sys.platform == "darwin" and not hasattr(socket, "TCP_CORK")
sockets.enable_keepalive(socket.socket(), 30, 10, 6)

files.SYNCFS_FILE_THRESHOLD = -1
files.sync_trees([pathlib.Path.cwd()])

def spin():
    while True:
        pass

with pytest.raises(cpu_limit.CpuLimitExceededError):
    asyncio.run(cpu_limit.run_in_thread_with_cpu_limit(concurrent.futures.ThreadPoolExecutor(), 0.01, spin))
"""
# On macOS as on Linux, psutil's `create_time` follows the time of the boot, which a step of the clock moves.
CLOCK_STEP = """
import signal, subprocess, psutil
from kubus.runtime.supervisor import process

with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
    started, created_s = process.start_time(child.pid), psutil.Process(child.pid).create_time()
    psutil._psplatform.boot_time = lambda booted_s=psutil.boot_time(): booted_s + 3600
    is_affected = psutil.Process(child.pid).create_time() != created_s
    assert is_affected, "the imitated step has no effect"
    assert process.kill(child.pid, started, signal.SIGTERM) and child.wait() == -signal.SIGTERM
"""


@pytest.fixture(autouse=True)
def imitated_macos(monkeypatch, tmp_path):
    """$TMPDIR is as long as /var/folders/xx/HASH/T. pytest must have chosen its own directory before."""
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "tests/support/imitated_macos"))
    with tempfile.TemporaryDirectory(prefix="T" * 35, dir="/tmp") as temporary:
        monkeypatch.setenv("TMPDIR", temporary)
        monkeypatch.setattr(tempfile, "tempdir", temporary)
        monkeypatch.delenv("XDG_RUNTIME_DIR", raising=False)
        yield


def test_rarely_used_calls_have_substitutes(tmp_path):
    subprocess.run([sys.executable, "-c", CALLS_AS_KUBUS], cwd=tmp_path, check=True, timeout=50)


def test_a_process_keeps_its_identity_when_the_clock_steps(tmp_path):
    subprocess.run([sys.executable, "-c", CLOCK_STEP], cwd=tmp_path, check=True, timeout=50)


@pytest.mark.timeout(300)
def test_a_paused_actor_keeps_its_process_and_hides_no_exit_of_another():
    with kubus.temporary_cluster(nodes="simulated") as cluster:
        before = cluster.status()
        with cluster.pause("scheduler@m1"):
            cluster.kill("kubelet@w1")  # it is the younger one, so waitid reports the scheduler first
            eventually(lambda: cluster.status()["kubelet@w1"].restarts == 1, "the killed actor is restarted")
            assert psutil.Process(before["scheduler@m1"].pid).status() == psutil.STATUS_STOPPED
        assert cluster.status()["scheduler@m1"].pid == before["scheduler@m1"].pid


@pytest.mark.timeout(300)
def test_a_simulated_cluster_serves_kubectl_and_is_saved_and_purged(tmp_path):
    cluster = Cluster(real=False)
    try:
        cluster.up()
        assert len(cluster.kubectl("get", "clusterroles", "-o", "json")) > 16 * 1024  # several TLS records
        actors = json.loads(cluster.kubus("status", "-o", "json").stdout)["actors"]
        assert {resource.prlimit(actor["pid"], resource.RLIMIT_NOFILE)[0] for actor in actors} == {8192}
        cluster.kubectl("create", "deployment", "web", "--image=web")
        cluster.kubectl("rollout", "status", "deployment/web")
        cluster.kubus("snapshot", "save", str(tmp_path / "snapshot"))
        cluster.kubus("down", "--purge")
        assert not (cluster.data_dir / "pki").exists()
    finally:
        cluster.purge()
        cluster.forget()


def test_envtest_serves_large_responses_and_runs_controllers(tmp_path):
    with ControlPlane(programs_in(create_assets(tmp_path, "--controllers")), tmp_path) as plane:
        assert "view" in plane.admin.names("/apis/rbac.authorization.k8s.io/v1/clusterroles")
        assert plane.admin.names("/api/v1/nodes") == ["w1-0", "w1-1", "w1-2"]
        assert [plane.stop("kube-apiserver"), plane.stop("etcd")] == [0, 0]


@pytest.mark.long
@pytest.mark.timeout(600)
def test_the_pytest_plugin_explores_an_operator(tmp_path):
    (example,) = examples("exploration.md", "In pytest")
    (tmp_path / "test_example.py").write_text(example)
    (tmp_path / "my_operator.py").write_text(FIXED)
    command = [installed.bin_directory() / "python", "-m", "pytest", "--disable-plugin-autoload", "-p", "kubus"]
    result = subprocess.run([*command, "--kubus-nodes=simulated"], cwd=tmp_path, capture_output=True, text=True)
    assert result.returncode == 0 and "1 passed" in result.stdout, result.stdout + result.stderr
