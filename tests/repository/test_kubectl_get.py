"""The in-process queries of the tests return the same results as kubectl and kubus."""

import json

import pytest

from tests.support import kubectl_get
from tests.support.cluster import Cluster, CommandFailedError

pytestmark = pytest.mark.processes

SAME = [
    ("node", "w1-1"),
    ("nodes", "-l", "kubernetes.io/hostname=w1-1"),
    ("-n", "kube-system", "cm,sa"),
    ("roles.rbac.authorization.k8s.io", "-A", "--field-selector=metadata.namespace=kube-public"),
    ("configmap/kube-root-ca.crt",),
]


def lasting(found: dict) -> dict:
    """Return the objects without the fields that kubelets update every few seconds."""
    items = found.get("items", [found])
    return {
        item["metadata"]["name"]: item | {"status": {}, "metadata": item["metadata"] | {"resourceVersion": ""}}
        for item in items
    }


@pytest.mark.parametrize("words", SAME, ids=" ".join)
def test_get_matches_kubectl(words: tuple[str, ...], shared_cluster: Cluster):
    expected = json.loads(shared_cluster.kubectl("get", *words, "-o", "json"))
    found = kubectl_get.get(shared_cluster, *words)
    assert found["kind"] == expected["kind"]
    assert lasting(found) == lasting(expected) != {}


def test_unsupported_options_fall_back_to_kubectl(shared_cluster: Cluster):
    with pytest.raises(CommandFailedError, match='the server doesn\'t have a resource type "nothing"'):
        shared_cluster.get("nothing")


def test_status_matches_kubus_status(shared_cluster: Cluster):
    expected = json.loads(shared_cluster.kubus("status", "-o", "json").stdout)
    assert [actor["pid"] for actor in shared_cluster.status()["actors"]] == [
        actor["pid"] for actor in expected["actors"]
    ]
