"""A write in a batch has the same effect as the same request alone."""

import asyncio
import re

import orjson
import pytest
from msgspec.structs import replace

from kubus.actors.apiserver.admission.table import PLUGINS, Phase, Step, select_steps
from kubus.actors.apiserver.flowcontrol import pacing
from kubus.actors.apiserver.storage import txn_batcher
from kubus.api.client import ApiClient
from kubus.api.config import ApiServerConfig
from kubus.api.messages import (
    MAX_BATCH_ITEMS,
    MAX_RENEWALS,
    ApiBatchRequest,
    ApiRequest,
    HistoryRequest,
    RenewLeasesRequest,
)
from kubus.bus import DeadlineExceeded, Refused
from kubus.simulation.cluster import InProcessCluster

PODS = "/api/v1/namespaces/default/pods"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
JSON, MERGE, SERVER = "application/json", "application/merge-patch+json", "apiserver@m1"
SCHEDULER, KUBELET, CONTROLLERS, STATE = "scheduler@m1", "kubelet@w1", "controller-manager@m1", "state@m1"
RENEW_TIME = "2040-01-01T00:00:00.000001Z"


@pytest.fixture(scope="module")
def cluster():
    with InProcessCluster(nodes=2, apiserver=ApiServerConfig()) as cluster:
        cluster.advance(15)  # each Lease has been renewed
        for actor in (SCHEDULER, KUBELET, "kubelet@w2", CONTROLLERS):
            cluster.stop_actor(actor)
        yield cluster


def send(cluster, sender, message):
    cluster.advance(1 - cluster.now_s % 1)  # the cache catches up, and timestamps do not change for a second
    return send_now(cluster, sender, message)


def send_now(cluster, sender, message, timeout_s=10.0):
    client = cluster.client_process.create_client(sender)
    return cluster.run(client.request(cluster.directory.work(SERVER), message, timeout_s=timeout_s))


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


def running_status(number, **fields):
    address, container = f"10.0.0.{number}", {"name": "c", "containerID": f"simulated://{number:064}"}
    status = {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "hostIP": "10.0.0.1"}
    return status | {"conditions": [{"type": "Ready", "status": "True"}], "containerStatuses": [container], **fields}


def creation(name, path=PODS, **spec):
    pod = {"metadata": {"name": name}, "spec": {"containers": [{"name": "c", "image": "i"}], **spec}}
    return ApiRequest("POST", path, "", JSON, JSON, orjson.dumps(pod))


def deletion(name, **options):
    return ApiRequest("DELETE", f"{PODS}/{name}", "", JSON, JSON, orjson.dumps(options))


def lease_version(cluster, node):
    return node, int(get(cluster, f"{LEASES}/{node}")["metadata"]["resourceVersion"])


def history(cluster, name):
    return send(cluster, "cli", HistoryRequest(f"/registry/pods/default/{name}".encode())).records


def dry_run(cluster, sender, request):
    return send_now(cluster, sender, replace(request, query="dryRun=All")).body


def without_version(body):
    return orjson.loads(re.sub(rb'"resourceVersion":"\d*",', b"", body))


def test_the_statuses_of_replicas_are_stored_as_dry_runs_predict(cluster):
    cluster.advance(1 - cluster.now_s % 1)
    wanted = [*map(running_status, (1, 12, 123, 2)), running_status(3, message="10.0.0.12"), {"message": "x"}]
    requests = [status_patch(create_pod(cluster, nodeName="w1"), status=status) for status in wanted]
    cluster.advance(1 - cluster.now_s % 1)
    expected = [dry_run(cluster, KUBELET, request) for request in requests]
    bodies = [reply.body for reply in send_now(cluster, KUBELET, ApiBatchRequest(requests)).replies]
    assert list(map(orjson.loads, bodies)) == [get(cluster, request.path) for request in requests]
    assert list(map(without_version, bodies)) == list(map(without_version, expected))


