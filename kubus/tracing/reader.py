"""Finds, assembles and follows the traces of a running cluster. The package's docstring lists the functions."""

import asyncio
import re
import time
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterator, Sequence
from typing import Any

import orjson

from kubus.api.client import ApiClient
from kubus.api.client.client_servers import Servers
from kubus.api.errors import ApiError
from kubus.api.messages import UNKNOWN_RESOURCE, HistoryObjectReply, HistoryObjectRequest
from kubus.api.meta import Object, is_terminating
from kubus.bus import BusError, Client, Directory, RemoteError
from kubus.bus.address import node_of
from kubus.cluster.client.connection import CONNECTION_ERRORS, AsyncConnection, SyncConnection, blocking_iterator
from kubus.diagnosis.model import Diagnosis, subject_of
from kubus.diagnosis.reader import Diagnostician
from kubus.diagnosis.rules import without_dependents
from kubus.tracing.collector import REQUEST_TIMEOUT_S, Collector
from kubus.tracing.forest import UNRECORDED_CAUSE, is_event, mark_critical_path, split_into_trees
from kubus.tracing.model import Change, NoTraceError, Span, SpanBatch, Trace, waits_of
from kubus.tracing.timing import running_steps

MAX_CHECKED_OBJECTS = 2000  # whose status is read to find what a change waits for
_CHANGE_ID = re.compile(r"[0-9a-f]{16}|[0-9a-f]{32}")


def read_trace(cluster: SyncConnection, target: str, namespace: str = "default") -> Trace:
    """Return the trace of the latest change to an object such as "deployment/web", or that with a change or trace ID.

    Raises NoTraceError, ValueError for an invalid target, and BusError.
    """
    return _run(cluster, lambda client, directory: find_trace(client, directory, target, namespace))


def recent_changes(cluster: SyncConnection, limit: int = 20) -> list[Change]:
    """Return the latest changes, oldest first. Raises NoTraceError if tracing is off, and BusError."""
    if limit < 1:
        raise ValueError(f"the limit must be at least 1, not {limit}")
    trees = split_into_trees(_run(cluster, lambda client, directory: Collector(client, directory).collect()))
    changes = [tree for tree in trees if any(span.kind == "commit" and not is_event(span) for span in tree)]
    return [Change(tree[0], len(tree), Trace(tuple(tree)).duration_s) for tree in changes[-limit:]]


def set_tracing(cluster: SyncConnection, enabled: bool) -> list[str]:
    """Turn tracing on or off in every actor, and return the names of those that did not comply. Raises BusError."""
    states = _run(cluster, lambda client, directory: Collector(client, directory).switch(enabled))
    return [name for name, is_on in states.items() if is_on is not enabled]


def is_tracing(cluster: SyncConnection) -> bool:
    return any(_run(cluster, lambda client, directory: Collector(client, directory).switch(None)).values())


def follow_spans(cluster: SyncConnection, interval_s: float = 1.0) -> Iterator[SpanBatch]:
    """Yield the buffered spans and then the new ones, each once, when it has finished.

    Raises NoTraceError if tracing is off, and BusError if no actor responds.
    """

    async def follow(connection: AsyncConnection) -> AsyncGenerator[SpanBatch]:
        collector, previous_s = Collector(connection._actor_client, connection._names), float("inf")
        while True:
            began_s, collector.directory = time.time(), await connection._current_names()
            finished = tuple(span for span in await collector.collect() if span.end_s is not None)
            gaps = [f"{name} has dropped spans before they were read." for name in collector.overrun]
            yield SpanBatch(finished, (*collector.gaps(previous_s), *gaps))
            previous_s = began_s
            await asyncio.sleep(interval_s)

    return blocking_iterator(follow)(cluster)


async def find_trace(client: Client, directory: Directory, target: str, namespace: str = "default") -> Trace:
    """Like `read_trace`, with a bus client."""
    kind, _, name = target.partition("/")
    if not _CHANGE_ID.fullmatch(target) and not (kind and name and "/" not in name and "/" not in namespace):
        raise ValueError(f"specify an object as TYPE/NAME, for example deployment/web, or a change ID, not {target!r}")
    collector, objects = Collector(client, directory), ObjectReader(client, directory)
    try:
        trees = split_into_trees(await collector.collect())
        if name:
            tree = _latest_change(trees, f"{(await objects.read(target, namespace)).resource}/{name}", namespace)
        else:
            tree = next((tree for tree in reversed(trees) if target in (tree[0].id, tree[0].trace_id)), None)
        if tree is None:
            wanted = f"to {target} in the namespace {namespace}" if name else target
            raise NoTraceError(
                f"no change {wanted} was recorded since tracing was turned on, or it has been dropped. "
                "`kubus trace` lists the recorded changes"
            )
    except NoTraceError as error:
        try:
            error.diagnosis = await objects.diagnose(target, namespace) if name else None
        except (ApiError, BusError) as failure:
            raise NoTraceError(f"{error}. The object could not be diagnosed: {failure.message}") from failure
        if name and error.diagnosis is None:
            raise NoTraceError(f"{target} does not exist in the namespace {namespace}, and {error}") from None
        raise
    gaps = [*_other_changes(tree, trees), *collector.gaps(tree[0].start_s)]
    if UNRECORDED_CAUSE in tree[0].details:
        cause = tree[0].details[UNRECORDED_CAUSE]
        gaps.insert(0, f"The first step reacted to {cause}, which has been dropped or was never recorded.")
    waits, diagnosis = list(running_steps(tree)), None
    written = [(span.object, span.namespace) for span in tree if span.kind == "commit" and not is_event(span)]
    foreign = {_revision(span) for other in trees if other is not tree for span in other if span.kind == "commit"}
    try:
        if name or written:
            diagnosis = await objects.diagnose(*((target, namespace) if name else written[0]))
        waits += await objects.unfinished(list(dict.fromkeys(written)), foreign, diagnosis)
    except (ApiError, BusError, NoTraceError) as error:
        gaps.append(f"The objects could not be read, so the change may be unfinished: {error}.")
    return Trace(mark_critical_path(tree), tuple(waits), tuple(gaps), diagnosis)


