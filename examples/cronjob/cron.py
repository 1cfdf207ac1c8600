"""Schedules in UTC: five cron fields with numbers, lists, ranges and steps, or an interval such as `@every 90s`."""

import re
from datetime import UTC, datetime

DAY_S = 86_400
SEARCHED_DAYS = 8 * 366  # the longest time between two leap days
FIELD_LIMITS = ((0, 59), (0, 23), (1, 31), (1, 12), (0, 6))  # minute, hour, day, month, and weekday from Sunday


def ticks_around(schedule: str, now_s: float) -> tuple[int, int]:
    """Return the last scheduled Unix time up to `now_s`, and the first one after it. Raises ValueError."""
    if interval := re.fullmatch(r"@every ([1-9]\d{0,8})s", schedule):
        last_s = int(now_s) - int(now_s) % int(interval[1])
        return last_s, last_s + int(interval[1])
    fields = schedule.split()
    if len(fields) != len(FIELD_LIMITS):
        raise ValueError('expected five fields, or an interval such as "@every 90s"')
    minutes, hours, days, months, weekdays = map(parse_field, fields, FIELD_LIMITS, strict=True)
    combine = all if "*" in (fields[2], fields[4]) else any  # if both kinds of day are given, either one suffices

    def ticks_of(day: int) -> list[int]:
        date = datetime.fromtimestamp(day * DAY_S, UTC)
        if date.month in months and combine((date.day in days, date.isoweekday() % 7 in weekdays)):
            return [day * DAY_S + hour * 3600 + minute * 60 for hour in hours for minute in minutes]
        return []

    today = int(now_s) // DAY_S
    past = (tick for back in range(SEARCHED_DAYS) for tick in reversed(ticks_of(today - back)) if tick <= now_s)
    future = (tick for ahead in range(SEARCHED_DAYS) for tick in ticks_of(today + ahead) if tick > now_s)
    try:
        return next(past), next(future)
    except StopIteration:
        raise ValueError("no such date exists") from None


def parse_field(field: str, limits: tuple[int, int]) -> list[int]:
    values: set[int] = set()
    for term in field.split(","):
        match = re.fullmatch(r"(\d+)(?:-(\d+)(?:/([1-9]\d*))?)?", re.sub(r"^\*(?=/|$)", "{}-{}".format(*limits), term))
        if not match or not limits[0] <= int(match[1]) <= int(match[2] or match[1]) <= limits[1]:
            raise ValueError(f"{term!r} is not a number or a range from {limits[0]} to {limits[1]}")
        values.update(range(int(match[1]), int(match[2] or match[1]) + 1, int(match[3] or 1)))
    return sorted(values)
