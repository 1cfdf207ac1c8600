"""The records of an assembled trace. Times are seconds since the epoch, by the clock of the actor's machine."""

import dataclasses
from collections.abc import Mapping
from typing import Literal

from kubus.diagnosis.model import Diagnosis
from kubus.errors import KubusError
from kubus.verdict import counted

# request: an API server handles a write. commit: the datastore commits it. work: an actor reacts to changes, as in a
# reconcile. call: a part of that work, such as a call to the container runtime. wait: a gap before work, which
# only the displays insert.
SpanKind = Literal["request", "commit", "work", "call", "wait"]


class NoTraceError(LookupError, KubusError):
    """Tracing is off, or no such change was recorded. The message says which, and what to do.

    `diagnosis` is set if the object exists.
    """

    diagnosis: Diagnosis | None = None  # of the object, if it exists


@dataclasses.dataclass(frozen=True)
class Span:
    """One step of a trace, which one actor performed. IDs have the format of W3C Trace Context."""

    id: str  # 16 hexadecimal digits
    trace_id: str  # 32 hexadecimal digits; the client's, if its request had a `traceparent` header
    parent_id: str | None  # the span that caused this one; for a root, the client's span from `traceparent` or None
    kind: SpanKind
    actor: str  # such as `scheduler@m1`
    name: str  # such as `create`, `commit`, `deployment controller` or `RunPodSandbox`
    object: str  # such as `pods/web-1`; empty if the step is not about one object
    namespace: str
    start_s: float
    end_s: float | None  # None while the step is running
    other_causes: tuple[str, ...] = ()  # IDs of further spans that this one reacted to, possibly of other traces
    details: Mapping[str, str] = dataclasses.field(default_factory=dict)  # such as `revision`, `user` and `node`
    error: str = ""  # why the step failed
    is_critical: bool = False  # whether the step that ended last had to wait for this one


@dataclasses.dataclass(frozen=True)
class Trace:
    """A change and all that it caused. `str()` returns it as a tree.

    Its attributes include `diagnosis`, `spans`, `waiting_for` and `gaps`.
    """

    spans: tuple[Span, ...]  # depth first, with the root first and the children of a span in the order of their starts
    waiting_for: tuple[str, ...] = ()  # what an unfinished change waits for, in sentences
    gaps: tuple[str, ...] = ()  # why spans may be missing, in sentences
    # The present state of the object, unless it was deleted. Equal traces can be about different objects of a change.
    diagnosis: Diagnosis | None = dataclasses.field(default=None, compare=False)

    @property
    def root(self) -> Span:
        return self.spans[0]

    @property
    def duration_s(self) -> float:
        """The time from the start of the change to the last recorded start or end of a step."""
        return max(span.end_s or span.start_s for span in self.spans) - self.root.start_s

    @property
    def other_waits(self) -> tuple[str, ...]:
        """The part of `waiting_for` that the diagnosis does not state."""
        return tuple(wait for wait in self.waiting_for if wait not in waits_of(self.diagnosis))

    def __repr__(self) -> str:
        """Return one line, because a notebook displays it, and a trace can have thousands of spans."""
        if not self.spans:
            return "<Trace without steps>"
        steps = (
            f"{counted(len(self.spans), 'step')} in {self.duration_s:.3f} s{', unfinished' if self.waiting_for else ''}"
        )
        return f"<Trace of {self.root.name} {self.root.object}: {steps}; print() shows the tree>"

    def __str__(self) -> str:
        from kubus.tracing.text import trace_lines  # that module imports this one

        return "\n".join(trace_lines(self))

    def children(self, parent: Span) -> list[Span]:
        return [span for span in self.spans if span.parent_id == parent.id]


@dataclasses.dataclass(frozen=True)
class Change:
    """A summary of a trace. `root.id` selects it in `read_trace`."""

    root: Span
    span_count: int
    duration_s: float


@dataclasses.dataclass(frozen=True)
class SpanBatch:
    """Spans that have finished since the previous batch. `is_critical` is not set, since their traces may continue."""

    spans: tuple[Span, ...]
    gaps: tuple[str, ...] = ()


def waits_of(diagnosis: Diagnosis | None) -> list[str]:
    causes = () if diagnosis is None or diagnosis.is_working else diagnosis.causes
    return [f"{str(cause).rstrip('.')}." for cause in causes]
