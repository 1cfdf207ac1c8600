"""A Kubernetes API client that components use over the bus.

Objects are plain dicts. An error response raises `ApiError`. Transient bus errors (`Unavailable`, `DeadlineExceeded`,
`Overloaded`) propagate, and callers requeue. Reads are retried on another API server. A write that was sent is not
retried, because its outcome is unknown if the response is lost. The caller's next reconcile observes the outcome.

The client limits its concurrent requests (see `request_window`). Requests for Leases have a separate limit, so that
heartbeats never wait for other requests.

The write of a leader carries its term (see `term`). It raises `LeadershipLostError` if that term has ended.

Resources are named `plural[.group][/version]`, for example `pods` or `deployments.apps`. The default version is v1.
A `ResourceName` also gives the objects a static type.
"""

import asyncio
import copy
import time
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Literal, NoReturn, TypedDict, overload
from urllib.parse import urlencode

import orjson

from kubus.api.client.client_servers import Servers, endpoints_for
from kubus.api.client.list_watch import Decode, ListWatch
from kubus.api.client.paths import is_blank, object_path, path_of
from kubus.api.client.request_batcher import BATCHED_FLOWS, RequestBatcher
from kubus.api.client.request_window import RequestWindow
from kubus.api.client.trigger import current_trigger
from kubus.api.errors import ApiError, bad_request
from kubus.api.messages import (
    STATUS,
    TERM_ENDED,
    VERSION_AGE_PARAM,
    ApiReply,
    ApiRequest,
    ApiStreamRequest,
    RenewLeasesRequest,
)
from kubus.api.meta import Object
from kubus.bus import BusError, Client, Directory, Overloaded, RemoteError
from kubus.bus.address import role_of
from kubus.bus.errors import LeadershipLostError
from kubus.runtime import tracing
from kubus.runtime.histograms import DurationHistograms
from kubus.runtime.objects import ReadOnlyObject, ResourceName
from kubus.runtime.time_slice import SharedTimeSlice

if TYPE_CHECKING:  # only a leader needs that module
    from kubus.api.client.term import Term, TermScope

REQUEST_TIMEOUT_S = 10.0
LIST_TIMEOUT_S = 60.0
WATCH_OPEN_TIMEOUT_S = 10.0
MAX_REQUESTS_IN_FLIGHT = 192  # keeps an API server busy, and fits into the queues of a default priority level
MAX_LEASE_REQUESTS_IN_FLIGHT = 512  # renews the Leases of 5,000 Nodes on time even if a response takes a second
# Part of its timeout for which a request may wait to be sent. A later request would probably time out after the API
# server has done the work.
MAX_QUEUE_TIME_FRACTION = 0.75
STREAM_BYTES_PER_ITERATION = 512 << 10  # about 250 watch events, whose handlers block the event loop for some 20 ms
MAX_BATCHED_BYTES = 16 << 10  # the API server would decline a larger request in a batch

PATCH_TYPES = {
    "json": "application/json-patch+json",
    "merge": "application/merge-patch+json",
    "strategic": "application/strategic-merge-patch+json",
    "apply": "application/apply-patch+yaml",
}

Propagation = Literal["Background", "Foreground", "Orphan"]

term_scope: ContextVar[TermScope | None] = ContextVar("term", default=None)


def current_term() -> Term | None:
    """Return the leader's term to which the writes of this task belong."""
    scope = term_scope.get()
    return scope.term if scope is not None else None


class ObjectList[ObjectT: ReadOnlyObject = Object](TypedDict):
    """A List of the API, whose `items` are the objects."""

    apiVersion: str
    kind: str
    metadata: Object
    items: list[ObjectT]


