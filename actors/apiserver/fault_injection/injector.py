"""Records the requests of one user, and injects faults into them.

Each fault is something that a client of Kubernetes can experience. For example, status 409 is never made up: the
injector stores the object again under a new resourceVersion, so the write really conflicts and watchers get an event.
"""

import asyncio
from collections import deque
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import Any
from urllib.parse import parse_qs

import orjson

from kubus.actors.apiserver.fault_injection.messages import (
    BACKGROUND_RESOURCES,
    WRITE_VERBS,
    InjectRequest,
    ObjectChange,
    RecordedRequest,
    RecordingReply,
    WriteFault,
)
from kubus.actors.apiserver.fault_injection.watches import Dispatch, WatchFaults
from kubus.actors.apiserver.flowcontrol.disconnects import hold_unless_client_leaves
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse
from kubus.actors.apiserver.request.request_info import RequestInfo, is_true
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.cache.entry import DELETED
from kubus.actors.apiserver.storage.cache.watch_cache import REGISTRY_PREFIX
from kubus.actors.state.messages import Compare, Put, Range, Txn
from kubus.api import errors
from kubus.runtime import environment

MAX_UNREPORTED_REQUESTS = 50_000  # older ones are dropped if the administrator's client no longer fetches them

Response = ApiResponse | StreamResponse


class FaultInjector:
    """One recording, with the faults that currently apply to its user."""

    def __init__(self, server: Server, user: str) -> None:
        self.user = user
        self._server = server
        self._began = environment.monotonic()  # not the cluster's clock, which a test may advance
        self._requests: deque[RecordedRequest] = deque(maxlen=MAX_UNREPORTED_REQUESTS)
        self._in_flight = 0
        self._unblocked = asyncio.Event()
        self._watches = WatchFaults(server.cache)
        self._fault: WriteFault | None = None
        self._earlier_changes = 0  # by writes that match the fault
        self._has_fired = False
        self._one_write = asyncio.Lock()

    def inject(self, request: InjectRequest) -> None:
        self._fault, self._earlier_changes = request.write, 0
        if request.begins_run:
            self._has_fired = self._watches.has_fired = False
        if request.blocked:
            self._block()
        elif not self._unblocked.is_set():
            self._watches.forget_open_watches()
            self._unblocked.set()
        self._watches.inject(request.watch)

    def report(self, revision: int) -> RecordingReply:
        requests = list(self._requests)
        self._requests.clear()
        return RecordingReply(
            revision=self._server.cache.revision,
            requests=requests,
            changes=sorted(self._changes_after(revision), key=lambda change: change.revision),
            watched=self._watches.watched_resources(),
            in_flight=self._in_flight,
            blocked=not self._unblocked.is_set(),
            fired=self._has_fired or self._watches.has_fired,
        )

    async def handle(self, call: ApiCall, info: RequestInfo, dispatch: Dispatch) -> Response:
        if self._fault is not None and _is_foreground_write(info):
            # No other write may slip in between the chosen write and a kill.
            async with hold_unless_client_leaves(self._one_write):
                response = await self._record(call, info, dispatch)
        else:
            response = await self._record(call, info, dispatch)
        if response is None:
            await self._unblocked.wait()
            raise errors.unavailable("the request was dropped by fault injection")
        return response

    async def _record(self, call: ApiCall, info: RequestInfo, dispatch: Dispatch) -> Response | None:
        """Handle and record a request. Return None if the user is blocked and must not get a response."""
        if not self._unblocked.is_set():
            return None
        fields = _describe_request(call, info)
        fields.update(revision=self._server.cache.revision, code=500)
        self._in_flight += 1
        try:
            if info.is_resource and info.verb in WRITE_VERBS:
                response = await self._write(call, info, dispatch, fields)
            elif self._fault is not None and self._fault.type == "500" and _matches(self._fault, info, fields):
                self._fire("read-error", fields)
                raise errors.internal("etcdserver: leader changed")
            else:
                response = await self._watches.read(call, info, dispatch)
            fields["code"] = response.status
            if info.verb == "list" and (selector := info.query.get("labelSelector")) and _is_empty_list(response):
                fields["unmatched_selector"] = selector
        except errors.ApiError as error:
            fields["code"] = error.code
            raise
        finally:
            self._in_flight -= 1
            self._requests.append(RecordedRequest(environment.monotonic() - self._began, info.verb, **fields))
        return None if fields.get("fault") == "kill" else response

    async def _write(self, call: ApiCall, info: RequestInfo, dispatch: Dispatch, fields: dict[str, Any]) -> Response:
        """Handle a write with any fault that is due, and add the outcome to the `fields` of its record."""
        resource = self._server.registry.lookup(info.group, info.version, info.resource)
        if resource is None or resource.is_virtual or "dryRun" in info.query:
            return await dispatch(call, info)
        if _is_foreground_write(info):
            self._watches.note_write()
        fault = self._fault if self._fault is not None and _matches(self._fault, info, fields) else None
        due = fault.type if fault is not None and self._earlier_changes + 1 == fault.occurrence else ""
        if due == "429":
            self._fire(due, fields)
            raise errors.too_many_requests("Too many requests, please try again later.")
        if due == "500":
            self._fire(due, fields)
            raise errors.internal("etcdserver: leader changed")
        if due == "409" and fields["conditional"] and await self._store_again(resource.key(info.namespace, info.name)):
            self._fire(due, fields)
        before = await self._stored_revision(resource, info)
        fields["revision"] = self._server.cache.revision
        response = await dispatch(call, info)
        if not isinstance(response, ApiResponse) or response.status >= 300:
            return response
        is_create = info.verb == "create" and not info.subresource
        fields["changed"] = is_create or await self._stored_revision(resource, info) != before
        metadata = _decode(response.body).get("metadata") or {}
        fields["uid"] = metadata.get("uid", "")
        if is_create:
            fields["name"] = metadata.get("name", "")
        if fault is not None and fields["changed"]:
            self._earlier_changes += 1
            if due == "kill":
                self._fire(due, fields)
                self._block()
            elif due == "lost-response":
                self._fire(due, fields)
                raise errors.timeout("request did not complete within the allotted timeout")
        return response

    def _fire(self, fault_type: str, fields: dict[str, Any]) -> None:
        self._fault, self._has_fired = None, True
        fields["fault"] = fault_type

    def _block(self) -> None:
        if self._unblocked.is_set():
            self._unblocked = asyncio.Event()

    async def _stored_revision(self, resource: Resource, info: RequestInfo) -> int:
        """Return the revision of the last change of the request's object or resource, or 0 for a missing object."""
        await self._server.barrier.wait_until_fresh()
        key = resource.key(info.namespace, info.name)
        cache = self._server.cache.for_key(key)
        if cache is None:  # the CRD has been deleted
            return 0
        if not info.name:
            return cache.changed_revision
        entry = cache.entries.get(key)
        return 0 if entry is None else int(entry.revision)

    async def _store_again(self, key: bytes) -> bool:
        """Give an object a new resourceVersion, as a concurrent writer does. Return False if it does not exist."""
        state = self._server.state
        stored = (await state.range(Range(key))).result.kvs
        for kv in stored:
            await state.txn(Txn([Compare(key, "mod", "=", kv.mod_revision)], [Put(key, kv.value, kv.lease)]))
        return bool(stored)

    def _changes_after(self, revision: int) -> Iterator[ObjectChange]:
        for cache in self._server.cache.stored_caches():
            if cache.changed_revision <= revision:
                continue
            resource = ".".join(reversed(cache.prefix[len(REGISTRY_PREFIX) : -1].decode().split("/")))
            if resource in BACKGROUND_RESOURCES:
                continue
            events = cache.events_since(revision) if revision else None
            if events is None:
                changes = [(entry, entry.body) for entry in cache.entries.values()]
            else:
                changes = [(event.entry, b"" if event.kind == DELETED else event.entry.body) for event in events]
            for entry, body in changes:
                yield ObjectChange(resource, entry.key[len(cache.prefix) :].decode(), entry.revision, body)


