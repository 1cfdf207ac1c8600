"""The list handler, which returns objects in key order, with optional pagination.

A continue token holds the revision of the first page and the next key. Later pages use the same revision. They come
from the watch cache while its history includes that revision, and otherwise from the datastore. A compacted revision
gets 410 even if the cache could serve it, so that a token's lifetime does not depend on other clients' writes.

The revision of a list depends on resourceVersionMatch, the limit, and resourceVersion (unset, "0" or N):

    match           paging      unset       "0"        N
    unset           no limit    latest      any        N or newer
    unset           limit       latest      any        N
    Exact           either      invalid     invalid    N
    NotOlderThan    either      invalid     any        N or newer
"""

import base64
import binascii
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import orjson

from kubus.actors.apiserver.request.call import ApiCall, ApiResponse
from kubus.actors.apiserver.request.integers import parse_int_param
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.resource_version import parse_resource_version, wait_for_revision, wait_for_version
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.validation.field import forbidden, not_supported
from kubus.actors.apiserver.serializer.lists import build_list_response
from kubus.actors.apiserver.serializer.negotiation import METADATA, negotiate
from kubus.actors.apiserver.serializer.representation import Representation
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.cache.lookup import read_page
from kubus.actors.apiserver.storage.cache.resource_cache import ResourceCache
from kubus.actors.apiserver.storage.cache.selection import (
    Selection,
    build_selection,
    parse_selector_syntax,
)
from kubus.actors.apiserver.verbs.write_requests import invalid_options_error
from kubus.actors.state.messages import COMPACTED, FUTURE_REVISION, Range
from kubus.api import errors
from kubus.api.integers import MAX_INT64
from kubus.bus import RemoteError

EXACT = "Exact"
VERSION_MATCH_PARAM = "resourceVersionMatch"
ANY_REVISION = -1  # in a continue token, means to continue at the latest revision
NOT_OLDER_THAN = "NotOlderThan"
TOKEN_VERSION = "kubus/v1"  # continue tokens of another version get 410, as in Kubernetes
_INVALID_TOKEN_MESSAGE = "invalid continue token: continue key is not valid"
MAX_LIMIT = 2**31  # upper bound for `limit`; far larger than any list
DATASTORE_PAGE_SIZE = 500  # keys per datastore request when a selector makes a page need several


@dataclass(slots=True)
class ListPage:
    """One page of a list. `following` is the first key of the next page, or empty on the last page."""

    entries: list[Entry]
    revision: int
    following: bytes = b""
    remaining: int | None = None

    def list_metadata(self) -> dict[str, str | int]:
        metadata: dict[str, str | int] = {"resourceVersion": str(self.revision)}
        if self.following:
            metadata["continue"] = _encode_continue_token(self.revision, self.following)
            if self.remaining is not None:
                metadata["remainingItemCount"] = self.remaining
        return metadata


