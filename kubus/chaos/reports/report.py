"""Renders the results of a chaos test as a summary, or as a self-contained HTML report without scripts.

User input, such as the probe command, is escaped. For accessibility, all information in a graphic is also
summarized in a table.
"""

import base64
import hashlib
import math
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from html import escape
from pathlib import Path
from typing import NamedTuple

from kubus.chaos.checks.observations import (
    ACTOR_EVENT,
    FAULT_INJECTED,
    FAULT_REVERTED,
    RESTART_EVENT,
    UNPROVED,
    Event,
    Observations,
    Outage,
)
from kubus.chaos.checks.verdict import tally_faults
from kubus.chaos.checks.workload import is_tolerated, longest_outage
from kubus.chaos.history.checks import MAX_SHOWN_OPERATIONS, Anomaly, Judgement
from kubus.chaos.history.operations import Kind
from kubus.chaos.reports.chart import ERRORS, Chart, Lane, Span, outcome_of, render_bar
from kubus.verdict import counted

HEAD_BYTES = 4096  # include the title of a report
MAX_SUMMARIZED_FAULTS = 5
MAX_LISTED_ERRORS = 10  # the timeline has all of them
LATENCY_QUANTILES = {"median latency": 0.5, "99th percentile": 0.99, "maximum": 1.0}


class _FaultRecord(NamedTuple):
    span: Span
    proof: str
    pods: tuple[str, ...]


def summarize(timeline: Observations) -> Iterator[str]:
    """Yield a few lines about the faults and the probe, which precede the verdict."""
    proofs = {step: event.text for step, event in timeline.proofs().items()}
    lines: Collection[str] = [f"{timeline.steps[step]} ({proof})" for step, proof in proofs.items()]
    if len(proofs) > MAX_SUMMARIZED_FAULTS:
        has_passed = timeline.result is not None and timeline.result.passed  # then the verdict has this list
        lines = () if has_passed else tally_faults(str(timeline.steps[step]) for step in proofs)
    yield f"{len(proofs)} of {counted(len(timeline.steps), 'fault')} took effect{':' if lines else '.'}"
    yield from (f"  {line}" for line in lines)
    if not (timeline.selected_roles or timeline.applications) and (starts := _describe_pod_starts(timeline)):
        yield "While the faults lasted:"
        yield from (f"  {timeline.steps[step]}: {text}" for step, text in starts.items())
    if timeline.outages:
        longest_s = longest_outage(timeline).length_s
        yield f"The probe had {counted(len(timeline.outages), 'outage')}, of at most {longest_s:.1f} s."
    elif timeline.probe:
        yield "The probe never failed."


def _describe_pod_starts(timeline: Observations) -> dict[int, str]:
    return {
        step: "no new Pod started" if delay_s is None else f"a new Pod started after {delay_s:.1f} s"
        for step, delay_s in timeline.pod_start_delays_s().items()
    }


def is_html_report(path: Path) -> bool:
    """Return whether a file is the report of an earlier test, and so may be replaced."""
    with path.open("rb") as file:
        head = file.read(HEAD_BYTES)
    return head.startswith(b"<!doctype html>") and b"\n<title>kubus chaos, " in head


def render_html_report(timeline: Observations) -> str:
    """Return the HTML report of a chaos test's result, operations, faults and events."""
    style = Path(__file__).with_name("page.css").read_text()
    digest = base64.b64encode(hashlib.sha256(style.encode()).digest()).decode()
    policy = f"default-src 'none'; style-src 'sha256-{digest}'; base-uri 'none'; form-action 'none'"
    title = "kubus chaos, recording" if timeline.is_scripted else f"kubus chaos, seed {timeline.seed}"
    judgement = timeline.workload.check if timeline.workload else Judgement()
    faults = list(_fault_records(timeline))
    lanes = _member_lanes(timeline, judgement, faults)
    return "\n".join(
        [
            '<!doctype html><html lang="en"><head><meta charset="utf-8">',
            f'<meta http-equiv="Content-Security-Policy" content="{policy}">',
            '<meta name="viewport" content="width=device-width">',
            f"<title>{title}</title><style>{style}</style></head><body><main>",
            f"<h1>{title}</h1><p>{escape(timeline.began)}, {_end_s(timeline):.1f} s</p>",
            *_render_verdict(timeline),
            *_render_chart(timeline, faults, lanes),
            *(line for anomaly in judgement.anomalies for line in _render_counterexample(anomaly)),
            *_render_crashes(timeline),
            *_render_members(lanes.values(), has_final_reads=any(each.final for each in timeline.history)),
            "<h2>Faults</h2>",
            *_render_table(("number", "from", "to", "fault", "proof"), _fault_rows(faults)),
            *_render_probe_section(timeline),
            *_render_pod_lives(timeline),
            "<h2>Events</h2>",
            *_render_table(("at", "what", "text"), _event_rows(timeline)),
            "</main></body></html>\n",
        ]
    )