class ApiClient:
    """A client that sends each request to any one of the API servers at `endpoints`.

    A `resource` is a plural with its group, and selects its version as in `Cluster`. The methods raise ApiError if a
    request fails, and Overloaded if it has waited for 7.5 s in the client's queue.
    """

    def __init__(self, client: Client, endpoints: Sequence[str]):
        self._servers = Servers(client, endpoints)
        self._requests = RequestWindow(MAX_REQUESTS_IN_FLIGHT)
        self._lease_requests = RequestWindow(MAX_LEASE_REQUESTS_IN_FLIGHT)
        self._manager = role_of(client.sender)
        self._batcher = RequestBatcher(self._servers)
        self._batched_flows = BATCHED_FLOWS.get(self._manager, ())
        self._tracer = tracing.of_process()
        self.answers: Counter[tuple[str, int]] = Counter()  # response counts by HTTP method and status code
        self.list_time_slice = SharedTimeSlice()  # a new leader lists hundreds of resources at once
        self.durations = DurationHistograms()  # by HTTP method
        self.on_warning: Callable[[str], None] | None = None  # receives each warning of the API server
        self._on_success: Callable[[ApiRequest, ApiReply], None] | None = None
        self._service_account = ""

    @classmethod
    def of_node(cls, client: Client, directory: Directory, node: str) -> ApiClient:
        """Create a client for an actor on `node`. It prefers the API servers on that node."""
        return cls(client, endpoints_for(directory, node, client.sender))

    def _as_service_account(self, name: str) -> ApiClient:
        """Return a client whose requests, except watches, act as a ServiceAccount of kube-system.

        It shares this client's connections, limits and metrics. Only the controller manager may use it.
        """
        client = copy.copy(self)
        client._service_account = name
        return client

    async def get[ObjectT: ReadOnlyObject = Object](
        self,
        resource: ResourceName[ObjectT] | str,
        name: str,
        namespace: str | None = None,
        subresource: str | None = None,
    ) -> ObjectT:
        """Return one object. Raises ApiError with code 404 if it does not exist.

        Args:
            resource: A plural with its group, such as "deployments.apps".
            name: The object's name.
            namespace: Its namespace. Omit it for a cluster-scoped resource.
            subresource: A subresource to address instead of the object, such as "status".
        """
        return await self.call("GET", object_path(resource, namespace, name, subresource))

    @overload
    async def list[ObjectT: ReadOnlyObject](
        self,
        resource: ResourceName[ObjectT],
        namespace: str | None = None,
        *,
        label_selector: str = "",
        field_selector: str = "",
        limit: int = 0,
        resource_version: str = "",
        continue_token: str = "",
        decode: Decode = orjson.loads,
    ) -> ObjectList[ObjectT]: ...
    @overload
    async def list(
        self,
        resource: str,
        namespace: str | None = None,
        *,
        label_selector: str = "",
        field_selector: str = "",
        limit: int = 0,
        resource_version: str = "",
        continue_token: str = "",
        decode: Decode = orjson.loads,
    ) -> Object: ...
    async def list(
        self,
        resource: ResourceName[Any] | str,
        namespace: str | None = None,
        *,
        label_selector: str = "",
        field_selector: str = "",
        limit: int = 0,
        resource_version: str = "",
        continue_token: str = "",
        decode: Decode = orjson.loads,
    ) -> ReadOnlyObject:
        """Return the List object, whose `items` are the objects.

        Args:
            resource: A plural with its group, such as "deployments.apps".
            namespace: The namespace to list, by default all.
            label_selector: Selects objects by their labels, as in "app=web,tier=db".
            field_selector: Selects objects by their fields, as in "status.phase=Running".
            limit: Return one page of at most this many objects.
            resource_version: The API's parameter `resourceVersion`. By default, the list is current.
            continue_token: The `metadata.continue` of the previous page.
            decode: The function that parses the response.
        """
        check_selector_types(label_selector, field_selector)
        query = _encode_query(
            labelSelector=label_selector,
            fieldSelector=field_selector,
            limit=str(limit) if limit else "",
            resourceVersion=resource_version,
            **{"continue": continue_token},
        )
        path = path_of(resource, namespace)
        return await self.call("GET", path, query, timeout_s=LIST_TIMEOUT_S, decode=decode)

    @overload
    async def create[ObjectT: ReadOnlyObject](
        self,
        resource: ResourceName[ObjectT],
        obj: ObjectT,
        namespace: str | None = None,
        *,
        subresource: str | None = None,
        name: str | None = None,
    ) -> ObjectT: ...
    @overload
    async def create(
        self,
        resource: str,
        obj: ReadOnlyObject,
        namespace: str | None = None,
        *,
        subresource: str | None = None,
        name: str | None = None,
    ) -> Object: ...
    async def create(
        self,
        resource: ResourceName[Any] | str,
        obj: ReadOnlyObject,
        namespace: str | None = None,
        *,
        subresource: str | None = None,
        name: str | None = None,
    ) -> ReadOnlyObject:
        """Create an object, or post to a subresource, and return the result.

        Args:
            resource: A plural with its group, such as "deployments.apps".
            obj: The object to send.
            namespace: Where to create it, by default in its own namespace.
            subresource: The subresource to post to, such as "eviction".
            name: The name of the object that has this subresource.
        """
        namespace = namespace if namespace is not None else obj.get("metadata", {}).get("namespace")
        return await self.call("POST", path_of(resource, namespace, name or None, subresource), body=obj)

    @overload
    async def update[ObjectT: ReadOnlyObject](
        self, resource: ResourceName[ObjectT], obj: ObjectT, subresource: str | None = None
    ) -> ObjectT: ...
    @overload
    async def update(self, resource: str, obj: ReadOnlyObject, subresource: str | None = None) -> Object: ...
    async def update(
        self, resource: ResourceName[Any] | str, obj: ReadOnlyObject, subresource: str | None = None
    ) -> ReadOnlyObject:
        """Replace an object. The write fails with a conflict if the object's `resourceVersion` is stale.

        Args:
            resource: A plural with its group, such as "deployments.apps".
            obj: The whole new state of the object.
            subresource: A subresource to address instead of the object, such as "status".
        """
        metadata = obj["metadata"]
        path = object_path(resource, metadata.get("namespace"), metadata["name"], subresource)
        return await self.call("PUT", path, body=obj)

    async def patch[ObjectT: ReadOnlyObject = Object](
        self,
        resource: ResourceName[ObjectT] | str,
        name: str,
        patch: Any,
        namespace: str | None = None,
        *,
        subresource: str | None = None,
        kind: Literal["json", "merge", "strategic"] = "merge",
        decode: Decode = orjson.loads,
    ) -> ObjectT:
        """Patch an object, and return its new state. Raises ApiError.

        Args:
            resource: A plural with its group, such as "deployments.apps".
            name: The object's name.
            patch: The fields to change, or a list of operations if `kind` is "json".
            namespace: Its namespace. Omit it for a cluster-scoped resource.
            subresource: A subresource to address instead of the object, such as "status".
            kind: The format of the patch: JSON Patch, JSON Merge Patch or strategic merge patch.
            decode: The function that parses the response.
        """
        path = object_path(resource, namespace, name, subresource)
        return await self.call("PATCH", path, body=patch, content_type=PATCH_TYPES[kind], decode=decode)

    @overload
    async def apply[ObjectT: ReadOnlyObject](
        self, resource: ResourceName[ObjectT], obj: ObjectT, *, field_manager: str = "", subresource: str | None = None
    ) -> ObjectT: ...
    @overload
    async def apply(
        self, resource: str, obj: Object, *, field_manager: str = "", subresource: str | None = None
    ) -> Object: ...
    async def apply(
        self,
        resource: ResourceName[Any] | str,
        obj: ReadOnlyObject,
        *,
        field_manager: str = "",
        subresource: str | None = None,
    ) -> ReadOnlyObject:
        """Create or update an object with server-side apply, taking ownership of conflicting fields.

        Args:
            resource: A plural with its group, such as "deployments.apps".
            obj: The object, with only the fields that you manage.
            field_manager: The owner of these fields, by default the caller's role.
            subresource: A subresource to address instead of the object, such as "status".
        """
        metadata = obj["metadata"]
        path = object_path(resource, metadata.get("namespace"), metadata["name"], subresource)
        query = _encode_query(fieldManager=field_manager or self._manager, force="true")
        return await self.call("PATCH", path, query, body=obj, content_type=PATCH_TYPES["apply"])

    async def delete(
        self,
        resource: ResourceName[Any] | str,
        name: str,
        namespace: str | None = None,
        *,
        uid: str | None = None,
        resource_version: str | None = None,
        grace_period_s: int | None = None,
        propagation: Propagation | None = None,
        decode: Decode = orjson.loads,
    ) -> Object:
        """Delete an object, without waiting until it is gone.

        Args:
            resource: A plural with its group, such as "deployments.apps".
            name: The object's name.
            namespace: Its namespace. Omit it for a cluster-scoped resource.
            uid: Delete the object only if it has this UID.
            resource_version: Delete the object only if it has this resourceVersion.
            grace_period_s: The seconds that a Pod gets to stop, instead of those in its spec.
            propagation: How its dependents are deleted: "Background", "Foreground" or "Orphan".
            decode: The function that parses the response.
        """
        options: Object = {"kind": "DeleteOptions", "apiVersion": "v1"}
        preconditions = {"uid": uid, "resourceVersion": resource_version}
        if "" in preconditions.values():
            raise bad_request("a precondition is empty; omit it to delete the object in any case")
        if any(preconditions.values()):
            options["preconditions"] = {field: value for field, value in preconditions.items() if value}
        if grace_period_s is not None:
            options["gracePeriodSeconds"] = grace_period_s
        if propagation is not None:
            options["propagationPolicy"] = propagation
        return await self.call("DELETE", object_path(resource, namespace, name), body=options, decode=decode)

    async def delete_collection(
        self,
        resource: ResourceName[Any] | str,
        namespace: str | None,
        *,
        label_selector: str = "",
        field_selector: str = "",
    ) -> Object:
        """Delete the objects that match the selectors, which by default are all objects in the namespace."""
        check_selector_types(label_selector, field_selector)
        for selector in (label_selector, field_selector):
            if selector != "" and is_blank(selector):  # it would match every object, although it is not the default
                raise bad_request(f"the selector {selector!r} has no requirement; omit it to select all objects")
        query = _encode_query(labelSelector=label_selector, fieldSelector=field_selector)
        return await self.call("DELETE", path_of(resource, namespace), query, timeout_s=LIST_TIMEOUT_S)

    async def call(
        self,
        verb: str,
        path: str,
        query: str = "",
        *,
        body: Any = None,
        content_type: str = "application/json",
        accept: str = "application/json",
        timeout_s: float = REQUEST_TIMEOUT_S,
        decode: Decode = orjson.loads,
    ) -> Any:
        """Send one REST request and return the decoded response. Raises ApiError for an error response."""
        encoded = orjson.dumps(body) if body is not None else b""
        cause = self._tracer.encode_cause() if self._tracer.is_on and verb != "GET" else ""
        content_type = content_type if encoded else ""
        term = current_term() if verb != "GET" else None
        if term is not None and term.api._servers is not self._servers:  # this client may address another cluster
            term = None
        account, record = self._service_account, term.record if term is not None else None
        request = ApiRequest(
            verb, path, query, content_type, accept, encoded, current_trigger(), cause, account, record
        )
        began_s = time.perf_counter()
        resource = resource_of_path(path)
        window, flow = self._lease_requests if resource == "leases" else self._requests, (verb, resource)
        if not window.try_acquire(flow):
            timeout_s -= await _wait_for_slot(window, flow, timeout_s * MAX_QUEUE_TIME_FRACTION)
        try:
            if term is not None and not term.is_active:
                timeout_s -= await _wait_for_term(term, flow, timeout_s * MAX_QUEUE_TIME_FRACTION)
            if flow in self._batched_flows and len(encoded) <= MAX_BATCHED_BYTES:
                reply = await self._request_in_batch(request, flow, timeout_s, term)
            else:
                reply = await self._servers.request(request, timeout_s, repeat=verb == "GET")
        except BusError as error:
            if cause:
                self._tracer.add_failed_call(f"{verb} {resource}", f"no response ({error.code})")
            raise
        finally:
            window.release(flow)
        self.durations.observe(time.perf_counter() - began_s, verb)
        self.answers[verb, reply.status] += 1
        if self.on_warning is not None:
            for warning in reply.headers.get("Warning", "").splitlines():
                self.on_warning(warning)
        if reply.status >= 300:
            if cause:
                self._tracer.add_failed_call(f"{verb} {resource}", f"status {reply.status}")
            failure = ApiError.from_status(orjson.loads(reply.body) if reply.body else {}, reply.status)
            if term is not None and failure.reason == TERM_ENDED:
                term.end()
                await _fail_after_term(flow)
            raise failure
        if self._on_success is not None:
            self._on_success(request, reply)
        return decode(reply.body) if reply.body else {}

    async def renew_node_leases(self, leases: Sequence[tuple[str, int]], renew_time: str) -> Sequence[int]:
        """Send a kubelet's `RenewLeasesRequest`, and return the new revisions."""
        request, began_s = RenewLeasesRequest(list(leases), renew_time), time.perf_counter()
        revisions = (await self._servers.request(request, REQUEST_TIMEOUT_S, repeat=False)).revisions
        self.durations.observe(time.perf_counter() - began_s, "PUT")
        self.answers["PUT", 200] += len(revisions) - revisions.count(0)
        return revisions

    async def _request_in_batch(
        self, request: ApiRequest, flow: tuple[str, str], timeout_s: float, term: Term | None
    ) -> ApiReply:
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + timeout_s
        if reply := await self._batcher.add(request, deadline_s):
            return reply
        if term is not None and not term.is_active:
            await _wait_for_term(term, flow, (deadline_s - loop.time()) * MAX_QUEUE_TIME_FRACTION)
        return await self._servers.request(request, deadline_s - loop.time(), repeat=False)

    async def stream(
        self, path: str, query: str = "", *, unhurried: bool = False, heard_s: float | None = None
    ) -> AsyncGenerator[bytes]:
        """Yield the chunks of a streaming response. Raises ApiError if the server rejects or aborts the request.

        To resume a watch, set `heard_s` to the event loop's time at which its resourceVersion arrived. The watch then
        fails with 410 if the cluster's data was replaced meanwhile.
        """

        def build_request() -> ApiStreamRequest:
            if heard_s is None:
                return ApiStreamRequest(path, query, unhurried)
            age_ms = int((asyncio.get_running_loop().time() - heard_s) * 1000)
            return ApiStreamRequest(path, f"{query}&{VERSION_AGE_PARAM}={age_ms}", unhurried)

        try:
            async with self._servers.stream(build_request, WATCH_OPEN_TIMEOUT_S) as chunks:
                unyielded_bytes = 0
                async for chunk in chunks:
                    for piece in _split_at_lines(chunk.data, STREAM_BYTES_PER_ITERATION):
                        yield piece
                        unyielded_bytes += len(piece)
                        if unyielded_bytes >= STREAM_BYTES_PER_ITERATION:
                            unyielded_bytes = 0
                            await asyncio.sleep(0)
        except RemoteError as error:
            if error.kind == STATUS:
                raise ApiError.from_status(error.detail) from error
            raise

    def source[ObjectT: ReadOnlyObject = Object](
        self,
        resource: ResourceName[ObjectT] | str,
        namespace: str | None = None,
        *,
        label_selector: str = "",
        field_selector: str = "",
        unhurried: bool = False,
        shape: Any = None,
    ) -> ListWatch[ObjectT]:
        """Return a list/watch source of a resource for an Informer.

        Set `unhurried` if watch events may be delayed by a few milliseconds. If the TypedDict `shape` is given, objects
        contain only the fields that it declares.
        """
        return ListWatch(self, str(resource), namespace, label_selector, field_selector, unhurried, shape)


