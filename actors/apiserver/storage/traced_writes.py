"""Attaches the spans of a write to its transaction, so that every datastore member records them with the revision.

The link from a write to its cause thus survives the death of the client, of this API server and of the Raft leader,
even before the response. This process records the spans too, because an external etcd does not.
"""

import asyncio
from collections.abc import Awaitable

import msgspec
from msgspec.structs import replace

from kubus.actors.apiserver.request.call import ApiCall
from kubus.actors.apiserver.request.request_info import parse_request_info
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.storage.client import StateClient
from kubus.actors.state.messages import DeleteRange, Put, Txn, TxnReply
from kubus.runtime import environment, tracing
from kubus.runtime.messages import SpanRecord
from kubus.runtime.tracing import MAX_TEXT_CHARS

# A write of these is traced only if a step has caused it. Heartbeats would otherwise fill the buffers.
_PERIODIC_RESOURCES = frozenset({"events", "events.events.k8s.io", "leases.coordination.k8s.io"})


def send_traced(state: StateClient, txn: Txn, resource: Resource, call: ApiCall | None) -> Awaitable[TxnReply]:
    """Send a transaction whose first operation writes an object, and which writes nothing if its comparison fails."""
    tracer = tracing.of_process()
    work = call.cause if call is not None else None
    if work is None and resource.group_resource in _PERIODIC_RESOURCES:
        return state.txn(txn)
    write = txn.success[0]
    assert isinstance(write, Put | DeleteRange), "the object's own write precedes allocations and quota charges"
    namespace, _, name = write.key.removeprefix(resource.storage_prefix).decode().rpartition("/")
    subject, now_s = f"{resource.group_resource}/{name}", environment.wall()
    request = SpanRecord(tracer.new_span_id(), "request", tracer.actor, "write", subject, namespace, now_s)
    if call is not None:
        request = call.span = call.span or _describe_request(request, call)
    commit = SpanRecord(
        tracer.new_span_id(), "commit", "datastore", "commit", subject, namespace, now_s, 0.0, request.id
    )
    earlier = [] if work is None else [work]

    def record(reply: asyncio.Future[TxnReply]) -> None:
        if not reply.cancelled() and reply.exception() is None and reply.result().result.succeeded:
            end_s, revision = environment.wall(), reply.result().revision
            tracer.add(*earlier, replace(request, end_s=end_s), replace(commit, end_s=end_s, revision=revision))

    reply = asyncio.ensure_future(state.txn(replace(txn, trace=msgspec.msgpack.encode([*earlier, request, commit]))))
    reply.add_done_callback(record)
    return reply


def _describe_request(request: SpanRecord, call: ApiCall) -> SpanRecord:
    info = parse_request_info(call.method, call.raw_path, call.query)
    details = {"user": call.identity.user, "client": call.user_agent.partition("/")[0]}
    return replace(
        request,
        name=f"{info.verb} {info.subresource}".rstrip(),
        object=f"{info.group_resource}/{info.name}" if info.name else request.object,
        start_s=request.start_s - (environment.monotonic() - call.began_s if call.began_s else 0.0),
        parent=call.cause.id if call.cause is not None else "",
        details={key: value[:MAX_TEXT_CHARS] for key, value in details.items() if value},
        traceparent=call.header("traceparent")[:MAX_TEXT_CHARS],
    )
