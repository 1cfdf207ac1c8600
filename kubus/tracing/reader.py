"""Finds, assembles and follows the traces of a running cluster. The package's docstring lists the functions."""

import asyncio
import contextlib
import re
import time
from collections.abc import Callable, Coroutine, Iterator, Sequence
from typing import Any, TypeVar

import orjson

from kubus.actors.apiserver.messages import UNKNOWN_RESOURCE, HistoryObjectReply, HistoryObjectRequest
from kubus.api.client.client_servers import Servers
from kubus.bus import BusError, Client, Directory, RemoteError
from kubus.bus.address import node_of
from kubus.bus.blocking import BlockingClient
from kubus.cluster.client.connection import Cluster, create_blocking_client
from kubus.tracing import waiting
from kubus.tracing.collector import REQUEST_TIMEOUT_S, Collector
from kubus.tracing.forest import UNRECORDED_CAUSE, is_event, mark_critical_path, split_into_trees
from kubus.tracing.model import Change, NoTraceError, Span, SpanBatch, Trace

MAX_CHECKED_OBJECTS = 2000  # whose status is read to find what a change waits for
_CHANGE_ID = re.compile(r"[0-9a-f]{16}|[0-9a-f]{32}")

Result = TypeVar("Result")


def read_trace(cluster: Cluster, target: str, namespace: str = "default") -> Trace:
    """Return the trace of the latest change to an object such as "deployment/web", or that with a change or trace ID.

    Raises NoTraceError, ValueError for an invalid target, and BusError.
    """
    return _run(cluster, lambda client, directory: find_trace(client, directory, target, namespace))


def recent_changes(cluster: Cluster, limit: int = 20) -> list[Change]:
    """Return the latest changes, oldest first. Raises NoTraceError if tracing is off, and BusError."""
    if limit < 1:
        raise ValueError(f"the limit must be at least 1, not {limit}")
    trees = split_into_trees(_run(cluster, lambda client, directory: Collector(client, directory).collect()))
    changes = [tree for tree in trees if any(span.kind == "commit" and not is_event(span) for span in tree)]
    return [Change(tree[0], len(tree), Trace(tuple(tree)).duration_s) for tree in changes[-limit:]]


def set_tracing(cluster: Cluster, enabled: bool) -> list[str]:
    """Turn tracing on or off in every actor, and return the names of those that did not comply. Raises BusError."""
    states = _run(cluster, lambda client, directory: Collector(client, directory).switch(enabled))
    return [name for name, is_on in states.items() if is_on is not enabled]


def is_tracing(cluster: Cluster) -> bool:
    return any(_run(cluster, lambda client, directory: Collector(client, directory).switch(None)).values())


def follow_spans(cluster: Cluster, interval_s: float = 1.0) -> Iterator[SpanBatch]:
    """Yield the buffered spans and then the new ones, each once, when it has finished.

    Raises NoTraceError if tracing is off, and BusError if no actor responds.
    """
    with _connect(cluster) as blocking:
        collector = blocking.run(lambda client: _create_collector(client, _directory_of(cluster)))
        previous_s = float("inf")
        while True:
            began_s, collector.directory = time.time(), _directory_of(cluster)
            spans = blocking.run(lambda client: collector.collect())
            gaps = [f"{name} has dropped spans before they were read." for name in collector.overrun]
            yield SpanBatch(
                tuple(span for span in spans if span.end_s is not None), (*collector.gaps(previous_s), *gaps)
            )
            previous_s = began_s
            time.sleep(interval_s)


