"""Tests of field ownership across resource.k8s.io/v1beta1 and v1, whose requests and devices have other fields.

Both lists are atomic, so a manager owns the same path in either version.
"""

import asyncio

import pytest

from kubus.api import features
from tests.actors.apiserver.api_harness import serving
from tests.actors.apiserver.verbs.apply_requests import apply

POOL = {"driver": "a.test", "allNodes": True, "pool": {"name": "a", "generation": 1, "resourceSliceCount": 1}}


def slice_spec(version: str, value: str) -> dict:
    fields = {"attributes": {"model": {"string": value}}}
    return POOL | {"devices": [{"name": "a", **(fields if version == "v1" else {"basic": fields})}]}


def claim_spec(version: str, value: str) -> dict:
    fields = {"deviceClassName": value, "allocationMode": "ExactCount", "count": 1}
    return {"devices": {"requests": [{"name": "a", **({"exactly": fields} if version == "v1" else fields)}]}}


KINDS = {
    "ResourceSlice": ("resourceslices", slice_spec, ".spec.devices"),
    "ResourceClaim": ("namespaces/default/resourceclaims", claim_spec, ".spec.devices.requests"),
    "ResourceClaimTemplate": (
        "namespaces/default/resourceclaimtemplates",
        lambda *arguments: {"spec": claim_spec(*arguments)},
        ".spec.spec.devices.requests",
    ),
}


@pytest.mark.parametrize(("first", "second"), [("v1", "v1beta1"), ("v1beta1", "v1")])
@pytest.mark.parametrize("kind", KINDS)
@features.using(features.FeatureSet.of("1.34", {}, {"resource.k8s.io/v1beta1": True}))
def test_managers_of_different_versions_share_and_contest_a_list(kind: str, first: str, second: str):
    collection, spec_of, contested = KINDS[kind]

    async def main() -> None:
        async with serving() as api:

            async def send(manager: str, version: str, value: str = "") -> tuple[int, dict]:
                body = {"apiVersion": f"resource.k8s.io/{version}", "kind": kind, "metadata": {"name": "a"}}
                body |= {"spec": spec_of(version, value)} if value else {}
                return await apply(api, f"/apis/{body['apiVersion']}/{collection}/a", body, f"fieldManager={manager}")

            assert (await send("one", first, "small"))[0] == 201
            code, status = await send("two", second, "large")
            assert (code, [cause["field"] for cause in status["details"]["causes"]]) == (409, [contested])
            code, shared = await send("two", second, "small")
            assert code == 200, shared
            one, two = shared["metadata"]["managedFields"]
            assert one["fieldsV1"] == two["fieldsV1"]
            code, kept = await send("one", second)
            assert code == 200 and kept["spec"].items() >= spec_of(second, "small").items()
            assert [entry["manager"] for entry in kept["metadata"]["managedFields"]] == ["two"]
            assert (await send("one", first, "large"))[0] == 409
            if kind == "ResourceSlice":  # the spec of a claim cannot change
                assert (await send("two", first, "large"))[1]["spec"] == spec_of(first, "large")

    asyncio.run(main())
