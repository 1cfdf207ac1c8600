"""Joins the spans of all actors into trees, one for each change. It does no I/O.

    commit -> work -> request -> commit -> ...        work -> call

Work names its causes by revision, and can have several, because queues merge events. It is placed under the latest
cause in the newest change, since that change has superseded the others. Every span thus has exactly one parent.

Commits are placed in the order of their revisions, each after its ancestors, and work is attached only to commits that
are placed already. No record can therefore create a cycle.
"""

import dataclasses
import hashlib
import itertools
import re
from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import NamedTuple

from kubus.runtime.messages import SpanRecord
from kubus.tracing.model import Span

MAX_PLACED_SPANS = 200_000  # that a follower remembers; the effects of an older write start a new tree
EVENT_PREFIXES = ("events/", "events.events.k8s.io/")
UNRECORDED_CAUSE = "unrecorded cause"  # a key of `Span.details`

# W3C Trace Context. A later version may append fields.
_TRACEPARENT = re.compile(
    r"(?:00(?!.{54})|(?!00|ff)[0-9a-f]{2})-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-[0-9a-f]{2}(?:-.*)?"
)


class _Place(NamedTuple):
    trace_id: str
    parent_id: str | None
    change: int  # the revision of the first write in the tree
    other_causes: tuple[str, ...] = ()
    is_finished: bool = False


class Forest:
    """Places spans as they arrive. A span keeps its place."""

    def __init__(self) -> None:
        self._places: dict[str, _Place] = {}
        self._commits: dict[int, str] = {}  # by revision
        self._unfinished: list[SpanRecord] = []

    def add(self, records: Iterable[SpanRecord], running: Collection[str] = ()) -> list[Span]:
        """Return the spans that have not been returned as finished before. `running` has the IDs of those in progress.

        The records must include the commits that their work has reacted to, unless an earlier call had them.
        """
        by_id = _best_copies([*self._unfinished, *records])
        for commit in sorted((each for each in by_id.values() if each.kind == "commit"), key=lambda c: c.revision):
            request = by_id.get(commit.parent)
            for record in filter(None, (request and by_id.get(request.parent), request, commit)):
                self._place(record, commit.revision)
            self._commits[commit.revision] = commit.id
        for record in sorted(by_id.values(), key=lambda each: each.kind == "call"):
            self._place(record, 0)
        ends_s = _latest_ends(by_id)
        new = [record for record in by_id.values() if not self._places[record.id].is_finished]
        self._unfinished = [record for record in new if record.id in running and not record.end_s]
        spans = [self._to_span(each, each.end_s or (None if each.id in running else ends_s[each.id])) for each in new]
        self._forget_oldest()
        return spans

    def _place(self, record: SpanRecord, revision: int) -> None:
        if record.id in self._places:
            return
        commits = (self._commits[cause] for cause in reversed(record.causes) if cause in self._commits)
        causes = [each for each in (commits if record.kind == "work" else [record.parent]) if each in self._places]
        if causes:
            parent = max(causes, key=lambda each: self._places[each].change)
            others = tuple(each for each in causes if each != parent)
            place = _Place(self._places[parent].trace_id, parent, self._places[parent].change, others)
        elif client := _TRACEPARENT.fullmatch(record.traceparent):
            place = _Place(client[1], client[2], revision)
        else:
            place = _Place(hashlib.blake2b(record.id.encode(), digest_size=16).hexdigest(), None, revision)
        self._places[record.id] = place

    def _to_span(self, record: SpanRecord, end_s: float | None) -> Span:
        place = self._places[record.id] = self._places[record.id]._replace(is_finished=end_s is not None)
        details = {"revision": str(record.revision), **record.details} if record.revision else dict(record.details)
        if record.causes and place.parent_id is None:
            details[UNRECORDED_CAUSE] = f"revision {record.causes[-1]}"
        what = record.kind, record.actor, record.name, record.object, record.namespace
        return Span(
            record.id, place.trace_id, place.parent_id, *what, record.start_s, end_s, place.other_causes, details,
            record.error,
        )  # fmt: skip

    def _forget_oldest(self) -> None:
        for key in list(itertools.islice(self._places, max(0, len(self._places) - MAX_PLACED_SPANS))):
            del self._places[key]
        for revision in list(itertools.islice(self._commits, max(0, len(self._commits) - MAX_PLACED_SPANS))):
            del self._commits[revision]


def _best_copies(records: Iterable[SpanRecord]) -> dict[str, SpanRecord]:
    """Choose among the copies of each span: for a commit the member that applied it first, and else the latest end."""

    def quality(record: SpanRecord) -> tuple[bool, float]:
        return (bool(record.details), -record.end_s) if record.kind == "commit" else (True, record.end_s)

    best: dict[str, SpanRecord] = {}
    for record in records:
        if record.id not in best or quality(record) >= quality(best[record.id]):
            best[record.id] = record
    return best


def _latest_ends(by_id: dict[str, SpanRecord]) -> dict[str, float]:
    """Estimate the end of each span from its requests and commits, for the spans whose actor has died."""
    ends_s = {record.id: max(record.start_s, record.end_s) for record in by_id.values()}
    for kind in ("commit", "request"):
        for record in by_id.values():
            if record.kind == kind and record.parent in ends_s:
                ends_s[record.parent] = max(ends_s[record.parent], ends_s[record.id])
    return ends_s


def split_into_trees(spans: Collection[Span]) -> list[list[Span]]:
    """Return the spans of each change depth first. The changes, and the children of a span, are ordered by start."""
    known = {span.id for span in spans}
    children: defaultdict[str | None, list[Span]] = defaultdict(list)
    for span in sorted(spans, key=lambda span: (span.start_s, span.id)):
        children[span.parent_id if span.parent_id in known else None].append(span)
    trees = []
    for root in children[None]:
        tree, stack = [], [root]
        while stack:  # a chain of causes can be longer than the recursion limit
            tree.append(stack.pop())
            stack += reversed(children[tree[-1].id])
        trees.append(tree)
    return trees


def is_event(span: Span) -> bool:
    """Return whether a span writes an Event. Events are sent late, and nothing waits for them."""
    return span.kind in ("request", "commit") and span.object.startswith(EVENT_PREFIXES)


def mark_critical_path(tree: list[Span]) -> tuple[Span, ...]:
    """Mark the step that ended last and its ancestors, each with the earlier steps that it had to wait for.

    Those are the earlier work of the same actor on the same object, and the earlier calls of the same work.
    """
    by_id = {span.id: span for span in tree}
    children: defaultdict[str | None, list[Span]] = defaultdict(list)
    for span in tree:
        children[span.parent_id].append(span)
    # A request or work ends after the response, when its effects have long begun.
    leaves = [span for span in tree if not is_event(span) and all(map(is_event, children[span.id]))] or tree
    step: Span | None = max(reversed(leaves), key=lambda span: (span.end_s is None, span.end_s or span.start_s))
    critical = set()
    while step is not None:
        critical.add(step.id)
        for sibling in children[step.parent_id]:
            is_same_work = (sibling.actor, sibling.name, sibling.object) == (step.actor, step.name, step.object)
            if sibling.end_s is not None and sibling.end_s <= step.start_s and (is_same_work or sibling.kind == "call"):
                critical |= {sibling.id, *(child.id for child in children[sibling.id] if child.kind == "call")}
        step = by_id.get(step.parent_id or "") if step is not tree[0] else None
    return tuple(dataclasses.replace(span, is_critical=True) if span.id in critical else span for span in tree)
