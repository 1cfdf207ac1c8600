"""Tests for API Priority and Fairness through the API: objects, queuing, 429, headers and metrics."""

import asyncio
from unittest import mock

import pytest
from prometheus_client import CollectorRegistry, generate_latest

from kubus.actors.apiserver.flowcontrol import defaults
from kubus.actors.apiserver.flowcontrol.ensurer import (
    MAX_CONCURRENT_WRITES,
    DefaultConfigReconciler,
    writes_to_restore_defaults,
)
from kubus.actors.apiserver.flowcontrol.gate import FairnessCollector
from kubus.actors.apiserver.request.call import AUTHENTICATED, ApiCall, Identity
from tests.actors.apiserver.api_harness import config_map, with_api
from tests.actors.apiserver.flowcontrol.objects import (
    create_default_objects,
    flow_schema,
    level,
    priority_level,
    schema,
)

GROUP = "/apis/flowcontrol.apiserver.k8s.io/v1"
CMS = "/api/v1/namespaces/default/configmaps"
ANN, BOB = Identity("ann", ("system:masters-not", AUTHENTICATED)), Identity("bob", (AUTHENTICATED,))


@pytest.mark.parametrize(
    ("path", "obj", "where"),
    [
        ("flowschemas", flow_schema(schema("x", "y", ["ann"], precedence=1)), "spec.matchingPrecedence"),
        ("flowschemas", flow_schema(schema("x", "", ["ann"])), "spec.priorityLevelConfiguration.name"),
        ("flowschemas", flow_schema(schema("x", "y", [])), "spec.rules[0].subjects"),
        ("prioritylevelconfigurations", priority_level(level("exempt", 3)), "spec.type"),
        ("prioritylevelconfigurations", priority_level(level("x", -1)), "spec.limited.nominalConcurrencyShares"),
        ("prioritylevelconfigurations", priority_level(level("x", 1, 101)), "spec.limited.lendablePercent"),
    ],
)
def test_invalid_flow_control_objects_are_rejected_with_the_field(path, obj, where):
    @with_api()
    async def check(api):
        status, answer = await api.post(f"{GROUP}/{path}", obj)
        assert status == 422, answer
        assert [cause["field"] for cause in answer["details"]["causes"]] == [where]

    check()


@with_api()
async def test_default_objects_are_created_with_a_dangling_condition(api):
    """API priority and fairness should support FlowSchema API operations [Conformance]"""
    await create_default_objects(api)
    await create_default_objects(api)
    schemas = (await api.must("GET", f"{GROUP}/flowschemas"))["items"]
    assert len(schemas) == 11 and len((await api.must("GET", f"{GROUP}/prioritylevelconfigurations"))["items"]) == 8
    assert all(one["status"]["conditions"][0]["status"] == "False" for one in schemas)
    await api.must("POST", f"{GROUP}/flowschemas", flow_schema(schema("lost", "nowhere", ["ann"])))
    await api.server.barrier.wait_until_fresh()
    await create_default_objects(api)
    lost = await api.must("GET", f"{GROUP}/flowschemas/lost")
    assert [(c["type"], c["status"], c["reason"]) for c in lost["status"]["conditions"]] == [
        ("Dangling", "True", "NotFound")
    ]
    assert lost["metadata"]["generation"] == 1


@with_api()
async def test_deleted_default_objects_are_recreated_and_changed_ones_follow_their_annotation(api):
    """API priority and fairness should support PriorityLevelConfiguration API operations [Conformance]"""
    await create_default_objects(api)
    for name in ("catch-all", "probes"):
        await api.must("DELETE", f"{GROUP}/flowschemas/{name}")
    path = f"{GROUP}/prioritylevelconfigurations/system"
    changed = {"spec": {"limited": {"nominalConcurrencyShares": 77}}}
    assert (await api.patch(path, changed))[0] == 200
    await api.server.barrier.wait_until_fresh()
    await create_default_objects(api)
    assert (await api.must("GET", path))["spec"]["limited"]["nominalConcurrencyShares"] == 30
    await api.patch(path, {**changed, "metadata": {"annotations": {defaults.AUTOUPDATE_ANNOTATION: "false"}}})
    await api.server.barrier.wait_until_fresh()
    await create_default_objects(api)
    assert (await api.must("GET", path))["spec"]["limited"]["nominalConcurrencyShares"] == 77
    assert (await api.get(f"{GROUP}/flowschemas/catch-all"))[0] == 200
    assert (await api.get(f"{GROUP}/flowschemas/probes"))[0] == 200


@with_api()
async def test_default_objects_are_written_concurrently_up_to_a_limit(api):
    pending, concurrency = [], []

    async def send(method, path, body):
        pending.append(body)
        concurrency.append(len(pending))
        await asyncio.sleep(0)
        pending.remove(body)
        return 201

    await DefaultConfigReconciler(api.cache, api.clock, send).reconcile()
    assert max(concurrency) == MAX_CONCURRENT_WRITES < len(concurrency) == 19


def test_defaults_are_completed_after_an_interrupted_first_start():
    objects = defaults.default_objects()
    present = {(obj["kind"], obj["metadata"]["name"]): obj for obj in objects[:4]}
    assert [body for _, _, body in writes_to_restore_defaults(present)] == objects[4:]


