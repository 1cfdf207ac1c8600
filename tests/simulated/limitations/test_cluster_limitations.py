"""Limitations of a cluster. If a test fails because one is gone, update limitations.md and coverage.yaml.

The tests share one in-process cluster, and each uses objects with its own names.
"""

import signal
from collections.abc import Iterator
from datetime import datetime

import jwt
import pytest

from kubus.api.meta import get_condition
from kubus.simulation.cluster import InProcessCluster
from tests.actors.apiserver.api_harness import pod
from tests.judges.conformance.pods import Space
from tests.judges.conformance.watching import watching
from tests.support.in_process import SEED, spaces_of
from tests.support.in_process_api import InProcessApi

APPLY = "application/apply-patch+yaml"


@pytest.fixture(scope="module")
def cluster() -> Iterator[InProcessCluster]:
    with InProcessCluster(nodes=1, seed=SEED) as cluster:
        yield cluster


@pytest.fixture
def space(cluster: InProcessCluster) -> Space:
    return spaces_of(cluster)[0]


@pytest.fixture
def whole(cluster: InProcessCluster) -> Space:
    return spaces_of(cluster)[1]


def test_http2_is_not_spoken(space):
    connection = space.api.connect().sock
    connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
    assert connection.makefile("rb").read(10) == b"HTTP/1.1 4"


def test_gateway_api_is_not_served(space):
    assert space.api.send_request("GET", "/apis/gateway.networking.k8s.io/v1").code == 404


def test_components_are_not_pods(space):
    assert Space(space.api, "kube-system").list("pods") == []


def test_controllers_have_no_service_accounts(space):
    accounts = Space(space.api, "kube-system").list("serviceaccounts")
    assert [account["metadata"]["name"] for account in accounts] == ["default"]


def test_resource_metrics_are_served_without_metrics_server(whole):
    assert whole.api.json("GET", "/apis/metrics.k8s.io/v1beta1/nodes")["kind"] == "NodeMetricsList"


def test_etcd_metrics_are_absent(space):
    metrics = space.api.request("GET", "/metrics")
    assert b"\napiserver_request_total" in metrics and b"\netcd_" not in metrics


def test_kubeadm_finds_no_cluster_info(space):
    assert not Space(space.api, "kube-public").has("configmaps", "cluster-info")


def test_node_is_not_ready_before_kubernetes_grace_period_ends():
    with InProcessCluster(nodes=1, seed=SEED) as cluster:
        machine = cluster.machines["w1"]
        for process in (machine.processes["kubelet@w1"], machine.supervisor.process):
            process.send_signal(signal.SIGSTOP)
        cluster.advance(60)
        whole = spaces_of(cluster)[1]
        ready = get_condition(whole.get("nodes", "w1")["status"]["conditions"], "Ready")
        lease = Space(whole.api, "kube-node-lease").get("coordination.k8s.io/v1/leases", "w1")
    silence = datetime.fromisoformat(ready["lastTransitionTime"]) - datetime.fromisoformat(lease["spec"]["renewTime"])
    assert ready["status"] == "Unknown" and 39 <= silence.total_seconds() < 48


def test_nodes_have_no_ttl_annotation(whole):
    assert "node.alpha.kubernetes.io/ttl" not in whole.get("nodes", "w1")["metadata"].get("annotations", {})


def test_simulated_node_runs_no_command(space):
    container = {"name": "c", "image": "i", "command": ["sh", "-c", "echo hello; exit 1"]}
    space.create("pods", pod("simulated", containers=[container]))
    space.settle()
    assert space.get("pods", "simulated")["status"]["containerStatuses"][0]["ready"]
    assert space.log("simulated") == ""


def test_removed_pod_keeps_its_grace_period(space):
    space.create("pods", pod("removed"))
    space.settle()
    with watching(space.api, space.path("pods")) as watch:
        space.delete("pods", "removed", grace_s=7)
        assert watch.until("DELETED", "removed")["metadata"]["deletionGracePeriodSeconds"] == 7


def test_rejected_pod_gets_no_container_statuses_after_a_change(space):
    space.create("pods", pod("rejected", "w1", nodeSelector={"absent": "label"}))
    space.settle()
    space.patch("pods", "rejected", {"metadata": {"labels": {"a": "b"}}})
    space.settle()
    status = space.get("pods", "rejected")["status"]
    assert status["phase"] == "Failed" and "containerStatuses" not in status


def test_shared_volume_is_a_directory_with_node_affinity(space):
    spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    space.create("persistentvolumeclaims", {"metadata": {"name": "shared"}, "spec": spec})
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "shared"}}]
    space.create("pods", pod("writer", volumes=volumes))
    space.settle()
    name = space.get("persistentvolumeclaims", "shared")["spec"]["volumeName"]
    volume = Space(space.api, "").get("persistentvolumes", name)["spec"]
    assert "local" in volume and volume["nodeAffinity"]["required"]


def test_stale_token_is_not_counted(start_cluster):
    cluster = start_cluster(nodes=1)
    space, _ = spaces_of(cluster)
    space.create("pods", pod("a"))
    spec = {"expirationSeconds": 3607, "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "a"}}
    token = space.api.json("POST", space.path("serviceaccounts", "default", "token"), {"spec": spec})["status"]["token"]
    claims = jwt.decode(token, options={"verify_signature": False})
    cluster.skew_clock("m1", claims["kubernetes.io"]["warnafter"] - claims["iat"] + 60)
    assert InProcessApi(cluster, token=token).send_request("GET", "/apis").code == 200
    assert b"serviceaccount_stale_tokens_total" not in space.api.request("GET", "/metrics")