def check_selector_types(*selectors: str) -> None:
    """Raise ApiError for a selector such as a dict."""
    for selector in selectors:
        if selector and not isinstance(selector, str):
            raise bad_request(f'a selector must be a string such as "app=web,tier=db", not {selector!r}')


def ignore_response(body: bytes) -> Object:
    """A `decode` for a caller that does not read the response."""
    return {}


def resource_of_path(path: str) -> str:
    """Return the resource and subresource that a URL path addresses, such as `pods/status`, or "" if it has none."""
    parts = path.split("/")[3 if path.startswith("/api/") else 4 :]
    if len(parts) > 2 and parts[0] == "namespaces":
        del parts[:2]
    return "/".join(parts[:3:2])


async def _wait_for_slot(window: RequestWindow, flow: tuple[str, str], limit_s: float) -> float:
    """Acquire a slot and return the seconds that this took. Raises Overloaded after `limit_s`."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    try:
        async with asyncio.timeout(limit_s):
            await window.acquire(flow)
    except TimeoutError:
        message = f"{' '.join(flow)}: the request was not sent, because too many earlier requests are still in flight"
        raise Overloaded(message) from None
    return loop.time() - began


async def _wait_for_term(term: Term, flow: tuple[str, str], limit_s: float) -> float:
    """Wait for an overdue renewal, and return the seconds that this took. Raises Overloaded if it does not come."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    try:
        async with asyncio.timeout(limit_s):
            await term.wait_for_overdue_renewal()
    except TimeoutError:
        raise Overloaded(f"{' '.join(flow)}: the request was not sent, because the leader Lease is overdue") from None
    if term.has_ended:
        await _fail_after_term(flow)
    return loop.time() - began


async def _fail_after_term(flow: tuple[str, str]) -> NoReturn:
    await asyncio.sleep(0)  # the term's own work gets its cancellation instead of an error
    raise LeadershipLostError(f"{' '.join(flow)}: the request was refused, because leadership was lost meanwhile")


def _split_at_lines(data: bytes, size_bytes: int) -> Iterator[bytes]:
    """Yield the data in pieces that end at the first line break after `size_bytes`."""
    start = 0
    while 0 < (end := data.find(b"\n", start + size_bytes) + 1) < len(data):
        yield data[start:end]
        start = end
    yield data[start:]


def _encode_query(**fields: str) -> str:
    return urlencode({name: value for name, value in fields.items() if value})
