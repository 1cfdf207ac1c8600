"""Records the spans that an API server has attached to a transaction, when this member applies it.

Every member records each write with its cause, so that no write is missing from a trace after a failover.
"""

import msgspec
from msgspec.structs import replace

from kubus.actors.state.core import AppliedCommand
from kubus.runtime import environment, tracing
from kubus.runtime.messages import SpanRecord


def record_commit(applied: AppliedCommand, encoded: bytes, leader: str) -> None:
    """Record a commit. Spans that cannot be decoded are left out, because the log must be applied in any case."""
    tracer = tracing.of_process()
    try:
        *earlier, commit = msgspec.msgpack.decode(encoded, type=list[SpanRecord])
    except ValueError:
        return
    if commit.start_s >= tracer.since_s:  # otherwise a restarted member is replaying its log, and the time is wrong
        details = {"term": str(applied.term), "index": str(applied.index)}
        revision = applied.outcome.revision
        tracer.add(
            *earlier, replace(commit, actor=leader, end_s=environment.wall(), revision=revision, details=details)
        )
