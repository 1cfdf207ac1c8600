"""When schedules start, also where clocks change; against a search minute by minute."""

import random
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

from kubus.api.objects.cron import Schedule, cron_error

NEW_YORK = ZoneInfo("America/New_York")


def at(text: str, zone=UTC) -> float:
    return datetime.fromisoformat(text).replace(tzinfo=zone).timestamp()


def starts(schedule: str, after: str, count: int, zone=UTC) -> list[str]:
    found, now = [], at(after, zone)
    for _ in range(count):
        now = Schedule(schedule, zone).next_after(now)
        found.append(datetime.fromtimestamp(now, zone).strftime("%m-%d %H:%M %Z"))
    return found


@pytest.mark.parametrize(
    ("schedule", "after", "expected"),
    [
        ("*/15 * * * *", "2026-03-01T10:07", ["03-01 10:15 UTC", "03-01 10:30 UTC"]),
        ("0 0 31 * *", "2026-03-31T00:00", ["05-31 00:00 UTC", "07-31 00:00 UTC"]),
        ("30 6 * * mon-fri", "2026-03-06T07:00", ["03-09 06:30 UTC", "03-10 06:30 UTC"]),
        ("0 12 13 * fri", "2026-02-13T12:00", ["02-20 12:00 UTC", "02-27 12:00 UTC"]),  # either day will do
        ("0 0 */2 * mon", "2026-03-01T00:00", ["03-02 00:00 UTC", "03-03 00:00 UTC"]),  # a step is a restriction
        ("0 0 5,* * mon", "2026-03-01T00:00", ["03-02 00:00 UTC", "03-09 00:00 UTC"]),
        ("5/20 3 * jan,Dec ?", "2026-01-31T03:30", ["01-31 03:45 UTC", "12-01 03:05 UTC"]),
        ("@monthly", "2026-11-05T00:00", ["12-01 00:00 UTC", "01-01 00:00 UTC"]),
        ("@every 1h30m", "2026-11-05T00:10", ["11-05 01:40 UTC", "11-05 03:10 UTC"]),
    ],
)
def test_a_schedule_starts_next_at(schedule, after, expected):
    assert cron_error(schedule) == "" and starts(schedule, after, 2) == expected


def test_a_missing_hour_has_no_start_and_a_repeated_one_two():
    assert starts("30 2 * * *", "2026-03-07T12:00", 2, NEW_YORK) == ["03-09 02:30 EDT", "03-10 02:30 EDT"]
    assert starts("30 1 * * *", "2026-10-31T12:00", 3, NEW_YORK) == [
        "11-01 01:30 EDT", "11-01 01:30 EST", "11-02 01:30 EST",
    ]  # fmt: skip


def test_impossible_date_never_fires():
    assert Schedule("0 0 30 2 *").next_after(at("2026-01-01")) is None
    assert Schedule("0 0 30 2 *").latest(at("2020-01-01"), at("2026-01-01")) is None


@pytest.mark.parametrize("seed", range(30))
def test_next_and_latest_agree_with_a_search_minute_by_minute(seed):
    choose = random.Random(seed)
    parts = [
        choose.choice(["*", "*/7", "3", "10-20/5", "0,59"]),
        choose.choice(["*", "*/5", "2", "1-3"]),
        choose.choice(["*", "1", "*/9", "?"]),
        "*",
        choose.choice(["*", "*", "1-5", "sun"]),
    ]
    schedule = Schedule(" ".join(parts), NEW_YORK)
    begin = at(choose.choice(["2026-03-07T20:00", "2026-10-31T20:00", "2026-06-01T00:00"]), NEW_YORK)
    end = begin + 2 * 86400
    found, now = [], begin
    while (now := schedule.next_after(now)) is not None and now <= end:
        found.append(now)
    assert found == [minute for minute in range(int(begin) + 60, int(end) + 1, 60) if _starts_at(parts, minute)]
    assert schedule.latest(begin, end) == (found[-1] if found else None)


def _starts_at(parts: list[str], wall_s: int) -> bool:
    """The fields of one minute, each looked at for itself."""
    local = datetime.fromtimestamp(wall_s, NEW_YORK)
    weekday = (local.weekday() + 1) % 7
    fits = [
        _fits(part, value, low, high)
        for part, value, (low, high) in zip(
            parts,
            (local.minute, local.hour, local.day, local.month, weekday),
            ((0, 59), (0, 23), (1, 31), (1, 12), (0, 6)),
            strict=True,
        )
    ]
    is_open = any(part in ("*", "?") for part in (parts[2], parts[4]))
    day = fits[2] and fits[4] if is_open else fits[2] or fits[4]
    return fits[0] and fits[1] and fits[3] and day


def _fits(part: str, value: int, low: int, high: int) -> bool:
    for term in part.replace("sun", "0").split(","):
        span, _, step = term.partition("/")
        first, _, last = (f"{low}-{high}" if span in "*?" else span).partition("-")
        if int(first) <= value <= int(last or first) and (value - int(first)) % int(step or 1) == 0:
            return True
    return False


def test_an_interval_longer_than_go_s_longest_duration_is_invalid():
    assert cron_error("@every 2562047h") == ""
    assert "invalid duration" in cron_error("@every 2562048h")
    assert Schedule(f"@every {'9' * 400}h").next_after(0) == 2**63 // 10**9, "release 0.1.0 stored such schedules"
