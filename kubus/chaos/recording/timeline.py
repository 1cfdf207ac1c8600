"""The result of a `kubus chaos` test, and the class that records the test's events."""

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Literal

import msgspec

from kubus.bus import BusError
from kubus.chaos.checks.observations import (
    FAULT_INJECTED,
    FAULT_REVERTED,
    FAULT_VERIFIED,
    OMITTED_EVENT,
    OPERATIONS_EVENT,
    PROBE_EVENT,
    REPETITION_EVENT,
    SHRINK_ATTEMPT_EVENT,
    UNPROVED,
    WAITING_EVENT,
    WARNING_EVENT,
    Event,
    Observations,
)
from kubus.chaos.faults import TWICE, CustomFault
from kubus.chaos.faults.facts import (
    NO_FACTS,
    StrikeFacts,
    describe_aimed_crash,
)
from kubus.chaos.faults.processes import FaultsStoppedError, NoEffectError
from kubus.chaos.history.export import to_edn, to_json_lines
from kubus.chaos.history.operations import History
from kubus.chaos.recording import blocks
from kubus.chaos.reports.report import render_html_report
from kubus.runtime.printable import printable
from kubus.unchecked import notices_checks

PROGRESS_FORMATS = {
    WAITING_EVENT: "Waiting {text} ...",
    WARNING_EVENT: "Warning: {text}.",
    SHRINK_ATTEMPT_EVENT: "Shrinking: {text}",
    OMITTED_EVENT: "No faults strike the machine of {text}",
    REPETITION_EVENT: "{text}",
    UNPROVED: "After {at_s:.0f} s, a fault did not work as planned: {text}",
    PROBE_EVENT: "After {at_s:.0f} s, the probe {text}",
    OPERATIONS_EVENT: "{at_s:4.0f} s  operations: {text}",
}

Prove = Callable[..., None]  # takes the evidence of a step, and optionally the names of its `pods` and its `facts`


@notices_checks
class Timeline(Observations):
    """The recorded events and the result of a chaos test, which can be exported as JSON or HTML."""

    def __bool__(self) -> bool:
        """Make `assert cluster.chaos(...)` fail unless the test has passed."""
        return self.result is not None and self.result.passed

    def __repr__(self) -> str:
        name = "recording" if self.is_scripted else f"chaos run with seed {self.seed}"
        return f"<{name}, {'not ended' if self.result is None else self.result}>"

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Inside `Cluster.record`, show a part of your code in the verdict and the report, like a fault.

        An error in it makes the test inconclusive. It never blocks, so asynchronous code also uses a plain `with`.
        """
        if not isinstance(name, str) or not name.strip():
            raise ValueError(f"a step needs a name, not {name!r}")
        with blocks.find_recording(self).named_step(name):
            yield

    def export_history(self, format: Literal["jsonl", "edn"] = "jsonl", *, key: str | None = None) -> str:
        """Return the workload's operations as the events of a Jepsen history, for other checkers.

        `key` selects one register, whose events then have plain values. Raises ValueError if there is no such key.
        """
        if format not in ("jsonl", "edn"):
            raise ValueError(f"unknown format {format!r}; choose from jsonl, edn")
        return "".join((to_edn if format == "edn" else to_json_lines)(History(self.history), key))

    def json(self) -> str:
        """Return the timeline as JSON, which `msgspec.json.decode` can read back."""
        return msgspec.json.format(msgspec.json.encode(self)).decode() + "\n"

    def html(self) -> str:
        """Return the timeline as an HTML report."""
        return render_html_report(self)


class TimelineRecorder:
    """Records the events of a chaos test in a `Timeline`, and passes each event to a callback."""

    def __init__(self, timeline: Timeline, now: Callable[[], float], on_event: Callable[[Event], None]) -> None:
        self.timeline = timeline
        self._now = now
        self._on_event = on_event
        self.began_s = now()
        self.faults_ended_s: float | None = None  # the elapsed time at which the final checks began

    def reset_clock(self) -> None:
        """Measure event times from now on, so that they exclude the preparation of the chaos test."""
        self.timeline.events.clear()
        self.began_s = self._now()

    def elapsed_s(self) -> float:
        """Round up to milliseconds, so that a client's operation that has begun never appears to begin later."""
        return math.ceil(round(1000 * (self._now() - self.began_s), 6)) / 1000

    def report_progress(self, text: str, what: str = WAITING_EVENT) -> None:
        self._on_event(Event(self.elapsed_s(), what, printable(text)))

    def record_event(
        self, what: str, text: str, step: int = -1, pods: tuple[str, ...] = (), facts: StrikeFacts = NO_FACTS
    ) -> None:
        self._record(Event(self.elapsed_s(), what, text, step, pods, None if facts == NO_FACTS else facts))

    def record_unproved(self, step: int, error: BaseException) -> None:
        stops_faults = isinstance(_first_error(error), FaultsStoppedError)
        self._record(Event(self.elapsed_s(), UNPROVED, describe_end(error), step, stops_faults=stops_faults))

    def _record(self, event: Event) -> None:
        self.timeline.events.append(event)
        self._on_event(event)

    @contextmanager
    def step(self, number: int) -> Iterator[Prove]:
        """Record the beginning and the end of a step. Any exception means that it has not gone as planned."""
        record, description = partial(self.record_event, step=number), str(self.timeline.steps[number])
        record(FAULT_INJECTED, description)
        if isinstance(self.timeline.steps[number].fault, CustomFault):
            self.report_progress(f"for the step {description!r}")
        try:
            yield partial(record, FAULT_VERIFIED)
        except BaseException as error:
            self.record_unproved(number, error)
            raise
        finally:
            record(FAULT_REVERTED, description)


def _first_error(error: BaseException) -> BaseException:
    return _first_error(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error


def describe_end(error: BaseException) -> str:
    """Return in one line why a step or a test has ended early."""
    error = _first_error(error)
    if isinstance(error, blocks.INTERRUPTIONS):
        return "it was interrupted"
    kind = "" if isinstance(error, NoEffectError | BusError) else type(error).__name__
    return ": ".join(filter(None, (kind, str(error).partition("\n")[0]))) or type(error).__name__


def struck_pods(proof: object) -> tuple[str, ...]:
    """Return the names of the Pods in a fault's proof. That of a fault of actors has none."""
    return tuple(key.rpartition("/")[2] for key in getattr(proof, "struck", ()))


def facts_of(proof: object) -> StrikeFacts:
    return getattr(proof, "facts", NO_FACTS)


class ProgressPrinter:
    """Prints the events that someone who waits for a run wants to see."""

    def __init__(self, print_line: Callable[[str], None]) -> None:
        self._print_line = print_line
        self._faults: dict[int, str] = {}  # by step
        self._last_obstacle = ""  # an application that does not recover stops all remaining faults in the same way

    def __call__(self, event: Event) -> None:
        if event.what == FAULT_INJECTED:
            self._faults[event.step] = event.text.removesuffix(TWICE)  # each strike gets a line
        elif event.what == FAULT_VERIFIED and event.pods:
            fault = (
                describe_aimed_crash(event.facts) if event.facts and event.facts.killed_at else self._faults[event.step]
            )
            self._print_line(f"{event.at_s:4.0f} s  {', '.join(event.pods)}: {fault}")
        elif event.what in PROGRESS_FORMATS and (event.what, event.text) != (UNPROVED, self._last_obstacle):
            self._last_obstacle = event.text if event.what == UNPROVED else ""
            template = "After {at_s:.0f} s, {text}" if event.stops_faults else PROGRESS_FORMATS[event.what]
            self._print_line(template.format(at_s=event.at_s, text=event.text))
