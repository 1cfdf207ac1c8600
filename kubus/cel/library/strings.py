"""The CEL strings extension, such as `'a.b'.split('.')` and `'abc'.substring(1)`. Indexes count characters."""

from typing import Any

from kubus.api import features
from kubus.cel.errors import EvaluationError
from kubus.cel.library.declarations import INT, STRING, Type, declare, function, method
from kubus.cel.library.formatting import CHARACTER_ESCAPES, format_string

_WHITESPACE = "\t\n\v\f\r \x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a\u2028\u2029"
_WHITESPACE += "\u202f\u205f\u3000"  # Go's whitespace set, which differs from Python's
_QUOTE_ESCAPES = str.maketrans(CHARACTER_ESCAPES)


def _check_indexes(text: str, *places: int) -> None:
    for place in places:
        if not 0 <= place <= len(text):
            raise EvaluationError(f"index out of range: {place}")


def _char_at(text: str, at: int) -> str:
    _check_indexes(text, at)
    return text[at : at + 1]


def _substring(text: str, start: int, end: int | None = None) -> str:
    if end is None:
        end = len(text)
        _check_indexes(text, start)
    if start > end:
        raise EvaluationError(f"invalid substring range. start: {start}, end: {end}")
    _check_indexes(text, start, end)
    return text[start:end]


def _split(text: str, separator: str, limit: int = -1) -> list[str]:
    """Split like Go's SplitN into at most `limit` parts. A limit of 0 gives no parts, and a negative one is
    unlimited.
    """
    if limit == 0:
        return []
    if not separator:
        parts = list(text)
        return parts if limit < 0 or len(parts) <= limit else [*parts[: limit - 1], text[limit - 1 :]]
    return text.split(separator, limit - 1 if limit > 0 else -1)


def _replace(text: str, old: str, new: str, limit: int = -1) -> str:
    return text.replace(old, new, max(limit, -1))


def _index_of_nothing(text: str, start: int) -> int:
    if not features.enabled("CelEmptySearchOffset"):
        return start
    if start < 0:
        raise EvaluationError(f"index out of range: {start}")
    return min(start, len(text))


def index_of(text: str, part: str, start: int = 0) -> int:
    if not part:
        return _index_of_nothing(text, start)
    if start < 0:
        raise EvaluationError(f"index out of range: {start}")
    return text.find(part, start)


def last_index_of(text: str, part: str, start: int | None = None) -> int:
    if not part:
        return len(text) if start is None else _index_of_nothing(text, start)
    if start is None:
        return text.rfind(part)
    if start < 0:
        raise EvaluationError(f"index out of range: {start}")
    return text.rfind(part, 0, start + len(part)) if start < len(text) else -1


def quoted(text: str) -> str:
    return f'"{text.translate(_QUOTE_ESCAPES)}"'


def functions() -> list[Any]:
    texts, pair = Type.List(STRING), [STRING, STRING]
    return [
        declare("charAt", method("string_char_at_int", STRING, [STRING, INT], _char_at)),
        declare("lowerAscii", method("string_lower_ascii", STRING, [STRING], None)),
        declare("upperAscii", method("string_upper_ascii", STRING, [STRING], None)),
        declare("trim", method("string_trim", STRING, [STRING], lambda text: text.strip(_WHITESPACE))),
        declare(
            "substring",
            method("string_substring_int", STRING, [STRING, INT], _substring),
            method("string_substring_int_int", STRING, [STRING, INT, INT], _substring),
        ),
        declare(
            "replace",
            method("string_replace_string_string", STRING, [*pair, STRING], _replace),
            method("string_replace_string_string_int", STRING, [*pair, STRING, INT], _replace),
        ),
        declare(
            "split",
            method("string_split_string", texts, pair, _split),
            method("string_split_string_int", texts, [*pair, INT], _split),
        ),
        declare(
            "join",
            method("list_join", STRING, [texts], None),
            method("list_join_string", STRING, [texts, STRING], None),
        ),
        declare("format", method("string_format", STRING, [STRING, Type.List(Type.DYN)], format_string)),
        declare("strings.quote", function("strings_quote", STRING, [STRING], quoted)),
    ]
