"""Formats a trace as a tree for the terminal.

A chain of causes can have hundreds of steps, so the tree is drawn like `git log --graph`. The main effect of a step
continues in the same column, and only its other effects are indented.
"""

import datetime
import os
from collections import defaultdict
from collections.abc import Iterator

from kubus.runtime.printable import printable
from kubus.tracing.forest import is_event
from kubus.tracing.model import Change, Span, Trace
from kubus.tracing.timing import time_shares, with_waits
from kubus.verdict import counted

MAX_LISTED_REASONS = 10  # of the waits and of the gaps; a large rollout can wait for thousands of Pods
EXPLANATION = "explanation"  # the key of the details that are printed below their step
SMALL_BRANCH_STEPS = 12  # a branch of this size is indented even if it is the largest
LISTED_SHARES = 3  # the activities that took longest
MIN_FOLDED_STEPS = 5  # even if a long diagnosis has filled the screen
PROMPT_LINES = 2  # of a screen, for the command and the next prompt


def trace_lines(trace: Trace, *, show_events: bool = False, screen: os.terminal_size | None = None) -> list[str]:
    """Return the lines of a trace, folded to fit a `screen`. A line of the critical path starts with an asterisk."""
    hidden = set() if show_events else _event_spans(trace)
    spans = with_waits([span for span in trace.spans if span.id not in hidden])
    writes = sum(span.kind == "commit" for span in trace.spans)
    events = sum(span.kind == "commit" and span.id in hidden for span in trace.spans)
    shown = f" (Events not shown: {events})" if events else ""
    duration = _duration(max(span.end_s or span.start_s for span in spans) - trace.root.start_s)
    width = max(len(span.actor) for span in spans)
    head = [
        *map(printable, f"{trace.diagnosis}\n\n".splitlines() if trace.diagnosis else ()),
        f"Change {trace.root.id} at {_time(trace.root)}: {counted(writes, 'write')} in {duration}{shown}",
        printable(describe_time(spans)),
        f"  {'START':>9} {'TOOK':>9}  {'ACTOR':{width}}  STEP (* critical path)",
    ]
    steps, notes = list(_tree_lines(trace, spans, width)), list(_note_lines(trace))
    if screen is not None:
        room = screen.lines - PROMPT_LINES - _height([*head, *notes], screen)
        if _height(steps, screen) > room:
            kept = _main_steps(spans, max(room - 1, MIN_FOLDED_STEPS))
            steps = [_step_line(trace, span, width, "") for span in kept]
            steps = [line if len(line) <= screen.columns else f"{line[: screen.columns - 1]}…" for line in steps]
            steps.append(f"  {len(kept)} of {len(spans)} steps are shown; --all prints the whole tree.")
    return [*head, *steps, *notes]


def describe_time(spans: list[Span]) -> str:
    shares = [f"{_duration(seconds)} {activity}" for activity, seconds in time_shares(spans)[:LISTED_SHARES]]
    return f"Time: {'; '.join(shares) or 'none was measured'}"


