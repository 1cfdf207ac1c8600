"""Records the steps of one actor, and the writes that caused them. `kubus.tracing` joins the steps of all actors.

A cause is the revision of a write, which every watch event has already. A context variable holds the running step:

    Informer    runs its handlers in a step whose cause is the event's revision
    WorkQueue   collects the causes of the steps that add a key, and runs the worker in a step with those causes
    ApiClient   sends the running step with each write; the API server passes it on to the datastore

A task inherits the step in which it was created, but loses it when the step ends. Otherwise a loop that is started on
demand would blame its first caller forever. Work that outlives its step uses `capture` and `resume`.

A step is recorded only if it has had an effect, and never contains the content of an object or the text of an error.
Tracing uses no random numbers and starts no tasks in an actor. Frequent callers test `is_on` first.
"""

import hashlib
import itertools
from collections import deque
from collections.abc import Coroutine, Hashable
from contextlib import AbstractContextManager, nullcontext
from contextvars import ContextVar
from typing import Any

import msgspec
from msgspec.structs import replace

from kubus.runtime import environment
from kubus.runtime.messages import SpanRecord, Spans
from kubus.runtime.objects import ReadOnlyObject

MAX_SPANS = 30_000  # per actor, about 15 MB; a datastore member needs three for a write. The oldest are dropped.
MAX_CAUSES = 32  # of one step; the oldest and the newest are kept
MAX_TEXT_CHARS = 320  # a namespace and a name fit; clients choose user agents, and custom actors choose keys
MAX_CAUSE_CHARS = 2048  # a longer `cause` in a message is ignored, so that a sender cannot enlarge a buffer

Causes = tuple[int, ...]  # revisions, in ascending order


class Step:
    """Work in progress. It becomes a span at the first call of `record`."""

    __slots__ = ("_tracer", "span")

    def __init__(self, tracer: Tracer, span: SpanRecord) -> None:
        self._tracer, self.span = tracer, span

    def record(self) -> SpanRecord:
        """Note that the step has had an effect, and return its span."""
        if not self.span.id:
            self.span = replace(self.span, id=self._tracer.new_span_id())
            self._tracer.running[self.span.id] = self
        return self.span

    def finish(self, error: str = "") -> None:
        if self._tracer.running.pop(self.span.id, None) is not None:
            self._tracer.add(replace(self.span, end_s=environment.wall(), error=error))


class Scope:
    """A block in which `step` is the running step. `finishes` is the step that ends with the block."""

    __slots__ = ("_finishes", "_outer", "step")

    def __init__(self, step: Step | None, finishes: Step | None = None) -> None:
        self.step, self._finishes = step, finishes

    def __enter__(self) -> None:
        outer = _scope.get()
        self._outer = outer if outer is not None and outer.step is not None else None
        _scope.set(self)

    def __exit__(self, kind: type[BaseException] | None = None, *_: object) -> None:
        """End the block. This may be called again, and from another task."""
        if self._finishes is not None:
            self._finishes.finish(kind.__name__ if kind is not None else "")
        if _scope.get() is self:
            _scope.set(self._outer)
        self.step = self._finishes = self._outer = None

    async def run[Result](self, work: Coroutine[Any, Any, Result]) -> Result:
        with self:
            return await work


_scope: ContextVar[Scope | None] = ContextVar("step", default=None)
UNTRACED: AbstractContextManager[None] = nullcontext()


