"""The objects that an informer receives from a list and a watch."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any, TypedDict

import orjson

from kubus.api.client import ListWatch

ENTRY = {"manager": "kubectl", "operation": "Update", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": {}}


class Named(TypedDict, total=False):
    name: str
    resourceVersion: str


class Shape(TypedDict, total=False):
    metadata: Named


def pod(name: str, version: str) -> dict[str, Any]:
    metadata = {"name": name, "namespace": "default", "resourceVersion": version, "managedFields": [ENTRY]}
    return {"kind": "Pod", "apiVersion": "v1", "metadata": metadata}


class Played:
    """An API client with scripted responses."""

    async def list(self, resource: str, namespace: str | None, **options: Any) -> dict[str, Any]:
        items = [pod("a", "3"), pod("b", "4")]
        for item in items:
            del item["kind"], item["apiVersion"]
        listed = {"kind": "PodList", "apiVersion": "v1", "metadata": {"resourceVersion": "5"}, "items": items}
        return options["decode"](orjson.dumps(listed))

    async def stream(self, path: str, query: str, *, unhurried: bool) -> AsyncIterator[bytes]:
        for kind, obj in (("ADDED", pod("c", "6")), ("BOOKMARK", pod("", "7")), ("DELETED", pod("c", "8"))):
            yield orjson.dumps({"type": kind, "object": obj}) + b"\n"


def test_objects_are_complete_except_for_managed_fields():
    async def main() -> None:
        source = ListWatch(Played(), "pods", None, "", "")
        objects, version = await source.list()
        assert version == "5" and objects.keys() == {"default/a", "default/b"}
        metadata = {"name": "a", "namespace": "default", "resourceVersion": "3"}
        assert objects["default/a"] == {"kind": "Pod", "apiVersion": "v1", "metadata": metadata}
        events = [event async for event in source.watch("5")]
        metadata = {"name": "c", "namespace": "default", "resourceVersion": "6"}
        assert events == [
            ("default/c", {"kind": "Pod", "apiVersion": "v1", "metadata": metadata}, "6"),
            ("", None, "7"),
            ("default/c", None, "8"),
        ]

    asyncio.run(main())


def test_objects_with_a_shape_have_only_its_fields():
    async def main() -> None:
        source = ListWatch(Played(), "pods", None, "", "", shape=Shape)
        objects, _ = await source.list()
        assert [each["metadata"] for each in objects.values()] == [
            {"name": "a", "resourceVersion": "3"},
            {"name": "b", "resourceVersion": "4"},
        ]
        events = [event async for event in source.watch("5")]
        assert events[0] == ("c", {"metadata": {"name": "c", "resourceVersion": "6"}}, "6")
        assert events[1:] == [("", None, "7"), ("c", None, "8")]

    asyncio.run(main())
