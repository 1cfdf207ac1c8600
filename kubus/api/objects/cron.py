"""Parse and evaluate CronJob schedules: five fields of numbers, ranges, steps and names, or a macro such as `@daily`.

The syntax matches Kubernetes: Sunday is 0 and not 7, only months and weekdays have names, and a step cannot be 0.
Daylight saving time also behaves as in Kubernetes. A skipped hour has no runs, and a repeated hour has its runs twice.
"""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta, tzinfo

from kubus.api.durations import MAX_DURATION_NS, NANOS_PER_SECOND, parse_duration_s

MAX_SCHEDULE_CHARS = 1024  # listing every minute of an hour takes about 200
MAX_INTERVAL_S = MAX_DURATION_NS / NANOS_PER_SECOND  # limit for @every: Go's longest duration, about 292 years

_EVERY = "@every "
_MACROS = {
    "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *",
}  # fmt: skip
_SEARCH_HORIZON = timedelta(days=5 * 366)  # search limit for schedules that never run, such as February 30
_LAST_SEARCH_S = datetime(9990, 1, 1, tzinfo=UTC).timestamp()  # a later search could pass the last year of a datetime
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_WEEKDAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
_FIELD_RANGES: tuple[tuple[int, int, Mapping[str, int]], ...] = (
    (0, 59, {}), (0, 23, {}), (1, 31, {}),
    (1, 12, {name: number for number, name in enumerate(_MONTHS, 1)}),
    (0, 6, {name: number for number, name in enumerate(_WEEKDAYS)}),
)  # fmt: skip


def cron_error(schedule: str) -> str:
    """Return the validation error for a cron schedule, or "" if it is valid."""
    if len(schedule) > MAX_SCHEDULE_CHARS:
        return f"must be no more than {MAX_SCHEDULE_CHARS} characters"
    if schedule.startswith(_EVERY):
        try:
            parse_duration_s(schedule.removeprefix(_EVERY))
        except ValueError as error:
            return f"failed to parse duration {schedule}: {error}"
        return ""
    if schedule.startswith("@"):
        return "" if schedule in _MACROS else f"unrecognized descriptor: {schedule}"
    if schedule.startswith(("TZ=", "CRON_TZ=")):
        return "cannot use TZ or CRON_TZ in schedule, use timeZone field instead"
    parts = schedule.split()
    if len(parts) != len(_FIELD_RANGES):
        return f"expected exactly {len(_FIELD_RANGES)} fields, found {len(parts)}: [{schedule}]"
    terms = ((term, field) for part, field in zip(parts, _FIELD_RANGES, strict=True) for term in part.split(","))
    return next((wrong for term, field in terms if (wrong := _cron_term_error(term, *field))), "")


def _cron_term_error(term: str, low: int, high: int, words: Mapping[str, int]) -> str:
    """Return the validation error for a number, range or wildcard with an optional step, or "" if it is valid."""
    span, slash, step = term.partition("/")
    if slash and _parse_number_or_name(step, {}) is None:
        return f"failed to parse int from {step}"
    if slash and _parse_number_or_name(step, {}) == 0:
        return f"step of range should be a positive number: {term}"
    if span in ("*", "?"):
        return ""
    first, dash, last = span.partition("-")
    ends = [(text, _parse_number_or_name(text, words)) for text in ((first, last) if dash else (first,))]
    for text, number in ends:
        if number is None:
            return f"failed to parse int from {text}"
    start, end = ends[0][1] or 0, ends[-1][1] or 0
    if start < low:
        return f"beginning of range ({start}) below minimum ({low}): {term}"
    if end > high:
        return f"end of range ({end}) above maximum ({high}): {term}"
    return f"beginning of range ({start}) beyond end of range ({end}): {term}" if start > end else ""


def _parse_number_or_name(text: str, words: Mapping[str, int]) -> int | None:
    if text.lower() in words:
        return words[text.lower()]
    return int(text) if text.isascii() and text.isdigit() else None


