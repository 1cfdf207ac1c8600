"""Split a CEL expression into tokens, and decode its literals."""

import re
import sys
from typing import NamedTuple

from kubus.cel.compiler.syntax import SourceError
from kubus.cel.values import Uint

END = "<EOF>"
_MAX_INTEGER_DIGITS = len(str(2**64))  # Python refuses to convert thousands of digits
_TOKEN_PATTERN = re.compile(
    r"""
    (?P<blank>[\t\n\f\r ]+|//[^\n]*)
    |(?P<string>[bB]?(?:
        [rR](?:"{3}.*?"{3}|'{3}.*?'{3}|"[^"\r\n]*"|'[^'\r\n]*')
        |"{3}(?:\\.|[^\\])*?"{3}|'{3}(?:\\.|[^\\])*?'{3}|"(?:\\.|[^"\\\r\n])*"|'(?:\\.|[^'\\\r\n])*'))
    |(?P<double>\d*\.\d+(?:[eE][+-]?\d+)?|\d+[eE][+-]?\d+)
    |(?P<uint>(?:0x[\da-fA-F]+|\d+)[uU])
    |(?P<int>0x[\da-fA-F]+|\d+)
    |(?P<symbol>(?:true|false|null|in)\b|[=!<>]=|&&|\|\||[-+*/%!<>?:.,()\[\]{}])
    |(?P<name>\w+)
    |(?P<quoted_name>`[\w./ -]+`)
    |(?P<invalid>["'][^\r\n]*.?|`[\w./ -]*.?|[=&|].|.)
    """,
    re.VERBOSE | re.DOTALL | re.ASCII,
)
_ESCAPE_PATTERN = re.compile(r"\\([xX][0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|[0-3][0-7]{2}|.)", re.DOTALL)
_CHARACTER_ESCAPES = dict(zip("abfnrtv\\?\"'`", "\a\b\f\n\r\t\v\\?\"'`", strict=True))
_find_surrogate = re.compile(r"[\ud800-\udfff]").search


class Token(NamedTuple):
    """A token. The kind of an operator, bracket or keyword is its text."""

    kind: str
    text: str
    offset: int


def tokenize(source: str) -> list[Token]:
    """Return the tokens of an expression, followed by END. Raises SourceError."""
    if surrogate := _find_surrogate(source):
        raise SourceError(surrogate.start(), "invalid unicode code point")
    tokens = []
    for match in _TOKEN_PATTERN.finditer(source):
        kind, text = str(match.lastgroup), match.group()
        if kind == "invalid":
            raise _unrecognized(match.start(), text)
        if kind != "blank":
            tokens.append(Token(text if kind == "symbol" else kind, text, match.start()))
    return [*tokens, Token(END, END, len(source))]


def _unrecognized(offset: int, text: str) -> SourceError:
    return SourceError(offset, f"Syntax error: token recognition error at: '{text}'")


def number_value(token: Token, sign: int = 1) -> int | float:
    """Return the value of a numeric literal. Raises SourceError if an integer does not fit in 64 bits."""
    if token.kind == "double":
        return sign * float(token.text)
    digits = token.text.rstrip("uU").removeprefix("0x").lstrip("0") or "0"
    if len(digits) <= _MAX_INTEGER_DIGITS:
        value = sign * int(digits, 16 if token.text.startswith("0x") else 10)
        if token.kind == "uint" and value < 2**64:
            return Uint(value)
        if -(2**63) <= value < 2**63:
            return value
    raise SourceError(token.offset, f"invalid {token.kind} literal")


def string_value(token: Token) -> str | bytes:
    """Return the value of a string or bytes literal. Raises SourceError for an invalid escape sequence."""
    text = re.sub(r"\r\n?", "\n", token.text)
    quoted = text.lstrip("bBrR")
    prefix = text.removesuffix(quoted).lower()
    quotes = 3 if quoted.startswith(quoted[0] * 3) else 1
    position, end = len(prefix) + quotes, len(text) - quotes
    content = bytearray()
    for escape in () if "r" in prefix else _ESCAPE_PATTERN.finditer(text, position, end):
        if len(escape[1]) == 1 and escape[1] not in _CHARACTER_ESCAPES:
            raise _unrecognized(token.offset + len(prefix), text[len(prefix) : escape.end()])
        content += text[position : escape.start()].encode() + _unescape(escape[1], "b" in prefix, token.offset)
        position = escape.end()
    content += text[position:end].encode()
    return bytes(content) if "b" in prefix else content.decode()


def _unescape(escape: str, is_bytes: bool, offset: int) -> bytes:
    """Decode the text after a backslash. A number is one byte in a bytes literal, and a code point in a string."""
    if escape in _CHARACTER_ESCAPES:
        return _CHARACTER_ESCAPES[escape].encode()
    code = int(escape, 8) if escape[0].isdigit() else int(escape[1:], 16)
    if is_bytes and escape[0] in "uU":
        raise SourceError(offset, "unable to unescape string")
    if code > sys.maxunicode or _find_surrogate(chr(code)):
        raise SourceError(offset, "invalid unicode code point")
    return bytes([code]) if is_bytes else chr(code).encode()
