"""kubectl's streams through the balancer of configs/ha.yaml survive a pause of each actor on their path."""

import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import psutil
import pytest

from tests.conftest import brought_up
from tests.containers.nodes import workloads
from tests.support.cluster import Cluster
from tests.support.pages import ROOT
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]

PAUSE_S = 3.0
ECHO_SERVER = "trap exit TERM; nc -l -p 7000 -e cat & sleep 100000 & wait"
WATCH = "/api/v1/namespaces/default/pods?watch=1"
FORWARDED_CLIENT = "exec 3<>/dev/tcp/127.0.0.1/7000; while read -r line; do echo $line >&3; head -1 <&3; done"


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    need_real()
    for cluster in brought_up(real=True, config=(ROOT / "configs" / "ha.yaml").read_text()):
        workloads.run_pod(cluster, "echo", workloads.pod_spec(ECHO_SERVER, nodeName="w1"))
        workloads.until_ready(cluster, "echo")
        yield cluster
        workloads.clear(cluster)


@contextmanager
def running(cluster: Cluster, *command: str) -> Iterator[subprocess.Popen[str]]:
    pipe, words = subprocess.PIPE, cluster.inside(list(command))
    with subprocess.Popen(words, env=cluster.environment(), stdin=pipe, stdout=pipe, text=True, bufsize=1) as process:
        try:
            yield process
        finally:
            process.kill()


def pause(pid: int) -> None:
    process = psutil.Process(pid)
    process.suspend()
    try:
        time.sleep(PAUSE_S)
    finally:
        process.resume()


def test_streams_survive_a_pause_of_each_actor(cluster: Cluster):
    commands = {
        "exec": ("exec", "-i", "echo", "--", "tee", "/proc/1/fd/1"),
        "logs": ("logs", "-f", "echo"),
        "watch": ("get", "--raw", WATCH),
    }
    with ExitStack() as stack:
        streams = {name: stack.enter_context(running(cluster, "kubectl", *words)) for name, words in commands.items()}
        forwarder = stack.enter_context(running(cluster, "kubectl", "port-forward", "echo", "7000"))
        assert "Forwarding from" in forwarder.stdout.readline()
        streams["port-forward"] = stack.enter_context(running(cluster, "bash", "-ec", FORWARDED_CLIENT))

        def check_streams(marker: str) -> None:
            eventually(lambda: cluster.kubectl("annotate", "--overwrite", "pod", "echo", f"marker={marker}"))
            for name in ("exec", "port-forward"):
                print(marker, file=streams[name].stdin)
            for name, stream in streams.items():
                assert any(marker in line for line in stream.stdout), f"{name} has ended {marker}"

        check_streams("before-any-pause")
        for actor in sorted(cluster.status()["actors"], key=lambda actor: actor["role"] != "state"):
            name, role = actor["name"], actor["role"]
            if role in ("apiserver", "balancer") or name == "kubelet@w1" or (role == "state" and actor["leader"]):
                pause(actor["pid"])
                check_streams(f"after-{name}")
    assert "the API server is not responding" in cluster.log_of("balancer@w1")
    assert "the event loop stalled" in cluster.log_of("kubelet@w1")
