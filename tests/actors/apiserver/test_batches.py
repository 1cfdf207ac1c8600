"""A write in a batch has the same effect as the same request alone."""

import asyncio

import orjson
import pytest

from kubus.actors.apiserver.messages import MAX_BATCH_ITEMS, ApiBatchRequest, ApiRequest, HistoryRequest
from kubus.api.client import ApiClient
from kubus.api.config import ApiServerConfig
from kubus.bus import Refused
from kubus.simulation.cluster import InProcessCluster

PODS = "/api/v1/namespaces/default/pods"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
JSON, MERGE, SERVER = "application/json", "application/merge-patch+json", "apiserver@m1"
SCHEDULER, KUBELET = "scheduler@m1", "kubelet@w1"


@pytest.fixture(scope="module")
def cluster():
    with InProcessCluster(nodes=2, apiserver=ApiServerConfig()) as cluster:
        cluster.advance(15)  # each Lease has been renewed
        for actor in (SCHEDULER, KUBELET, "kubelet@w2", "controller-manager@m1"):
            cluster.stop_actor(actor)
        yield cluster


def send(cluster, sender, message):
    cluster.advance(1 - cluster.now_s % 1)  # the cache catches up, and timestamps do not change for a second
    client = cluster.client_process.create_client(sender)
    return cluster.run(client.request(cluster.directory.work(SERVER), message))


def statuses(cluster, sender, *requests):
    return [reply and reply.status for reply in send(cluster, sender, ApiBatchRequest(list(requests))).replies]


def get(cluster, path):
    return orjson.loads(cluster.request("GET", path).body)


def create_pod(cluster, **spec):
    pod = {"metadata": {"generateName": "p-"}, "spec": {"containers": [{"name": "c", "image": "i"}], **spec}}
    return cluster.run(cluster.api.create("pods", pod, "default"))["metadata"]["name"]


def binding(name, node="w1", query=""):
    body = orjson.dumps({"metadata": {"name": name}, "target": {"name": node}})
    return ApiRequest("POST", f"{PODS}/{name}/binding", query, JSON, JSON, body)


def status_patch(name, **patch):
    return ApiRequest("PATCH", f"{PODS}/{name}/status", "", MERGE, JSON, orjson.dumps(patch))


def renewal(cluster, node="w1", metadata=None, **spec):
    lease = get(cluster, f"{LEASES}/{node}")
    del lease["metadata"]["managedFields"]
    lease["spec"] |= {"renewTime": f"2040-01-01T00:00:00.{lease['metadata']['resourceVersion']:0>6}Z", **spec}
    lease["metadata"] |= metadata or {}
    return ApiRequest("PUT", f"{LEASES}/{node}", "", JSON, JSON, orjson.dumps(lease))


def test_the_stored_object_is_the_result_of_a_dry_run_of_the_same_request(cluster):
    status = {"phase": "Running", "podIP": "10.0.0.1", "conditions": [{"type": "Ready", "status": "True"}]}
    for request in (renewal(cluster), status_patch(create_pod(cluster, nodeName="w1"), status=status)):
        dry_run = ApiRequest(request.verb, request.path, "dryRun=All", request.content_type, JSON, request.body)
        expected = orjson.loads(send(cluster, KUBELET, dry_run).body)
        client = cluster.client_process.create_client(KUBELET)
        (reply,) = cluster.run(client.request(cluster.directory.work(SERVER), ApiBatchRequest([request]))).replies
        stored = get(cluster, request.path)
        assert orjson.loads(reply.body) == stored
        assert int(stored["metadata"].pop("resourceVersion")) > int(expected["metadata"].pop("resourceVersion"))
        assert stored == expected


