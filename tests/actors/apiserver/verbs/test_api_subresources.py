"""Tests for scale, binding, eviction, log, Service allocation, Pod admission and lost responses."""

import asyncio
from unittest.mock import patch

import orjson

from kubus.actors.apiserver.admission.plugins import service_account
from kubus.api import errors
from kubus.api.meta import now_rfc3339
from tests.actors.apiserver.api_harness import LIMIT_S, config_map, pod, with_account, with_api

CMS = "/api/v1/namespaces/default/configmaps"
PODS = "/api/v1/namespaces/default/pods"
SERVICES = "/api/v1/namespaces/default/services"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"


def service(name: str, **spec) -> dict:
    return {
        "kind": "Service",
        "apiVersion": "v1",
        "metadata": {"name": name},
        "spec": {"ports": [{"port": 80}], **spec},
    }


def deployment(name: str, replicas: int) -> dict:
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": pod("x")["spec"]}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return {"kind": "Deployment", "apiVersion": "apps/v1", "metadata": {"name": name}, "spec": spec}


@with_api()
async def test_scale_reads_and_writes_replicas(api):
    await api.must("POST", DEPLOYMENTS, deployment("d", 3))
    scale = await api.must("GET", f"{DEPLOYMENTS}/d/scale")
    assert (scale["kind"], scale["spec"]) == ("Scale", {"replicas": 3})
    scale["spec"]["replicas"] = 5
    assert (await api.must("PUT", f"{DEPLOYMENTS}/d/scale", scale))["spec"]["replicas"] == 5
    assert (await api.patch(f"{DEPLOYMENTS}/d/scale", {"spec": {"replicas": 2}}))[1]["spec"]["replicas"] == 2
    assert (await api.put(f"{DEPLOYMENTS}/d/scale", scale))[0] == 409
    table = await api.must("GET", f"{DEPLOYMENTS}/d/scale", accept="application/json;as=Table;v=v1;g=meta.k8s.io")
    assert [column["name"] for column in table["columnDefinitions"]] == ["Name", "Desired", "Available", "Age"]
    assert table["rows"][0]["cells"][:3] == ["d", 2, 0]
    found = await api.must("GET", f"{DEPLOYMENTS}/d")
    assert found["spec"]["replicas"] == 2 and found["metadata"]["generation"] == 3
    assert (await api.patch(f"{DEPLOYMENTS}/d/scale", {"spec": {"replicas": -1}}))[0] == 422


@with_api()
async def test_pod_can_be_bound_only_once(api):
    await with_account(api)
    await api.must("POST", PODS, pod("p"))
    body = {"kind": "Binding", "apiVersion": "v1", "metadata": {"name": "p"}, "target": {"kind": "Node", "name": "w1"}}
    answers = await asyncio.gather(*(api.post(f"{PODS}/p/binding", body) for _ in range(5)))
    assert sorted(status for status, _ in answers) == [201, 409, 409, 409, 409]
    found = await api.must("GET", f"{PODS}/p")
    assert found["spec"]["nodeName"] == "w1"
    assert [c["type"] for c in found["status"]["conditions"] if c["status"] == "True"] == ["PodScheduled"]
    await api.must("POST", PODS, pod("q"))
    assert (await api.post("/api/v1/namespaces/default/bindings", body | {"metadata": {"name": "q"}}))[0] == 201
    assert (await api.post(f"{PODS}/p/binding", body | {"target": {}}))[0] == 422


@with_api()
async def test_eviction_deletes_the_pod(api):
    await with_account(api)
    await api.must("POST", PODS, pod("p", "w1"))
    body = {"kind": "Eviction", "apiVersion": "policy/v1", "metadata": {"name": "p"}}
    assert (await api.post(f"{PODS}/p/eviction", body))[0] == 201
    found = await api.must("GET", f"{PODS}/p")
    (target,) = (one for one in found["status"]["conditions"] if one["type"] == "DisruptionTarget")
    assert (target["status"], target["reason"]) == ("True", "EvictionByEvictionAPI")
    assert found["metadata"]["deletionTimestamp"]
    assert (await api.post(f"{PODS}/none/eviction", body | {"metadata": {"name": "none"}}))[0] == 404