def test_a_status_is_not_accepted_because_that_of_another_replica_was(cluster):
    cluster.advance(1 - cluster.now_s % 1)
    requests = [
        status_patch(create_pod(cluster, nodeName=node), status=running_status(number), metadata=metadata)
        for node, number, metadata in (
            ("w1", 2, {}),
            ("w2", 3, {}),
            ("w1", 256, {}),
            ("w1", 4, {"uid": "other"}),
            ("w1", 5, {"resourceVersion": "1"}),
            ("w1", 6, {"labels": {"a": "b"}}),
            ("w1", 7, {}),
        )
    ]
    assert statuses(cluster, KUBELET, *requests) == [200, None, None, None, None, None, 200]


def test_a_later_status_keeps_the_address_of_each_replica(cluster):
    cluster.advance(1 - cluster.now_s % 1)
    names = [create_pod(cluster, nodeName="w1") for _ in range(3)]
    running = [status_patch(name, status=running_status(number)) for number, name in enumerate(names, 2)]
    assert statuses(cluster, KUBELET, *running) == [200] * 3
    requests = [status_patch(name, status={"phase": "Failed"}) for name in names]
    cluster.advance(1 - cluster.now_s % 1)
    expected = [dry_run(cluster, KUBELET, request) for request in requests]
    bodies = [reply.body for reply in send_now(cluster, KUBELET, ApiBatchRequest(requests)).replies]
    assert list(map(without_version, bodies)) == list(map(without_version, expected))
    assert [orjson.loads(body)["status"]["podIP"] for body in bodies] == ["10.0.0.2", "10.0.0.3", "10.0.0.4"]


@pytest.mark.parametrize("finalizers", [[], ["example.com/hold"]])
def test_a_pod_is_marked_and_removed_as_by_single_deletes(cluster, finalizers):
    cluster.advance(1 - cluster.now_s % 1)
    batched, single = names = [create_pod(cluster, nodeName="w1") for _ in range(2)]
    for name in names:
        cluster.run(cluster.api.patch("pods", name, {"metadata": {"finalizers": finalizers}}, "default"))

    def comparable(body):
        return without_version(re.sub(rb"\bp-\w{5}\b|kube-api-access-\w+|[-0-9a-f]{36}", b"", body))

    for sender, options in ((CONTROLLERS, {}), (KUBELET, {"gracePeriodSeconds": 0})):
        (reply,) = send(cluster, sender, ApiBatchRequest([deletion(batched, **options)])).replies
        expected = send_now(cluster, sender, deletion(single, **options))
        assert (reply.status, comparable(reply.body)) == (200, comparable(expected.body))
    assert [cluster.request("GET", f"{PODS}/{name}").status for name in names] == [200 if finalizers else 404] * 2
    first, second = (
        [(each.user, each.is_deleted, comparable(each.body)) for each in history(cluster, name)] for name in names
    )
    assert first == second and first[0][1] == (not finalizers)


def test_a_delete_that_is_rejected_or_is_not_one_write_is_declined(cluster):
    own, marked, foreign = (create_pod(cluster, nodeName=node) for node in ("w1", "w1", "w2"))
    assert statuses(cluster, KUBELET, deletion(marked)) == [200]
    declined = [
        (deletion(foreign), 403),
        (deletion("missing"), 404),
        (deletion(own, preconditions={"uid": "other"}), 409),
        (deletion(own, preconditions={"resourceVersion": "1"}), 409),
        (deletion(own, propagationPolicy="Never"), 422),
        (deletion(own, dryRun=["All"]), 200),
        (deletion(marked), 200),
        (deletion(own, gracePeriodSeconds=0), 200),
    ]
    requests, codes = zip(*declined, strict=True)
    before = [get(cluster, request.path) for request in requests]
    assert statuses(cluster, KUBELET, *requests) == [None] * len(requests)
    assert [get(cluster, request.path) for request in requests] == before
    assert tuple(send(cluster, KUBELET, request).status for request in requests) == codes


def test_a_pod_that_has_changed_since_the_cached_version_is_not_removed(cluster):
    name = create_pod(cluster, nodeName="w1")
    assert statuses(cluster, KUBELET, deletion(name)) == [200]
    assert statuses(cluster, KUBELET, *(deletion(name, gracePeriodSeconds=each) for each in (5, 0))) == [200, None]
    assert get(cluster, f"{PODS}/{name}")["metadata"]["deletionGracePeriodSeconds"] == 5


