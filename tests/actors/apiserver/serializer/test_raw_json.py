"""The bytes of the fields that Go clients keep as raw JSON. The expected values are those of kube-apiserver 1.34."""

import orjson
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kubus.actors.apiserver.serializer.raw_json import encode_object
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.stored import encode_stored
from kubus.actors.state.messages import Put, Txn
from tests.actors.apiserver.api_harness import Api, config_map, with_api
from tests.actors.apiserver.customresources.definitions import (
    DEFINITIONS,
    TABS,
    cron_tab,
    definition,
    established,
    version,
)

JSON, PROTOBUF = "application/json", "application/vnd.kubernetes.protobuf"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
REVISIONS = "/apis/apps/v1/namespaces/default/controllerrevisions"
DEVICES = "/apis/resource.k8s.io/v1"

VALUE = {"z": 1.0, "a": [1e21, 1e-7, 1e-6, 1e20, 1.5, None, -0.0], "n": None, "s": "<&>\u2028", "e": {"y": {}, "b": []}}
SORTED = (
    rb'{"a":[1e+21,1e-7,0.000001,100000000000000000000,1.5,null,0],"e":{"b":[],"y":{}},"n":null,'
    rb'"s":"\u003c\u0026\u003e\u2028","z":1}'
)
GO_STRUCT = rb'{"z":1,"a":[1e+21,0.000001,100000000000000000000],"n":null,"s":"a \u0026\u0026 b","e":{"y":{},"b":[]}}'
ANYTHING = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}


async def assert_served(api: Api, collection: str, name: str, raw: bytes, count=1, media_types=(JSON, PROTOBUF)):
    await api.server.barrier.wait_until_fresh()
    selected = f"{collection}?fieldSelector=metadata.name={name}"
    for accept in media_types:
        for path in (f"{collection}/{name}", selected):
            response = await api.raw("GET", path, accept=accept)
            assert response.content_type == accept
            assert response.body.count(raw) == count, response.body
        watch = await api.watch(f"{selected}&watch=1", accept=accept)
        assert (await anext(watch.answer.chunks)).count(raw) == count
        await watch.close()


@with_api()
async def test_the_keys_of_managed_fields_are_sorted(api: Api):
    await api.must("POST", CONFIG_MAPS, config_map("c", labels={"z": "1"}, data={"zebra": "1"}))
    await api.patch(f"{CONFIG_MAPS}/c", {"data": {"apple": "2"}})
    fields = b'{"f:data":{".":{},"f:apple":{},"f:zebra":{}},"f:metadata":{"f:labels":{".":{},"f:z":{}}}}'
    await assert_served(api, CONFIG_MAPS, "c", fields)


@with_api()
async def test_a_raw_extension_keeps_the_bytes_of_a_go_client(api: Api):
    raw = orjson.Fragment(GO_STRUCT)
    await api.must("POST", REVISIONS, {"metadata": {"name": "r"}, "revision": 1, "data": raw})
    await assert_served(api, REVISIONS, "r", GO_STRUCT)
    config = [{"opaque": {"driver": "example.com", "parameters": raw}}]
    devices = {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "c"}}], "config": config}}
    for collection, spec in (
        (f"{DEVICES}/deviceclasses", {"config": config}),
        (f"{DEVICES}/namespaces/default/resourceclaims", devices),
        (f"{DEVICES}/namespaces/default/resourceclaimtemplates", {"spec": devices}),
    ):
        await api.must("POST", collection, {"metadata": {"name": "r"}, "spec": spec})
        await assert_served(api, collection, "r", GO_STRUCT)


def test_the_status_of_a_claim_keeps_the_bytes_of_a_go_client():
    value = orjson.loads(GO_STRUCT)
    status = {"allocation": {"devices": {"config": [{"opaque": {"parameters": value}}]}}, "devices": [{"data": value}]}
    claim = {"kind": "ResourceClaim", "apiVersion": "resource.k8s.io/v1", "metadata": {}, "status": status}
    assert encode_object(claim).count(GO_STRUCT) == 2
    assert status["devices"][0]["data"] is value


@with_api()
async def test_custom_resources_and_the_values_in_their_schemas_are_sorted(api: Api):
    made = definition(versions=[version(spec=ANYTHING | {"example": VALUE, "default": VALUE}, storage=True)])
    made["spec"]["versions"].append(version("v2", spec=ANYTHING, storage=False))
    await established(api, made)
    await assert_served(api, DEFINITIONS, made["metadata"]["name"], SORTED, count=2)
    created = await api.must("POST", TABS, cron_tab() | {"spec": VALUE})
    for collection in (TABS, TABS.replace("/v1/", "/v2/")):
        await assert_served(api, collection, "one", SORTED, media_types=[JSON])
    assert await api.must("PUT", f"{TABS}/one", created) == created