BUDGETS = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"


NO_BUDGET = {"kind": "PodDisruptionBudget", "apiVersion": "policy/v1", "metadata": {"name": "other"}}


async def with_budget(api, status, **spec) -> None:
    await with_account(api)
    selector = {"matchLabels": {"app": "web"}}
    budget = {"kind": "PodDisruptionBudget", "apiVersion": "policy/v1", "metadata": {"name": "b"}}
    await api.must("POST", BUDGETS, budget | {"spec": {"selector": selector, "minAvailable": 2, **spec}})
    assert (await api.patch(f"{BUDGETS}/b/status", {"status": {"observedGeneration": 1, **status}}))[0] == 200


async def running(api, name: str, ready: str) -> dict:
    await api.must("POST", PODS, pod(name, "w1", labels={"app": "web"}))
    conditions = [{"type": "Ready", "status": ready}]
    assert (await api.patch(f"{PODS}/{name}/status", {"status": {"phase": "Running", "conditions": conditions}}))[
        0
    ] == 200
    return {"kind": "Eviction", "apiVersion": "policy/v1", "metadata": {"name": name}}


@with_api()
async def test_an_eviction_is_charged_to_the_budget(api):
    await with_budget(api, {"disruptionsAllowed": 1, "currentHealthy": 3, "desiredHealthy": 2})
    bodies = [await running(api, name, "True") for name in ("p", "q")]
    assert (await api.post(f"{PODS}/p/eviction?dryRun=All", bodies[0]))[0] == 201
    assert (await api.post(f"{PODS}/p/eviction", bodies[0]))[0] == 201
    status = (await api.must("GET", f"{BUDGETS}/b"))["status"]
    assert (status["disruptionsAllowed"], status["disruptedPods"]) == (0, {"p": now_rfc3339(api.clock)})
    assert [one["reason"] for one in status["conditions"]] == ["InsufficientPods"]
    await api.patch(f"{BUDGETS}/b/status", {"status": {"currentHealthy": 2}})
    for query in ("", "?dryRun=All"):
        answer = await api.raw("POST", f"{PODS}/q/eviction{query}", bodies[1])
        response = orjson.loads(answer.body)
        assert (answer.status, response["reason"], "Retry-After" in answer.headers) == (429, "TooManyRequests", False)
        assert response["message"] == "Cannot evict pod as it would violate the pod's disruption budget."
        why = "The disruption budget b needs 2 healthy pods and has 2 currently"
        assert response["details"]["causes"] == [{"reason": "DisruptionBudget", "message": why}]
    await api.patch(f"{BUDGETS}/b", {"spec": {"minAvailable": 1}})
    response = (await api.post(f"{PODS}/q/eviction", bodies[1]))[1]["details"]
    why = "The disruption budget b is still being processed by the server."
    assert (response["causes"][0]["message"], response["retryAfterSeconds"]) == (why, 10)
    await api.must("POST", BUDGETS, {**NO_BUDGET, "spec": {"selector": {}, "maxUnavailable": 1}})
    status, response = await api.post(f"{PODS}/q/eviction", bodies[1])
    assert (status, response["message"].split(",")[0]) == (500, "This pod has more than one PodDisruptionBudget")


@with_api()
async def test_a_budget_protects_a_pod_without_a_phase_but_not_a_pending_one(api):
    await with_budget(api, {"disruptionsAllowed": 0})
    body = await running(api, "p", "False")
    status, stored = await api.patch(f"{PODS}/p/status", {"status": {"phase": None}})
    assert (status, stored["status"].get("phase")) == (200, None)
    assert (await api.post(f"{PODS}/p/eviction", body))[0] == 429
    await api.patch(f"{PODS}/p/status", {"status": {"phase": "Pending"}})
    assert (await api.post(f"{PODS}/p/eviction", body))[0] == 201