def test_the_client_batches_the_deletes_of_pods_but_not_that_of_their_collection(cluster):
    names, server = [create_pod(cluster, nodeName="w1") for _ in range(3)], cluster.actors[SERVER].server
    cluster.advance(1)
    api = ApiClient(cluster.client_process.create_client(CONTROLLERS), [cluster.directory.work(SERVER)])

    async def delete_all():
        collection = api.delete_collection("pods", "default", label_selector="no=pod")
        return await asyncio.gather(collection, *(api.delete("pods", name, "default") for name in names))

    before = server.traffic[CONTROLLERS]
    assert [result["kind"] for result in cluster.run(delete_all())] == ["PodList", "Pod", "Pod", "Pod"]
    after = server.traffic[CONTROLLERS]
    assert [after.get(method, 0) - before.get(method, 0) for method in ("api.batch", "api.request")] == [1, 1]


def test_replicas_are_created_as_dry_runs_predict_each_with_its_own_identity(cluster):
    requests = [*map(creation, ("web-aaaaa", "web-bbbbb", "web-0")), creation("web-ccccc", hostname="c")]
    cluster.advance(1 - cluster.now_s % 1)
    expected = [dry_run(cluster, CONTROLLERS, request) for request in requests]
    bodies = [reply.body for reply in send_now(cluster, CONTROLLERS, ApiBatchRequest(requests)).replies]
    generated = re.compile(rb"kube-api-access-\w+|[-0-9a-f]{36}")
    for body, predicted in zip(bodies, expected, strict=True):
        assert without_version(generated.sub(b"", body)) == without_version(generated.sub(b"", predicted))
        assert len(set(generated.findall(body))) == 2
    assert len(set(generated.findall(b"".join(bodies)))) == 2 * len(requests)
    assert [record.body for record in history(cluster, "web-bbbbb")] == [bodies[1]]


def test_a_pod_is_not_created_because_another_replica_was(cluster):
    rejected = [
        (creation("db-aaaaa"), 409),
        (creation("db-AAAAA"), 422),
        (creation("d_-aaaaa"), 422),
        (creation("db-bbbbb", hostname="_"), 422),
        (creation("db-bbbbb", serviceAccountName="missing"), 403),
        (creation("db-bbbbb", priorityClassName="missing"), 403),
        (creation("db-bbbbb", f"{PODS}/db-bbbbb"), 405),
        (replace(creation("db-bbbbb"), body=b"[]"), 400),
    ]
    requests, codes = zip(*rejected, strict=True)
    assert statuses(cluster, CONTROLLERS, creation("db-aaaaa"), *requests) == [201] + [None] * len(requests)
    assert tuple(send(cluster, CONTROLLERS, request).status for request in requests) == codes
    for sender in (KUBELET, SCHEDULER):
        assert statuses(cluster, sender, creation("db-ccccc"), creation("db-ddddd")) == [None, None]


@pytest.mark.parametrize("obstacle", ["pod-security", "quota"])
def test_the_rules_of_a_namespace_apply_to_batches(cluster, obstacle):
    labels = {"pod-security.kubernetes.io/enforce": "privileged" if obstacle == "quota" else "restricted"}
    cluster.run(cluster.api.create("namespaces", {"metadata": {"name": obstacle, "labels": labels}}))
    cluster.run(cluster.api.create("serviceaccounts", {"metadata": {"name": "default"}}, obstacle))
    if obstacle == "quota":
        quota = {"metadata": {"name": "none"}, "spec": {"hard": {"pods": "0"}}}
        cluster.run(cluster.api.create("resourcequotas", quota, obstacle))
    requests = [creation(name, PODS.replace("default", obstacle)) for name in ("web-aaaaa", "web-bbbbb")]
    assert statuses(cluster, CONTROLLERS, *requests) == [None, None]


def test_only_the_current_version_of_an_own_lease_is_renewed_and_as_by_an_update(cluster):
    cluster.advance(1 - cluster.now_s % 1)
    lease, foreign = get(cluster, f"{LEASES}/w1"), lease_version(cluster, "w2")
    lease["spec"]["renewTime"] = renew_time = "2041-01-01T00:00:00.000001Z"
    expected = dry_run(cluster, KUBELET, ApiRequest("PUT", f"{LEASES}/w1", "", JSON, JSON, orjson.dumps(lease)))
    request = RenewLeasesRequest([("w1", 1), foreign, ("missing", 1), lease_version(cluster, "w1")], renew_time)
    assert send_now(cluster, KUBELET, request).revisions == [0, 0, 0, lease_version(cluster, "w1")[1]]
    assert without_version(cluster.request("GET", f"{LEASES}/w1").body) == without_version(expected)
    assert lease_version(cluster, "w2") == foreign


