"""`kubus trace --otlp` on a simulated cluster, with the examples of its guide and a small receiver."""

import pytest

from tests.kubus.tracing.receiver import attributes_of, receiving
from tests.support.cluster import Cluster
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.terminal import Terminal

pytestmark = pytest.mark.processes


def test_one_trace_and_all_traces_are_sent(shared_cluster: Cluster, tmp_path):
    cluster, terminal = shared_cluster, Terminal(shared_cluster, tmp_path)
    cluster.kubus("trace", "--on")
    try:
        with receiving() as receiver:
            send_one, send_all = (
                text.replace("http://localhost:4318", receiver.url).replace("deployment/web", "secret/exported")
                for text in examples("debugging.md", "Exporting to OpenTelemetry")
            )
            cluster.kubectl("create", "secret", "generic", "exported", "--from-literal=password=hunter2")
            output = terminal.type(send_one)
            request, commit = sorted((span for _, span in receiver.spans), key=lambda span: span.parent_span_id)
            assert output == f"Sent 2 spans with the trace ID {request.trace_id.hex()}.\n"
            assert (request.name, commit.parent_span_id) == ("create secrets", request.span_id)

            with terminal.following(send_all) as said:
                eventually(lambda: "Sending" in said(), "the start of the export")
                cluster.kubectl("delete", "secret/exported")
                eventually(lambda: [span for _, span in receiver.spans if span.name == "delete secrets"], "the span")
            values = {str(value) for _, span in receiver.spans for value in attributes_of(span).values()}
            assert "secrets/exported" in values and not [
                text for text in values if "hunter2" in text or "aHVudGVy" in text
            ]

            receiver.response = 400, b""
            assert "400 Bad Request" in cluster.kubus("trace", "--otlp", receiver.url, status=1).stderr
    finally:
        cluster.kubus("trace", "--off")
