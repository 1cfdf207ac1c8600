"""Sends spans to an OpenTelemetry collector with OTLP over HTTP. Importing this module needs the extra `otel`.

The spans have already happened and have their IDs, so they go straight to the SDK's exporter, without a tracer. The
exporter reads the variables OTEL_EXPORTER_OTLP_*, and retries until its timeout.
"""

import itertools
import os
import re
import time
from collections import OrderedDict
from collections.abc import Sequence
from typing import Any

import requests
from google.protobuf.message import DecodeError
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceResponse
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import ReadableSpan
from opentelemetry.sdk.trace.export import SpanExportResult
from opentelemetry.sdk.util.instrumentation import InstrumentationScope

from kubus.bus.address import role_of
from kubus.runtime.release import VERSION
from kubus.tracing.model import Span, SpanKind

TRACES_PATH = "/v1/traces"
PROTOCOL = "http/protobuf"
MAX_SPANS_PER_REQUEST = 512  # the default of the SDKs, which collectors are sized for
MAX_LINK_TARGETS = 50_000  # the latest spans whose trace is remembered; an older cause is only named in an attribute
SPAN_KINDS: dict[SpanKind, trace.SpanKind] = {
    "request": trace.SpanKind.SERVER,
    "commit": trace.SpanKind.INTERNAL,
    "work": trace.SpanKind.CONSUMER,
    "call": trace.SpanKind.CLIENT,
}
_URL = re.compile(r"https?://([^/@]*@)?([\w.-]+|\[[\w:.]+\])(:\d+)?(/[^?#]*)?")
_SCOPE = InstrumentationScope("kubus", VERSION)


class ExportError(Exception):
    """The collector has not accepted all spans."""


class _ObservedSession(requests.Session):
    """Keeps the outcome of the last request.

    The SDK only logs why an export failed, and it reports success for a redirect and for partly rejected spans.
    """

    outcome: requests.Response | Exception | None = None
    url = ""

    def request(self, method: Any, url: Any, *args: Any, **options: Any) -> requests.Response:
        self.url = url
        try:
            self.outcome = super().request(method, url, *args, **options)
        except Exception as error:
            self.outcome = error
            raise
        return self.outcome


class OtlpExporter:
    """A connection to a collector, with its base URL or else the standard variables. Raises ValueError."""

    def __init__(self, url: str = "") -> None:
        protocol = os.environ.get("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL") or os.environ.get("OTEL_EXPORTER_OTLP_PROTOCOL")
        if protocol and protocol != PROTOCOL:
            raise ValueError(f"the OTLP protocol {protocol!r} is not supported; use {PROTOCOL}, usually on port 4318")
        if url and not _URL.fullmatch(url):
            raise ValueError(f"{url!r} is not the URL of a collector, such as http://localhost:4318")
        endpoint = url and url.rstrip("/").removesuffix(TRACES_PATH) + TRACES_PATH
        self._session = _ObservedSession()
        self._exporter = OTLPSpanExporter(endpoint or None, session=self._session)
        self._trace_ids: OrderedDict[str, str] = OrderedDict()  # by span ID

    def export(self, spans: Sequence[Span]) -> None:
        """Send spans, and return when the collector has accepted all of them. Raises ExportError."""
        self._trace_ids.update((span.id, span.trace_id) for span in spans)
        resources = {actor: _resource(actor) for actor in {span.actor for span in spans}}
        converted = [self._convert(span, resources[span.actor]) for span in spans]
        while len(self._trace_ids) > MAX_LINK_TARGETS:
            self._trace_ids.popitem(last=False)
        for some in itertools.batched(converted, MAX_SPANS_PER_REQUEST, strict=False):
            self._session.outcome = None
            try:
                result = self._exporter.export(some)
            except requests.RequestException:  # older exporters pass it on; the session has kept it
                result = SpanExportResult.FAILURE
            if (problem := _describe_problem(self._session.outcome)) or result is not SpanExportResult.SUCCESS:
                raise ExportError(f"cannot send spans to {_without_credentials(self._session.url)}: {problem}")

    def close(self) -> None:
        self._exporter.shutdown()

    def _convert(self, span: Span, resource: Resource) -> ReadableSpan:
        attributes: dict[str, Any] = {
            **{f"kubus.{key}": value for key, value in span.details.items()},
            "kubus.object": span.object,
            "k8s.namespace.name": span.namespace,
            "kubus.critical_path": span.is_critical,
            "kubus.unfinished": span.end_s is None,
            "kubus.other_causes": span.other_causes,
        }
        causes = [cause for cause in span.other_causes if cause in self._trace_ids]
        # Backends group spans by name, so a name has the type of the object but not its name.
        name = f"{span.name} {span.object.partition('/')[0]}" if span.kind == "request" else span.name
        return ReadableSpan(
            name.rstrip(),
            _context(span.trace_id, span.id),
            _context(span.trace_id, span.parent_id) if span.parent_id else None,
            resource,
            {key: value for key, value in attributes.items() if value},
            links=[trace.Link(_context(self._trace_ids[cause], cause)) for cause in causes],
            kind=SPAN_KINDS[span.kind],
            status=trace.Status(trace.StatusCode.ERROR, span.error) if span.error else trace.Status(),
            start_time=round(span.start_s * 1e9),
            end_time=round(max(span.start_s, span.end_s or time.time()) * 1e9),
            instrumentation_scope=_SCOPE,
        )


def _resource(actor: str) -> Resource:
    return Resource.create({"service.namespace": "kubus", "service.name": role_of(actor), "service.instance.id": actor})


def _context(trace_id: str, span_id: str) -> trace.SpanContext:
    sampled = trace.TraceFlags(trace.TraceFlags.SAMPLED)
    return trace.SpanContext(int(trace_id, 16), int(span_id, 16), is_remote=False, trace_flags=sampled)


def _describe_problem(outcome: requests.Response | Exception | None) -> str:
    """Return why the spans of a request have not all arrived, or an empty string."""
    if outcome is None:
        return "the spans cannot be encoded"
    if isinstance(outcome, Exception):
        cause: BaseException = outcome
        while cause.__context__ is not None:  # the outer errors only add details of the HTTP library
            cause = cause.__context__
        return str(cause)
    if not 200 <= outcome.status_code < 300:
        return f"the response is {outcome.status_code} {outcome.reason}"
    try:
        partial = ExportTraceServiceResponse.FromString(outcome.content).partial_success
    except DecodeError:
        return "the response is not from an OTLP collector"
    return f"the collector rejected {partial.rejected_spans}: {partial.error_message}" if partial.rejected_spans else ""


def _without_credentials(url: str) -> str:
    return re.sub(r"(?<=//)[^/]*@|\?.*", "", url)
