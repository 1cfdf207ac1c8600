"""The objects that an informer receives from a list and a watch."""

import asyncio
from collections.abc import AsyncIterator
from functools import cached_property
from typing import Any, TypedDict

import orjson
import pytest

from kubus.api import errors
from kubus.api.client import ListWatch
from kubus.api.client.list_watch import LIST_PAGE
from kubus.runtime.lister_watcher import VersionExpiredError
from kubus.runtime.time_slice import SharedTimeSlice

ENTRY = {"manager": "kubectl", "operation": "Update", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": {}}


class Named(TypedDict, total=False):
    name: str
    resourceVersion: str


class Shape(TypedDict, total=False):
    metadata: Named


def pod(name: str, version: str) -> dict[str, Any]:
    metadata = {"name": name, "namespace": "default", "resourceVersion": version, "managedFields": [ENTRY]}
    return {"kind": "Pod", "apiVersion": "v1", "metadata": metadata}


class FakeClient:
    @cached_property
    def list_time_slice(self) -> SharedTimeSlice:
        return SharedTimeSlice()


class Played(FakeClient):
    """An API client with scripted responses."""

    async def list(self, resource: str, namespace: str | None, **options: Any) -> dict[str, Any]:
        items = [pod("a", "3"), pod("b", "4")]
        for item in items:
            del item["kind"], item["apiVersion"]
        listed = {"kind": "PodList", "apiVersion": "v1", "metadata": {"resourceVersion": "5"}, "items": items}
        return options["decode"](orjson.dumps(listed))

    async def stream(self, path: str, query: str, **options: Any) -> AsyncIterator[bytes]:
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


def replica(number: int, version: str) -> dict[str, Any]:
    return pod(f"p{number}", version) | {"spec": {"containers": [{"name": "a"}], "nodeName": f"n{number}"}}


class Large(FakeClient):
    """An API client with two pages of Pods."""

    last_version = "3"

    async def list(self, resource: str, namespace: str | None, **options: Any) -> dict[str, Any]:
        if options["continue_token"]:
            items, token = [replica(LIST_PAGE, "3"), replica(LIST_PAGE + 1, self.last_version)], ""
        else:
            items, token = [replica(number, "3") for number in range(LIST_PAGE)], "more"
        metadata = {"resourceVersion": "5", "continue": token}
        listed = {"kind": "PodList", "apiVersion": "v1", "metadata": metadata, "items": items}
        return options["decode"](orjson.dumps(listed))

    async def stream(self, path: str, query: str, **options: Any) -> AsyncIterator[bytes]:
        expired = {"kind": "Status", "status": "Failure", "code": 410, "reason": "Expired", "message": "too old"}
        events = [("MODIFIED", replica(0, "6")), ("BOOKMARK", pod("", "7")), ("DELETED", replica(1, "8"))]
        for kind, obj in [*events, ("ERROR", expired)]:
            yield orjson.dumps({"type": kind, "object": obj}) + b"\n"


def test_pods_of_a_large_collection_share_equal_values():
    async def main() -> None:
        source = ListWatch(Large(), "pods", None, "", "")
        objects, _ = await source.list()
        events = source.watch("5")
        key, modified, version = await anext(events)
        expected = replica(0, "6")
        del expected["metadata"]["managedFields"]
        assert (key, modified, version) == ("default/p0", expected, "6")
        assert modified["spec"]["containers"] is objects[f"default/p{LIST_PAGE}"]["spec"]["containers"]
        assert [await anext(events), await anext(events)] == [("", None, "7"), ("default/p1", None, "8")]
        with pytest.raises(VersionExpiredError):
            await anext(events)

    asyncio.run(main())


def test_a_relist_decodes_only_the_pods_that_changed():
    async def main() -> None:
        api = Large()
        source = ListWatch(api, "pods", None, "", "")
        before, _ = await source.list()
        api.last_version = "4"
        after = {key: found async for page in source.list_pages(before.get) for key, found in page.objects.items()}
        assert [key for key in before if after[key] is not before[key]] == [f"default/p{LIST_PAGE + 1}"]
        assert after[f"default/p{LIST_PAGE + 1}"]["metadata"]["resourceVersion"] == "4"

    asyncio.run(main())


class SlowSecondPage(Large):
    """An API client whose second page arrives only when the test sets its result."""

    def __init__(self) -> None:
        self.second_page: asyncio.Future[dict[str, Any]] | None = None

    async def list(self, resource: str, namespace: str | None, **options: Any) -> dict[str, Any]:
        if not options["continue_token"]:
            return await super().list(resource, namespace, **options)
        self.second_page = asyncio.get_running_loop().create_future()
        return await self.second_page


def test_the_next_page_is_requested_early_and_its_error_is_raised_in_order():
    async def main() -> None:
        api = SlowSecondPage()
        pages = ListWatch(api, "pods", None, "", "").list_pages(lambda key: None)
        assert len((await anext(pages)).objects) == LIST_PAGE
        api.second_page.set_exception(errors.gone("too old"))
        with pytest.raises(VersionExpiredError):
            await anext(pages)

    asyncio.run(main())


def test_an_abandoned_list_cancels_the_request_for_its_next_page():
    async def main() -> None:
        api = SlowSecondPage()
        pages = ListWatch(api, "pods", None, "", "").list_pages(lambda key: None)
        await anext(pages)
        await pages.aclose()
        assert api.second_page.cancelled()

    asyncio.run(main())


def test_a_watch_reports_versions_and_errors_that_the_shape_does_not_declare():
    class NameOnly(TypedDict):
        name: str

    class Unversioned(TypedDict):
        metadata: NameOnly

    async def main() -> None:
        events = ListWatch(Large(), "pods", None, "", "", shape=Unversioned).watch("5")
        assert await anext(events) == ("p0", {"metadata": {"name": "p0"}}, "6")
        assert [await anext(events), await anext(events)] == [("", None, "7"), ("p1", None, "8")]
        with pytest.raises(VersionExpiredError):
            await anext(events)

    asyncio.run(main())


def test_a_version_that_the_server_has_not_reached_is_expired():
    class Behind(FakeClient):
        async def stream(self, path: str, query: str, **options: Any) -> AsyncIterator[bytes]:
            cause = {"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}
            status = errors.ApiError(504, "Timeout", "Too large resource version", {"causes": [cause]}).status()
            yield orjson.dumps({"type": "ERROR", "object": status}) + b"\n"

    async def main() -> None:
        with pytest.raises(VersionExpiredError):
            await anext(ListWatch(Behind(), "pods", None, "", "").watch("5"))

    asyncio.run(main())