def _latest_change(trees: list[list[Span]], subject: str, namespace: str) -> list[Span] | None:
    """Return the tree with an object's last write. A write of the status counts only if there is no other."""
    writes = []
    for tree in trees:
        status_requests = {span.id for span in tree if span.kind == "request" and span.name.endswith(" status")}
        for span in tree:
            if span.kind == "commit" and span.object == subject and span.namespace in (namespace, ""):
                writes.append(((span.parent_id not in status_requests, _revision(span)), tree))
    return max(writes, key=lambda write: write[0])[1] if writes else None


def _other_changes(tree: list[Span], trees: list[list[Span]]) -> Iterator[str]:
    own = {span.id for span in tree}
    for other in trees:
        shared = next((span for span in other if not own.isdisjoint(span.other_causes)), None)
        if shared is not None and other is not tree:
            step = f"{shared.name} {shared.object}"
            yield f"The step {step} also reacted to the newer change {other[0].id}, and is shown in that trace."


class ObjectReader:
    """Reads and diagnoses objects by TYPE/NAME. Raises NoTraceError for an unknown type, ApiError or BusError."""

    def __init__(self, client: Client, directory: Directory) -> None:
        entry_points = [each for each in directory.of_role("apiserver") if each.partition("@")[2] == node_of(each)]
        endpoints = [directory.work(each) for each in entry_points]
        self._servers, self._diagnostician = Servers(client, endpoints), Diagnostician(ApiClient(client, endpoints))

    async def read(self, target: str, namespace: str) -> HistoryObjectReply:
        resource, _, name = target.partition("/")
        request = HistoryObjectRequest(resource, name, namespace)
        try:
            reply: HistoryObjectReply = await self._servers.request(request, REQUEST_TIMEOUT_S, repeat=True)
        except RemoteError as error:
            if error.kind == UNKNOWN_RESOURCE:
                raise NoTraceError(error.message) from None
            raise
        return reply

    async def diagnose(self, target: str, namespace: str) -> Diagnosis | None:
        """Return None if the object does not exist."""
        found = _object_of(await self.read(target, namespace))
        return await self._diagnostician.explain(found) if found else None

    async def unfinished(
        self, written: Sequence[tuple[str, str]], foreign: set[int], own: Diagnosis | None
    ) -> list[str]:
        """Return the causes of `own` and of the written objects, except those that a `foreign` revision has changed."""
        replies = await asyncio.gather(*(self.read(*each) for each in written[:MAX_CHECKED_OBJECTS]))
        objects = [(found, reply.revision) for reply in replies if (found := _object_of(reply))]
        independent = set(map(subject_of, without_dependents([found for found, _ in objects])))
        others = [
            found
            for found, revision in objects
            if revision not in foreign and (subject_of(found) in independent or is_terminating(found))
            if own is None or subject_of(found) != own.causes[0].subject
        ]
        diagnoses = [own, *await self._diagnostician.explain_problems(others)]
        waits = list(dict.fromkeys(wait for each in diagnoses for wait in waits_of(each)))
        unchecked = len(written) - MAX_CHECKED_OBJECTS
        return [*waits, f"{unchecked} further objects were not checked."] if unchecked > 0 else waits


def _object_of(reply: HistoryObjectReply) -> Object | None:
    if reply.error:
        raise RemoteError(reply.error)
    return orjson.loads(reply.body) if reply.body else None


def _revision(commit: Span) -> int:
    return int(commit.details["revision"])


def _run[Result](cluster: SyncConnection, work: Callable[[Client, Directory], Coroutine[Any, Any, Result]]) -> Result:
    async def run(connection: AsyncConnection) -> Result:
        try:
            return await work(connection._actor_client, await connection._current_names())
        except NoTraceError as error:
            if not isinstance(failure := error.__cause__, CONNECTION_ERRORS):
                raise
            explained = await connection._explain(failure)
            raise NoTraceError(str(error).replace(failure.message, explained.message)) from explained

    return cluster._run(run)
