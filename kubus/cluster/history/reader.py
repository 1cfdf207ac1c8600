"""Requests the recorded writes from all API server processes, and merges them."""

import asyncio
from collections.abc import Iterable, Sequence
from typing import Any

import msgspec

from kubus.api.messages import (
    UNKNOWN_RESOURCE,
    HistoryObjectReply,
    HistoryObjectRequest,
    HistoryRecord,
    HistoryReply,
    HistoryRequest,
)
from kubus.bus import BusError, Client, Directory, RemoteError, Request, Unavailable
from kubus.cluster.history.revisions import (
    LEASES,
    History,
    RevisionBuilder,
    current_timeline,
    trigger_revision,
    with_current_state,
)
from kubus.errors import KubusError

CONNECT_TIMEOUT_S = 2.0  # an API server that is down delays the result by this time
REQUEST_TIMEOUT_S = 10.0
DEFAULT_LIMIT = 1000  # revisions; an object that changes continuously can have tens of thousands


class UnknownResourceError(LookupError, KubusError):
    """The API server knows no resource with the requested name."""


async def object_history(
    client: Client,
    directory: Directory,
    resource: str,
    name: str,
    namespace: str | None = "default",
    *,
    show_secrets: bool = False,
    conditions_by_type: bool = False,
    limit: int = DEFAULT_LIMIT,
) -> History:
    """Return the latest `limit` revisions of the objects that have had this name, oldest first.

    Raises LookupError for an unknown resource, ValueError for other invalid arguments, and BusError if no API server
    responds.
    """
    _check_limit(limit)
    if not name or "/" in name or "/" in (namespace or ""):
        raise ValueError("the name must not be empty, and neither the name nor the namespace may contain a slash")
    servers = _ApiServers(client, directory)
    current = await servers.read_object(HistoryObjectRequest(resource, name, namespace or ""))
    # One more record is needed for the first diff. Later writes are left out, because some may not be recorded yet.
    request = HistoryRequest(current.key, before=current.read_at and current.read_at + 1, limit=limit + 1)
    found = await servers.search(request)
    if not all(record.time for record in with_current_state(found, current)):
        found = await servers.search(request)  # the datastore's response to the last write may have been in flight
    records = with_current_state(current_timeline(found, current), current)
    related = await servers.with_previous(await servers.by_revision(map(trigger_revision, records)))
    builder = RevisionBuilder(related, show_secrets=show_secrets, conditions_by_type=conditions_by_type)
    revisions = builder.of_one_object(records)
    warnings = list(servers.warnings.values())
    if current.error:
        warnings.append(f"the current state of the object is unknown: {current.error}")
    if len(revisions) > limit:
        warnings.append(f"older revisions exist beyond the limit of {limit}")
    if current.resource == LEASES:
        warnings.append("renewals of Leases are not recorded")
    elif current.resource in ("events", "events.events.k8s.io"):
        warnings.append("writes of Events are not recorded")
    return History(revisions[-limit:], warnings)


async def recent_history(
    client: Client,
    directory: Directory,
    limit: int = 50,
    *,
    show_secrets: bool = False,
    conditions_by_type: bool = False,
) -> History:
    """Return the latest `limit` revisions of all objects, oldest first. Raises BusError if no API server responds."""
    _check_limit(limit)
    servers = _ApiServers(client, directory)
    records = await servers.search(HistoryRequest(limit=limit))
    known = {record.revision: record for record in records}
    known |= await servers.by_revision(set(map(trigger_revision, records)) - known.keys())
    builder = RevisionBuilder(
        await servers.with_previous(known), show_secrets=show_secrets, conditions_by_type=conditions_by_type
    )
    return History(map(builder.of_any_object, records), servers.warnings.values())


def _check_limit(limit: int) -> None:
    if limit < 1:
        raise ValueError(f"the limit must be at least 1, not {limit}")


class _ApiServers:
    """The API server processes of a cluster. A process that has failed once gets a warning and no further requests."""

    def __init__(self, client: Client, directory: Directory) -> None:
        self._client = client
        self._directory = directory
        self._available = directory.of_role("apiserver")
        self.warnings: dict[str, str] = {}

    async def read_object(self, request: HistoryObjectRequest) -> HistoryObjectReply:
        for name in [name for name in self._available if self._entry_point(name) == name]:
            try:
                reply: HistoryObjectReply = await self._request(name, request)
            except BusError as error:
                if isinstance(error, RemoteError) and error.kind == UNKNOWN_RESOURCE:
                    raise UnknownResourceError(error.message) from None
                self._exclude(name, error)
            else:
                return reply
        raise self._no_server_error()

    async def search(self, request: HistoryRequest) -> list[HistoryRecord]:
        """Return the newest records that match the request, oldest first."""
        found = await asyncio.gather(*(self._search_process(name, request) for name in self._available))
        if not self._available:
            raise self._no_server_error()
        records = sorted((record for records in found for record in records), key=lambda one: (one.revision, one.time))
        return records[-request.limit :]

    async def by_revision(self, revisions: Iterable[int]) -> dict[int, HistoryRecord]:
        wanted = sorted({revision for revision in revisions if revision > 0})
        found = await self.search(HistoryRequest(revisions=wanted, limit=len(wanted))) if wanted else []
        return {record.revision: record for record in found}

    async def with_previous(self, records: dict[int, HistoryRecord]) -> dict[int, HistoryRecord]:
        return records | await self.by_revision({record.previous for record in records.values()} - records.keys())

    async def _search_process(self, name: str, request: HistoryRequest) -> Sequence[HistoryRecord]:
        entry_point = self._entry_point(name)
        page = msgspec.structs.replace(request, process="" if entry_point == name else name)
        records: list[HistoryRecord] = []
        while True:
            try:
                reply: HistoryReply = await self._request(entry_point, page)
            except BusError as error:
                self._exclude(name, error)
                return records
            if not reply.is_enabled:
                self.warnings[name] = f"{name} records no history, because apiserver.history_size_mb is 0"
            elif reply.dropped:
                self.warnings[name] = f"{name} did not record {reply.dropped} of its writes: {reply.drop_reason}"
            records += reply.records
            if not reply.has_more or len(records) >= request.limit:
                return records
            page = msgspec.structs.replace(page, before=records[-1].revision, limit=request.limit - len(records))

    def _entry_point(self, name: str) -> str:
        """Return the process to send requests to. Other machines expose only the first process of an API server."""
        first, remote = name.rpartition(".")[0], self._directory.remote
        return first if name not in remote and first in remote else name

    async def _request(self, name: str, request: Request) -> Any:
        endpoint = self._directory.work(name)
        if not await self._client.reaches(endpoint, CONNECT_TIMEOUT_S):
            raise Unavailable("it is unreachable")
        return await self._client.request(endpoint, request, timeout_s=REQUEST_TIMEOUT_S)

    def _exclude(self, name: str, error: BusError) -> None:
        self.warnings[name] = f"the writes through {name} are missing: {error.message}"
        self._available = [other for other in self._available if other != name]

    def _no_server_error(self) -> BusError:
        return Unavailable("; ".join(["no API server returned its history", *self.warnings.values()]))
