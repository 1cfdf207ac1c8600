"""sig-api-machinery: the lifecycle, defaults and watches of custom resources."""

import pytest

from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.definitions import (
    DEFINITIONS,
    Custom,
    definition,
    established,
    is_established,
    strings,
    version,
)
from tests.judges.conformance.pods import Space
from tests.judges.conformance.watching import watching

pytestmark = pytest.mark.sweep


def test_custom_resource_definition_create(whole: Space):
    """Custom Resource Definition, create"""
    made = definition()
    name = whole.create(DEFINITIONS, made)["metadata"]["name"]
    whole.settle()
    assert is_established(whole.get(DEFINITIONS, name)), "it is established"
    whole.delete(DEFINITIONS, name)
    whole.settle()
    assert not whole.has(DEFINITIONS, name), "it is gone"


def test_custom_resource_definition_list(whole: Space):
    """Custom Resource Definition, list"""
    other = Custom(whole.create(DEFINITIONS, definition(labels={"of": "another"})))
    names = {whole.create(DEFINITIONS, definition(labels={"of": "ten"}))["metadata"]["name"] for _ in range(10)}
    assert {item["metadata"]["name"] for item in whole.list(DEFINITIONS, "of=ten")} == names
    whole.delete_all(DEFINITIONS, "of=ten")
    whole.settle()
    assert whole.list(DEFINITIONS, "of=ten") == [], "the labelled ones are gone"
    assert whole.has(DEFINITIONS, other.name)


def test_custom_resource_definition_status_sub_resource(whole: Space):
    """Custom Resource Definition, status sub-resource"""
    with established(whole, definition()) as custom:
        assert is_established(whole.get(DEFINITIONS, custom.name, "status"))
        condition = {"type": "StatusUpdate", "status": "True", "reason": "E2E", "message": "Set from an e2e test"}
        added = {**condition, "lastTransitionTime": "2026-01-01T00:00:00Z"}
        whole.modify(DEFINITIONS, custom.name, lambda found: found["status"]["conditions"].append(added), "status")
        assert added in whole.get(DEFINITIONS, custom.name)["status"]["conditions"]
        conditions = whole.get(DEFINITIONS, custom.name)["status"]["conditions"]
        patched = {**added, "message": "Patched"}
        others = [one for one in conditions if one["type"] != "StatusUpdate"]
        patch = {"metadata": {"annotations": {"patched": "yes"}}, "status": {"conditions": [*others, patched]}}
        whole.patch(DEFINITIONS, custom.name, patch, sub="status")
        found = whole.get(DEFINITIONS, custom.name)
        assert patched in found["status"]["conditions"] and is_established(found)


def test_custom_resource_definition_watch(space: Space, api: Api, whole: Space):
    """Custom Resource Definition, watch"""
    with established(whole, definition()) as custom, watching(api, space.path(custom.resource())) as watch:
        for name in ("one", "two"):
            space.create(custom.resource(), custom.object(name, content={"key": "value"}))
            assert watch.next_of(name, 1) == ["ADDED"]
            space.patch(custom.resource(), name, {"content": {"key": "changed"}})
            assert watch.until("MODIFIED", name)["content"] == {"key": "changed"}
        for name in ("one", "two"):
            space.delete(custom.resource(), name)
            assert watch.next_of(name, 1) == ["DELETED"]


def test_defaults_come_to_new_objects_and_to_stored_ones(space: Space, whole: Space):
    """Custom Resource Definition, defaulting"""
    with established(whole, definition(version(schema=strings("a", "b")))) as custom:
        resource = custom.resource()
        space.create(resource, custom.object("one", spec={}))

        def default(**of: str) -> None:
            def change(found: Object) -> None:
                found["spec"]["versions"][0]["schema"]["openAPIV3Schema"] = strings(
                    **{name: {"type": "string"} | ({"default": of[name]} if name in of else {}) for name in "ab"}
                )

            whole.modify(DEFINITIONS, custom.name, change)

        default(a="A")
        space.settle()
        assert space.get(resource, "one")["spec"] == {"a": "A"}, "the stored object is defaulted"
        assert space.create(resource, custom.object("two", spec={}))["spec"] == {"a": "A"}
        default(b="B")
        space.settle()
        assert space.get(resource, "two")["spec"] == {"a": "A", "b": "B"}, "the other is defaulted"
        assert space.get(resource, "one")["spec"] == {"b": "B"}, "what was never stored goes with its default"