def _is_empty_list(response: Response) -> bool:
    body = _decode(response.body) if isinstance(response, ApiResponse) and response.status == 200 else {}
    return bool(body) and not body.get("items") and not body.get("rows")


def _is_foreground_write(info: RequestInfo) -> bool:
    return info.is_resource and info.verb in WRITE_VERBS and info.group_resource not in BACKGROUND_RESOURCES


def _matches(fault: WriteFault, info: RequestInfo, fields: dict[str, Any]) -> bool:
    target = (info.verb, info.group_resource, info.subresource)
    return (
        target == (fault.verb, fault.resource, fault.subresource)
        and fnmatchcase(info.namespace, fault.namespace)
        and fnmatchcase(fields["name"] or fields.get("generate_name", ""), fault.name)
    )


def _describe_request(call: ApiCall, info: RequestInfo) -> dict[str, Any]:
    """Return the fields of a `RecordedRequest` that do not depend on the response."""
    if not info.is_resource:
        return {"path": info.path}
    fields: dict[str, Any] = {
        name: getattr(info, name) for name in ("group", "resource", "subresource", "namespace", "name")
    }
    if info.subresource == "exec":
        fields["command"] = " ".join(parse_qs(call.query).get("command", ()))
    if info.verb not in WRITE_VERBS:
        is_streaming = info.verb == "watch" and is_true(info.query.get("sendInitialEvents"))
        accepts_any = info.verb != "get" and info.query.get("resourceVersion") == "0"
        return fields | {"allows_stale": accepts_any and not is_streaming, "streaming_list": is_streaming}
    body = _decode(call.body)
    metadata = body.get("preconditions" if info.verb == "delete" else "metadata")
    texts = {key: value for key, value in metadata.items() if isinstance(value, str)} if type(metadata) is dict else {}
    if info.verb == "create" and not info.subresource:
        fields["name"] = texts.get("name", "")
        fields["generate_name"] = "" if fields["name"] else texts.get("generateName", "")
    fields["conditional"] = info.verb != "create" and bool(texts.get("resourceVersion"))
    fields["server_side_apply"] = call.content_type.startswith("application/apply-patch")
    return fields


def _decode(body: bytes) -> dict[str, Any]:
    """Return the JSON object in a body, or {} for any other content, which the verb's handler validates."""
    try:
        found = orjson.loads(body)
    except orjson.JSONDecodeError:
        return {}
    return found if isinstance(found, dict) else {}
