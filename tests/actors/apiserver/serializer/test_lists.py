"""Tests that lists and watches encode each revision of an object once, and that the cached forms are correct."""

import asyncio

import orjson
import pytest

from kubus.actors.apiserver.request.call import JSON, LargeResponse
from kubus.actors.apiserver.resources.columns.table import compute_cells, format_cells, to_table
from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.apiserver.serializer import cache, encodings, lists
from kubus.actors.apiserver.serializer.protobuf import catalog, codegen, encode, wire
from kubus.runtime import time_slice
from tests.actors.apiserver.api_harness import config_map, pod, with_api
from tests.actors.apiserver.serializer.samples import CMS, METADATA_LIST, PROTOBUF, answered, events_of, sample

TABLE = f"{JSON};as=Table;g=meta.k8s.io;v=v1"
GO_CLIENT = f"{PROTOBUF},{JSON}"
PODS = "/api/v1/namespaces/default/pods"

encoded: list[str] = []  # the names of the objects that were encoded as Protobuf


@pytest.fixture(autouse=True)
def count_encodings(monkeypatch):
    def encode_item(api_version, kind, body, original=encode.encode_item):
        encoded.append(name := orjson.loads(body).get("metadata", {}).get("name"))
        if name == "unencodable" or b'"name":"unencodable"' in body:
            raise encode.ProtobufEncodeError("wrong type")
        return original(api_version, kind, body)

    empty = cache.EncodingCache()
    monkeypatch.setattr(lists, "ENCODINGS", empty)
    monkeypatch.setattr(encodings, "ENCODINGS", empty)
    monkeypatch.setattr(encode, "encode_item", encode_item)
    encodings._encode_chunk_cached.cache_clear()
    encodings._encode_event_cached.cache_clear()
    encoded.clear()


@with_api()
async def test_list_encodes_only_new_revisions(api):
    path = f"{CMS}?labelSelector=app"
    for name in "ab":
        await api.must("POST", CMS, config_map(name, labels={"app": "web"}))
    for _ in range(2):
        await answered(api, "GET", path, GO_CLIENT)
    assert encoded == ["a", "b"]
    await api.must("PUT", f"{CMS}/b", config_map("b", labels={"app": "web"}, data={"k": "new"}))
    response = await answered(api, "GET", path, GO_CLIENT)
    assert encoded == ["a", "b", "b"]
    assert response.body == encode.encode(await api.must("GET", path))


@with_api()
async def test_lists_have_the_same_content_in_every_form(api):
    for number in range(5):
        await api.must("POST", CMS, config_map(f"n{number}", annotations={"text": "x" * 20_000 * number}))
    event = {"metadata": {"name": "e"}, "involvedObject": {"namespace": "default", "name": "p"}, "message": "text"}
    await api.must("POST", "/api/v1/namespaces/default/events", {"kind": "Event", "apiVersion": "v1", **event})
    config_maps = REGISTRY.lookup("", "v1", "configmaps")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(lists, "CHUNKED_LIST_BYTES", 100_000)
        patch.setattr(lists, "CHUNK_BYTES", 100_000)
        for path in (CMS, CMS, f"{CMS}?limit=2", f"{CMS}?labelSelector=none", "/apis/events.k8s.io/v1/events"):
            plain = await api.must("GET", path)
            assert (await answered(api, "GET", path, PROTOBUF)).body == encode.encode(plain)
            metadata = await answered(api, "GET", path, METADATA_LIST.replace(PROTOBUF, JSON))
            assert metadata.size_bytes == len(metadata.body) and isinstance(metadata, LargeResponse) is (path == CMS)
            items = orjson.loads(metadata.body)["items"]
            assert [item["metadata"] for item in items] == [item["metadata"] for item in plain["items"]]
            assert (await answered(api, "GET", path, METADATA_LIST)).body == encode.encode_json(metadata.body)
        plain = await api.must("GET", CMS)
        objects = [{"kind": "ConfigMap", "apiVersion": "v1", **item} for item in plain["items"]]
        for include in ("Metadata", "Object", "None"):
            table = await answered(api, "GET", f"{CMS}?includeObject={include}", TABLE)
            expected = to_table(config_maps, objects, api.server.clock.wall(), include, plain["metadata"])
            assert table.body == orjson.dumps(expected) + b"\n"


@with_api()
async def test_cached_table_row_shows_the_current_age_and_revision(api):
    async def cells() -> list:
        return orjson.loads((await answered(api, "GET", PODS, TABLE)).body)["rows"][0]["cells"][2:5]

    account = {"kind": "ServiceAccount", "apiVersion": "v1", "metadata": {"name": "default"}}
    await api.must("POST", "/api/v1/namespaces/default/serviceaccounts", account)
    created = await api.must("POST", PODS, pod("p"))
    terminated = {"exitCode": 1, "finishedAt": created["metadata"]["creationTimestamp"]}
    status = {"name": "main", "restartCount": 2, "lastState": {"terminated": terminated}}
    assert await cells() == ["Pending", "0", "0s"]
    await api.must("PUT", f"{PODS}/p/status", created | {"status": {"phase": "Running", "containerStatuses": [status]}})
    assert await cells() == ["Running", "2 (0s ago)", "0s"]
    later = api.server.clock.wall() + 30
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(api.server.clock), "wall", lambda self: later)
        patch.setattr(lists, "compute_cells", None)
        assert await cells() == ["Running", "2 (30s ago)", "30s"]


