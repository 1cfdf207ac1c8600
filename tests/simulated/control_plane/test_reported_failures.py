"""A component whose request is denied tells the user, and recovers when the denial ends."""

import pytest

from kubus.runtime.messages import HealthRequest
from tests.actors.apiserver.admission.plugins.policy_objects import binding, policy
from tests.judges.conformance.control_plane.workloads import DEPLOYMENTS, deployment
from tests.judges.conformance.pods import Space, container, is_ready, pod
from tests.simulated.control_plane.support import condition
from tests.support.in_process import spaces_of

REGISTRATION = "admissionregistration.k8s.io/v1"
DENIAL = "closed for repairs"


@pytest.fixture
def space(start_cluster) -> Space:
    return spaces_of(start_cluster(nodes=1))[0]


def deny(whole: Space, operation: str, resource: str) -> None:
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": [operation], "resources": [resource]}
    validations = [{"expression": "false", "message": DENIAL, "reason": "Forbidden"}]
    whole.create(f"{REGISTRATION}/validatingadmissionpolicies", policy(rule=rule, validations=validations))
    whole.create(f"{REGISTRATION}/validatingadmissionpolicybindings", binding())


def allow(whole: Space) -> None:
    whole.delete(f"{REGISTRATION}/validatingadmissionpolicybindings", "b")
    whole.api.cluster.advance(15)


def reported_denials(space: Space) -> dict[tuple[str, str], int]:
    """Wait for a few retries, and return the count of each warning about the denial, by object name and reason."""
    space.api.cluster.advance(10)
    events = [event for event in space.list("events") if event["type"] == "Warning" and DENIAL in event["message"]]
    return {(event["involvedObject"]["name"], event["reason"]): event["count"] for event in events}


def test_a_denied_binding_is_reported_and_retried_with_backoff(space: Space, whole: Space):
    deny(whole, "CREATE", "pods/binding")
    space.create("pods", pod(container(None), name="p"))
    assert 1 < reported_denials(space)["p", "FailedScheduling"] < 6
    scheduled = condition(space.get("pods", "p"), "PodScheduled")
    assert (scheduled["status"], scheduled["reason"]) == ("False", "SchedulerError") and DENIAL in scheduled["message"]
    allow(whole)
    assert condition(space.get("pods", "p"), "PodScheduled")["status"] == "True"


def test_a_denied_preemption_is_reported(space: Space, whole: Space):
    whole.create("scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": "high"}, "value": 10})
    exclusive = container(None, ports=[{"containerPort": 80, "hostPort": 80}])
    space.create("pods", pod(exclusive, name="victim"))
    space.settle()
    deny(whole, "DELETE", "pods")
    space.create("pods", pod(exclusive, name="urgent", priorityClassName="high"))
    assert ("urgent", "FailedScheduling") in reported_denials(space)


def test_a_denied_write_of_a_controller_is_reported(space: Space, whole: Space):
    deny(whole, "UPDATE", "deployments/status")
    space.create(DEPLOYMENTS, deployment("web", 1))
    assert ("web", "ReconcileFailed") in reported_denials(space)


def test_denied_writes_have_the_messages_of_kubernetes(space: Space, whole: Space):
    claim = {"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}}}
    space.create(DEPLOYMENTS, deployment("web", 1))
    space.settle()
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"]}
    rule["resources"] = ["pods", "persistentvolumeclaims", "endpointslices", "endpoints"]
    validations = [{"expression": "request.resource.resource == 'pods' && request.operation != 'DELETE'"}]
    whole.create(f"{REGISTRATION}/validatingadmissionpolicies", policy(rule=rule, validations=validations))
    whole.create(f"{REGISTRATION}/validatingadmissionpolicybindings", binding())
    space.create(
        "pods", pod(container(None), name="p", volumes=[{"name": "v", "ephemeral": {"volumeClaimTemplate": claim}}])
    )
    space.create("services", {"metadata": {"name": "s"}, "spec": {"selector": {"a": "b"}, "ports": [{"port": 1}]}})
    space.patch(DEPLOYMENTS, "web", {"spec": {"replicas": 0}})
    space.api.cluster.advance(5)
    messages = {event["reason"]: event["message"] for event in space.list("events")}
    assert messages["FailedBinding"].startswith("ephemeral volume v: create PVC p-v: ")
    assert messages["FailedToCreateEndpoint"].startswith("Failed to create endpoint for service default/s: ")
    assert ": failed to create EndpointSlice for Service default/s: " in messages["FailedToUpdateEndpointSlices"]
    assert condition(space.get(DEPLOYMENTS, "web"), "ReplicaFailure")["message"].startswith("unable to delete pods: ")


def test_a_denied_pod_status_is_reported(space: Space, whole: Space):
    deny(whole, "UPDATE", "pods/status")
    space.create("pods", pod(container(None), name="p"))
    assert ("p", "FailedStatusUpdate") in reported_denials(space)
    allow(whole)
    assert is_ready(space.get("pods", "p"))


def test_a_pod_that_cannot_be_removed_is_reported_once(space: Space, whole: Space):
    space.create("pods", pod(container(None), name="p"))
    space.settle()
    space.delete("pods", "p")
    deny(whole, "DELETE", "pods")
    assert reported_denials(space) == {("p", "FailedKillPod"): 1}
    allow(whole)
    assert not space.has("pods", "p")


def test_a_kubelet_is_degraded_while_it_cannot_renew_its_lease(space: Space, whole: Space):
    cluster = space.api.cluster

    def problems() -> str:
        request = cluster.bus.request(cluster.directory.control("kubelet@w1"), HealthRequest(), timeout_s=1)
        return cluster.run(request).detail

    assert problems() == ""
    deny(whole, "UPDATE", "leases")
    in_node_namespace = {"matchLabels": {"kubernetes.io/metadata.name": "kube-node-lease"}}
    patch = {"spec": {"matchResources": {"namespaceSelector": in_node_namespace}}}
    whole.patch(f"{REGISTRATION}/validatingadmissionpolicybindings", "b", patch)
    cluster.advance(60)
    assert "could not renew the node lease" in problems() and DENIAL in problems()
    allow(whole)
    assert problems() == ""


def test_overlapping_pod_cidrs_are_reported(space: Space, whole: Space):
    taken = whole.get("nodes", "w1")["spec"]["podCIDR"]
    whole.create("nodes", {"metadata": {"name": "w2"}, "spec": {"podCIDR": taken, "podCIDRs": [taken]}})
    space.api.cluster.kill("controller-manager@m1")
    space.api.cluster.advance(30)
    assert "CIDRAssignmentFailed" in [event["reason"] for event in space.list("events")]
