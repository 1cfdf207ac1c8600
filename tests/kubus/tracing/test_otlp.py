"""Tests of the export of spans, against a small receiver.

tests/judges/apps/long_opentelemetry.py uses a real collector.
"""

import dataclasses
import os
import socket
import sys
from unittest import mock

import pytest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceResponse

from kubus.cli.debugging.trace_export import export_traces
from kubus.tracing import otlp
from kubus.tracing.model import Span
from kubus.tracing.otlp import ExportError, OtlpExporter
from tests.kubus.tracing.receiver import attributes_of, receiving

TRACE_ID, CLIENT_ID = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
ROOT = Span("00" * 7 + "01", TRACE_ID, CLIENT_ID, "request", "apiserver@m1", "create", "pods/web", "shop", 10.0, 10.25)
REJECTION = ExportTraceServiceResponse(partial_success={"rejected_spans": 1, "error_message": "too old"})


@pytest.fixture
def receiver(monkeypatch):
    for name in [name for name in os.environ if name.startswith("OTEL_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with receiving() as receiver:
        yield receiver


def test_spans_keep_their_ids_times_and_causes(receiver):
    other = dataclasses.replace(ROOT, id="0a" * 8, trace_id="0b" * 16, parent_id=None)
    work = Span("02" * 8, TRACE_ID, ROOT.id, "work", "kubelet@w1", "sync", "pods/web", "shop", 11.0, None)
    work = dataclasses.replace(work, other_causes=(other.id, "0c" * 8), details={"node": "w1"}, error="no image")
    exporter = OtlpExporter(receiver.url)
    for batch in ([other], [], [ROOT, work]):
        exporter.export(batch)
    (_, first), (resource, root), (_, child) = receiver.spans
    assert [path for path, _ in receiver.requests] == ["/v1/traces"] * 2
    assert (resource["service.name"], resource["service.instance.id"]) == ("apiserver", "apiserver@m1")
    assert (root.trace_id.hex(), root.parent_span_id.hex(), first.parent_span_id) == (TRACE_ID, CLIENT_ID, b"")
    assert (root.name, root.start_time_unix_nano, root.end_time_unix_nano) == ("create pods", 10**10, 10_250_000_000)
    assert attributes_of(root) == {"kubus.object": "pods/web", "k8s.namespace.name": "shop"}
    assert (child.parent_span_id, child.status.message) == (root.span_id, "no image")
    assert [(link.trace_id, link.span_id) for link in child.links] == [(first.trace_id, first.span_id)]
    assert attributes_of(child).items() >= {"kubus.node": "w1", "kubus.unfinished": True}.items()


def test_large_trace_is_sent_in_several_requests(receiver, monkeypatch):
    monkeypatch.setattr(otlp, "MAX_SPANS_PER_REQUEST", 2)
    OtlpExporter(f"{receiver.url}/v1/traces").export([dataclasses.replace(ROOT, id=f"{n:016x}") for n in range(1, 6)])
    assert [path for path, _ in receiver.requests] == ["/v1/traces"] * 3
    assert [span.span_id[-1] for _, span in receiver.spans] == [1, 2, 3, 4, 5]


def test_standard_variables_are_honored(receiver, monkeypatch):
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"{receiver.url}/base")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_HEADERS", "tenant=shop")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")
    monkeypatch.setenv("OTEL_RESOURCE_ATTRIBUTES", "k8s.cluster.name=dev")
    OtlpExporter().export([ROOT])
    ((path, headers),) = receiver.requests
    assert (path, headers["tenant"], headers["Content-Encoding"]) == ("/base/v1/traces", "shop", "gzip")
    assert receiver.spans[0][0]["k8s.cluster.name"] == "dev"


@pytest.mark.parametrize(
    ("response", "problem"),
    [
        ((401, b""), "the response is 401 Unauthorized"),
        ((302, b""), "the response is 302 Found"),
        ((200, b"<html>Sign in</html>"), "the response is not from an OTLP collector"),
        ((200, REJECTION.SerializeToString()), "the collector rejected 1: too old"),
    ],
)
def test_export_fails_unless_all_spans_are_accepted(receiver, response, problem):
    receiver.response = response
    with pytest.raises(ExportError) as raised:
        OtlpExporter(receiver.url.replace("//", "//user:password@")).export([ROOT])
    assert str(raised.value) == f"cannot send spans to {receiver.url}/v1/traces: {problem}"


def test_refused_connection_is_an_error(receiver, monkeypatch):
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "1")  # ends the retries; older exporters take only integers
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(ExportError, match="Connection refused$"):
            OtlpExporter(f"http://127.0.0.1:{closed.getsockname()[1]}").export([ROOT])


def test_invalid_settings_are_refused(receiver, monkeypatch):
    for url in ("deployment/web", "http://", "http://[::1"):
        with pytest.raises(ValueError, match="is not the URL of a collector"):
            OtlpExporter(url)
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")
    with pytest.raises(ValueError, match="'grpc' is not supported"):
        OtlpExporter(receiver.url)


def test_missing_extra_is_named(monkeypatch, capsys):
    monkeypatch.delitem(sys.modules, "kubus.tracing.otlp")
    monkeypatch.setitem(sys.modules, "opentelemetry", None)
    with pytest.raises(SystemExit):
        export_traces(mock.Mock(), "", None, "default")
    assert "pip install 'kubus[otel]'" in capsys.readouterr().err