@with_api()
async def test_a_pod_that_is_not_ready_is_evicted_where_its_budget_does_not_need_it(api):
    await with_budget(api, {"disruptionsAllowed": 0, "currentHealthy": 1, "desiredHealthy": 2})
    body = await running(api, "p", "False")
    assert (await api.post(f"{PODS}/p/eviction", body))[0] == 429
    await api.patch(f"{BUDGETS}/b", {"spec": {"unhealthyPodEvictionPolicy": "AlwaysAllow"}})
    assert (await api.post(f"{PODS}/p/eviction", body | {"apiVersion": "policy/v1beta1"}))[0] == 201
    await api.patch(f"{BUDGETS}/b/status", {"status": {"currentHealthy": 2}})
    await api.patch(f"{BUDGETS}/b", {"spec": {"unhealthyPodEvictionPolicy": None}})
    assert (await api.post(f"{PODS}/q/eviction", await running(api, "q", "False")))[0] == 201


@with_api()
async def test_eviction_uses_the_latest_budget(api):
    """Another API server may have created the budget, and this server's watch may lag."""
    await with_account(api)
    body = await running(api, "p", "True")
    api.state.hold = asyncio.Event()
    spec = {"selector": {"matchLabels": {"app": "web"}}, "minAvailable": 1}
    await api.must("POST", BUDGETS, {**NO_BUDGET, "spec": spec})
    evicting = asyncio.ensure_future(api.post(f"{PODS}/p/eviction", body))
    asyncio.get_running_loop().call_later(0.1, api.state.hold.set)
    assert (await evicting)[0] == 429


@with_api()
async def test_eviction_is_rechecked_if_the_pod_becomes_ready(api):
    await with_budget(api, {"disruptionsAllowed": 0, "currentHealthy": 2, "desiredHealthy": 2})
    read = api.server.store.read

    async def changed_after_reading(key: bytes):
        """Return a pod as it was a moment before it got ready."""
        entry = await read(key)
        if key.startswith(b"/registry/pods/"):
            api.server.store.read = read
            status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
            path = f"{PODS}/{key.rpartition(b'/')[2].decode()}/status"
            await asyncio.create_task(api.patch(path, {"status": status}))
        return entry

    not_ready = await running(api, "p", "False")
    await api.must("POST", PODS, pod("q", "w1", labels={"app": "web"}))
    for body, why in (
        (not_ready, "still being processed"),
        (not_ready | {"metadata": {"name": "q"}}, "needs 2 healthy"),
    ):
        api.server.store.read = changed_after_reading
        status, response = await api.post(f"{PODS}/{body['metadata']['name']}/eviction", body)
        assert (status, why in response["details"]["causes"][0]["message"]) == (429, True)


@with_api()
async def test_subresources_take_bodies_of_their_own_kind_only(api):
    await with_account(api)
    await api.must("POST", DEPLOYMENTS, deployment("d", 3))
    await api.must("POST", PODS, pod("p"))
    scale, other = f"{DEPLOYMENTS}/d/scale", {"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": "d"}}
    assert (await api.put(scale, other | {"spec": {"replicas": 1}}))[0] == 400
    assert (await api.patch(scale, {"kind": "Deployment", "spec": {"replicas": 1}}))[0] == 422
    assert (await api.patch(scale, {"apiVersion": "apps/v1", "spec": {"replicas": 1}}))[0] == 422
    assert (await api.patch(scale, [{"op": "replace", "path": "/kind", "value": "Pod"}], "json"))[0] == 422
    applied = orjson.dumps({"kind": "Deployment", "apiVersion": "autoscaling/v1", "spec": {"replicas": 1}})
    media = "application/apply-patch+yaml"
    assert (await api.call("PATCH", f"{scale}?fieldManager=m", applied, content_type=media))[0] == 400
    assert (await api.must("GET", scale))["spec"]["replicas"] == 3
    patch = {"kind": "Deployment", "apiVersion": "apps/v1", "spec": {"replicas": 2}}
    status, patched = await api.patch(scale, patch, "strategic")  # the patch's kind is ignored
    assert (status, patched["kind"], patched["spec"]["replicas"]) == (200, "Scale", 2)
    for path in (f"{PODS}/p/eviction", f"{PODS}/p/binding", "/api/v1/namespaces/default/serviceaccounts/default/token"):
        status, response = await api.post(path, other | {"metadata": {}})
        assert (status, "ConfigMap" in response["message"] or "API version" in response["message"]) == (400, True), path