async def find_trace(client: Client, directory: Directory, target: str, namespace: str = "default") -> Trace:
    """Like `read_trace`, with a bus client."""
    kind, _, name = target.partition("/")
    if not _CHANGE_ID.fullmatch(target) and not (kind and name and "/" not in name and "/" not in namespace):
        raise ValueError(f"specify an object as TYPE/NAME, for example deployment/web, or a change ID, not {target!r}")
    collector = Collector(client, directory)
    trees = split_into_trees(await collector.collect())
    entry_points = [each for each in directory.of_role("apiserver") if each.partition("@")[2] == node_of(each)]
    servers = Servers(client, [directory.work(each) for each in entry_points])
    if name:
        tree = _latest_change(trees, f"{await _resource_of(servers, kind, name)}/{name}", namespace)
    else:
        tree = next((tree for tree in reversed(trees) if target in (tree[0].id, tree[0].trace_id)), None)
    if tree is None:
        wanted = f"to {target} in the namespace {namespace}" if name else target
        raise NoTraceError(
            f"no change {wanted} was recorded since tracing was turned on, or it has been dropped. "
            "`kubus trace` lists the recorded changes"
        )
    gaps = [*_other_changes(tree, trees), *collector.gaps(tree[0].start_s)]
    if UNRECORDED_CAUSE in tree[0].details:
        cause = tree[0].details[UNRECORDED_CAUSE]
        gaps.insert(0, f"The first step reacted to {cause}, which has been dropped or was never recorded.")
    waits = list(waiting.running_steps(tree))
    try:
        waits += await _unfinished_objects(servers, tree, trees)
    except BusError as error:
        gaps.append(f"The objects could not be read, so the change may be unfinished: {error.message}.")
    return Trace(mark_critical_path(tree), tuple(waits), tuple(gaps))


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


async def _resource_of(servers: Servers, kind: str, name: str) -> str:
    try:
        return (await _read_object(servers, kind, name, "default")).resource
    except RemoteError as error:
        if error.kind == UNKNOWN_RESOURCE:
            raise NoTraceError(error.message) from None
        raise


async def _unfinished_objects(servers: Servers, tree: Sequence[Span], trees: list[list[Span]]) -> list[str]:
    """Check the objects that the change has written. One that another change has written since is left out."""
    foreign = {_revision(span) for other in trees if other is not tree for span in other if span.kind == "commit"}
    commits = (span for span in tree if span.kind == "commit" and not is_event(span))
    objects = list(dict.fromkeys((span.object, span.namespace) for span in commits))

    async def check(subject: str, namespace: str) -> str:
        resource, _, name = subject.partition("/")
        reply = await _read_object(servers, resource, name, namespace)
        if reply.error:
            raise RemoteError(reply.error)
        state = reply.body and reply.revision not in foreign and waiting.unfinished_state(orjson.loads(reply.body))
        return f"{subject} {state.rstrip('.')}." if state else ""

    waits = list(filter(None, await asyncio.gather(*(check(*each) for each in objects[:MAX_CHECKED_OBJECTS]))))
    unchecked = len(objects) - MAX_CHECKED_OBJECTS
    return [*waits, f"{unchecked} further objects were not checked."] if unchecked > 0 else waits


async def _read_object(servers: Servers, resource: str, name: str, namespace: str) -> HistoryObjectReply:
    request = HistoryObjectRequest(resource, name, namespace)
    reply: HistoryObjectReply = await servers.request(request, REQUEST_TIMEOUT_S, repeat=True)
    return reply


def _revision(commit: Span) -> int:
    return int(commit.details["revision"])


async def _create_collector(client: Client, directory: Directory) -> Collector:
    return Collector(client, directory)


def _run(cluster: Cluster, work: Callable[[Client, Directory], Coroutine[Any, Any, Result]]) -> Result:
    directory = _directory_of(cluster)
    with _connect(cluster) as blocking:
        return blocking.run(lambda client: work(client, directory))


def _connect(cluster: Cluster) -> contextlib.closing[BlockingClient]:
    return contextlib.closing(create_blocking_client(cluster.data_dir))


def _directory_of(cluster: Cluster) -> Directory:
    directory: Directory = cluster._run(lambda connection: connection._current_names())
    return directory
