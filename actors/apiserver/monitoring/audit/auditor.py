"""Writes an audit event for each stage of a request that the matching policy rule does not omit.

All events of a request have the same ID, which the client receives in the Audit-Id header.
"""

from collections.abc import Callable, Iterator
from typing import Any

from prometheus_client.core import CounterMetricFamily, Metric

from kubus.actors.apiserver.monitoring.audit import event
from kubus.actors.apiserver.monitoring.audit.file import LineWriter
from kubus.actors.apiserver.monitoring.audit.policy import COMPLETE, RECEIVED, STARTED, Level, Policy, Rule
from kubus.actors.apiserver.request.call import JSON, ApiCall, ApiResponse, Decision, StreamResponse
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.resources.prepare import new_uid
from kubus.api import features
from kubus.api.meta import go_duration
from kubus.runtime.clock import Clock

SLOW_REQUEST_S = 0.5  # the event of a longer request records its latency, as in Kubernetes

AuthorizeFunction = Callable[[ApiCall, RequestInfo], Decision | None]


class AuditTrail:
    """The audit events of one request."""

    __slots__ = ("_auditor", "_began_s", "_call", "_event", "_info", "_rule")

    def __init__(self, auditor: Auditor, rule: Rule, call: ApiCall, info: RequestInfo) -> None:
        self._auditor = auditor
        self._rule = rule
        self._call = call
        self._info = info
        self._began_s = auditor.clock.monotonic()
        call.audit_id = call.audit_id or new_uid()
        self._event = event.new_event(call.audit_id, rule, call, info, auditor.clock.wall())
        self._write_stage_event(RECEIVED)

    def record_response(self, response: ApiResponse | StreamResponse) -> None:
        """Write the audit event for a response. For a stream, write one when it starts and one when it closes."""
        if decision := self._auditor.decide(self._call, self._info):
            event.add_authorization_decision(self._event, bool(decision.allowed), decision.reason)
        event.add_annotations(self._event, self._rule, self._call.annotations)
        if isinstance(response, StreamResponse):
            event.add_status(self._event, response.status, b"")
            self._write_stage_event(STARTED)
            response.add_close_callback(lambda: self._write_stage_event(COMPLETE))
            return
        # The body of a large list is built on demand, so it is read only if the event includes it.
        is_body_needed = response.status != 200 or self._rule.level >= Level.REQUEST_RESPONSE
        body = response.body if is_body_needed else b""
        event.add_status(self._event, response.status, body)
        if response.status == 201 and not self._info.name and "objectRef" in self._event:
            name = event.created_object_name(body)
            if name:
                self._event["objectRef"]["name"] = name
        event.add_request_and_response(
            self._event, self._rule, self._call, body, response.content_type.startswith(JSON)
        )
        self._write_stage_event(COMPLETE)

    def _write_stage_event(self, stage: str) -> None:
        if stage in self._rule.omitted:
            return
        self._event["stage"] = stage
        latency_s = self._auditor.clock.monotonic() - self._began_s
        if stage == COMPLETE and latency_s > SLOW_REQUEST_S and features.enabled("AuditTotalLatency"):
            event.add_annotations(self._event, self._rule, {"apiserver.latency.k8s.io/total": go_duration(latency_s)})
        self._auditor.write_event(self._event)


class Auditor:
    def __init__(self, policy: Policy, writer: LineWriter, clock: Clock, decide: AuthorizeFunction) -> None:
        self._policy = policy
        self._writer = writer
        self.clock = clock
        self.decide = decide

    def begin(self, call: ApiCall, info: RequestInfo) -> AuditTrail | None:
        """Start auditing a request. Return None if the policy does not audit it."""
        rule = self._policy.rule_for(call.impersonator or call.identity, info)
        return None if rule is None else AuditTrail(self, rule, call, info)

    def write_event(self, record: dict[str, Any]) -> None:
        record["stageTimestamp"] = event.rfc3339_micro(self.clock.wall())
        self._writer.append(event.encode_event(record))


class AuditCollector:
    """A Prometheus collector for the audit log metrics, with the upstream metric names."""

    def __init__(self, writer: LineWriter) -> None:
        self._writer = writer

    def collect(self) -> Iterator[Metric]:
        yield CounterMetricFamily("apiserver_audit_event", "Audit events that were written.", self._writer.written)
        lost = CounterMetricFamily("apiserver_audit_error", "Audit events that were lost.", labels=["plugin"])
        lost.add_metric(["log"], self._writer.dropped)
        yield lost