def test_each_binding_has_its_own_result_and_revision(cluster):
    first, second, dry = (create_pod(cluster) for _ in range(3))
    gated = create_pod(cluster, schedulingGates=[{"name": "wait"}])
    requests = [binding(first), binding(first, "w2"), binding("missing"), binding(gated), binding(second, "w2")]
    requests += [binding(dry, query="dryRun=All"), ApiRequest("DELETE", f"{PODS}/{dry}", body=binding(dry).body)]
    assert statuses(cluster, SCHEDULER, *requests) == [201, None, None, None, 201, None, None]
    pods = [get(cluster, f"{PODS}/{name}") for name in (first, second, gated, dry)]
    assert [pod["spec"].get("nodeName") for pod in pods] == ["w1", "w2", None, None]
    assert len({pod["metadata"]["resourceVersion"] for pod in pods}) == 4
    record, _ = send(cluster, "cli", HistoryRequest(f"/registry/pods/default/{second}".encode())).records
    assert (record.user, record.path, orjson.loads(record.body)) == (
        "system:kube-scheduler",
        binding(second).path,
        pods[1],
    )


def test_what_is_rejected_alone_has_no_effect_in_a_batch(cluster):
    own, foreign = create_pod(cluster, nodeName="w1"), create_pod(cluster, nodeName="w2")
    for request, status in (
        (binding(create_pod(cluster)), 403),
        (status_patch(foreign, status={"message": "x"}), 403),
        (status_patch(own, metadata={"labels": {"a": "b"}}), 403),
        (status_patch(own, metadata={"uid": "other"}, status={"message": "x"}), 409),
        (status_patch(own, status={"podIP": "no address"}), 422),
        (renewal(cluster, "w2"), 403),
        (renewal(cluster, renewTime="soon"), 400),
        (renewal(cluster, leaseDurationSeconds=-1), 422),
        (renewal(cluster, metadata={"resourceVersion": "1"}), 409),
        (ApiRequest("PUT", f"{LEASES}/w1", "", JSON, JSON, b"[]"), 400),
    ):
        path = request.path.removesuffix("/binding")
        before = get(cluster, path)
        assert (statuses(cluster, KUBELET, request), send(cluster, KUBELET, request).status) == ([None], status)
        assert get(cluster, path) == before


def test_an_admission_policy_applies_to_batches(cluster):
    group = "admissionregistration.k8s.io"
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["pods/binding", "leases"]}
    policy = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false"}]}
    specs = {"policies": policy, "policybindings": {"policyName": "deny", "validationActions": ["Deny"]}}
    for suffix, spec in specs.items():
        cluster.run(
            cluster.api.create(f"validatingadmission{suffix}.{group}", {"metadata": {"name": "deny"}, "spec": spec})
        )
    try:
        for sender, request in ((SCHEDULER, binding(create_pod(cluster))), (KUBELET, renewal(cluster))):
            assert (statuses(cluster, sender, request), send(cluster, sender, request).status) == ([None], 422)
    finally:
        cluster.run(cluster.api.delete(f"validatingadmissionpolicies.{group}", "deny"))


@pytest.mark.parametrize("requests", [[], [binding("p")] * (MAX_BATCH_ITEMS + 1), [ApiRequest("GET", PODS)]])
def test_an_invalid_batch_is_refused(cluster, requests):
    with pytest.raises(Refused, match="a batch"):
        statuses(cluster, SCHEDULER, *requests)


@pytest.mark.parametrize(("knows_batches", "messages"), [(True, [2, 1]), (False, [0, 70])])
def test_the_client_batches_concurrent_requests_and_sends_declined_ones_alone(
    cluster, monkeypatch, knows_batches, messages
):
    server = cluster.actors[SERVER].server
    if not knows_batches:
        monkeypatch.delitem(server._methods, ApiBatchRequest.method)
    requests = [binding(create_pod(cluster)) for _ in range(69)] + [binding("missing")]
    cluster.advance(1)
    api = ApiClient(cluster.client_process.create_client(SCHEDULER), [cluster.directory.work(SERVER)])

    async def bind_all():
        calls = (api.call("POST", request.path, body=orjson.loads(request.body)) for request in requests)
        return await asyncio.gather(*calls, return_exceptions=True)

    before = server.traffic[SCHEDULER]
    *results, error = cluster.run(bind_all())
    after = server.traffic[SCHEDULER]
    assert [result["status"] for result in results] == ["Success"] * 69 and error.reason == "NotFound"
    assert [after.get(method, 0) - before.get(method, 0) for method in ("api.batch", "api.request")] == messages