def _render_verdict(timeline: Observations) -> Iterator[str]:
    if (result := timeline.result) is not None:
        yield f'<p class="{result.outcome}"><strong>{result.outcome}</strong></p><ul>'
        for reason in result.reasons or [result.evidence.summary]:
            first_line, _, rest = map(escape, reason.partition("\n"))
            opened = " open" if timeline.traffic else ""  # no other section has the causes and the advice
            details = rest and f"<details{opened}><summary>Details</summary><pre>{rest}</pre></details>"
            yield f"<li>{first_line}{details}</li>"
        yield "</ul>"
        # The timelines of earlier releases have only a scope.
        scope = result.evidence.scope
        for heading, lines in result.evidence.sections or ([("Notes", (scope,))] if scope else []):
            yield f"<p>{escape(heading)}:</p><ul>{''.join(f'<li>{escape(line)}</li>' for line in lines)}</ul>"
        if result.output:
            yield f"<h2>Last output</h2><pre>{escape(result.output)}</pre>"


def _fault_records(timeline: Observations) -> Iterator[_FaultRecord]:
    events = {(event.step, event.what): event for event in timeline.events}
    proofs, pod_starts = timeline.proofs(), _describe_pod_starts(timeline)
    for number, step in enumerate(timeline.steps):
        if timeline.interrupted and (number, FAULT_INJECTED) not in events and (number, UNPROVED) not in events:
            continue  # the verdict counts the faults that did not begin
        begun = events.get((number, FAULT_INJECTED), Event(step.at_s, "", ""))
        ended = events.get((number, FAULT_REVERTED), begun)
        proof, problem = proofs.get(number), events.get((number, UNPROVED))
        span = Span(begun.at_s, ended.at_s, str(step), "fault" if proof else "unproved")
        texts = [*(each.text for each in (proof, problem) if each), pod_starts.get(number)]
        yield _FaultRecord(span, "; ".join(filter(None, texts)), proof.pods if proof else ())


def _member_lanes(timeline: Observations, judgement: Judgement, faults: Iterable[_FaultRecord]) -> dict[str, Lane]:
    operations = timeline.all_operations()
    lanes = {name: Lane(name) for name in sorted({operation.member for operation in operations})}
    lost = {(write.key, write.value) for write in judgement.lost}
    stale = {(read.client, read.member, read.start_s) for read in judgement.stale}
    for each in operations:
        if each.kind is Kind.READ:
            outcome = "stale" if (each.client, each.member, each.start_s) in stale else outcome_of(each)
        else:
            outcome = "lost" if (each.key, each.value) in lost else outcome_of(each)
        lanes[each.member].operations[outcome].append(each)
    marks = [(replace(fault.span, style="struck"), fault.pods) for fault in faults] + _restarts(timeline)
    shown = [each for anomaly in judgement.anomalies for each in anomaly.counterexample[-MAX_SHOWN_OPERATIONS:]]
    for name, lane in lanes.items():
        lane.spans = [span for span, pods in marks if name in pods]
        lane.counterexample = [operation for operation in shown if operation.member == name]
    return lanes


