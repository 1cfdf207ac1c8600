"""Runs a batch of writes in one task, with one seat of API Priority and Fairness.

Each item is paced, authorized, admitted and counted, and has its own transaction, revision and history record. An item
that fails is declined, and the client sends it again alone, so only the ordinary verbs report errors. They also handle
whatever must wait: webhooks, policies, quotas, large objects and a stale cache. One item cannot delay the others.
"""

import asyncio
from collections.abc import Sequence
from functools import partial

from kubus.actors.apiserver.admission.attributes import CREATE, DELETE, UPDATE, AdmissionAttributes
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.flowcontrol.pacing import RequestPacer
from kubus.actors.apiserver.request.call import JSON, ApiCall, ApiResponse, error_response
from kubus.actors.apiserver.request.handler import RequestHandler, api_error_from_bus
from kubus.actors.apiserver.request.offload import LARGE_OBJECT_BYTES
from kubus.actors.apiserver.request.request_info import RequestInfo, parse_request_info
from kubus.actors.apiserver.resources.schema.leaves import SCALAR_TYPES
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.apiserver.storage.store import StartedWrite
from kubus.actors.apiserver.storage.txn_batcher import cancel_if_unsent
from kubus.actors.apiserver.verbs.batched import PodWrites, renew_lease
from kubus.actors.apiserver.verbs.write_requests import field_manager_for_request, success_response
from kubus.api.errors import ApiError
from kubus.api.messages import RenewLeasesRequest
from kubus.bus import BusError, Refused

_BOUND = success_response(code=201)


class _Batch:
    """Writes of one user to one resource and namespace. The first request decides how all are limited."""

    def __init__(self, handler: RequestHandler, calls: Sequence[ApiCall], infos: Sequence[RequestInfo]) -> None:
        self._handler, self._server, self._calls, self._infos = handler, handler.server, calls, infos
        resource = self._server.registry.lookup(infos[0].group, infos[0].version, infos[0].resource)
        if resource is None or resource.is_virtual:
            raise _unsupported(calls[0])
        if handler.auditor is not None or self._server.authorizer.has_webhooks:
            raise Refused("an API server with an audit log or an authorization webhook accepts no batches")
        self._resource = resource
        self._cache = self._server.cache.for_prefix(resource.storage_prefix)
        self._began_s = self._server.clock.monotonic()
        self.responses: list[ApiResponse | None] = [None] * len(calls)  # None: declined, without any effect
        self.revisions = [0] * len(calls)

    async def run(self) -> None:
        handler, call = self._handler, self._calls[0]
        if (handler.injector is not None and handler.injector.user == call.identity.user) or self._may_wait():
            return
        try:
            await handler.run_with_limits(call, self._infos[0], self._write)
        except ApiError as error:  # the batch was rejected by a limit, or has timed out
            for index in range(len(self._calls)):
                self._respond(index, error_response(error))

    async def _start(self, index: int) -> StartedWrite | None:
        """Authorize, admit and start the write of one item. Return None or raise ApiError to decline it."""
        raise NotImplementedError

    def _cached_entry(self, key: bytes) -> Entry | None:
        entry = self._cache.entries.get(key)
        return None if entry is None or len(entry.body) > LARGE_OBJECT_BYTES else entry

    def _may_wait(self) -> bool:
        server, identity, info = self._server, self._calls[0].identity, self._infos[0]
        operation = {"create": CREATE, "delete": DELETE}.get(info.verb, UPDATE)
        attrs = AdmissionAttributes(server, identity, self._resource, info.namespace, "", info.subresource, operation)
        return server.hooks.may_have_matching_hooks(attrs) or server.quotas.applies_to(attrs)

    async def _write(self, pacer: RequestPacer, flow: tuple[str, str]) -> None:
        started: dict[int, StartedWrite] = {}
        try:
            await self._start_all(started, pacer, flow)
            for write in started.values():
                if not write.reply.done():
                    await asyncio.wait((write.reply,))  # which does not pass a cancellation on
        finally:
            self._handler.gate.count_dispatched(self._calls[0], self._infos[0], max(0, len(started) - 1))
            for index, write in started.items():
                if write.reply.done():
                    self._finish(index, write)
                elif not cancel_if_unsent(write.reply):  # it may still be committed, and then needs a history record
                    write.reply.add_done_callback(partial(self._finish, index, write))

    async def _start_all(self, started: dict[int, StartedWrite], pacer: RequestPacer, flow: tuple[str, str]) -> None:
        server, checked_revision = self._server, -1
        for index, call in enumerate(self._calls):
            if index and not pacer.try_continue():
                await pacer.wait(flow)
            if checked_revision != server.cache.revision:
                checked_revision = server.cache.revision
                if self._may_wait():
                    return
            call.began_s = self._began_s
            try:
                if write := await self._start(index):
                    started[index] = write
            except ApiError:  # the ordinary verb reports it, if the latest version of the object causes it too
                continue
            except Exception as error:
                server.log.error("request failed", method=call.method, path=call.raw_path, exc_info=error)

    def _finish(self, index: int, write: StartedWrite, _: object = None) -> None:
        if write.reply.cancelled():  # the process is stopping
            return
        try:
            entry = self._server.store.finish_write(self._resource, write, self._calls[index])
        except BusError as error:
            self._respond(index, error_response(api_error_from_bus(error, is_write=True)))
        except ApiError as error:
            self._respond(index, error_response(error))
        else:
            if entry is not None:
                self.revisions[index], status = entry.revision, 200 if write.replaced else 201
                is_binding = self._infos[index].subresource == "binding"
                self._respond(index, _BOUND if is_binding else ApiResponse(status, entry.body))

    def _respond(self, index: int, response: ApiResponse) -> None:
        if self.responses[index] is None:
            self.responses[index] = response
            self._calls[index].was_routed = True
            self._handler.record_metrics(self._calls[index], self._infos[index], response, self._began_s)


