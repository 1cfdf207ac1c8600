"""Verdicts and results as kube-apiserver gives them in the oldest and the newest version that can be compared."""

import asyncio
from pathlib import Path

import orjson
import pytest
import yaml

from kubus.api import features
from tests.actors.apiserver.api_harness import serving, with_account, with_api
from tests.actors.apiserver.customresources.definitions import definition, established, version
from tests.actors.apiserver.resources.verdicts import find_mismatches
from tests.actors.apiserver.states import MemoryState

APPLY = "application/apply-patch+yaml"


@pytest.mark.parametrize(("minor", "column"), [("1.32", 0), ("1.34", -1)])
def test_rules_follow_the_version(minor, column):
    async def check() -> None:
        async with serving(MemoryState()) as api:
            await with_account(api)
            for entry in yaml.safe_load(Path(__file__).with_name("version_rules.yaml").read_text()):
                cases = [(verb, changes, expected[column]) for verb, changes, *expected in entry["cases"]]
                assert await find_mismatches(entry | {"cases": cases}, api.call) == []

    with features.using(features.FeatureSet.of(minor)):
        asyncio.run(check())


@with_api()
async def test_apply_that_empties_an_object_of_a_custom_resource_is_rejected(api):
    await established(api, definition(versions=[version(spec={"type": "object", "additionalProperties": True})]))
    path = "/apis/stable.example.com/v1/namespaces/default/crontabs/a?fieldManager=a"
    head = {"apiVersion": "stable.example.com/v1", "kind": "CronTab", "metadata": {"name": "a"}}
    assert (await api.call("PATCH", path, head | {"spec": {"a": 1}}, content_type=APPLY))[0] == 201
    status, error = await api.call("PATCH", path, head | {"spec": {}}, content_type=APPLY)
    assert status == 422 and error["message"].endswith('spec in body must be of type object: "null"')
    status, applied = await api.call("PATCH", path, head, content_type=APPLY)
    assert status == 200 and "spec" not in applied
    assert (await api.patch(path, {"spec": {"a": {"untyped": 1}}}))[1]["spec"] == {"a": {}}


@with_api()
async def test_only_the_first_table_of_a_watch_has_columns(api):
    stream = await api.raw("GET", "/api/v1/namespaces?watch=1", accept="application/json;as=Table;g=meta.k8s.io;v=v1")
    first, second, *_ = [orjson.loads(line)["object"] for line in (await anext(stream.chunks)).splitlines()]
    await stream.close()
    assert first["columnDefinitions"] and second["columnDefinitions"] is None and second["rows"]


@with_api()
async def test_apply_rejects_duplicates_in_a_set_within_an_atomic_list(api):
    path = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/a?fieldManager=a"
    body = {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "endpoints": [{"addresses": ["a", "a"]}]}
    _, error = await api.call("PATCH", path, body, content_type=APPLY)
    assert error["message"].endswith('.endpoints[0].addresses: duplicate entries for key [="a"]')


@with_api()
async def test_bound_pod_cannot_be_nominated_and_file_keys_have_a_default(api):
    await with_account(api)
    path, source = "/api/v1/namespaces/default/pods", {"volumeName": "a", "path": "a", "key": "a"}
    container = {"name": "a", "image": "a", "env": [{"name": "A", "valueFrom": {"fileKeyRef": source}}]}
    spec = {"nodeName": "a", "containers": [container], "volumes": [{"name": "a", "emptyDir": {}}]}
    pod = await api.must("POST", path, {"metadata": {"name": "a"}, "spec": spec})
    assert pod["spec"]["containers"][0]["env"][0]["valueFrom"]["fileKeyRef"] == source | {"optional": False}
    assert (await api.patch(f"{path}/a/status", {"status": {"nominatedNodeName": "b"}}))[0] == 422
