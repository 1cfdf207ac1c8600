"""The schedule of a CronJob. The controller must be able to follow every schedule that the API server accepts."""

from datetime import UTC
from zoneinfo import ZoneInfo

from kubus.api.objects.cron import Schedule, cron_error

NOW_S = 1_711_846_000  # shortly before the clocks change in Europe
YEAR_S = 365 * 86_400
ZONES = (UTC, ZoneInfo("Europe/Berlin"), ZoneInfo("America/Santiago"))  # Santiago's clocks change at midnight


def seeds() -> list[bytes]:
    return [b"*/5 0-6/2 1,15 jan-JUN mon", b"30 2 ? * 0", b"0 0 29 2 *", b"@weekly", b"@every 1h30m2.5s"]


def run(data: bytes) -> bool:
    text = data.decode(errors="ignore")
    if cron_error(text):
        return False
    for zone in ZONES:
        schedule = Schedule(text, zone)
        start = schedule.next_after(NOW_S)
        assert start is None or float(start) > NOW_S
        latest = schedule.latest(NOW_S, NOW_S + YEAR_S)
        assert latest is None or start <= latest <= NOW_S + YEAR_S
    return True
