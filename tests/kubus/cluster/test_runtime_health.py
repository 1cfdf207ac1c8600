"""A silent runtime is named, and the containers of a node that has lost its state are killed, but no others."""

import asyncio
import contextlib
import os
import socket
import subprocess
import sys

import pytest

from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cluster.machine.runtime_health import why_unresponsive
from kubus.cluster.purge import leftovers
from kubus.cluster.up.bringup import StartupError, _kill_unrecorded_containers
from kubus.containerd.paths import SHIM_PROGRAM, containerd_paths
from kubus.runtime.supervisor import process
from kubus.runtime.supervisor.datadir import DataDir
from kubus.runtime.supervisor.process import CpuTime

pytestmark = [pytest.mark.processes, pytest.mark.skipif(sys.platform != "linux", reason="real nodes need Linux")]


@pytest.mark.parametrize(("response", "waited_s", "is_hung"), [(b"ok", 0, False), (b"", 0, True), (b"", 1000, False)])
def test_only_a_silent_process_that_could_run_is_hung(monkeypatch, response, waited_s, is_hung):
    times = iter([CpuTime(0, 0), CpuTime(0, waited_s)])
    monkeypatch.setattr(process, "cpu_time_of_all_threads", lambda pid: next(times))
    client, server = socket.socketpair()
    with client, server:
        client.setblocking(False)
        server.send(response)
        fault = asyncio.run(why_unresponsive(client, b"ping", os.getpid(), timeout_s=0.01))
    assert fault == (f"(pid {os.getpid()}) has not responded for 0.01 s" if is_hung else "")


def with_linked_node(data_dir, target):
    DataDir(data_dir).close()
    (target / "containerd/root").mkdir(parents=True, exist_ok=True)
    (data_dir / "nodes").mkdir()
    (data_dir / "nodes/w1").symlink_to(target)
    return data_dir


@contextlib.contextmanager
def running(command, **options):
    """Run a command that prints a line when it has started, and exits at the end of its input."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, **options) as child:
        if not child.stdout.readline():
            pytest.skip(f"this user cannot run {command[0]}")
        yield child


def shim_of(data_dir):
    address = containerd_paths(data_dir, "w1").socket
    return running([SHIM_PROGRAM, "-c", "echo; read line", "-address", address], executable="/bin/sh")


def start(data_dir, runtime="containerd"):
    config = ClusterConfig(nodes={"w1": NodeConfig(roles=["kubelet"], runtime=runtime)})
    _kill_unrecorded_containers(data_dir, config, (), print)


def test_copy_with_a_linked_node_kills_only_its_own_shims(tmp_path):
    original, copy = (with_linked_node(tmp_path / name, tmp_path / "disk") for name in ("original", "copy"))
    with shim_of(original) as kept, shim_of(copy) as killed:
        start(copy, "docker")
        assert killed.poll() is None
        start(copy)
        assert killed.wait(10) < 0 and kept.poll() is None


def test_rootless_copy_spares_containers_whose_files_it_shares(tmp_path, monkeypatch):
    command = ["sh", "-c", "echo; read line"]
    with running(["unshare", "--user", *command]) as kept, running(command) as killed:
        monkeypatch.setattr(leftovers, "uses_cgroups", lambda: False)
        monkeypatch.setattr(leftovers, "container_pids", lambda paths: [kept.pid, killed.pid])
        start(with_linked_node(tmp_path / "copy", tmp_path / "disk"))
        assert killed.wait(10) < 0 and kept.poll() is None


def test_link_into_another_cluster_fails_the_start(tmp_path):
    DataDir(original := tmp_path / "original").close()
    with shim_of(original) as kept:
        with pytest.raises(StartupError, match=f"belongs to the cluster in {original}"):
            start(with_linked_node(tmp_path / "copy", original / "nodes/w1"))
        assert kept.poll() is None