async def handle_list(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    wanted = negotiate(call.accept)
    if wanted.form == METADATA:
        raise errors.not_acceptable("a list cannot be returned as PartialObjectMetadata")
    selection = parse_list_options(server, info, resource)
    page = await find_page(server, info, resource, selection)
    representation = Representation(resource, wanted, info.query, server.clock, typed_items=call.over_bus)
    metadata = page.list_metadata()
    if resource.custom is not None and representation.is_plain:
        metadata.setdefault("continue", "")
    return await build_list_response(representation, [entry.body for entry in page.entries], metadata, call.encoding)


def parse_list_options(server: Server, info: RequestInfo, resource: Resource) -> Selection:
    """Validate the options of a list or deletecollection request, and return its selectors. Raises ApiError."""
    query = info.query
    for name in ("timeoutSeconds", "limit"):  # lists only validate the former, and use the server's request timeout
        parse_int_param(query.get(name, ""))
    labels, fields = parse_selector_syntax(query)
    _validate_list_options(
        info, query.get("resourceVersion", ""), query.get(VERSION_MATCH_PARAM, ""), query.get("continue", "")
    )
    return build_selection(resource, query, labels, fields, server.cache.selectable_fields(resource))


def storage_prefix(resource: Resource, namespace: str) -> bytes:
    """Return the storage key prefix of a resource, limited to a namespace if one is given."""
    return resource.key(namespace, "") if namespace and resource.namespaced else resource.storage_prefix


async def find_page(server: Server, info: RequestInfo, resource: Resource, selection: Selection) -> ListPage:
    """Return the page of objects that a list request selects."""
    query = info.query
    limit = min(max(parse_int_param(query.get("limit", "")) or 0, 0), MAX_LIMIT)
    version, match = query.get("resourceVersion", ""), query.get("resourceVersionMatch", "")
    token = query.get("continue", "")
    prefix = storage_prefix(resource, info.namespace)
    if token:
        revision, start = _decode_continue_token(token, prefix)
        if revision == ANY_REVISION:
            await wait_for_version(server, "", resource)
            return await _read_page(server, resource, prefix, selection, limit, server.cache.revision, start)
        return await _page_at_revision(server, resource, prefix, selection, limit, revision, start)
    if match == EXACT or (limit and not match and version not in ("", "0")):
        return await _page_at_revision(
            server, resource, prefix, selection, limit, parse_resource_version(version), prefix
        )
    await wait_for_version(server, version, resource)
    return await _read_page(server, resource, prefix, selection, limit, server.cache.revision, prefix)


async def _page_at_revision(
    server: Server, resource: Resource, prefix: bytes, selection: Selection, limit: int, revision: int, start: bytes
) -> ListPage:
    """Return one page of a list as it was at an exact resourceVersion."""
    await wait_for_revision(server, revision, resource)
    if revision < server.cache.revision:
        with _compaction_as_expired(prefix, start):
            await server.state.range(Range(prefix, count_only=True, revision=revision))
    return await _read_page(server, resource, prefix, selection, limit, revision, start)


@contextmanager
def _compaction_as_expired(prefix: bytes, start: bytes) -> Iterator[None]:
    """Convert the datastore's error for a compacted revision to ApiError (Expired)."""
    try:
        yield
    except RemoteError as error:
        if error.kind in (COMPACTED, FUTURE_REVISION):
            raise _resource_expired_error(prefix, start) from error
        raise


def _resource_expired_error(prefix: bytes, start: bytes) -> errors.ApiError:
    """Return the 410 error for a compacted revision.

    If the list is past its first page, the error includes a continue token for fetching the rest at the latest
    revision.
    """
    if start == prefix:
        return errors.gone("The resourceVersion for the provided list is too old.")
    gone = errors.gone(
        "The provided continue parameter is too old to display a consistent list result. You can start a new list "
        "without the continue parameter, or use the continue token in this response to retrieve the remainder of the "
        "results. Continuing with the provided token results in an inconsistent list - objects that were created, "
        "modified, or deleted between the time the first chunk was returned and now may show up in the list."
    )
    gone.metadata = {"continue": _encode_continue_token(ANY_REVISION, start)}
    return gone


async def _read_page(
    server: Server, resource: Resource, prefix: bytes, selection: Selection, limit: int, revision: int, start: bytes
) -> ListPage:
    """Read a page from the watch cache, or from the datastore if the revision has left the cache's history."""
    cache = server.cache.for_resource(resource)
    server.cache.check_readable(prefix)
    page = await read_page(cache, prefix, selection, limit, revision, start)
    if page is not None:
        return ListPage(page.entries, revision, page.following, page.remaining)
    with _compaction_as_expired(prefix, start):
        return await _read_page_from_datastore(server, cache, prefix, selection, limit, revision, start)


async def _read_page_from_datastore(
    server: Server, cache: ResourceCache, prefix: bytes, selection: Selection, limit: int, revision: int, start: bytes
) -> ListPage:
    """Read a page at an old revision from the datastore, using several requests if a selector requires it."""
    entries: list[Entry] = []
    while True:
        step = limit - len(entries) + 1 if limit and selection.is_everything else DATASTORE_PAGE_SIZE
        reply = await server.state.range(Range(start, prefix[:-1] + b"0", limit=step, revision=revision))
        for kv in reply.result.kvs:
            entry = await cache.to_served_version(Entry.from_stored(kv.key, kv.value, kv.mod_revision))
            if not selection.matches(entry):
                continue
            if limit and len(entries) == limit:
                remaining = reply.result.count - limit if selection.is_everything else None
                return ListPage(entries, revision, kv.key, remaining)
            entries.append(entry)
        if not reply.result.more:
            return ListPage(entries, revision)
        start = reply.result.kvs[-1].key + b"\0"


def _validate_list_options(info: RequestInfo, version: str, match: str, token: str) -> None:
    """Reject invalid combinations of list options, as Kubernetes does."""
    causes = []
    if match and not version:
        causes.append(
            forbidden(VERSION_MATCH_PARAM, "resourceVersionMatch is forbidden unless resourceVersion is provided")
        )
    if match and token:
        causes.append(forbidden(VERSION_MATCH_PARAM, "resourceVersionMatch is forbidden when continue is provided"))
    if match not in ("", EXACT, NOT_OLDER_THAN):
        causes.append(not_supported(VERSION_MATCH_PARAM, match, (EXACT, NOT_OLDER_THAN, ""), keep_order=True))
    if match == EXACT and version == "0":
        causes.append(
            forbidden(VERSION_MATCH_PARAM, 'resourceVersionMatch "exact" is forbidden for resourceVersion "0"')
        )
    if info.verb == "list" and "sendInitialEvents" in info.query:
        causes.append(forbidden("sendInitialEvents", "sendInitialEvents is forbidden for list"))
    if causes:
        raise invalid_options_error(info, *causes)
    if token and version not in ("", "0"):
        raise errors.bad_request("specifying resource version is not allowed when using continue")


def _encode_continue_token(revision: int, key: bytes) -> str:
    token = orjson.dumps({"v": TOKEN_VERSION, "rv": revision, "start": key.decode()})
    return base64.urlsafe_b64encode(token).decode().rstrip("=")


def _decode_continue_token(token: str, prefix: bytes) -> tuple[int, bytes]:
    if illegal := re.search(r"[^\w=-]|.\Z" if len(token) % 4 == 1 else r"[^\w=-]", token, re.ASCII):
        raise errors.bad_request(f"{_INVALID_TOKEN_MESSAGE}: illegal base64 data at input byte {illegal.start()}")
    try:
        found = orjson.loads(base64.urlsafe_b64decode(token + "=" * (-len(token) % 4)))
        if not found.get("v"):
            raise errors.bad_request(f"{_INVALID_TOKEN_MESSAGE}: server does not recognize this encoded version ")
        version, revision, start = found["v"], found["rv"], found["start"].encode()
    except binascii.Error, ValueError, KeyError, TypeError, AttributeError:
        raise errors.bad_request(f"{_INVALID_TOKEN_MESSAGE}: it could not be decoded") from None
    if version != TOKEN_VERSION:
        raise errors.gone("continue key has an unsupported version; start a new list")
    if (
        type(revision) is not int
        or not (revision == ANY_REVISION or 0 < revision <= MAX_INT64)
        or not start.startswith(prefix)
    ):
        raise errors.bad_request(f"{_INVALID_TOKEN_MESSAGE}: it belongs to another list")
    return revision, start
