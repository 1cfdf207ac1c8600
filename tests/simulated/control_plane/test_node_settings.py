"""The settings with which the API objects of a cluster resemble those of kind."""

import pytest

from tests.actors.apiserver.api_harness import pod
from tests.support.in_process import StartCluster, spaces_of

CONTROL_PLANE = "node-role.kubernetes.io/control-plane"
NODES = """
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  first: {roles: [kubelet], runtime: simulated, labels: {node-role.kubernetes.io/control-plane: ""}}
  many: {roles: [kubelet], runtime: simulated, count: 2, labels: {node-role.kubernetes.io/edge: ""}}
"""


def test_nodes_register_with_the_role_labels_of_the_config(start_cluster: StartCluster):
    _, whole = spaces_of(start_cluster(NODES))
    assert whole.get("nodes", "first")["metadata"]["labels"][CONTROL_PLANE] == ""
    assert whole.get("nodes", "many-1")["metadata"]["labels"]["node-role.kubernetes.io/edge"] == ""


def test_standard_binds_when_a_pod_uses_the_claim(start_cluster: StartCluster):
    space, _ = spaces_of(start_cluster(NODES + "volume_binding_mode: WaitForFirstConsumer"))
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    space.create("persistentvolumeclaims", {"metadata": {"name": "data"}, "spec": spec})
    space.settle()
    assert space.get("persistentvolumeclaims", "data")["status"]["phase"] == "Pending"
    space.create("pods", pod("user", volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]))
    space.settle()
    assert space.get("persistentvolumeclaims", "data")["status"]["phase"] == "Bound"
    assert space.get("pods", "user")["status"]["phase"] == "Running"


@pytest.mark.parametrize("is_served", [True, False])
def test_without_resource_metrics_discovery_has_no_second_group_with_pods(start_cluster: StartCluster, is_served: bool):
    cluster = start_cluster(NODES + ("" if is_served else "resource_metrics: false"))
    assert (b"metrics.k8s.io" in cluster.request("GET", "/apis").body) == is_served
    assert cluster.request("GET", "/apis/metrics.k8s.io/v1beta1").status == (200 if is_served else 404)


def test_simulated_nodes_have_the_architecture_of_the_machine(start_cluster, monkeypatch):
    monkeypatch.setattr("platform.machine", lambda: "aarch64")
    cluster = start_cluster(nodes=1)
    (node,) = cluster.run(cluster.api.list("nodes"))["items"]
    assert node["metadata"]["labels"]["kubernetes.io/arch"] == node["status"]["nodeInfo"]["architecture"] == "arm64"
