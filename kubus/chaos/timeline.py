"""The result of a `kubus chaos` run, and the recorder that fills it in."""

from collections.abc import Callable

import msgspec

from kubus.chaos.observations import Event, Observations
from kubus.chaos.report import render_html_report


class Timeline(Observations):
    """The observations and verdict of a run, which can be exported as JSON or HTML."""

    def json(self) -> str:
        """Return the timeline as JSON, which `msgspec.json.decode` can read back."""
        return msgspec.json.format(msgspec.json.encode(self)).decode() + "\n"

    def html(self) -> str:
        """Return the timeline as an HTML report."""
        return render_html_report(self)


class TimelineRecorder:
    """Appends events to a timeline and passes each one to a callback."""

    def __init__(self, timeline: Timeline, now: Callable[[], float], say: Callable[[Event], None]) -> None:
        self.timeline = timeline
        self._now = now
        self._say = say
        self._began = now()

    def reset_clock(self) -> None:
        """Reset the run's clock to zero, to exclude the preparation."""
        self._began = self._now()

    def elapsed_s(self) -> float:
        return round(self._now() - self._began, 3)

    def record_event(self, what: str, text: str, step: int = -1) -> None:
        event = Event(self.elapsed_s(), what, text, step)
        self.timeline.events.append(event)
        self._say(event)
