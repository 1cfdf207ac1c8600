"""Serves the bus methods with which `kubus history` finds an object and reads the records of this process."""

import asyncio
import contextlib
from collections.abc import Mapping

from kubus.actors.apiserver.history.recorder import HistoryRecorder
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Registry, Resource
from kubus.actors.apiserver.storage.cache.entry import Entry
from kubus.actors.state.messages import Range
from kubus.api.errors import ApiError
from kubus.api.messages import (
    UNKNOWN_RESOURCE,
    HistoryObjectReply,
    HistoryObjectRequest,
    HistoryReply,
    HistoryRequest,
)
from kubus.bus import BusError, Client, Context, RemoteError
from kubus.bus.server import Server as BusServer

DATASTORE_TIMEOUT_S = 4.0  # the history is also useful while the datastore is unavailable
RELAY_TIMEOUT_S = 8.0  # shorter than the client's timeout, so that the error names the right process


class HistoryService:
    def __init__(self, recorder: HistoryRecorder, server: Server, client: Client, siblings: Mapping[str, str]) -> None:
        """`siblings` maps the other processes of this API server to their endpoints."""
        self._recorder = recorder
        self._server = server
        self._client = client
        self._siblings = siblings

    def register(self, server: BusServer) -> None:
        server.register(HistoryRequest, self.handle_history)
        server.register(HistoryObjectRequest, self.handle_object)

    async def handle_history(self, request: HistoryRequest, context: Context) -> HistoryReply:
        if request.process:
            if request.process not in self._siblings:
                raise RemoteError(f"{request.process} is not another process of this API server")
            relayed = HistoryRequest(request.key, request.revisions, request.before, request.limit)
            return await self._client.request(self._siblings[request.process], relayed, timeout_s=RELAY_TIMEOUT_S)
        recorder = self._recorder
        try:
            records, has_more = await recorder.search(request)
        except OSError as error:
            raise RemoteError(f"cannot read the history: {error}") from error
        return HistoryReply(records, has_more, recorder.is_enabled, recorder.dropped, recorder.drop_reason)

    async def handle_object(self, request: HistoryObjectRequest, context: Context) -> HistoryObjectReply:
        resource = find_resource(self._server.registry, request.resource)
        if resource is None:  # another API server may have just established its CustomResourceDefinition
            with contextlib.suppress(BusError, ApiError, TimeoutError):  # the read below reports such an error
                async with asyncio.timeout(DATASTORE_TIMEOUT_S):
                    await self._server.barrier.wait_until_fresh()
            resource = find_resource(self._server.registry, request.resource)
        if resource is not None and resource.is_virtual:
            raise RemoteError(f"{resource.group_resource} are not stored, and have no history", kind=UNKNOWN_RESOURCE)
        if resource is not None:
            name, key = resource.group_resource, resource.key(request.namespace, request.name)
        else:
            name, key = request.resource, await self._find_key_without_definition(request)
        try:
            async with asyncio.timeout(DATASTORE_TIMEOUT_S):
                reply = await self._server.state.range(Range(key))
            entries = [Entry.from_stored(key, kv.value, kv.mod_revision) for kv in reply.result.kvs]
        except (BusError, ApiError, TimeoutError) as error:
            return HistoryObjectReply(name, key, error=str(error) or "the datastore did not respond in time")
        if not entries:
            return HistoryObjectReply(name, key, reply.revision)
        return HistoryObjectReply(name, key, reply.revision, entries[0].revision, entries[0].body)

    async def _find_key_without_definition(self, request: HistoryObjectRequest) -> bytes:
        """Return the storage key of a custom object whose CustomResourceDefinition was deleted."""
        plural, _, group = request.resource.partition(".")
        if "." not in group:
            message = f'the server doesn\'t have a resource type "{request.resource}"'
            message += "; if its CustomResourceDefinition was deleted, specify it as PLURAL.GROUP"
            raise RemoteError(message, kind=UNKNOWN_RESOURCE)
        scope = f"{request.namespace}/" if request.namespace else ""
        return f"/registry/{group}/{plural}/{scope}{request.name}".encode()


def find_resource(registry: Registry, given: str) -> Resource | None:
    """Return the resource for a name as kubectl accepts it: a plural, singular, kind or short name, with an optional
    version and group. Built-in resources take precedence, and full names take precedence over short names.
    """
    name, _, qualifier = given.lower().partition("/")[0].partition(".")
    candidates = [
        resource
        for resource in registry
        if f"{resource.group}.".startswith(f"{qualifier}.") or qualifier in ("", f"{resource.version}.{resource.group}")
    ]
    matches = [one for one in candidates if name in (one.plural, one.singular, one.kind.lower())]
    matches += [one for one in candidates if name in one.short_names]
    return matches[0] if matches else None
