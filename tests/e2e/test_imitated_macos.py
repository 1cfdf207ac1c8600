"""Simulated clusters without the calls that only Linux has. tests/imitated_macos hides them."""

import subprocess
import sys

import pytest

from tests.cluster import Cluster
from tests.pages import ROOT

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


@pytest.fixture(autouse=True)
def imitated_macos(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "tests/imitated_macos"))


def test_rarely_used_calls_have_substitutes(tmp_path):
    subprocess.run([sys.executable, "-c", CALLS_AS_KUBUS], cwd=tmp_path, check=True, timeout=50)


@pytest.mark.timeout(300)
def test_a_simulated_cluster_serves_kubectl_and_is_saved_and_purged(tmp_path):
    cluster = Cluster(real=False)
    try:
        cluster.up()
        assert len(cluster.kubectl("get", "clusterroles", "-o", "json")) > 16 * 1024  # several TLS records
        cluster.kubectl("create", "deployment", "web", "--image=web")
        cluster.kubectl("rollout", "status", "deployment/web")
        cluster.kubus("snapshot", "save", str(tmp_path / "snapshot"))
        cluster.kubus("down", "--purge")
        assert not (cluster.data_dir / "pki").exists()
    finally:
        cluster.purge()
        cluster.forget()