@pytest.mark.parametrize(
    ("names", "renew_time"),
    [([], RENEW_TIME), (["w1"] * (MAX_RENEWALS + 1), RENEW_TIME), (["w1/status"], RENEW_TIME), (["w1"], "soon")],
)
def test_invalid_renewals_are_refused(cluster, names, renew_time):
    with pytest.raises(Refused, match="a batch"):
        send(cluster, KUBELET, RenewLeasesRequest([(name, 1) for name in names], renew_time))


def test_a_cancelled_batch_records_its_sent_writes_and_drops_the_others(cluster, monkeypatch):
    names = [create_pod(cluster) for _ in range(3)]
    cluster.advance(1)
    monkeypatch.setattr(txn_batcher, "MAX_TXNS_IN_FLIGHT", 2)
    cluster.pause(STATE)
    with pytest.raises(DeadlineExceeded):
        send_now(cluster, SCHEDULER, ApiBatchRequest(list(map(binding, names))), timeout_s=0.1)
    cluster.advance(0.3)
    cluster.resume(STATE)
    cluster.advance(1)
    assert [get(cluster, f"{PODS}/{name}")["spec"].get("nodeName") for name in names] == ["w1", "w1", None]
    assert [len(history(cluster, name)) for name in names] == [2, 2, 1]


def test_flow_control_counts_each_write_of_a_batch(cluster):
    def dispatched():
        pattern = rb'dispatched_requests_total\{[^}]*flow_schema="kube-scheduler".* (.*)'
        return float(re.search(pattern, cluster.request("GET", "/metrics").body)[1])

    before = dispatched()
    assert statuses(cluster, SCHEDULER, *(binding(create_pod(cluster)) for _ in range(3))) == [201] * 3
    assert dispatched() == before + 3


def test_concurrent_batches_do_not_split_each_other_into_single_writes(cluster, monkeypatch):
    batches = [ApiBatchRequest([creation(f"{app}-{number:05}") for number in range(16)]) for app in "abc"]
    client, datastore = cluster.client_process.create_client(CONTROLLERS), cluster.actors[STATE].server
    monkeypatch.setattr(pacing, "REQUESTS_PER_ITERATION", 8)

    async def send_together():
        return await asyncio.gather(*(client.request(cluster.directory.work(SERVER), batch) for batch in batches))

    before = datastore.traffic[SERVER]["state.txns"]
    cluster.pause(SERVER)
    sending = cluster.client_process.spawn(send_together())
    cluster.advance(0.1)
    cluster.resume(SERVER)
    cluster.advance(0.5)
    assert {reply.status for batch in sending.result() for reply in batch.replies} == {201}
    assert datastore.traffic[SERVER]["state.txns"] - before <= 8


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
    ):
        path = request.path.removesuffix("/binding")
        before = get(cluster, path)
        assert (statuses(cluster, KUBELET, request), send(cluster, KUBELET, request).status) == ([None], status)
        assert get(cluster, path) == before


@pytest.fixture
def add_plugin(monkeypatch):
    def add(phase, operation, resource, run):
        monkeypatch.setitem(PLUGINS, phase, [*PLUGINS[phase], Step("New", [operation], [resource], run)])
        select_steps.cache_clear()

    yield add
    select_steps.cache_clear()


def replica_writes(cluster, resource, prefix):
    """Return a sender, and the names and requests of three writes that differ only in generated values."""
    if resource == "pods":
        names = [f"{prefix}-{letter * 5}" for letter in "abc"]
        return CONTROLLERS, names, [creation(name) for name in names]
    if resource == "pods/binding":
        names = [create_pod(cluster) for _ in range(3)]
        return SCHEDULER, names, [binding(name) for name in names]
    cluster.advance(1 - cluster.now_s % 1)
    names = [create_pod(cluster, nodeName="w1") for _ in range(3)]
    return KUBELET, names, [status_patch(name, status=running_status(i + 2)) for i, name in enumerate(names)]