@with_api()
async def test_a_burst_is_queued_before_the_default_flow_schemas_are_stored(api):
    for obj in defaults.SUGGESTED_LEVELS:  # they are stored first, and leave few seats to catch-all
        await api.must("POST", f"{GROUP}/prioritylevelconfigurations", obj)
    assert (await api.must("GET", f"{GROUP}/flowschemas"))["items"] == []
    scheduler = Identity("system:kube-scheduler", (AUTHENTICATED,))
    answers = await asyncio.gather(*(api.raw("GET", "/api/v1/nodes", identity=scheduler) for _ in range(250)))
    assert {answer.status for answer in answers} == {200}
    dispatched = {one.name: one.dispatched for one in api.handler.gate.fairness.classifier.schemas}
    assert (dispatched["kube-scheduler"], dispatched["catch-all"]) == (250, 0)


def test_ensurer_writes_nothing_if_objects_are_correct():
    present = {(obj["kind"], obj["metadata"]["name"]): obj for obj in defaults.default_objects()}
    assert writes_to_restore_defaults(present) == []


async def full_level(api) -> None:
    """Ann and Bob may read ConfigMaps; Ann's level has one seat."""
    for kind, obj in (
        ("prioritylevelconfigurations", priority_level(level("narrow", 1, borrowing=0))),
        ("prioritylevelconfigurations", priority_level(level("wide", 1199, borrowing=0))),
        ("flowschemas", flow_schema(schema("ann", "narrow", ["ann"]))),
        ("flowschemas", flow_schema(schema("bob", "wide", ["bob"]))),
    ):
        await api.must("POST", f"{GROUP}/{kind}", obj)
    rbac = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
    binding = {
        "kind": "ClusterRoleBinding",
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "metadata": {"name": "view"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
        "subjects": [
            {"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": name} for name in ("ann", "bob")
        ],
    }
    await api.must("POST", rbac, binding)
    await api.must("POST", CMS, config_map("a"))
    await api.server.barrier.wait_until_fresh()


@with_api()
async def test_full_level_returns_retry_after_and_other_levels_continue(api):
    await full_level(api)
    calls = [asyncio.ensure_future(api.raw("GET", f"{CMS}/a", identity=ANN)) for _ in range(5)]
    others = [asyncio.ensure_future(api.raw("GET", f"{CMS}/a", identity=BOB)) for _ in range(5)]
    answers = [await call for call in calls]
    assert sorted(answer.status for answer in answers) == [200, 429, 429, 429, 429]
    assert {answer.headers["Retry-After"] for answer in answers if answer.status == 429} == {"1"}
    assert [(await other).status for other in others] == [200] * 5


@with_api()
async def test_queued_requests_run_in_order_and_cancelled_ones_are_removed(api):
    await full_level(api)
    await api.patch(
        f"{GROUP}/prioritylevelconfigurations/narrow",
        {"spec": {"limited": level("narrow", 1, borrowing=0, queues=4)["spec"]["limited"]}},
    )
    await api.server.barrier.wait_until_fresh()
    calls = [asyncio.ensure_future(api.raw("GET", f"{CMS}/a", identity=ANN)) for _ in range(5)]
    await asyncio.sleep(0)
    calls.pop().cancel()
    assert [(await call).status for call in calls] == [200] * 4
    await asyncio.sleep(0)
    assert api.handler.gate.fairness.waiting == 0
    assert all(one.in_use == 0 for one in api.handler.gate.fairness.seats.levels.values())
    registry = CollectorRegistry()
    registry.register(FairnessCollector(api.handler.gate))
    text = generate_latest(registry).decode()
    assert 'apiserver_flowcontrol_dispatched_requests_total{flow_schema="ann",priority_level="narrow"} 4.0' in text


@with_api()
async def test_watch_holds_no_seat_and_responses_name_their_flow_schema(api):
    await full_level(api)
    watches = [await api.watch(f"{CMS}?watch=1", identity=ANN) for _ in range(5)]
    call = ApiCall(ANN, "GET", f"{CMS}/a")
    assert (await api.handler.handle(call)).status == 200
    uid = (await api.must("GET", f"{GROUP}/flowschemas/ann"))["metadata"]["uid"]
    assert f"x-kubernetes-pf-flowschema-uid: {uid}\r\n".encode() in call.response_headers
    for watch in watches:
        await watch.close()


@with_api()
async def test_a_list_asks_for_seats_by_its_length_up_to_100(api):
    for number in range(101):
        await api.must("POST", CMS, config_map(f"map-{number}"))
    await api.server.barrier.wait_until_fresh()
    fairness = api.handler.gate.fairness
    with (
        mock.patch("kubus.actors.apiserver.flowcontrol.gate.OBJECTS_PER_SEAT", 1),
        mock.patch.object(fairness, "seat_or_enqueue", wraps=fairness.seat_or_enqueue) as seat,
    ):
        for query in ("?limit=40", ""):
            await api.raw("GET", CMS + query, identity=ANN)
    assert [call.args[2] for call in seat.call_args_list] == [40, 100]
