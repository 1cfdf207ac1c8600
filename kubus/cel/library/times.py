"""Parsing, formatting and accessors for CEL timestamps and durations, following cel-go.

Timestamp accessors use UTC unless given a time zone, as in `t.getHours('Europe/Berlin')` or `'+02:00'`. Duration
accessors convert the whole duration: for 90 minutes, `getHours` is 1, `getMinutes` is 90 and `getSeconds` is 5,400.
"""

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Any
from zoneinfo import ZoneInfo

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp
from google.protobuf.unknown_fields import UnknownFieldSet

from kubus.api.durations import MAX_DURATION_NS, parse_duration_ns
from kubus.cel.errors import EvaluationError, no_such_overload

NANOS = 10**9
_MIN_UNIX_SECONDS, _MAX_UNIX_SECONDS = -62_135_596_800, 253_402_300_799  # Unix time range of the years 1 to 9999
_OFFSET_FIELD_HEADER = b"\x1a\x04"  # Protobuf field 3, with four bytes

_match_timestamp = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)T(\d{1,2}):(\d\d):(\d\d)(?:[.,](\d+))?(?:Z|([+-])(\d\d):(\d\d))", re.ASCII
).fullmatch
_match_utc_offset = re.compile(r"([+-]?)(\d{1,2}):(\d\d)", re.ASCII).fullmatch


def nanos_of(value: Any) -> int:
    return value.seconds * NANOS + value.nanos


def seconds_of(value: Any) -> float:
    return value.seconds + value.nanos / NANOS


def timestamp_of(seconds: int, nanos: int, offset_s: int = 0) -> Any:
    """Return a Timestamp. The message has no field for the offset that `string()` shows, so it gets an unknown one."""
    if not _MIN_UNIX_SECONDS <= seconds <= _MAX_UNIX_SECONDS:
        raise EvaluationError("timestamp overflow")
    value = Timestamp(seconds=seconds, nanos=nanos)
    if offset_s and _MIN_UNIX_SECONDS <= seconds + offset_s <= _MAX_UNIX_SECONDS:
        value.MergeFromString(_OFFSET_FIELD_HEADER + offset_s.to_bytes(4, signed=True))
    return value


def offset_of(value: Any) -> int:
    """Return the time zone offset with which a Timestamp was written, in seconds east of UTC."""
    fields = UnknownFieldSet(value)
    return int.from_bytes(fields[0].data, signed=True) if len(fields) else 0


def duration_of(nanos: int) -> Any:
    if abs(nanos) > MAX_DURATION_NS:
        raise EvaluationError("duration overflow")
    seconds, rest = divmod(abs(nanos), NANOS)
    sign = -1 if nanos < 0 else 1
    return Duration(seconds=sign * seconds, nanos=sign * rest)


def parsed_timestamp(text: str) -> Any | None:
    """Parse an RFC 3339 timestamp. Return None if the text is invalid."""
    found = _match_timestamp(text)
    if found is None:
        return None
    year, month, day, hour, minute, second = map(int, found.groups()[:6])
    fraction, sign, hours, minutes = found.groups()[6:]
    try:
        moment = datetime(year or 1, month, day, hour, minute, second, tzinfo=UTC)
    except ValueError:
        return None
    east = 0 if sign is None else (1 if sign == "+" else -1) * (int(hours) * 3600 + int(minutes) * 60)
    seconds = (_MIN_UNIX_SECONDS - 1 if year == 0 else int(moment.timestamp())) - east
    return timestamp_of(seconds, int((fraction or "")[:9].ljust(9, "0")), east)


def parsed_duration(text: str) -> Any | None:
    """Parse a duration such as 1h30m or -1.5s. Return None if the text is invalid."""
    try:
        nanos = parse_duration_ns(text)
    except ValueError:
        return None
    return None if nanos < -MAX_DURATION_NS else duration_of(nanos)


def text_of_timestamp(value: Any) -> str:
    offset_s = offset_of(value)
    zone = "{}{:02}:{:02}".format("-" if offset_s < 0 else "+", *divmod(abs(offset_s) // 60, 60)) if offset_s else "Z"
    moment = _MIN_DATETIME + timedelta(seconds=value.seconds + offset_s - _MIN_UNIX_SECONDS)
    fraction = f".{value.nanos:09d}".rstrip("0") if value.nanos else ""
    return f"{moment:%Y}".zfill(4) + f"{moment:-%m-%dT%H:%M:%S}{fraction}{zone}"


_MIN_DATETIME = datetime(1, 1, 1)


def _parse_time_zone(name: str) -> tzinfo:
    if ":" in name:
        found = _match_utc_offset(name)
        if found is None or (east := timedelta(hours=int(found[2]), minutes=int(found[3]))) >= timedelta(days=1):
            raise EvaluationError(f"invalid time zone offset: {name}")
        return timezone(-east if found[1] == "-" else east)
    if name in ("", "UTC", "Local"):
        return UTC
    try:
        return ZoneInfo(name)
    except (KeyError, ValueError, OSError) as error:
        raise EvaluationError(f"unknown time zone {name}") from error


_TIMESTAMP_ACCESSORS: dict[str, Callable[[datetime], int]] = {
    "getFullYear": lambda moment: moment.year,
    "getMonth": lambda moment: moment.month - 1,
    "getDate": lambda moment: moment.day,
    "getDayOfMonth": lambda moment: moment.day - 1,
    "getDayOfWeek": lambda moment: moment.isoweekday() % 7,
    "getDayOfYear": lambda moment: moment.timetuple().tm_yday - 1,
    "getHours": lambda moment: moment.hour,
    "getMinutes": lambda moment: moment.minute,
    "getSeconds": lambda moment: moment.second,
    "getMilliseconds": lambda moment: moment.microsecond // 1000,
}
DURATION_ACCESSOR_UNITS = {
    "getHours": 3600 * NANOS,
    "getMinutes": 60 * NANOS,
    "getSeconds": NANOS,
    "getMilliseconds": 10**6,
}


def _make_accessor(name: str) -> Callable[..., int]:
    read, unit = _TIMESTAMP_ACCESSORS[name], DURATION_ACCESSOR_UNITS.get(name)

    def read_component(value: Any, *zone: Any) -> int:
        if type(value) is Duration and unit is not None and not zone:
            nanos = nanos_of(value)
            return nanos // unit if nanos >= 0 else -(-nanos // unit)
        if type(value) is not Timestamp or any(type(one) is not str for one in zone):
            raise no_such_overload(name, value, *zone)
        try:
            return read(value.ToDatetime(tzinfo=_parse_time_zone(*zone) if zone else UTC))
        except OverflowError as error:  # the time zone shifts the date outside the years 1 to 9999
            raise EvaluationError("timestamp overflow") from error

    return read_component


GETTERS: dict[str, Callable[..., int]] = {name: _make_accessor(name) for name in _TIMESTAMP_ACCESSORS}
