"""Changes that need several components. The tests share one in-process cluster of the newest version."""

from collections.abc import Iterator

import orjson
import pytest

from kubus.api import features
from kubus.simulation.cluster import InProcessCluster
from tests.judges.conformance.pods import Space, container, pod
from tests.support.in_process import spaces_of

LONGEST_NAME = "a" * 253


@pytest.fixture(scope="module")
def space() -> Iterator[Space]:
    with InProcessCluster(seed=0, nodes=1, kubernetes_version=features.VERSIONS[-1]) as cluster:
        space, _ = spaces_of(cluster)
        template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [container(None)]}}
        spec = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
        space.create("apps/v1/deployments", {"metadata": {"name": LONGEST_NAME}, "spec": spec})
        space.create("services", {"metadata": {"name": "a"}, "spec": {"selector": {"a": "b"}, "ports": [{"port": 1}]}})
        space.start(pod(container(None), name="running"))
        space.start(pod(container(None), name="unschedulable", nodeSelector={"absent": "label"}))
        space.settle()
        yield space


def test_deployment_with_the_longest_name_gets_a_replica_set(space):
    assert space.get("apps/v1/deployments", LONGEST_NAME)["status"].get("availableReplicas") == 1


def test_object_with_the_longest_name_gets_events(space):
    assert LONGEST_NAME in [event["involvedObject"]["name"] for event in space.list("events")]


def test_managed_endpoints_have_a_label(space):
    assert space.get("endpoints", "a")["metadata"]["labels"] == {
        "endpoints.kubernetes.io/managed-by": "endpoint-controller"
    }


@pytest.mark.parametrize("name", ["running", "unschedulable"])
def test_conditions_of_a_pod_have_its_generation(space, name):
    assert {condition.get("observedGeneration") for condition in space.get("pods", name)["status"]["conditions"]} == {1}


def test_pod_without_claims_gets_no_message_about_claims(space):
    (condition,) = space.get("pods", "unschedulable")["status"]["conditions"]
    assert "didn't match" in condition["message"] and "claims" not in condition["message"]


def test_monitoring_role_reads_the_metrics_of_nodes(space):
    role = Space(space.api, "").get("rbac.authorization.k8s.io/v1/clusterroles", "system:monitoring")
    assert ["nodes/metrics"] in [rule.get("resources") for rule in role["rules"]]


def test_node_has_no_proxy_version(space):
    assert not Space(space.api, "").get("nodes", "w1")["status"]["nodeInfo"]["kubeProxyVersion"]


@pytest.mark.parametrize("prefix", ["", "/api/v1/nodes/w1/proxy"])
def test_structured_status_page_lists_paths(space, prefix):
    accept = "application/json;g=config.k8s.io;v=v1beta1;as=Statusz"
    page = orjson.loads(space.api.cluster.request("GET", f"{prefix}/statusz", accept=accept).body)
    assert page["apiVersion"] == "config.k8s.io/v1beta1" and "/healthz" in page["paths"]