@with_api()
async def test_table_of_definitions_is_the_same_without_parsing_their_schemas(api):
    path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    version = {"served": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    versions = [version | {"name": "v1", "storage": True}, version | {"name": "v2", "storage": False}]
    names = {"plural": "pens", "kind": "Pen", "shortNames": ["pn"]}
    spec = {"group": "a.example", "scope": "Cluster", "names": names, "versions": versions}
    created = await api.must("POST", path, {"metadata": {"name": "pens.a.example"}, "spec": spec})
    (row,) = orjson.loads((await answered(api, "GET", f"{path}?includeObject=Object", TABLE)).body)["rows"]
    resource = REGISTRY.by_kind(created["apiVersion"], created["kind"])
    assert row["cells"] == to_table(resource, [row["object"]], 0)["rows"][0]["cells"]


def test_no_built_in_column_depends_on_the_time_of_caching():
    for resource in REGISTRY:
        name = catalog.message_name_for_kind(resource.api_version, resource.kind)
        if resource.conversion is None and catalog.find_message(name) is not None:
            obj = sample(name)
            if "metadata" in obj:
                row = to_table(resource, [obj], 1.9e9)["rows"][0]
                assert format_cells(compute_cells(resource, obj), 1.9e9) == row["cells"], resource.kind


@with_api()
async def test_other_tasks_run_while_a_list_is_encoded(api):
    for name in "abc":
        await api.must("POST", CMS, config_map(name, labels={"app": "web"}))
    progress = set()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time_slice, "SLICE_S", 0)
        request = asyncio.create_task(answered(api, "GET", f"{CMS}?labelSelector=app", PROTOBUF))
        while not request.done():
            progress.add(len(encoded))
            await asyncio.sleep(0)
        await request
    assert progress >= {1, 2, 3}


@with_api()
async def test_watches_share_the_encoding_of_each_event(api):
    await api.must("POST", CMS, config_map("a", labels={"app": "web"}))
    await answered(api, "GET", f"{CMS}?labelSelector=app", GO_CLIENT)
    watches = [
        await api.raw("GET", f"{CMS}?watch=1&labelSelector={one}", accept=GO_CLIENT) for one in ("app", "app=web")
    ]
    pushed: list[bytes] = []
    watches[0].push_to(lambda data: pushed.append(data) is None)
    for watch in watches:
        assert [kind for kind, _ in events_of(await anext(watch.chunks))] == ["ADDED"]
    waiting = asyncio.ensure_future(anext(watches[0].chunks))
    changed = await api.must("PUT", f"{CMS}/a", config_map("a", labels={"app": "web"}, data={"k": "new"}))
    frames = await anext(watches[1].chunks)
    assert events_of(frames) == [("MODIFIED", changed)]
    while not pushed and not waiting.done():
        await asyncio.sleep(0)
    assert (pushed or [waiting.result()]) == [frames]
    assert encoded == ["a", "a"]
    waiting.cancel()
    await asyncio.wait([waiting])
    for watch in watches:
        await watch.close()


@with_api()
async def test_object_that_cannot_be_encoded_is_sent_as_json_or_ends_the_watch(api):
    await api.must("POST", CMS, config_map("unencodable"))
    for path in (CMS, f"{CMS}/unencodable"):
        assert orjson.loads((await answered(api, "GET", path, GO_CLIENT)).body) == await api.must("GET", path)
        assert (await answered(api, "GET", path, PROTOBUF)).status == 406
    watch = await api.raw("GET", f"{CMS}?watch=1", accept=GO_CLIENT)
    kind, status = events_of(b"".join([chunk async for chunk in watch.chunks]))[-1]
    assert (kind, status["code"]) == ("ERROR", 500)
    await watch.close()


def test_cache_is_bounded_and_expires(monkeypatch):
    async def fill() -> None:
        small = cache.EncodingCache(max_bytes=3 * (cache.OVERHEAD_BYTES + 101))
        for _ in range(2):
            for key in (b"a", b"b", b"c", b"d"):
                small.add(key, "form", key, 100)
            assert [small.get(key, "form") for key in (b"a", b"c", b"d")] == [b"a", b"c", None]
            assert small.get(b"a", "other") is None
            while small.size_bytes:
                await asyncio.sleep(0)
            assert small.get(b"a", "form") is None

    monkeypatch.setattr(cache, "LIFETIME_S", 0)
    asyncio.run(fill())


def test_replicas_share_the_encoding_of_equal_fields():
    def replica(name: str) -> dict:
        container = {"name": "c", "env": [{"name": "A", "value": "b"}], "livenessProbe": {"periodSeconds": 5}}
        return {"kind": "Pod", "apiVersion": "v1", "metadata": {"name": name}, "spec": {"containers": [container]}}

    codegen._encode_shared.cache_clear()
    for name in "abc":
        decoded = wire.decode(encode.encode(replica(name)))
        assert decoded == replica(name)
        decoded["spec"]["containers"][0]["env"][0]["value"] = "changed by the caller"
    assert codegen._encode_shared.cache_info().misses == 2
