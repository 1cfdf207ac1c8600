"""sig-api-machinery: kubectl's use of the OpenAPI schemas of custom resources."""

import json

import pytest

from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.control_plane.documents import described, is_published
from tests.judges.conformance.definitions import Custom, definition, established, version
from tests.judges.conformance.pods import Space

pytestmark = [pytest.mark.processes, pytest.mark.timeout(60)]

BAR = {
    "type": "object",
    "required": ["name"],
    "properties": {
        "name": {"type": "string", "description": "Name of Bar."},
        "age": {"type": "string", "description": "Age of Bar."},
        "bazs": {"type": "array", "items": {"type": "string"}, "description": "List of Bazs."},
    },
}
FOO = {
    "type": "object",
    "description": "Foo CRD for Testing",
    "properties": {
        "spec": {
            "type": "object",
            "description": "Specification of Foo",
            "properties": {"bars": {"type": "array", "description": "List of Bars and their specs.", "items": BAR}},
        },
        "status": {"type": "object", "description": "Status of Foo", "properties": {"ready": {"type": "boolean"}}},
    },
}


class Kubectl:
    """kubectl in a namespace, for objects of one kind."""

    def __init__(self, space: Space, custom: Custom):
        self._cluster, self._space, self._custom = space.api.cluster, space, custom

    def _run(self, verb: str, obj: Object, status: int) -> str:
        done = self._cluster.run(
            "kubectl", "-n", self._space.name, verb, "-f", "-", stdin=json.dumps(obj), status=status
        )
        return done.stderr

    def accepts(self, obj: Object, changed: Object) -> None:
        """Assert that an object can be created, applied, and changed by applying."""
        self._run("create", obj, 0)
        self._space.delete(self._custom.resource(), obj["metadata"]["name"])
        self._run("apply", obj, 0)
        self._run("apply", changed, 0)

    def refuses(self, obj: Object, why: str) -> None:
        for verb in ("create", "apply"):
            assert why in self._run(verb, obj, 1)

    def explain(self, path: str = "") -> str:
        return self._cluster.kubectl("explain", self._custom.plural + path)


def test_custom_resource_openapi_publish_with_validation_schema(space: Space, api: Api, whole: Space):
    """Custom Resource OpenAPI Publish, with validation schema"""
    with established(whole, definition(version(schema=FOO))) as custom:
        is_published(api, custom, "v1", "Foo CRD for Testing")
        kubectl = Kubectl(space, custom)

        def foo(bar: Object) -> Object:
            return custom.object("foo", spec={"bars": [bar]})

        kubectl.accepts(foo({"name": "test-bar"}), foo({"name": "test-bar", "age": "10"}))
        kubectl.refuses(foo({"name": "test-bar", "unknown": "yes"}), 'unknown field "spec.bars[0].unknown"')
        kubectl.refuses(foo({"age": "10"}), "spec.bars[0].name: Required value")
        output = kubectl.explain()
        assert "Foo CRD for Testing" in output and f"KIND:       {custom.kind}" in output
        assert "Specification of Foo" in output
        output = kubectl.explain(".spec.bars")
        assert "List of Bars and their specs." in output
        assert all(line in output for line in ("name\t<string> -required-", "age\t<string>", "bazs\t<[]string>"))
        assert "List of Bazs." in kubectl.explain(".spec.bars.bazs")
        assert (
            "does not exist" in api.cluster.run("kubectl", "explain", f"{custom.plural}.spec.nothing", status=1).stderr
        )


def test_custom_resource_openapi_publish_with_preserve_unknown_fields_in_object(space: Space, api: Api, whole: Space):
    """Custom Resource OpenAPI Publish, with x-kubernetes-preserve-unknown-fields in object"""
    schema = {"type": "object", "description": "preserve-unknown-properties for Testing"}
    with established(
        whole, definition(version(schema=schema | {"x-kubernetes-preserve-unknown-fields": True}))
    ) as custom:
        is_published(api, custom, "v1", schema["description"], is_free_form=True)
        kubectl = Kubectl(space, custom)
        kubectl.accepts(custom.object("any", a={"b": ["c"]}), custom.object("any", a={"b": 1}))
        assert f"DESCRIPTION:\n    {schema['description']}" in kubectl.explain()


def test_custom_resource_openapi_publish_with_preserve_unknown_fields_at_root(space: Space, api: Api, whole: Space):
    """Custom Resource OpenAPI Publish, with x-kubernetes-preserve-unknown-fields at root"""
    schema = described("preserve-unknown-properties at root for Testing")
    with established(
        whole, definition(version(schema=schema | {"x-kubernetes-preserve-unknown-fields": True}))
    ) as custom:
        is_published(api, custom, "v1", schema["description"], is_free_form=True)
        kubectl = Kubectl(space, custom)
        kubectl.accepts(custom.object("any", spec={}, unknown={"b": "c"}), custom.object("any", spec={}, unknown=1))
        assert f"KIND:       {custom.kind}" in kubectl.explain()


def test_anything_in_a_nested_object(space: Space, api: Api, whole: Space):
    """Custom Resource OpenAPI Publish, with x-kubernetes-preserve-unknown-fields in embedded object"""
    description = "preserve-unknown-properties in nested field for Testing"
    nested = {"type": "object", "description": description, "x-kubernetes-preserve-unknown-fields": True}
    embedded = nested | {"x-kubernetes-embedded-resource": True}
    properties = {"spec": nested, "status": nested, "template": embedded}
    with established(whole, definition(version(schema={"type": "object", "properties": properties}))) as custom:
        kubectl = Kubectl(space, custom)
        inner = {"apiVersion": "v1", "kind": "Anything", "metadata": {"name": "inner"}, "what": "ever"}
        kubectl.accepts(
            custom.object("any", spec={"b": [{"c": "d"}]}, template=inner),
            custom.object("any", spec={"b": [{"c": "e"}]}, template=inner | {"what": 1}),
        )
        assert description in kubectl.explain(".spec")
