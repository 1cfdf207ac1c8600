"""Patches of every type on many kinds are rejected with a reason, or leave a valid object."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.simulated.fuzz.objects_of import OBJECTS, PARTS
from tests.simulated.fuzz.target import Target, examples
from tests.simulated.fuzz.values_of import anything, objects, part_of, pointers, spoiled

pytestmark = pytest.mark.sweep


MERGE, STRATEGIC, JSON, APPLY = (
    "application/merge-patch+json", "application/strategic-merge-patch+json", "application/json-patch+json",
    "application/apply-patch+yaml",
)  # fmt: skip
OPERATIONS = ["add", "remove", "replace", "move", "copy", "test", "nope", None]
STEPS = ["-", "0", "x", "-1", "01", "~", "~2", "9" * 30]
DELETE_OPTIONS = {
    "kind": "DeleteOptions", "apiVersion": "v1", "gracePeriodSeconds": 2**62, "preconditions": {"uid": "x"},
    "propagationPolicy": "Orphan",
}  # fmt: skip
SETTINGS = ["", "dryRun=All", "fieldValidation=Strict", "fieldManager=f", "fieldManager=f&force=true", "force=false"]


@pytest.fixture(scope="module")
def existing(target: Target) -> dict[str, Any]:
    """The objects as first created, so that generated examples do not depend on earlier ones."""
    account = {"kind": "ServiceAccount", "apiVersion": "v1", "metadata": {"name": "default"}}
    target.must("POST", "/api/v1/namespaces/default/serviceaccounts", account)
    return {collection: target.must("POST", collection, obj) for collection, obj in OBJECTS.items()}


@st.composite
def places(draw: st.DrawFn) -> tuple[str, str]:
    """A collection, and the path of the object in it or of a part of that."""
    collection = draw(st.sampled_from(sorted(OBJECTS)))
    part = draw(st.sampled_from(["", "", *PARTS.get(collection, [])]))
    return collection, f"{collection}/f{'/' + part if part else ''}"


def sound(target: Target, collection: str) -> None:
    """Check that the object can still be read, listed as a Table, and written back unchanged."""
    obj = target.must("GET", f"{collection}/f")
    target.must("PUT", f"{collection}/f", obj)
    target.must("GET", collection, accept="application/json;as=Table;v=v1;g=meta.k8s.io")


@examples(240)
@given(places(), st.sampled_from([MERGE, STRATEGIC, APPLY]), st.sampled_from(SETTINGS), st.data())
def test_patches_like_the_object(target: Target, existing: dict, place, kind, setting, data):
    collection, path = place
    obj = existing[collection]
    patch = part_of(data.draw, obj)
    if kind == APPLY:
        patch = {"kind": obj["kind"], "apiVersion": obj["apiVersion"], **patch}
        patch.get("metadata", {}).pop("managedFields", None)
    target.send_request("PATCH", f"{path}?{setting}", data.draw(spoiled(patch)), content_type=kind)
    sound(target, collection)


@examples(140)
@given(places(), st.sampled_from([MERGE, STRATEGIC, APPLY, JSON]), st.sampled_from(SETTINGS), anything | objects)
def test_patches_of_any_shape(target: Target, existing: dict, place, kind, setting, patch):
    collection, path = place
    target.send_request("PATCH", f"{path}?{setting}", patch, content_type=kind)
    sound(target, collection)


@examples(180)
@given(places(), st.data())
def test_any_json_patch_is_applied_or_refused(target: Target, existing: dict, place, data):
    collection, path = place
    known = pointers(existing[collection])
    pointer = (
        st.sampled_from(known)
        | st.builds("{}/{}".format, st.sampled_from(known), st.sampled_from(STEPS))
        | st.text(max_size=6)
    )
    more = {"value": anything, "from": pointer, "more": anything}
    operation: Any = st.fixed_dictionaries({"op": st.sampled_from(OPERATIONS), "path": pointer}, optional=more)
    patch = data.draw(st.lists(operation | anything, max_size=4))
    target.send_request("PATCH", path, patch, content_type=JSON)
    sound(target, collection)


@examples(140)
@given(places(), st.sampled_from(["PUT", "POST", "DELETE"]), st.sampled_from(SETTINGS), st.data())
def test_bodies_like_the_object(target: Target, existing: dict, place, method, setting, data):
    collection, path = place
    if method == "DELETE":
        target.send_request("DELETE", f"{path}?dryRun=All", data.draw(spoiled(DELETE_OPTIONS)))
        return
    body = data.draw(spoiled(existing[collection]))
    target.send_request(method, f"{path if method == 'PUT' else collection}?{setting}", body)
    if isinstance(body, dict) and isinstance(body.get("metadata"), dict) and body["metadata"].get("name") != "f":
        target.send_request("DELETE", f"{collection}/{body['metadata'].get('name')}")
    sound(target, collection)
