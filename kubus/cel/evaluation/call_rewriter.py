"""Rewrite `validate` and `format.named` calls before compilation.

Both return optionals, which cannot be declared to the cel-expr-python checker. For example,
`format.dns1123Label().validate(x)` becomes `optional.ofNonZeroValue(kubernetes.validated(...))`, where the inner
function returns a possibly empty list of errors. `library.formats` implements the inner functions.
"""

import re

_TOKEN = re.compile(
    r"""
    (?P<string>[rRbB]{0,2}(?:\"\"\"(?:\\.|[^\\])*?\"\"\"|\'\'\'(?:\\.|[^\\])*?\'\'\'|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'))
    |(?P<blank>\s+|//[^\n]*)
    |(?P<name>[A-Za-z_][A-Za-z0-9_]*|`[^`\n]*`)
    |(?P<number>\d[\dA-Za-z.]*)
    |(?P<other>.)
    """,
    re.VERBOSE | re.DOTALL,
)
_METHODS = {  # the text to insert before and after the arguments
    "named": ("optional.ofNonZeroValue(kubernetes.namedFormat(", "))"),
    "validate": ("optional.ofNonZeroValue(kubernetes.validated(", "))"),
}
_OF_FORMAT = "named"  # its receiver `format` is a namespace, not a value
_SUSPECT = re.compile(r"\.\s*(?:named|validate)\s*\(").search
_OPENING = {")": "(", "]": "[", "}": "{"}
_OPERATORS = frozenset({"in"})  # keywords that cannot end an operand
MAX_REWRITTEN = 64  # rewrites per expression; the compiler rejects any remaining calls

Token = tuple[str, str]  # (kind, text)


def rewritten(expression: str) -> str:
    """Return the expression with `validate` and `format.named` rewritten as function calls."""
    if _SUSPECT(expression) is None:
        return expression
    tokens = _tokens(expression)
    for _ in range(MAX_REWRITTEN):
        at = _find(tokens)
        if at is None:
            break
        tokens = _replaced(tokens, *at)
    return "".join(text for _, text in tokens)


def _tokens(text: str) -> list[Token]:
    return [(found.lastgroup or "", found.group()) for found in _TOKEN.finditer(text)]


def _find(tokens: list[Token]) -> tuple[int, int, int, int] | None:
    """Return the token indexes of the receiver, dot, name and opening parenthesis of the first call to rewrite."""
    for dot, (kind, text) in enumerate(tokens):
        if (kind, text) != ("other", "."):
            continue
        name = _after(tokens, dot)
        opening = _after(tokens, name)
        if opening >= len(tokens) or tokens[name][1] not in _METHODS or tokens[opening][1] != "(":
            continue
        begin = _receiver_start(tokens, dot)
        if begin is None or (tokens[name][1] == _OF_FORMAT and tokens[begin][1] != "format"):
            continue
        return begin, dot, name, opening
    return None


def _replaced(tokens: list[Token], begin: int, dot: int, name: int, opening: int) -> list[Token]:
    end = _closing_bracket(tokens, opening)
    before, after = map(_tokens, _METHODS[tokens[name][1]])
    arguments = tokens[opening + 1 : end]
    if tokens[name][1] != _OF_FORMAT:
        arguments = [*tokens[begin:dot], ("other", ","), *arguments]
    return [*tokens[:begin], *before, *arguments, *after, *tokens[end + 1 :]]


def _after(tokens: list[Token], at: int) -> int:
    at += 1
    while at < len(tokens) and tokens[at][0] == "blank":
        at += 1
    return at


def _before(tokens: list[Token], at: int) -> int:
    at -= 1
    while at >= 0 and tokens[at][0] == "blank":
        at -= 1
    return at


def _closing_bracket(tokens: list[Token], opening: int) -> int:
    """Return the index of the matching closing bracket, or `len(tokens)` if there is none."""
    depth = 0
    for at in range(opening, len(tokens)):
        depth += _depth_change(tokens[at])
        if depth == 0:
            return at
    return len(tokens)


def _opening_bracket(tokens: list[Token], closing: int) -> int:
    """Return the index of the matching opening bracket, or -1 if there is none."""
    depth = 0
    for at in range(closing, -1, -1):
        depth += _depth_change(tokens[at])
        if depth == 0:
            return at
    return -1


def _depth_change(token: Token) -> int:
    """Return the change in bracket depth that a token causes."""
    return {"(": 1, "[": 1, "{": 1, ")": -1, "]": -1, "}": -1}.get(token[1], 0)


def _receiver_start(tokens: list[Token], dot: int) -> int | None:
    """Return the index at which the receiver before a dot starts, or None if there is no receiver."""
    at = _before(tokens, dot)
    while at >= 0:
        at = _primary(tokens, at)
        if at < 0:
            return None
        before = _before(tokens, at)
        if before < 0 or tokens[before][1] not in (".", "?"):
            return at
        if tokens[before][1] == "?" and (_before(tokens, before) < 0 or tokens[_before(tokens, before)][1] != "."):
            return at
        at = _before(tokens, before if tokens[before][1] == "." else _before(tokens, before))
    return None


def _primary(tokens: list[Token], at: int) -> int:
    """Return the start index of the name, literal or call that ends at `at`, or -1 if there is none."""
    while True:
        kind, text = tokens[at]
        if kind in ("string", "number") or _is_name(tokens[at]):
            return at
        if text not in _OPENING:
            return -1
        start = _opening_bracket(tokens, at)
        before = _before(tokens, start)
        if start < 0 or before < 0 or not _continues_operand(tokens[before], _OPENING[text]):
            return start
        at = before


def _continues_operand(operand: Token, bracket: str) -> bool:
    """Return whether `bracket` continues the preceding operand as a call or index, instead of starting a new
    operand.
    """
    if bracket == "(" or bracket == "{":
        return _is_name(operand)
    return _is_name(operand) or operand[0] == "string" or operand[1] in (")", "]", "}")


def _is_name(token: Token) -> bool:
    return token[0] == "name" and token[1] not in _OPERATORS
