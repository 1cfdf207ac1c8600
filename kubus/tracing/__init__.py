"""Traces: what happened in the cluster because of one change (`kubus trace`).

Each actor records spans in a bounded buffer while tracing is on. This package collects them and assembles traces.

    model       the records of an assembled trace
    collector   requests the spans of all actors; `kubus.runtime.tracing` records them
    forest      joins spans into trees, and finds the critical path
    timing      finds the waits between steps, and where the time went
    text        formats a trace for the terminal
    otlp        sends spans to an OpenTelemetry collector
    reader      the functions below; `cluster` is a `kubus.cluster.client.connection.SyncConnection`

    read_trace(cluster, target: str, namespace: str = "default") -> Trace
        The trace of the latest change to an object, such as "deployment/web", or of the change with an ID from
        `recent_changes`. `str()` of the result is the tree. Raises NoTraceError, ValueError or BusError.
    recent_changes(cluster, limit: int = 20) -> list[Change]
        The latest changes, oldest first. Raises NoTraceError if tracing is off.
    set_tracing(cluster, enabled: bool) -> list[str]
        Turn tracing on or off in every actor, and return the names of the actors that did not respond.
    is_tracing(cluster) -> bool
    follow_spans(cluster, interval_s: float = 1.0) -> Iterator[SpanBatch]
        Yield the finished spans that are buffered, and then each new one, once. A batch is yielded at every interval,
        and may be empty. Raises NoTraceError if tracing is off.
"""
