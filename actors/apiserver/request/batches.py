"""Runs a batch of writes in one task, with one seat of API Priority and Fairness.

Each item is paced, authorized, admitted and counted, and has its own transaction, revision and history record.
"""

import asyncio
from collections.abc import Sequence

from kubus.actors.apiserver.flowcontrol.pacing import RequestPacer, may_be_heartbeat
from kubus.actors.apiserver.request.call import JSON, ApiCall, ApiResponse, error_response
from kubus.actors.apiserver.request.handler import RequestHandler, api_error_from_bus
from kubus.actors.apiserver.request.offload import LARGE_OBJECT_BYTES
from kubus.actors.apiserver.request.request_info import RequestInfo, parse_request_info
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.store import Replacement
from kubus.actors.apiserver.verbs.batched import EDITS, Edit, editable_entry
from kubus.actors.apiserver.verbs.write_requests import success_response
from kubus.api.errors import ApiError
from kubus.bus import BusError, Refused

_CREATED = success_response(code=201)


class Batch:
    """Requests of one user. Those that differ from the first in their verb, resource or namespace are declined."""

    def __init__(self, handler: RequestHandler, calls: Sequence[ApiCall]) -> None:
        self._handler, self._server, self._calls = handler, handler.server, calls
        self._infos = [parse_request_info(call.method, call.raw_path, "") for call in calls]
        self._began_s = self._server.clock.monotonic()
        self._responses: list[ApiResponse | None] = [None] * len(calls)

    async def run(self) -> list[ApiResponse | None]:
        """Return the response to each request, or None if it was declined and had no effect. Raises Refused."""
        handler, call, info = self._handler, self._calls[0], self._infos[0]
        resource = self._server.registry.lookup(info.group, info.version, info.resource)
        edit = EDITS.get((info.verb, info.group_resource, info.subresource))
        if resource is None or edit is None:
            raise Refused(f"a batch cannot contain {call.method} {call.raw_path}")
        if handler.auditor is not None or self._server.authorizer.has_webhooks:
            raise Refused("an API server with an audit log or an authorization webhook accepts no batches")
        if handler.injector is not None and handler.injector.user == call.identity.user:
            return self._responses
        try:
            await handler.run_with_limits(call, info, lambda pacer, flow: self._write(resource, edit, pacer, flow))
        except ApiError as error:  # the batch was rejected by a limit, or has timed out
            for index, response in enumerate(self._responses):
                if response is None:
                    self._respond(index, error_response(error))
        return self._responses

    async def _write(self, resource: Resource, edit: Edit, pacer: RequestPacer, flow: tuple[str, str]) -> None:
        started: dict[int, Replacement] = {}
        first = _flow_attributes(self._calls[0], self._infos[0])
        try:
            for index, (call, info) in enumerate(zip(self._calls, self._infos, strict=True)):
                if index and not pacer.try_start():
                    await pacer.wait(flow)
                if _flow_attributes(call, info) == first and (write := await self._start(call, info, resource, edit)):
                    started[index] = write
            for index, write in started.items():
                call = self._calls[index]
                try:
                    if entry := self._server.store.finish_replacement(resource, write, await write.reply, call):
                        self._respond(index, _CREATED if call.method == "POST" else ApiResponse(200, entry.body))
                except BusError as error:
                    self._respond(index, error_response(api_error_from_bus(error, is_write=True)))
                except ApiError as error:
                    self._respond(index, error_response(error))
        except asyncio.CancelledError:
            for write in started.values():
                write.reply.cancel()
            raise

    async def _start(self, call: ApiCall, info: RequestInfo, resource: Resource, edit: Edit) -> Replacement | None:
        server = self._server
        if call.query or info.tail or call.accept != JSON or len(call.body) > LARGE_OBJECT_BYTES:
            return None
        try:
            server.authorizer.check(call.identity, info)
            if (entry := editable_entry(server, call, info, resource)) is None:
                return None
            edited = await edit(server, call, info, resource, entry)
            return None if edited is None else server.store.start_replacement(entry, edited)
        except ApiError:  # the ordinary verb reports it, if the latest version of the object causes it too
            return None
        except Exception as error:
            server.log.error("request failed", method=call.method, path=call.raw_path, exc_info=error)
            return None

    def _respond(self, index: int, response: ApiResponse) -> None:
        self._responses[index] = response
        self._handler.record_metrics(self._calls[index], self._infos[index], response, self._began_s)


def _flow_attributes(call: ApiCall, info: RequestInfo) -> tuple[object, ...]:
    """Return everything but the user that decides how a request is routed and limited."""
    is_small = may_be_heartbeat(call, info)
    return info.verb, info.group, info.version, info.resource, info.subresource, info.namespace, is_small
