"""The source of an informer: a collection that is listed in pages and then watched."""

import asyncio
import io
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import TYPE_CHECKING, Any, TypedDict

import msgspec
import orjson

from kubus.api.client.shared_values import RawObject, SharingDecoder
from kubus.api.errors import ApiError
from kubus.api.meta import Object, key_of
from kubus.runtime.lister_watcher import ListedPage, ListWatchError, Lookup, VersionExpiredError
from kubus.runtime.objects import ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api.client.api_client import ApiClient

LIST_PAGE = 500  # objects per page, as in client-go
DECODE_BATCH_SIZE = 100  # objects to decode before the event loop may send the next request or read its response

MANAGED_FIELDS = "managedFields"
IDENTITY = ("resourceVersion", "uid")  # of one version of an object; a new cluster uses the same resourceVersions

SHARED_RESOURCES = ("pods", "nodes")  # numerous and similar, and with no other top-level fields than `RawObject`
MIN_SHARED_OBJECTS = 500  # in a smaller collection, the decoder's table would take more memory than it saves

# The object of such an event has the collection's type, so one pass over the line decodes both.
_CHANGE_PREFIXES = (b'{"type":"ADDED"', b'{"type":"MODIFIED"', b'{"type":"DELETED"')

Decode = Callable[[bytes], Any]


class _ListPage[Item](TypedDict, total=False):
    kind: str
    apiVersion: str
    metadata: Object
    items: list[Item] | None


class _Event[Item](msgspec.Struct, gc=False):
    type: str
    object: Item


_decode_raw_page = msgspec.json.Decoder(_ListPage[msgspec.Raw]).decode
_decode_raw_event = msgspec.json.Decoder(_Event[RawObject]).decode
_decode_raw_object = msgspec.json.Decoder(RawObject).decode


