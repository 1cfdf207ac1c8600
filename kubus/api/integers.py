"""Parses integers in text from clients and objects, as Go parses an int64, and fits results into API fields.

Python's `int` also accepts whitespace, underscores, non-ASCII digits and unbounded values, which Kubernetes rejects. It
raises ValueError for some text that passes `str.isdigit`, such as `²` or more than 4,300 digits.
"""

import re

MAX_INT32 = 2**31 - 1
MAX_INT64 = 2**63 - 1

_match_int64 = re.compile(r"([+-]?)(?=[0-9])0*+([0-9]{0,19})").fullmatch


def parse_int64(text: str) -> int | None:
    """Parse a signed 64-bit integer, or return None if the text is not one."""
    match = _match_int64(text)
    if match is None:
        return None
    number = int(match[1] + (match[2] or "0"))
    return number if -MAX_INT64 - 1 <= number <= MAX_INT64 else None


def saturate_int32(number: int) -> int:
    """Return the nearest int32. A sum of API fields can exceed their type, and the API server would reject it."""
    return max(-MAX_INT32 - 1, min(number, MAX_INT32))


def parse_digits(text: str) -> int | None:
    """Like `parse_int64`, but for a number that must not have a sign."""
    return None if text.startswith(("+", "-")) else parse_int64(text)
