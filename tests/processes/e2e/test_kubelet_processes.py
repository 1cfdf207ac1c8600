"""A cluster whose simulated nodes are spread over two kubelet processes, and then restarts with one."""

import json

import pytest

from kubus.runtime.system.capacity import CORES_VARIABLE
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.long, pytest.mark.timeout(600)]

CONFIG = """
name: e2e
apiserver: {bind: 127.0.0.1, port: 0, processes: 1}
network: {pod_cidr: 10.128.0.0/9}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet], runtime: simulated, count: 500}
"""
PODS = {"first": "w1-0", "second": "w1-1"}


def kubelets(cluster: Cluster) -> list[str]:
    return [actor["name"] for actor in cluster.status()["actors"] if actor["role"] == "kubelet"]


def check_requests_reach_the_pods(cluster: Cluster) -> None:
    for name, node in PODS.items():
        eventually(lambda name=name: cluster.run("kubectl", "logs", name, status=None).returncode == 0, "logs", 60)
        assert "this node is simulated" in cluster.run("kubectl", "exec", name, "--", "true", status=1).stderr
        listed = json.loads(cluster.kubectl("get", "--raw", f"/api/v1/nodes/{node}/proxy/pods"))
        assert [pod["metadata"]["name"] for pod in listed["items"]] == [name]


def test_nodes_are_spread_over_the_cores_of_each_start(monkeypatch):
    cluster = Cluster(real=False, config=CONFIG)
    try:
        monkeypatch.setenv(CORES_VARIABLE, "4")
        cluster.up()
        assert kubelets(cluster) == ["kubelet@w1", "kubelet@w1.2"]
        for name, node in PODS.items():
            cluster.kubectl("run", name, "--image=app", "--overrides", json.dumps({"spec": {"nodeName": node}}))
        cluster.kubectl("wait", "--for=condition=Ready", "pods", "--all", "--timeout=60s")
        before = [pod["status"] for pod in cluster.get("pods")["items"]]
        check_requests_reach_the_pods(cluster)
        assert len(cluster.kubectl("top", "nodes", "--no-headers").splitlines()) == 500
        assert "250" in cluster.kubus("call", "kubelet@w1.2", "control.inspect").stdout

        cluster.kubus("kill", "kubelet@w1.2")
        check_requests_reach_the_pods(cluster)

        cluster.kubus("down")
        monkeypatch.setenv(CORES_VARIABLE, "2")
        cluster.up()
        assert kubelets(cluster) == ["kubelet@w1"]
        check_requests_reach_the_pods(cluster)
        assert [pod["status"] for pod in cluster.get("pods")["items"]] == before
    finally:
        cluster.purge()
        cluster.forget()