def _restarts(timeline: Observations) -> list[tuple[Span, tuple[str, ...]]]:
    """Return the restarts of Pods and the lifecycle events of actors, each with the names of its Pods."""
    events = (event for event in timeline.events if event.what in (RESTART_EVENT, ACTOR_EVENT))
    return [(Span(event.at_s, event.at_s, event.text, "restart"), event.pods) for event in events]


def _render_chart(timeline: Observations, faults: Iterable[_FaultRecord], lanes: Mapping[str, Lane]) -> Iterator[str]:
    chart = Chart(_end_s(timeline))
    chart.add_faults([fault.span for fault in faults])
    if restarts := [span for span, pods in _restarts(timeline) if lanes.keys().isdisjoint(pods)]:
        chart.add_row("restarts", restarts)
    if timeline.probe:
        outages = (
            Span(each.start_s, each.end_s, _describe_outage(each), "fault" if is_tolerated(timeline, each) else "bad")
            for each in timeline.outages
        )
        chart.add_row("probe", [Span(0.0, timeline.watched_s, "", "good"), *outages])
    if timeline.traffic:
        dropped = Counter((round(each.start_s, 1), each.error) for each in timeline.traffic.requests if each.is_dropped)
        marks = (Span(at_s, at_s + 0.1, f"{count} {error}", "bad") for (at_s, error), count in dropped.items())
        chart.add_row("traffic", [Span(0.0, timeline.watched_s, "", "good"), *marks])
    for lane in lanes.values():
        chart.add_lane(lane)
    chart.add_axis()
    if lanes:
        chart.add_legend()
    return chart.render()


def _end_s(timeline: Observations) -> float:
    times_s = [*(event.at_s for event in timeline.events), *(each.end_s for each in timeline.all_operations())]
    if not timeline.interrupted:
        times_s += [timeline.duration_s, *(step.at_s for step in timeline.steps)]
    return max(timeline.watched_s, 0.1, *times_s)


def _render_counterexample(anomaly: Anomaly) -> Iterator[str]:
    """Render a counterexample with bars that show only the order of its times, which can be microseconds apart."""
    if not (operations := anomaly.counterexample[-MAX_SHOWN_OPERATIONS:]):
        return
    times_s = sorted({at_s for each in operations for at_s in (each.start_s, each.deadline_s)})
    positions = {at_s: index / max(len(times_s) - 1, 1) for index, at_s in enumerate(times_s)}
    rows = (
        (
            f"{each.start_s:.4f} s",
            f"{each.end_s:.4f} s",
            escape(each.member),
            escape(each.describe() + (anomaly.remark if each is operations[-1] else "")),
            render_bar(positions[each.start_s], positions[each.deadline_s], outcome_of(each)),
        )
        for each in operations
    )
    yield f"<h2>Counterexample: {escape(anomaly.check)}</h2>"
    yield from _render_table(("from", "to", "member", "operation", "order"), rows)


def _render_crashes(timeline: Observations) -> Iterator[str]:
    """A container's first crash with each status is unfolded, because the later ones mostly repeat it."""
    if timeline.crashes:
        yield "<h2>Crashed containers</h2>"
    first = {(crash.pod, crash.container, crash.exit_code): crash for crash in reversed(timeline.crashes)}
    for crash in timeline.crashes:
        title = f"{crash.at_s:.1f} s: container {crash.container} of {crash.pod} exited with status {crash.exit_code}"
        yield f"<details{' open' if first[crash.pod, crash.container, crash.exit_code] is crash else ''}>"
        yield f"<summary>{escape(title + (f' ({crash.reason})' if crash.reason else ''))}</summary>"
        yield f"<pre>{escape(crash.log or 'There is no log.')}</pre></details>"