@with_api()
async def test_what_an_earlier_release_stored_is_served_sorted_without_a_write(api: Api):
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "args": ["a&b"]}]}}
    fields = {"f:revision": {}, "f:data": {}}
    owner = {"manager": "m", "operation": "Update", "apiVersion": "apps/v1", "fieldsType": "FieldsV1"}
    metadata = {"resourceVersion": "", "name": "r", "namespace": "default", "uid": "u"}
    metadata |= {"creationTimestamp": "2026-01-01T00:00:00Z", "managedFields": [owner | {"fieldsV1": fields}]}
    revision = {"kind": "ControllerRevision", "apiVersion": "apps/v1", "metadata": metadata, "revision": 1}
    revision["data"] = {"spec": {"template": template | {"$patch": "replace"}}}
    key = b"/registry/apps/controllerrevisions/default/r"
    reply = await api.state.txn(Txn([], [Put(key, orjson.dumps(revision))], []))
    patch = (
        rb'{"spec":{"template":{"$patch":"replace","metadata":{"labels":{"a":"b"}},'
        rb'"spec":{"containers":[{"args":["a\u0026b"],"name":"c"}]}}}}'
    )
    await assert_served(api, REVISIONS, "r", patch)
    await assert_served(api, REVISIONS, "r", b'{"f:data":{},"f:revision":{}}')
    unchanged = await api.must("PUT", f"{REVISIONS}/r", await api.must("GET", f"{REVISIONS}/r"))
    assert unchanged["metadata"]["resourceVersion"] == str(reply.revision)


def test_a_value_of_this_release_is_served_without_being_parsed(monkeypatch):
    value = encode_stored(cron_tab() | {"spec": VALUE})
    monkeypatch.delattr(orjson, "loads")
    assert Entry.from_stored(b"key", value, 7).body.endswith(b'"spec":%b}' % SORTED)


def test_escapes_do_not_make_a_large_object_too_large_to_store():
    value = encode_stored(cron_tab() | {"spec": {"page": "<" * 500_000}})
    assert len(value) < 501_000
    assert Entry.from_stored(b"key", value, 7).body.count(rb"\u003c") == 500_000


@pytest.mark.parametrize("text", [r"\<", r"\u003c", "1.0,", "1e5]"])
def test_strings_that_look_like_escapes_or_numbers_stay(text):
    assert orjson.loads(encode_object(cron_tab() | {"spec": {text: text}}))["spec"] == {text: text}


@given(st.floats(allow_nan=False, allow_infinity=False))
def test_a_number_keeps_its_value_and_its_encoding_is_stable(number):
    body = encode_object(cron_tab() | {"spec": [number]})
    assert float(orjson.loads(body)["spec"][0]) == number
    assert encode_object(orjson.loads(body)) == body


@with_api()
async def test_the_spelling_of_numbers_and_the_order_of_ports_differ_from_kubernetes(api: Api):
    await api.must("POST", REVISIONS, b'{"metadata":{"name":"r"},"revision":1,"data":{"a":[1.50,1.0]}}')
    await assert_served(api, REVISIONS, "r", b'{"a":[1.5,1.0]}')
    spec = {"ports": [{"name": "a", "port": 80}, {"name": "b", "port": 443}]}
    made = await api.must("POST", "/api/v1/namespaces/default/services", {"metadata": {"name": "s"}, "spec": spec})
    _, first, second = made["metadata"]["managedFields"][0]["fieldsV1"]["f:spec"]["f:ports"]
    assert ":443," in first and ":80," in second


@with_api()
async def test_number_that_would_lose_digits_is_refused(api: Api):
    def revision(number: bytes) -> bytes:
        return b'{"metadata":{"name":"r"},"revision":1,"data":{"a":%b,"b":"1234567890123456789012"}}' % number

    kept = b"18446744073709551615"
    await api.must("POST", REVISIONS, revision(kept))
    encoded = (await api.raw("GET", f"{REVISIONS}/r", accept=PROTOBUF)).body
    for lost in (b"18446744073709551617", b"0.123456789012345678"):
        for media_type, body in ((JSON, revision(lost)), (PROTOBUF, encoded.replace(kept, lost))):
            response = await api.raw("POST", REVISIONS, body, content_type=media_type)
            assert response.status == 400 and b"%b would lose digits" % lost in response.body