@pytest.mark.parametrize("phase", Phase)
@pytest.mark.parametrize(
    ("operation", "resource"), [("CREATE", "pods"), ("CREATE", "pods/binding"), ("UPDATE", "pods/status")]
)
def test_a_plugin_in_the_table_can_deny_a_pod_write_on_both_paths(cluster, add_plugin, phase, operation, resource):
    sender, names, requests = replica_writes(cluster, resource, phase.name.lower())

    def deny_the_second(attrs, obj, old):
        if attrs.name == names[1]:
            raise attrs.forbidden("denied by the new plugin")

    add_plugin(phase, operation, resource, deny_the_second)
    success = 201 if operation == "CREATE" else 200
    assert statuses(cluster, sender, *requests) == [success, None, success]
    assert b"denied by the new plugin" in send(cluster, sender, requests[1]).body


@pytest.mark.parametrize(
    ("operation", "resource", "part", "field"),
    [("CREATE", "pods", "spec", "hostname"), ("UPDATE", "pods/status", "status", "message")],
)
def test_a_plugin_in_the_table_mutates_each_replica_on_both_paths(
    cluster, add_plugin, operation, resource, part, field
):
    sender, names, requests = replica_writes(cluster, resource, "named")

    async def default_to_the_name(attrs, pod, old):
        pod[part].setdefault(field, attrs.name)

    add_plugin(Phase.MUTATE, operation, resource, default_to_the_name)
    assert None not in statuses(cluster, sender, *requests[:2])
    send(cluster, sender, requests[2])
    assert [get(cluster, f"{PODS}/{name}")[part][field] for name in names] == names


@pytest.mark.parametrize("phase", Phase)
def test_a_plugin_in_the_table_can_deny_a_renewal_on_both_paths(cluster, add_plugin, phase):
    def deny(attrs, lease, old):
        if lease["spec"]["renewTime"] == RENEW_TIME != old["spec"]["renewTime"]:
            raise attrs.forbidden("denied by the new plugin")

    add_plugin(phase, "UPDATE", "*", deny)
    assert send(cluster, KUBELET, RenewLeasesRequest([lease_version(cluster, "w1")], RENEW_TIME)).revisions == [0]
    lease = get(cluster, f"{LEASES}/w1")
    lease["spec"]["renewTime"] = RENEW_TIME
    update = ApiRequest("PUT", f"{LEASES}/w1", "", JSON, JSON, orjson.dumps(lease))
    assert b"denied by the new plugin" in send(cluster, KUBELET, update).body


def test_a_plugin_in_the_table_applies_to_a_resource_that_had_none(cluster, add_plugin):
    add_plugin(Phase.MUTATE, "CREATE", "configmaps", lambda attrs, obj, old: obj.update(data={"by": "plugin"}))
    created = cluster.run(cluster.api.create("configmaps", {"metadata": {"name": "new"}}, "default"))
    assert created["data"] == {"by": "plugin"}


def test_an_admission_policy_applies_to_batches(cluster):
    group, pod, bound = "admissionregistration.k8s.io", create_pod(cluster), create_pod(cluster, nodeName="w1")
    rule = {
        "apiGroups": ["*"],
        "apiVersions": ["*"],
        "operations": ["*"],
        "resources": ["pods", "pods/binding", "leases"],
    }
    policy = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": "false"}]}
    specs = {"policies": policy, "policybindings": {"policyName": "deny", "validationActions": ["Deny"]}}
    for suffix, spec in specs.items():
        cluster.run(
            cluster.api.create(f"validatingadmission{suffix}.{group}", {"metadata": {"name": "deny"}, "spec": spec})
        )
    try:
        writes = (SCHEDULER, binding(pod)), (CONTROLLERS, creation("denied")), (CONTROLLERS, deletion(bound))
        for sender, request in writes:
            assert (statuses(cluster, sender, request), send(cluster, sender, request).status) == ([None], 422)
        assert send(cluster, KUBELET, RenewLeasesRequest([lease_version(cluster, "w1")], RENEW_TIME)).revisions == [0]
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
