"""Parse Go durations such as `1h30m` and `-1.5s`, with the grammar and the range of Go's `time.ParseDuration`."""

import re

NANOS_PER_SECOND = 10**9
MAX_DURATION_NS = 2**63 - 1  # a Go duration is an int64, about 292 years
_MAX_DIGITS = 19  # of an int64; further digits overflow before the point, and are below a nanosecond after it

_NANOS_PER_UNIT = {
    "ns": 1, "us": 10**3, "µs": 10**3, "μs": 10**3, "ms": 10**6, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9,
}  # fmt: skip
_match_part = re.compile(r"(?=\.?[0-9])0*+([0-9]*+)(?:\.([0-9]*+))?(ns|us|µs|μs|ms|s|m|h)").match


def parse_duration_ns(text: str) -> int:
    """Return a duration in nanoseconds, rounded towards zero. Raises ValueError if it is invalid or out of range."""
    is_negative = text.startswith("-")
    position = 1 if text.startswith(("-", "+")) else 0
    if text[position:] == "0":
        return 0
    total = 0
    while (part := _match_part(text, position)) and len(part[1]) <= _MAX_DIGITS:
        fraction = (part[2] or "")[:_MAX_DIGITS]
        total += int(part[1] + fraction or 0) * _NANOS_PER_UNIT[part[3]] // 10 ** len(fraction)
        position = part.end()
        if total > MAX_DURATION_NS + is_negative:
            break
        if position == len(text):
            return -total if is_negative else total
    raise ValueError(f'time: invalid duration "{text}"')


def parse_duration_s(text: str) -> float:
    """Return a duration in seconds. Raises ValueError if it is invalid or out of range."""
    return parse_duration_ns(text) / NANOS_PER_SECOND


def parse_timeout_s(text: str) -> float | None:
    """Parse a duration that is not negative, or plain digits as seconds. Return None if the text is neither."""
    try:
        seconds = parse_duration_s(f"{text}s" if text.isdigit() else text)
    except ValueError:
        return None
    return seconds if seconds >= 0 else None
