"""`kubus trace --otlp`: send traces to an OpenTelemetry collector."""

import contextlib
from typing import TYPE_CHECKING

from kubus.cli.shared_options import echo, exit_on_error, fail
from kubus.cluster import exits
from kubus.runtime.printable import printable
from kubus.tracing.reader import follow_spans, read_trace

if TYPE_CHECKING:
    from kubus.cluster.client.connection import SyncConnection


def export_traces(cluster: SyncConnection, url: str, target: str | None, namespace: str) -> None:
    """Send the trace of `target`, or all spans until Ctrl-C. Exit with an error at the first failed export."""
    try:
        from kubus.tracing.otlp import ExportError, OtlpExporter
    except ModuleNotFoundError as error:
        fail(f"--otlp needs the OpenTelemetry libraries ({error}): pip install 'kubus[otel]'")
    with exit_on_error(ValueError, status=exits.USAGE):
        exporter = OtlpExporter(url)
        trace = None if target is None else read_trace(cluster, target, namespace)
    with contextlib.closing(exporter), exit_on_error(ExportError):
        if trace is not None:
            exporter.export(trace.spans)
            _warn([*(f"The change is unfinished: {reason}" for reason in trace.waiting_for[:1]), *trace.gaps])
            echo(f"Sent {len(trace.spans)} spans with the trace ID {trace.root.trace_id}.")
            return
        echo("Sending each step when it has finished. Press Ctrl-C to stop.")
        gaps: tuple[str, ...] = ()
        with contextlib.suppress(KeyboardInterrupt):
            for batch in follow_spans(cluster):
                exporter.export(batch.spans)
                _warn([gap for gap in batch.gaps if gap not in gaps])
                gaps = batch.gaps


def _warn(sentences: list[str]) -> None:
    for sentence in sentences:
        echo(f"Warning: {printable(sentence)}", err=True)