@with_api()
async def test_logs_are_requested_from_the_pods_kubelet(api):
    await with_account(api)
    await api.must("POST", PODS, pod("p", "sim-1"))
    answer = await api.raw("GET", f"{PODS}/p/log?tailLines=5&timestamps=true")
    assert [chunk async for chunk in answer.chunks] == [b"hello\n"]
    await answer.close()
    node, request = api.kubelets.requests[0]
    assert (node, request.container, request.tail_lines, request.timestamps) == ("sim-1", "main", 5, True)
    api.kubelets.error = errors.bad_request('container "main" is waiting to start')
    assert (await api.get(f"{PODS}/p/log"))[0] == 400
    assert (await api.get(f"{PODS}/p/log?container=zzz"))[0] == 400
    assert (await api.get(f"{PODS}/p/log?tailLines=-1"))[0] == 422
    await api.must("POST", PODS, pod("loose"))
    assert (await api.get(f"{PODS}/loose/log"))[1] == b""
    assert api.handler.in_flight.streams == 0


@with_api()
async def test_pod_is_given_account_priority_and_tolerations(api):
    await with_account(api)
    made = await api.must("POST", PODS, pod("p"))
    assert made["spec"]["serviceAccountName"] == "default" and made["spec"]["priority"] == 0
    assert {t["key"]: t["tolerationSeconds"] for t in made["spec"]["tolerations"]} == {
        "node.kubernetes.io/not-ready": 300,
        "node.kubernetes.io/unreachable": 300,
    }
    everything = [{"operator": "Exists"}]
    assert (await api.must("POST", PODS, pod("q", tolerations=everything)))["spec"]["tolerations"] == everything
    status, answer = await api.post(PODS, pod("r", serviceAccountName="nobody"))
    assert status == 403 and 'serviceaccount "nobody" not found' in answer["message"]
    assert (await api.post(PODS, pod("s", priorityClassName="nope")))[0] == 403


@with_api()
async def test_pod_waits_longer_for_the_default_account_than_for_another(api):
    with patch.object(service_account, "DEFAULT_ACCOUNT_WAIT_TIMEOUT_S", LIMIT_S):
        creating = asyncio.ensure_future(api.post(PODS, pod("p")))
        assert (await api.post(PODS, pod("q", serviceAccountName="nobody")))[0] == 403
        assert not creating.done()
        await with_account(api)
        assert (await creating)[0] == 201


@with_api(service_cidr="10.96.0.0/29")
async def test_cluster_ips_are_unique_and_released(api):
    made = [await api.must("POST", SERVICES, service(f"s{n}")) for n in range(5)]
    ips = {one["spec"]["clusterIP"] for one in made}
    assert ips == {f"10.96.0.{n}" for n in range(2, 7)}
    status, answer = await api.post(SERVICES, service("full"))
    assert status == 500 and "range is full" in answer["message"]
    await api.must("DELETE", f"{SERVICES}/s3")
    again = await api.must("POST", SERVICES, service("again"))
    assert again["spec"]["clusterIP"] == made[3]["spec"]["clusterIP"]
    status, answer = await api.post(SERVICES, service("fixed", clusterIP="10.96.0.2"))
    assert status == 422 and "provided IP is already allocated" in answer["message"]
    assert (await api.post(SERVICES, service("far", clusterIP="192.0.2.1")))[0] == 422
    headless = await api.must("POST", SERVICES, service("headless", clusterIP="None"))
    assert headless["spec"]["clusterIPs"] == ["None"]


@with_api(service_cidr="10.96.0.0/28")
async def test_concurrent_creations_never_share_an_address(api):
    answers = await asyncio.gather(*(api.post(SERVICES, service(f"s{n}")) for n in range(13)))
    assert [status for status, _ in answers] == [201] * 13
    assert len({one["spec"]["clusterIP"] for _, one in answers}) == 13