class Schedule:
    """A parsed CronJob schedule. The caller must first validate the text with `cron_error`."""

    def __init__(self, text: str, zone: tzinfo = UTC) -> None:
        self._zone = zone
        self._every_s = _interval_s(text.removeprefix(_EVERY)) if text.startswith(_EVERY) else 0
        parts = _MACROS.get(text, "* * * * *" if self._every_s else text).split()
        spans = [_expand_field(part, *field) for part, field in zip(parts, _FIELD_RANGES, strict=True)]
        self._minutes, self._hours, self._days, self._months, self._weekdays = spans
        # If both day fields are restricted, a day needs to match only one of them.
        self._any_day = _is_field_unrestricted(parts[2]) or _is_field_unrestricted(parts[4])

    def next_after(self, wall_s: float) -> float | None:
        """Return the first scheduled Unix time after `wall_s`, or None if there is none within five years."""
        if self._every_s:
            return int(wall_s) + self._every_s
        if wall_s > _LAST_SEARCH_S:
            return None
        at = datetime.fromtimestamp(max(0, int(wall_s)) // 60 * 60 + 60, UTC)
        end = at + _SEARCH_HORIZON
        while at < end:
            local = at.astimezone(self._zone)
            if local.month not in self._months:
                at = self._start_of_day(local.replace(day=1) + timedelta(days=32), first_of_month=True)
            elif not self._matches_day(local):
                at = self._start_of_day(local + timedelta(days=1))
            elif local.hour not in self._hours:
                at += timedelta(minutes=60 - local.minute)
            elif local.minute not in self._minutes:
                later = min((minute for minute in self._minutes if minute > local.minute), default=60)
                at += timedelta(minutes=later - local.minute)
            else:
                return at.timestamp()
        return None

    def latest(self, after: float, until: float) -> float | None:
        """Return the latest scheduled time that is later than `after` and not later than `until`, or None."""
        first = self.next_after(after)
        if first is None or first > until:
            return None
        if self._every_s:
            return until - (until - int(after)) % self._every_s
        low, high = int(after), int(until)  # invariant: next_after(low) <= until < next_after(high)
        while high - low > 1:
            middle = (low + high) // 2
            found = self.next_after(middle)
            if found is not None and found <= until:
                low = middle
            else:
                high = middle
        return self.next_after(low)

    def _matches_day(self, local: datetime) -> bool:
        in_month, in_week = local.day in self._days, (local.weekday() + 1) % 7 in self._weekdays
        return in_month and in_week if self._any_day else in_month or in_week

    def _start_of_day(self, local: datetime, first_of_month: bool = False) -> datetime:
        day = 1 if first_of_month else local.day
        return datetime(local.year, local.month, day, tzinfo=self._zone).astimezone(UTC)


def _interval_s(duration: str) -> int:
    try:
        return max(1, int(parse_duration_s(duration)))
    except ValueError:  # release 0.1.0 stored intervals that are too long for Go
        return int(MAX_INTERVAL_S)


def _is_wildcard(span: str) -> bool:
    return span in ("*", "?")


def _is_field_unrestricted(part: str) -> bool:
    """Return whether a cron field contains a plain wildcard. A wildcard with a step, such as */2, does not count."""
    terms = (term.partition("/") for term in part.split(","))
    return any(_is_wildcard(span) and int(step or 1) == 1 for span, _, step in terms)


def _expand_field(part: str, low: int, high: int, words: Mapping[str, int]) -> frozenset[int]:
    found: set[int] = set()
    for term in part.split(","):
        span, slash, step = term.partition("/")
        first, dash, last = span.partition("-")
        start, end = low, high
        if not _is_wildcard(span):
            start = _parse_number_or_name(first, words) or 0
            if dash or not slash:
                end = _parse_number_or_name(last if dash else first, words) or 0
        found.update(range(start, end + 1, int(step or 1)))
    return frozenset(found)
