"""Recovery after another program runs `nft flush ruleset` or changes sysctls."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.support.cluster import NODE_ADDRESS, Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(120)]

PORT = 18090
SERVED = f"""
apiVersion: v1
kind: Pod
metadata: {{name: served, labels: {{app: served}}}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
    - name: it
      image: kubus.local/toolbox
      command: [sh, -c, "echo here > /www/index.html; exec httpd -f -p 80 -h /www"]
      ports: [{{containerPort: 80, hostPort: {PORT}}}]
---
apiVersion: v1
kind: Service
metadata: {{name: served}}
spec: {{selector: {{app: served}}, ports: [{{port: 80}}]}}
"""


@contextmanager
def standing_still(cluster: Cluster, *names: str) -> Iterator[None]:
    """Pause actors while the block runs."""
    pids = [actor["pid"] for actor in cluster.status()["actors"] if actor["name"] in names]
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


def answers(cluster: Cluster, address: str) -> bool:
    words = ("timeout", "2", "busybox", "wget", "-q", "-O-", f"http://{address}/")
    return cluster.run(*words, status=None).stdout == "here\n"


def test_ports_and_services_are_back_within_seconds(real_cluster: Cluster):
    real_cluster.apply(SERVED)
    try:
        address = real_cluster.get("service", "served")["spec"]["clusterIP"]
        doors = [f"{NODE_ADDRESS}:{PORT}", address]
        for door in doors:
            eventually(lambda door=door: answers(real_cluster, door), f"{door} answers")
        with standing_still(real_cluster, "kubelet@w1", "proxy@w1"):  # which look every two seconds
            real_cluster.run("nft", "flush", "ruleset")
            real_cluster.run("sysctl", "-w", "net.ipv4.ip_forward=0")
            assert not answers(real_cluster, doors[0])
        eventually(lambda: all(answers(real_cluster, door) for door in doors), "both answer again", 15)
        assert "masquerade" in real_cluster.run("nft", "list", "ruleset").stdout
        assert real_cluster.run("sysctl", "-n", "net.ipv4.ip_forward").stdout == "1\n"
    finally:
        real_cluster.kubectl("delete", "pod/served", "service/served")
