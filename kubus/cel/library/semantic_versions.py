"""The CEL `semver('1.2.3-rc.1')` library, which orders versions as specified by semver.org."""

import re
from typing import Any

from kubus.cel import opaque
from kubus.cel.library.declarations import BOOL, INT, SEMVER, STRING, declare, function, method, succeeds

LONGEST = 256  # characters; a longer version is invalid
_VERSION_CORE_PATTERN = r"(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)"
_IDENTIFIERS_PATTERN = r"[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*"
_match_semver = re.compile(
    rf"{_VERSION_CORE_PATTERN}(?:-({_IDENTIFIERS_PATTERN}))?(?:\+({_IDENTIFIERS_PATTERN}))?"
).fullmatch
_match_loose_semver = re.compile(
    rf"v?(\d+)(?:\.(\d+))?(?:\.(\d+)(?:-({_IDENTIFIERS_PATTERN}))?(?:\+({_IDENTIFIERS_PATTERN}))?)?"
).fullmatch


def _canonicalize_semver(text: str, normalize: bool = False) -> str:
    found = (_match_loose_semver if normalize else _match_semver)(text) if len(text) <= LONGEST else None
    if found is None:
        raise ValueError(f"Invalid semver: {text[:LONGEST]!r}")
    numbers = ".".join(str(int(part or 0)) for part in found.groups()[:3])
    before = found.group(4)
    for word in (before or "").split("."):
        if word.isdigit() and word != "0" and word.startswith("0"):
            raise ValueError(f"Invalid semver: numeric pre-release {word} has leading zeros")
    return numbers + (f"-{before}" if before else "")  # build metadata does not affect equality


def parse(text: str, normalize: bool = False) -> Any:
    return opaque.make("Semver", _canonicalize_semver(text, normalize))


def precedence(text: str) -> tuple:
    """Return the sort key of a version in text form. Raises ValueError."""
    return _sort_key(parse(text))


def _sort_key(value: Any) -> tuple:
    """Return a version's sort key. A pre-release sorts before its release, and build metadata is ignored."""
    numbers, _, before = opaque.text_of(value).partition("-")
    words = tuple((0, int(word), "") if word.isdigit() else (1, 0, word) for word in before.split(".") if before)
    return tuple(int(part) for part in numbers.split(".")), 0 if before else 1, words


def _version_part_getter(index: int) -> Any:
    return lambda value: _sort_key(value)[0][index]


def compare(one: Any, other: Any) -> int:
    a, b = _sort_key(one), _sort_key(other)
    return (a > b) - (a < b)


def functions() -> list[Any]:
    flagged = [STRING, BOOL]
    return [
        declare(
            "semver",
            function("string_to_semver", SEMVER, [STRING], parse),
            function("string_bool_to_semver", SEMVER, flagged, parse),
        ),
        declare(
            "isSemver",
            function("is_semver_string", BOOL, [STRING], succeeds(_canonicalize_semver)),
            function("is_semver_string_bool", BOOL, flagged, succeeds(_canonicalize_semver)),
        ),
        *(
            declare(name, method(f"semver_{name}", INT, [SEMVER], _version_part_getter(index)))
            for index, name in enumerate(("major", "minor", "patch"))
        ),
    ]
