"""Checks complete error responses against those that kube-apiserver 1.34.3 gave for the same requests.

Each entry of error_messages.yaml has the `path` of a collection, a valid `object` and `cases`. A case has a `verb`,
`changes` as in verdicts.yaml, and the response's `code`, `message` and optional `warnings`.
"""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import orjson
import pytest
import yaml

from kubus.actors.apiserver.resources.kinds.devices.device_status import validate_claim_status
from kubus.actors.apiserver.resources.kinds.pods.pod import PodStrategy
from kubus.actors.apiserver.resources.validation import go_structs
from kubus.api import features, names
from tests.actors.apiserver.api_harness import serving, with_api
from tests.actors.apiserver.resources.verdicts import Object, with_changes
from tests.actors.apiserver.states import MemoryState

NAMESPACE = "differ"


async def run_cases(table: list[Object]) -> AsyncIterator[tuple[Object, Object]]:
    """Yield each case, and a copy of it that has Kubus' response."""
    async with serving(MemoryState()) as api:
        await api.must("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
        await api.must("POST", f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts", {"metadata": {"name": "default"}})
        for entry in table:
            await api.server.barrier.wait_until_fresh()
            path, obj = entry["path"], entry["object"]
            _, stored = await api.post(path, obj)
            for case in entry["cases"]:
                if case["verb"] == "create":
                    response = await api.raw("POST", path, with_changes(obj, case["changes"]))
                else:
                    own = f"{path}/{obj['metadata']['name']}"
                    response = await api.raw("PUT", own, with_changes(stored, case["changes"]))
                actual = {"verb": case["verb"], "changes": case["changes"], "code": response.status}
                actual["message"] = orjson.loads(response.body).get("message")
                yield case, actual | ({"warnings": response.warnings} if response.warnings else {})


def test_errors_equal_those_of_kubernetes():
    async def check() -> None:
        async for expected, actual in run_cases(table):
            assert actual == expected

    table = yaml.load(Path(__file__).with_name("error_messages.yaml").read_text(), yaml.CSafeLoader)
    with features.using(features.FeatureSet.of("1.34")):
        asyncio.run(check())


@pytest.mark.parametrize(("version", "unit"), [("1.34", "characters"), ("1.35", "bytes")])
def test_length_of_a_label_has_the_unit_of_the_version(version, unit):
    with features.using(features.FeatureSet.of(version)):
        assert names.label_value("a" * 64) == (f"must be no more than 63 {unit}",)


@pytest.mark.parametrize("version", features.VERSIONS)
def test_struct_has_the_fields_of_the_version(version):
    with features.using(features.FeatureSet.of(version)):
        pod = go_structs.format_struct({}, "core_v1.PodSpec")
        claim = go_structs.format_struct({}, "resource_v1.ResourceClaimSpec")
    assert ("HostnameOverride" in pod) == (version not in ("1.32", "1.33"))
    assert claim.startswith('{"Devices":{"Requests":null')


def test_large_struct_and_its_diff_are_truncated():
    old, new = ({"containers": [{"name": f"{prefix}{i}"} for i in range(10_000)]} for prefix in "ab")
    diff = go_structs.format_diff(old, new, "core_v1.PodSpec")
    assert '-   "Name": "a0",' in diff and '+   "Name": "b0",' in diff and "a99" not in diff
    assert go_structs.format_struct(new, "core_v1.PodSpec")[go_structs.MAX_TEXT_CHARS :] == "..."


@with_api()
async def test_body_in_another_version_of_the_kind_is_rejected(api):
    path = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers"
    body = {"apiVersion": "autoscaling/v1", "kind": "HorizontalPodAutoscaler"}
    assert "the API version in the data (autoscaling/v1) does not match" in (await api.post(path, body))[1]["message"]
    _, error = await api.call("PATCH", f"{path}/a?fieldManager=a", body, content_type="application/apply-patch+yaml")
    assert "Specified patch version: autoscaling/v1, expected: autoscaling/v2" in error["message"]


def test_diff_of_a_gated_pod_omits_its_node_affinity():
    old = {"metadata": {}, "spec": {"schedulingGates": [{"name": "a"}], "affinity": {"podAffinity": {}}}}
    [cause] = PodStrategy().validate_update(with_changes(old, {"spec.affinity": {"nodeAffinity": {}}}), old)
    assert [line for line in cause.message.splitlines() if line.startswith("+")] == ['+  "PodAffinity": null,']


def test_quoted_metadata_has_sorted_field_sets_and_null_for_a_zero_time():
    metadata = {"deletionTimestamp": "0001-01-01T00:00:00Z", "managedFields": [{"fieldsV1": {"f:b": {}, "f:a": {}}}]}
    expected = '{"deletionTimestamp":null,"managedFields":[{"fieldsV1":{"f:a":{},"f:b":{}}}]}'
    assert go_structs.format_struct(metadata, "meta_v1.ObjectMeta") == expected


@features.using(features.FeatureSet.of("1.34"))
def test_errors_in_the_status_of_a_device():
    claim = {"metadata": {}, "status": {"devices": [{"conditions": [{"observedGeneration": -1}]}]}}
    messages = {cause.field: cause.message for cause in validate_claim_status(claim, {})}
    assert '{"Driver":{},"Pool":{},"Device":{},"ShareID":{}}' in messages["status.devices[0]"]
    assert messages["status.devices[0].conditions[0].observedGeneration"].endswith("equal to zero")
