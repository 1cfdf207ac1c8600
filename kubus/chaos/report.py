"""Renders the results of a chaos test as a summary, or as a self-contained HTML report without scripts.

User input, such as the probe command, is escaped. For accessibility, all information in a graphic is also in the text
of the same table row.
"""

import base64
import hashlib
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from html import escape
from importlib.resources import files

from kubus.chaos.observations import FAULT_INJECTED, FAULT_REVERTED, FAULT_VERIFIED, UNPROVED, Observations
from kubus.chaos.verdict import is_tolerated, longest_outage
from kubus.verdict import counted

BAR_WIDTH = 1000.0  # width of a timeline bar, in SVG units
MIN_SPAN_WIDTH = 3.0  # minimum width, so that instantaneous events are visible
MAX_SUMMARIZED_FAULTS = 5


def summarize(timeline: Observations) -> Iterator[str]:
    """Yield a few lines about the faults and the probe, which precede the verdict."""
    proofs = {event.step: event.text for event in timeline.events if event.what == FAULT_VERIFIED}
    yield f"{len(proofs)} of {counted(len(timeline.steps), 'fault')} took effect{':' if proofs else '.'}"
    if len(proofs) <= MAX_SUMMARIZED_FAULTS:
        yield from (f"  {timeline.steps[step].fault} ({proof})" for step, proof in proofs.items())
    else:
        faults = Counter(re.sub(r" for \S+ s$", "", str(timeline.steps[step].fault)) for step in proofs)
        listed = faults.most_common(MAX_SUMMARIZED_FAULTS)
        yield from (f"  {fault} ({counted(count, 'time')})" for fault, count in listed)
        if others := len(proofs) - sum(count for _, count in listed):
            yield f"  and {others} more, which --verbose and --timeline show"
    if timeline.outages:
        longest_s = longest_outage(timeline).length_s
        yield f"The probe had {counted(len(timeline.outages), 'outage')}, of at most {longest_s:.1f} s."
    elif timeline.probe:
        yield "The probe never failed."


def render_html_report(timeline: Observations) -> str:
    """Return the HTML report of a chaos test's faults, events and result."""
    style = files(__package__).joinpath("page.css").read_text()
    digest = base64.b64encode(hashlib.sha256(style.encode()).digest()).decode()
    policy = f"default-src 'none'; style-src 'sha256-{digest}'; base-uri 'none'; form-action 'none'"
    title = f"kubus chaos, seed {timeline.seed}"
    return "\n".join(
        [
            '<!doctype html><html lang="en"><head><meta charset="utf-8">',
            f'<meta http-equiv="Content-Security-Policy" content="{policy}">',
            '<meta name="viewport" content="width=device-width">',
            f"<title>{title}</title><style>{style}</style></head><body><main>",
            f"<h1>{title}</h1><p>{escape(timeline.began)}, {timeline.watched_s:.1f} s</p>",
            *_render_verdict(timeline),
            "<h2>Faults</h2>",
            *_render_table(("at", "fault", "proof", "when"), _render_faults(timeline)),
            *_render_probe_section(timeline),
            "<h2>Events</h2>",
            *_render_table(("at", "what", "text"), _event_rows(timeline)),
            "</main></body></html>\n",
        ]
    )


def _render_verdict(timeline: Observations) -> Iterator[str]:
    if (result := timeline.result) is not None:
        yield f'<p class="{result.outcome}"><strong>{result.outcome}</strong></p><ul>'
        yield from (f"<li>{escape(reason)}</li>" for reason in result.reasons or [str(result.evidence)])
        yield "</ul>"
        if result.output:
            yield f"<h2>Last output</h2><pre>{escape(result.output)}</pre>"


def _render_faults(timeline: Observations) -> Iterator[tuple[str, ...]]:
    for number, step in enumerate(timeline.steps):
        about = [event for event in timeline.events if event.step == number]
        proof = next((event.text for event in about if event.what in (FAULT_VERIFIED, UNPROVED)), "")
        begun = next((event.at_s for event in about if event.what == FAULT_INJECTED), step.at_s)
        ended = next((event.at_s for event in about if event.what == FAULT_REVERTED), begun)
        yield (
            _format_seconds(begun),
            escape(str(step.fault)),
            escape(proof),
            _render_time_bar(timeline, [(begun, ended, "")]),
        )


def _render_probe_section(timeline: Observations) -> Iterator[str]:
    if not timeline.probe:
        return
    yield f"<h2>Probe</h2><p><code>{escape(timeline.probe)}</code>, allowed gap {timeline.gap_s:g} s</p>"
    too_long = [outage for outage in timeline.outages if not is_tolerated(timeline, outage)]
    spans = [(0.0, timeline.watched_s, "good"), *((outage.start_s, outage.end_s, "bad") for outage in too_long)]
    failures = [f"failed from {outage.start_s:.1f} s to {outage.end_s:.1f} s" for outage in too_long]
    yield from _render_table(
        ("what", "when"),
        [("; ".join(failures) or "the probe never failed for too long", _render_time_bar(timeline, spans))],
    )


def _event_rows(timeline: Observations) -> Iterator[tuple[str, ...]]:
    return ((_format_seconds(event.at_s), escape(event.what), escape(event.text)) for event in timeline.events)


def _render_table(heads: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> Iterator[str]:
    kinds = {"at": ' class="at"', "when": ' class="lane"'}
    yield "<table><thead><tr>"
    yield from (f'<th scope="col"{kinds.get(head, "")}>{head}</th>' for head in heads)
    yield "</tr></thead><tbody>"
    yield from (f"<tr>{''.join(f'<td>{cell}</td>' for cell in row)}</tr>" for row in rows)
    yield "</tbody></table>"


def _render_time_bar(timeline: Observations, spans: Iterable[tuple[float, float, str]]) -> str:
    """Return an SVG bar that marks time intervals of a chaos test. Each interval's CSS class sets its color."""
    whole_s = max(timeline.watched_s, timeline.duration_s, *(event.at_s for event in timeline.events), 0.1)
    bars = []
    for start, end, kind in spans:
        left, width = BAR_WIDTH * start / whole_s, max(MIN_SPAN_WIDTH, BAR_WIDTH * (end - start) / whole_s)
        bars.append(f'<rect class="{kind}" x="{left:.1f}" width="{width:.1f}" height="10"/>')
    return f'<svg viewBox="0 0 {BAR_WIDTH:.0f} 10" preserveAspectRatio="none" aria-hidden="true">{"".join(bars)}</svg>'


def _format_seconds(at_s: float) -> str:
    return f"{at_s:.2f} s"