class ListWatch[ObjectT: ReadOnlyObject = Object]:
    """An Informer source that lists a collection in pages and watches it with bookmarks.

    `managedFields` is dropped, because it takes more memory than the rest of a Pod and no component reads it. An update
    that omits it preserves the stored value. With a `shape`, undeclared fields are never decoded, which saves most of
    the time of a large list. In a large collection of Pods or Nodes, objects share their equal values.
    """

    def __init__(
        self,
        api: ApiClient,
        resource: str,
        namespace: str | None,
        label_selector: str,
        field_selector: str,
        unhurried: bool = False,
        shape: Any = None,
    ):
        self._api = api
        self._resource = resource
        self._namespace = namespace
        self._selectors = {"labelSelector": label_selector, "fieldSelector": field_selector}
        self._unhurried = unhurried
        self._shape = shape
        self._decode_shaped: Callable[[msgspec.Raw], Any] | None = None
        if shape is not None:
            self._convert_to_shape = partial(msgspec.convert, type=shape)
            self._decode_shaped = msgspec.json.Decoder(shape).decode
            self._decode_shaped_event = msgspec.json.Decoder(_Event[shape]).decode
        self._size = 0  # approximate number of objects in the collection
        self._sharing: SharingDecoder | None = None
        self._heard_s: float | None = None  # when the last list or event arrived, by the event loop's clock
        self._has_watched = False  # since the last list

    async def list(self) -> tuple[dict[str, ObjectT], str]:
        objects: dict[str, ObjectT] = {}
        version = ""
        async for page in self.list_pages(lambda key: None):
            objects |= page.objects
            version = page.version
        return objects, version

    async def list_pages(self, cached: Lookup) -> AsyncIterator[ListedPage]:
        """Yield the collection in pages. An object that has not changed may be taken from `cached`.

        The API server prepares the next page while the current one is decoded and applied.
        """
        self._size = 0
        page = await self._list_page("")
        self._heard_s, self._has_watched = asyncio.get_running_loop().time(), False
        while True:
            self._count_objects(len(page.get("items") or ()))
            token, version = page["metadata"].get("continue", ""), page["metadata"]["resourceVersion"]
            if not token:
                yield ListedPage(await self._decode_items(page, cached), version, is_last=True)
                return
            next_page = asyncio.create_task(self._list_page(token), name=f"list {self._resource}")
            try:
                yield ListedPage(await self._decode_items(page, cached), version, is_last=False)
                page = await next_page
            finally:
                if not next_page.cancel() and not next_page.cancelled():
                    next_page.exception()  # the error of a page that is no longer needed is not logged

    async def _decode_items(self, page: Object, cached: Lookup) -> dict[str, Object]:
        kind, api_version = page.get("kind", "").removesuffix("List"), page.get("apiVersion", "")
        objects: dict[str, Object] = {}
        for number, item in enumerate(page.get("items") or ()):
            if number % DECODE_BATCH_SIZE == 0 and page["metadata"].get("continue"):
                await asyncio.sleep(0)
            await self._api.list_time_slice.acquire()
            found = self._decode_item(item, kind, api_version, cached)
            objects[key_of(found)] = found
        return objects

    def _decode_item(self, item: msgspec.Raw, kind: str, api_version: str, cached: Lookup) -> Object:
        if self._sharing is None:
            found: Object = self._decode_shaped(item) if self._decode_shaped else orjson.loads(memoryview(item))
            found.setdefault("kind", kind)
            found.setdefault("apiVersion", api_version)
            found["metadata"].pop(MANAGED_FIELDS, None)
            return found
        raw = _decode_raw_object(item)
        known = cached(_key_of_raw(raw))
        if known is not None and all(
            known["metadata"].get(name, "") == _metadata_field(raw, name) for name in IDENTITY
        ):
            return known
        raw.metadata.pop(MANAGED_FIELDS, None)
        return self._sharing.decode(raw, kind, api_version)

    def _count_objects(self, added: int) -> None:
        self._size += added
        may_share = self._shape is None and self._resource in SHARED_RESOURCES
        if may_share and self._sharing is None and self._size >= MIN_SHARED_OBJECTS:
            self._sharing = SharingDecoder()

    async def _list_page(self, token: str) -> Object:
        try:
            return await self._api.list(
                self._resource,
                self._namespace,
                label_selector=self._selectors["labelSelector"],
                field_selector=self._selectors["fieldSelector"],
                limit=LIST_PAGE,
                continue_token=token,
                decode=_decode_raw_page,
            )
        except ApiError as error:
            if error.reason in ("Expired", "Gone"):
                raise VersionExpiredError(error.message) from error
            raise ListWatchError(f"{self._resource}: {error.message}") from error

    async def watch(self, version: str) -> AsyncIterator[tuple[str, ObjectT | None, str]]:
        from kubus.api.client.api_client import _encode_query, path_of  # that module imports this one

        now_s, heard_s = asyncio.get_running_loop().time, self._heard_s if self._has_watched else None
        self._has_watched = True
        query = _encode_query(watch="1", resourceVersion=version, allowWatchBookmarks="true", **self._selectors)
        try:
            path = path_of(self._resource, self._namespace)
            async for chunk in self._api.stream(path, query, unhurried=self._unhurried, heard_s=heard_s):
                self._heard_s = now_s()
                for line in io.BytesIO(chunk):  # several times as fast as `splitlines`, which tests each byte
                    if not line.startswith(_CHANGE_PREFIXES):
                        yield self._parse_watch_event(orjson.loads(line))
                    elif self._decode_shaped is not None:
                        yield self._parse_shaped_watch_event(line)
                    elif self._sharing is None:
                        yield self._parse_watch_event(orjson.loads(line))
                    else:
                        yield self._parse_shared_watch_event(line, self._sharing)
        except ApiError as error:
            if error.code == 410 or error.is_version_too_large:
                raise VersionExpiredError(error.message) from error
            raise ListWatchError(f"{self._resource}: {error.message}") from error

    def _parse_watch_event(self, event: Object) -> tuple[str, Any, str]:
        kind, found = event["type"], event["object"]
        if kind == "ERROR":
            raise ApiError.from_status(found)
        version = found["metadata"]["resourceVersion"]
        if kind == "BOOKMARK":
            return "", None, version
        if kind != "MODIFIED":
            self._count_objects(1 if kind == "ADDED" else -1)
        found["metadata"].pop(MANAGED_FIELDS, None)
        if self._shape is not None:
            found = self._convert_to_shape(found)
        return key_of(found), None if kind == "DELETED" else found, version

    def _parse_shaped_watch_event(self, line: bytes) -> tuple[str, Any, str]:
        found = (event := self._decode_shaped_event(line)).object
        if version := found["metadata"].get("resourceVersion"):  # a shape may leave it out
            found["metadata"].pop(MANAGED_FIELDS, None)
            return key_of(found), None if event.type == "DELETED" else found, version
        return self._parse_watch_event(orjson.loads(line))

    def _parse_shared_watch_event(self, line: bytes, sharing: SharingDecoder) -> tuple[str, Any, str]:
        raw = (event := _decode_raw_event(line)).object
        if event.type == "DELETED":
            return _key_of_raw(raw), None, _metadata_field(raw, "resourceVersion")
        raw.metadata.pop(MANAGED_FIELDS, None)
        found = sharing.decode(raw, raw.kind, raw.api_version)
        return key_of(found), found, found["metadata"]["resourceVersion"]


def _metadata_field(raw: RawObject, name: str) -> str:
    return orjson.loads(bytes(raw.metadata[name])) if name in raw.metadata else ""


def _key_of_raw(raw: RawObject) -> str:
    namespace, name = _metadata_field(raw, "namespace"), _metadata_field(raw, "name")
    return f"{namespace}/{name}" if namespace else name
