"""The result of a `kubus chaos` test, and the class that records the test's events."""

from collections.abc import Callable

import msgspec

from kubus.chaos.observations import WAITING_EVENT, Event, Observations
from kubus.chaos.report import render_html_report


class Timeline(Observations):
    """The recorded events and the result of a chaos test, which can be exported as JSON or HTML."""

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
        self._began = now()

    def reset_clock(self) -> None:
        """Measure event times from now on, so that they exclude the preparation of the chaos test."""
        self._began = self._now()

    def elapsed_s(self) -> float:
        return round(self._now() - self._began, 3)

    def report_progress(self, text: str) -> None:
        self._on_event(Event(self.elapsed_s(), WAITING_EVENT, text))

    def record_event(self, what: str, text: str, step: int = -1) -> None:
        event = Event(self.elapsed_s(), what, text, step)
        self.timeline.events.append(event)
        self._on_event(event)