@with_api(node_ports="30000-30003")
async def test_node_ports_are_allocated_and_released(api):
    ports = [{"name": "a", "port": 80}, {"name": "b", "port": 81}]
    made = await api.must("POST", SERVICES, service("np", type="NodePort", ports=ports))
    given = {port["nodePort"] for port in made["spec"]["ports"]}
    assert len(given) == 2 and given <= set(range(30000, 30004))
    taken = service("taken", type="NodePort", ports=[{"port": 80, "nodePort": min(given)}])
    status, answer = await api.post(SERVICES, taken)
    assert status == 422 and "provided port is already allocated" in answer["message"]
    outside = service("outside", type="NodePort", ports=[{"port": 80, "nodePort": 29999}])
    assert "not in the valid range" in (await api.post(SERVICES, outside))[1]["message"]
    kept = await api.must("PUT", f"{SERVICES}/np", service("np", type="NodePort", ports=ports))
    assert kept["spec"]["ports"] == made["spec"]["ports"] and kept["spec"]["clusterIP"] == made["spec"]["clusterIP"]
    plain = await api.must("PUT", f"{SERVICES}/np", service("np", ports=ports))
    assert all("nodePort" not in port for port in plain["spec"]["ports"])
    assert (await api.post(SERVICES, taken))[0] == 201


@with_api()
async def test_bootstrap_service_has_the_first_address(api):
    found = await api.must("GET", f"{SERVICES}/kubernetes")
    assert found["spec"]["clusterIP"] == "10.96.0.1"
    assert (await api.get("/api/v1/namespaces/default/endpoints/kubernetes"))[0] == 404


@with_api()
async def test_bootstrap_creates_the_default_service_cidr(api):
    found = await api.must("GET", "/apis/networking.k8s.io/v1/servicecidrs/kubernetes")
    assert found["spec"] == {"cidrs": ["10.96.0.0/16"]}
    assert [(one["type"], one["status"]) for one in found["status"]["conditions"]] == [("Ready", "True")]


@with_api()
async def test_lost_response_is_an_unknown_outcome(api):
    api.state.lose_answers = 1
    status, answer = await api.post(CMS, config_map("a"))
    assert status == 504 and "the outcome of the write is unknown" in answer["message"]
    assert answer["details"] == {}  # clients would retry automatically on retryAfterSeconds
    assert (await api.get(f"{CMS}/a"))[0] == 200


@with_api()
async def test_repeated_write_is_recognized_as_our_own(api):
    api.state.repeat_txns = True
    assert (await api.post(CMS, config_map("a")))[0] == 201
    assert (await api.patch(f"{CMS}/a", {"data": {"k": "2"}}))[0] == 200
    api.state.repeat_txns = False
    assert (await api.post(CMS, config_map("a")))[0] == 409


@with_api()
async def test_concurrent_patches_all_happen(api):
    await api.must("POST", CMS, config_map("a"))
    answers = await asyncio.gather(*(api.patch(f"{CMS}/a", {"data": {f"k{n}": "x"}}) for n in range(20)))
    assert [status for status, _ in answers] == [200] * 20
    assert len((await api.must("GET", f"{CMS}/a"))["data"]) == 21


@with_api()
async def test_update_of_a_stale_object_is_retried(api):
    made = await api.must("POST", CMS, config_map("a"))
    await api.server.barrier.wait_until_fresh()
    api.state.hold = asyncio.Event()
    newer = await api.must("PUT", f"{CMS}/a", {**made, "data": {"k": "2"}})
    assert (await api.put(f"{CMS}/a", {**newer, "data": {"k": "3"}}))[0] == 200
    assert (await api.put(f"{CMS}/a", {**newer, "data": {"k": "4"}}))[0] == 409
    assert (await api.delete(f"{CMS}/a"))[0] == 200
    assert (await api.patch(f"{CMS}/a", {"data": {"k": "5"}}))[0] == 404
    api.state.hold.set()


@with_api()
async def test_too_many_requests_are_rejected(api):
    api.handler.in_flight.reads = 10_000
    status, answer = await api.get(CMS)
    assert (status, answer["reason"]) == (429, "TooManyRequests")
    assert (await api.post(CMS, config_map("a")))[0] == 201


@with_api()
async def test_bug_in_one_request_is_a_500(api, monkeypatch=None):
    def broken(*arguments):
        raise KeyError("bug")

    api.server.authorizer.allows_at_once = broken
    status, answer = await api.get(CMS)
    assert status == 500 and answer["reason"] == "InternalError"