def _render_members(lanes: Collection[Lane], *, has_final_reads: bool) -> Iterator[str]:
    if not lanes:
        return
    yield "<h2>Operations</h2>"
    heads = ("member", "acknowledged writes", "of which lost", "answered reads", "of which stale", "failed", "unknown")
    yield from _render_table((*heads, *LATENCY_QUANTILES), (_member_row(lane, has_final_reads) for lane in lanes))
    times_s: dict[tuple[str, str, str], list[float]] = defaultdict(list)
    for each in (each for lane in lanes for outcome in ERRORS for each in lane.operations[outcome]):
        times_s[each.member, each.status, each.error].append(each.start_s)
    if errors := sorted(times_s.items(), key=lambda item: -len(item[1]))[:MAX_LISTED_ERRORS]:
        yield "<h2>Most frequent errors</h2>"
        rows = (
            (f"{len(at_s):,}", _format_seconds(min(at_s)), _format_seconds(max(at_s)), *map(escape, error))
            for error, at_s in errors
        )
        yield from _render_table(("count", "from", "to", "member", "outcome", "error"), rows)


def _member_row(lane: Lane, has_final_reads: bool) -> tuple[str, ...]:
    operations = lane.operations
    writes, reads = operations["write"] + operations["lost"], operations["read"] + operations["stale"]
    lost = f"{len(operations['lost']):,}" if has_final_reads else "not checked"
    groups = reads, operations["stale"], operations["failure"], operations["unknown"]
    latencies_ms = sorted(1000 * (each.end_s - each.start_s) for each in writes + reads if not each.final)
    quantiles = (
        f"{latencies_ms[math.ceil(quantile * len(latencies_ms)) - 1]:,.1f} ms" if latencies_ms else ""
        for quantile in LATENCY_QUANTILES.values()
    )
    return escape(lane.name), f"{len(writes):,}", lost, *(f"{len(group):,}" for group in groups), *quantiles


def _fault_rows(faults: Iterable[_FaultRecord]) -> Iterator[tuple[str, ...]]:
    for number, (span, proof, _) in enumerate(faults, 1):
        yield str(number), _format_seconds(span.start_s), _format_seconds(span.end_s), escape(span.text), escape(proof)


def _render_probe_section(timeline: Observations) -> Iterator[str]:
    if not timeline.probe:
        return
    yield f"<h2>Probe</h2><p><code>{escape(timeline.probe)}</code>, allowed gap {timeline.gap_s:g} s</p>"
    too_long = [_describe_outage(outage) for outage in timeline.outages if not is_tolerated(timeline, outage)]
    yield f"<p>{'; '.join(too_long) or 'the probe never failed for too long'}</p>"


def _render_pod_lives(timeline: Observations) -> Iterator[str]:
    if timeline.traffic is None:
        return
    rows = []
    for pod in timeline.traffic.pods:
        signalled_s = min((stop.signalled_s for stop in pod.stops), default=None)
        exited_s = max((stop.exited_s for stop in pod.stops if stop.exited_s), default=None)
        times_s = pod.listening_s, pod.ready_s, pod.deleted_s, signalled_s, pod.closed_s, pod.unlisted_s, exited_s
        cells = ("" if at_s is None else "earlier" if at_s < 0 else _format_seconds(at_s) for at_s in times_s)
        rows.append((escape(pod.name), *cells))
    yield f"<h2>Pods behind {escape(timeline.traffic.traffic.url)}</h2>"
    heads = "Pod", "listening", "ready", "deleted", "stop signal", "stopped listening", "left the endpoints", "exited"
    yield from _render_table(heads, rows)


def _describe_outage(outage: Outage) -> str:
    return f"failed from {outage.start_s:.1f} s to {outage.end_s:.1f} s"


def _event_rows(timeline: Observations) -> Iterator[tuple[str, ...]]:
    return ((_format_seconds(event.at_s), escape(event.what), escape(event.text)) for event in timeline.events)


def _render_table(heads: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> Iterator[str]:
    kinds = dict.fromkeys(("at", "from", "to", "what"), ' class="at"') | {
        "order": ' class="lane"',
        "member": ' class="member"',
    }
    yield "<table><thead><tr>"
    yield from (f'<th scope="col"{kinds.get(head, "")}>{head}</th>' for head in heads)
    yield "</tr></thead><tbody>"
    yield from (f"<tr>{''.join(f'<td>{cell}</td>' for cell in row)}</tr>" for row in rows)
    yield "</tbody></table>"


def _format_seconds(at_s: float) -> str:
    return f"{at_s:.2f} s"