class PodBatch(_Batch):
    """Creates, bindings, status patches or deletes. A request that is not of the first one's route is declined."""

    def __init__(self, handler: RequestHandler, calls: Sequence[ApiCall]) -> None:
        """Raises Refused."""
        super().__init__(handler, calls, [parse_request_info(call.method, call.raw_path, "") for call in calls])
        info = self._infos[0]
        supported = (("create", ""), ("create", "binding"), ("patch", "status"), ("delete", ""))
        if info.group_resource != "pods" or (info.verb, info.subresource) not in supported:
            raise _unsupported(calls[0])
        self._route, self._pods = _route_of(info), PodWrites(self._server, self._resource)

    async def _start(self, index: int) -> StartedWrite | None:
        server, call, info = self._server, self._calls[index], self._infos[index]
        if _route_of(info) != self._route or info.tail:
            return None
        if call.query or call.accept != JSON or len(call.body) > LARGE_OBJECT_BYTES:
            return None
        if not server.authorizer.allows_at_once(call.identity, info):
            return None
        if info.verb == "create" and not info.subresource:
            if (pod := await self._pods.create(call, info)) is None:
                return None
            key = self._resource.key(info.namespace, pod["metadata"]["name"])
            return server.store.start_write(self._resource, key, None, pod, call)
        if (entry := self._cached_entry(self._resource.key(info.namespace, info.name))) is None:
            return None
        if info.verb == "delete":
            write = await self._pods.delete(call, info, entry)
            if write is None or (pod := write.obj or write.last) is None:
                return None
            return server.store.start_write(self._resource, entry.key, entry, pod, call, is_removal=write.obj is None)
        pod = await (self._pods.bind if info.verb == "create" else self._pods.patch_status)(call, info, entry)
        return None if pod is None else server.store.start_write(self._resource, entry.key, entry, pod, call)


class RenewalBatch(_Batch):
    """Renewals of node Leases. The history omits them."""

    def __init__(self, handler: RequestHandler, call: ApiCall, request: RenewLeasesRequest) -> None:
        """`call` is an update of the first Lease. Raises Refused."""
        info, count = parse_request_info(call.method, call.raw_path, ""), len(request.leases)
        super().__init__(handler, [call] * count, [info] * count)
        if not SCALAR_TYPES["microtime"].fits(request.renew_time):
            raise Refused("the renewal time of a batch must have the form 2006-01-02T15:04:05.000000Z")
        self._request, self._writer = request, field_manager_for_request(self._server, call, info, self._resource)

    async def _start(self, index: int) -> StartedWrite | None:
        server, info, (name, revision) = self._server, self._infos[index], self._request.leases[index]
        identity = self._calls[index].identity
        attributes = Attributes(info.verb, info.group, info.resource, "", info.namespace, name)
        decision = server.authorizer.decide_at_once(identity, attributes)
        if decision is None or not decision.allowed:
            return None
        entry = self._cached_entry(self._resource.key(info.namespace, name))
        if entry is None or entry.revision != revision:
            return None
        attrs = AdmissionAttributes(server, identity, self._resource, info.namespace, name, "", UPDATE, verb=info.verb)
        lease = await renew_lease(attrs, entry, self._request.renew_time, self._writer)
        return None if lease is None else server.store.start_write(self._resource, entry.key, entry, lease, None)


def _route_of(info: RequestInfo) -> tuple[str, ...]:
    return info.verb, info.group, info.version, info.resource, info.subresource, info.namespace


def _unsupported(call: ApiCall) -> Refused:
    return Refused(f"a batch cannot contain {call.method} {call.raw_path}")
