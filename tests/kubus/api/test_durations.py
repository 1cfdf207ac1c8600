"""Go durations."""

import pytest

from kubus.api.durations import parse_duration_ns, parse_duration_s, parse_timeout_s


@pytest.mark.parametrize(
    ("text", "nanos"),
    [
        ("0", 0), ("-0", 0), ("+0", 0), ("0s", 0), ("+5s", 5 * 10**9), ("-1.5s", -1_500_000_000), ("5.s", 5 * 10**9),
        (".5ms", 500_000), ("1µs", 1000), ("1μs", 1000), ("1us1ns", 1001), ("1h30m", 5400 * 10**9), ("1.9ns", 1),
        ("0" * 50 + "1s", 10**9), ("0." + "9" * 5000 + "s", 999_999_999), ("9007199254740993ns", 2**53 + 1),
        ("2562047h47m16.854775807s", 2**63 - 1), ("-9223372036854775808ns", -(2**63)),
    ],
    ids=lambda value: str(value)[:30],
)  # fmt: skip
def test_a_valid_duration_is_exact(text, nanos):
    assert parse_duration_ns(text) == nanos


@pytest.mark.parametrize(
    "text",
    ["", "-", "3", "00", "s", ".s", "1d", "1s ", " 1s", "1s\n", "1s5", "1h-5m", "1..2s", "٣s", "1e3s",
     "9223372036854775808ns", "-9223372036854775809ns", "2562047h48m", "9" * 5000 + "s"],
    ids=lambda value: value[:30],
)  # fmt: skip
def test_an_invalid_duration_is_rejected(text):
    with pytest.raises(ValueError, match="time: invalid duration"):
        parse_duration_ns(text)


def test_seconds():
    assert parse_duration_s("-1m500ms") == -60.5


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("30s", 30.0), ("1m30s", 90.0), ("500ms", 0.5), ("1.5h", 5400.0), ("32", 32.0), ("", None), ("s", None),
        ("1x", None), ("1s!", None), ("-1s", None), ("9" * 50 + "s", None), ("²", None),
    ],
)  # fmt: skip
def test_a_timeout_may_omit_the_unit_and_is_never_negative(text, seconds):
    assert parse_timeout_s(text) == seconds