class Tracer:
    """The spans of one process."""

    def __init__(self) -> None:
        self.is_on = False
        self.actor = ""
        self.since_s = 0.0
        self.running: dict[str, Step] = {}
        self._spans: deque[SpanRecord] = deque(maxlen=MAX_SPANS)
        self._count = 0  # of all spans that were ever added
        self._dropped_until_s = 0.0
        self._numbers = itertools.count()

    def switch(self, actor: str, is_on: bool) -> None:
        """Start recording, or stop and discard all spans."""
        if is_on != self.is_on:
            self.actor, self.is_on, self.since_s, self._dropped_until_s = actor, is_on, environment.wall(), 0.0
            self._spans.clear()
            self.running.clear()

    def new_span_id(self) -> str:
        unique = f"{self.actor} {self.since_s} {next(self._numbers)}"
        return hashlib.blake2b(unique.encode(), digest_size=8).hexdigest()

    def add(self, *spans: SpanRecord) -> None:
        for span in spans if self.is_on else ():
            if len(self._spans) == self._spans.maxlen:
                oldest = self._spans[0]
                self._dropped_until_s = max(self._dropped_until_s, oldest.start_s, oldest.end_s)
            self._spans.append(span)
            self._count += 1

    def read(self, since_s: float, count: int) -> Spans:
        """Return the spans that follow an earlier reply, which has this `since_s` and `count`."""
        wanted = self._count - count if since_s == self.since_s else len(self._spans)
        finished = list(itertools.islice(self._spans, max(0, len(self._spans) - wanted), None))
        running = [step.span for step in self.running.values()]
        return Spans(self.is_on, self.since_s, self._count, self._dropped_until_s, finished, running)

    # -- steps

    def step(self, name: str, key: object, causes: Causes, resource: str = "", **details: str) -> Step:
        """Begin a step that works on a key, which is usually NAMESPACE/NAME."""
        namespace, _, rest = str(key)[:MAX_TEXT_CHARS].rpartition("/")
        subject = f"{resource}/{rest}" if resource else rest
        span = SpanRecord("", "work", self.actor, name, subject, namespace, environment.wall(), 0.0, "", causes)
        return Step(self, replace(span, details=details) if details else span)

    def work(self, name: str, key: object, causes: Causes, resource: str = "", **details: str) -> Scope:
        """Return a block that is one step."""
        step = self.step(name, key, causes, resource, **details)
        return Scope(step, finishes=step)

    def call(self, name: str) -> AbstractContextManager[None]:
        """Return a block that is a part of the running step, such as a call to another program."""
        work = self.capture() if self.is_on else None
        return UNTRACED if work is None else Scope(work, finishes=self._begin_call(work, name))

    def add_failed_call(self, name: str, error: str) -> None:
        if (work := self.capture()) is not None:
            self._begin_call(work, name).finish(error[:MAX_TEXT_CHARS])

    def _begin_call(self, work: Step, name: str) -> Step:
        span = SpanRecord("", "call", self.actor, name, "", "", environment.wall(), 0.0, work.span.id)
        call = Step(self, span)
        call.record()
        return call

    def capture(self) -> Step | None:
        """Return the running step, for `resume`."""
        scope = _scope.get() if self.is_on else None
        if scope is None or scope.step is None:
            return None
        scope.step.record()
        return scope.step

    def resume(self, step: Step | None) -> AbstractContextManager[None]:
        """Return a block whose effects belong to an earlier step, or to none."""
        return Scope(step) if self.is_on else UNTRACED

    def causes(self) -> Causes:
        """Return the causes of the running step."""
        scope = _scope.get()
        return scope.step.span.causes if scope is not None and scope.step is not None else ()

    def encode_cause(self) -> str:
        """Return the running step as the `cause` of a message."""
        step = self.capture()
        return "" if step is None else msgspec.json.encode(replace(step.span, details={})).decode()


class PendingCauses(dict[Hashable, Causes]):
    """The causes of the work that waits for each key."""

    def add(self, key: Hashable, causes: Causes) -> None:
        if causes:
            self[key] = merge(self.get(key, ()), causes)


def of_process() -> Tracer:
    return environment.current().local(Tracer)


def merge(earlier: Causes, later: Causes) -> Causes:
    causes = sorted({*earlier, *later})
    if len(causes) > MAX_CAUSES:
        del causes[MAX_CAUSES // 2 : -MAX_CAUSES // 2]
    return tuple(causes)


def caused_by(version: object) -> Causes:
    """Return the write with this resourceVersion as a cause. An extension API server may use other versions."""
    is_revision = isinstance(version, str) and version.isascii() and version.isdigit() and len(version) < 19
    return (int(str(version)),) if is_revision else ()


def last_write_of(found: ReadOnlyObject | None) -> Causes:
    metadata = found.get("metadata") if found is not None else None
    return caused_by(metadata.get("resourceVersion")) if isinstance(metadata, dict) else ()


def decode_cause(cause: str, sender: str) -> SpanRecord | None:
    """Return the step in a message's `cause`, or None if it is something else. A sender speaks only for itself."""
    if not cause or len(cause) > MAX_CAUSE_CHARS:
        return None
    try:
        span = msgspec.json.decode(cause, type=SpanRecord)
    except msgspec.DecodeError:
        return None
    return replace(span, kind="work", actor=sender, end_s=0.0, parent="", revision=0) if span.id else None
