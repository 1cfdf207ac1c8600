"""Built-in objects that come back.

tests/judges/differential/api/long_initial_objects.py compares them with Kubernetes.
"""

import json

import pytest

SERVICE_CIDR = "/apis/networking.k8s.io/v1/servicecidrs/kubernetes"


@pytest.mark.parametrize(
    "path",
    [
        SERVICE_CIDR,
        "/apis/networking.k8s.io/v1/ipaddresses/10.96.0.1",
        "/api/v1/namespaces/kube-node-lease",
        "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication",
        "/api/v1/namespaces/default/configmaps/kube-root-ca.crt",
        "/api/v1/namespaces/default/serviceaccounts/default",
    ],
)
def test_a_deleted_object_comes_back(start_cluster, path):
    cluster = start_cluster(nodes=1)
    before = json.loads(cluster.request("GET", path).body)
    assert cluster.request("DELETE", path).status == 200
    if path == SERVICE_CIDR:
        cluster.request("PATCH", path, {"metadata": {"finalizers": None}}, content_type="application/merge-patch+json")
    cluster.advance(15)
    after = json.loads(cluster.request("GET", path).body)
    assert after["metadata"]["uid"] != before["metadata"]["uid"]
    assert (after.get("spec"), after.get("data")) == (before.get("spec"), before.get("data"))
    if path == SERVICE_CIDR:
        assert [each["status"] for each in after["status"]["conditions"]] == ["True"]


def test_nodes_stay_ready_when_the_namespace_of_their_leases_is_deleted(start_cluster):
    cluster = start_cluster(nodes=1)
    cluster.run(cluster.api.delete("namespaces", "kube-node-lease"))
    cluster.advance(90)
    assert cluster.run(cluster.api.get("leases.coordination.k8s.io", "w1", "kube-node-lease"))
    assert "NodeNotReady" not in {event["reason"] for event in cluster.run(cluster.api.list("events"))["items"]}
