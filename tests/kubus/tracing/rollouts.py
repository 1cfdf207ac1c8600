"""Checks the trace of a rollout against a list of writes that was obtained without tracing."""

from collections.abc import Iterable

from kubus.tracing.model import Span, Trace

Write = tuple[int, str]  # the revision, and the object's name

# The resources whose writes can be the direct cause of each step in a rollout.
CAUSES = {
    "deployment controller": {"deployments.apps", "replicasets.apps", "pods"},
    "replicaset controller": {"replicasets.apps", "pods"},
    "endpoint controller": {"pods", "endpoints"},
    "endpoint-slice controller": {"pods", "endpointslices.discovery.k8s.io"},
    "schedule": {"pods"},
    "sync": {"pods"},
    "probe": {"pods"},
    "write the rules of": {"endpointslices.discovery.k8s.io"},
}


def revision(commit: Span) -> int:
    return int(commit.details["revision"])


def check_rollout(trace: Trace, app: str, writes: Iterable[Write]) -> None:
    """The trace has exactly the writes of the application's objects, each under a write that can have caused it."""
    commits = [span for span in trace.spans if span.kind == "commit"]
    recorded = [(revision(span), span.object.partition("/")[2]) for span in commits]
    expected = [write for write in writes if write[1].startswith(app)]
    assert sorted(recorded) == sorted(expected), (sorted(set(expected) - set(recorded)), set(recorded) - set(expected))
    by_id = {span.id: span for span in trace.spans}
    assert len(by_id) == len(trace.spans) and len({span.trace_id for span in trace.spans}) == 1
    for commit in commits[1:]:
        request = by_id[commit.parent_id]
        work = by_id[request.parent_id]
        assert (request.kind, work.kind) == ("request", "work")
        assert revision(by_id[work.parent_id]) < revision(commit)
    for work in (span for span in trace.spans if span.kind == "work"):
        cause = by_id[work.parent_id]
        assert cause.kind == "commit" and cause.object.partition("/")[0] in CAUSES[work.name], (work, cause)
        if work.name in ("schedule", "sync", "probe"):
            assert work.object == cause.object