def _height(lines: list[str], screen: os.terminal_size) -> int:
    return sum(-(-len(line) // screen.columns) or 1 for line in lines)


def _main_steps(spans: list[Span], count: int) -> list[Span]:
    """Return the root, the failed and running work, and the longest critical steps, in the order of time."""

    def rank(span: Span) -> tuple[bool, bool, bool, float]:
        is_write = span.kind in ("request", "commit")  # of which many fail with a harmless conflict
        is_problem = span.end_s is None or bool(span.error and not is_write)
        is_main = span.is_critical or span.kind == "wait"
        return is_problem, is_main, not is_write, (span.end_s or span.start_s) - span.start_s

    return [spans[0], *sorted(sorted(spans[1:], key=rank, reverse=True)[: count - 1], key=lambda span: span.start_s)]


def _step_line(trace: Trace, span: Span, width: int, branches: str) -> str:
    start = _duration(span.start_s - trace.root.start_s)
    took = "running" if span.end_s is None else _duration(span.end_s - span.start_s)
    step = _describe(span, is_root=span is trace.root)
    return printable(f"{'*' if span.is_critical else ' '} {start:>9} {took:>9}  {span.actor:{width}}  {branches}{step}")


def _tree_lines(trace: Trace, spans: list[Span], width: int) -> Iterator[str]:
    for branches, indent, span in _layout(spans):
        yield _step_line(trace, span, width, branches)
        for line in span.details.get(EXPLANATION, "").splitlines():
            yield printable(f"{'':{width + 25}}{indent}│   {line}")


def _note_lines(trace: Trace) -> Iterator[str]:
    for heading, reasons in (("Waiting for:", trace.other_waits), ("Incomplete:", trace.gaps)):
        if reasons:
            yield heading
            yield from (printable(f"  {reason}") for reason in reasons[:MAX_LISTED_REASONS])
        if len(reasons) > MAX_LISTED_REASONS:
            yield f"  ... and {len(reasons) - MAX_LISTED_REASONS} more"


def change_row(change: Change) -> list[str]:
    root = change.root
    author = root.details.get("user", root.actor)
    cells = [root.id, _time(root), _duration(change.duration_s), str(change.span_count), author, root.namespace]
    return [printable(cell) for cell in (*cells, f"{root.name} {root.object}")]


def _event_spans(trace: Trace) -> set[str]:
    """Return the IDs of the writes of Events that have caused nothing."""
    hidden: set[str] = set()
    needed = {trace.root.id}
    for span in reversed(trace.spans):
        if is_event(span) and span.id not in needed:
            hidden.add(span.id)
        else:
            needed.add(span.parent_id or "")
    return hidden


def _layout(spans: list[Span]) -> Iterator[tuple[str, str, Span]]:
    """Yield each span after the prefixes of its first and further lines. The spans are in depth-first order."""
    children: defaultdict[str | None, list[Span]] = defaultdict(list)
    sizes: defaultdict[str | None, int] = defaultdict(int)
    for span in reversed(spans[1:]):
        children[span.parent_id].insert(0, span)
        sizes[span.parent_id] += sizes[span.id] + 1
    stack = [("", "", spans[0])]
    while stack:
        first, indent, span = stack.pop()
        yield f"{first}● ", indent, span
        if effects := children[span.id]:
            # The critical or last effect reads best, but only a large one keeps the indentation logarithmic.
            min_size = max(sizes[each.id] for each in effects) - SMALL_BRANCH_STEPS
            large = [each for each in reversed(effects) if sizes[each.id] >= min_size]
            main = max(large, key=lambda each: each.is_critical and each.kind != "call")
            if main.kind == "call":
                stack.append((f"{indent}└─", f"{indent}  ", main))
            else:
                stack.append((indent, indent, main))
            stack += [(f"{indent}├─", f"{indent}│ ", each) for each in reversed(effects) if each is not main]


def _describe(span: Span, *, is_root: bool) -> str:
    if span.kind == "wait":
        return f"{span.name} ({span.object})"
    if span.kind == "commit":
        raft = (
            f" (Raft term {span.details['term']}, index {span.details.get('index')})" if "term" in span.details else ""
        )
        return f"commit revision {span.details.get('revision')}{raft}"
    shown = span.details if is_root or span.kind != "request" else {}  # otherwise the user is the parent's actor
    details = ", ".join(f"{key}: {value}" for key, value in shown.items() if key != EXPLANATION)
    return (
        f"{span.name} {span.object}".strip() + (details and f" ({details})") + (span.error and f" FAILED: {span.error}")
    )


def _duration(seconds: float) -> str:
    return f"{seconds * 1000:.1f} ms" if abs(seconds) < 1 else f"{seconds:.3f} s"


def _time(span: Span) -> str:
    return f"{datetime.datetime.fromtimestamp(span.start_s, datetime.UTC):%Y-%m-%dT%H:%M:%SZ}"
