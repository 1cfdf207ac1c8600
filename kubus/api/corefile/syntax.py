"""Parses a Corefile into a tree of directives, in linear time and without recursion."""

import re
from collections.abc import Iterator
from typing import NamedTuple

_TOKEN = re.compile(r'"((?:[^"\\]|\\.)*+)"|#[^\n]*|\n|[^\s#]+', re.DOTALL)


class CorefileError(ValueError):
    """The Corefile as a whole is unusable."""


class Directive(NamedTuple):
    """A line and the block that follows it. At the top level, the words are the zones of a server block."""

    line: int
    words: list[str]
    body: list[Directive]

    def __str__(self) -> str:
        return " ".join(self.words)


def parse(text: str) -> list[Directive]:
    """Return the server blocks and the top-level `import` lines. Raises CorefileError."""
    root = Directive(0, [], [])
    open_blocks, is_in_directive, has_block = [root], False, True
    for line, token, is_quoted in _tokens(text.removeprefix("\ufeff")):
        siblings, is_top_level = open_blocks[-1].body, len(open_blocks) == 1
        if is_quoted or token not in ("\n", "{", "}"):
            if not is_in_directive:
                if is_top_level:
                    _require_block(siblings, has_block)
                siblings.append(Directive(line, [], []))
            siblings[-1].words.append(token)
            is_in_directive, has_block = True, False
        elif token == "\n":
            is_in_directive = is_in_directive and is_top_level and siblings[-1].words[-1].endswith(",")
        elif token == "{":
            if has_block:
                raise CorefileError(f'line {line}: unexpected "{{"')
            open_blocks.append(siblings[-1])
            is_in_directive, has_block = False, True
        elif is_top_level:  # CoreDNS takes a surplus brace for a zone, and starts
            _require_block(siblings, has_block)
            siblings.append(Directive(line, [token], []))
            is_in_directive, has_block = False, True
        elif is_in_directive and len(open_blocks) == 2:
            raise CorefileError(f'line {line}: the "}}" that closes a server block needs its own line')
        else:
            open_blocks.pop()
            is_in_directive, has_block = False, True
    if len(open_blocks) > 1:
        raise CorefileError(f'line {open_blocks[-1].line}: the block has no closing "}}"')
    _require_block(root.body, has_block)
    return root.body


def _require_block(top_level: list[Directive], has_block: bool) -> None:
    if not has_block and top_level[-1].words[0] != "import":
        raise CorefileError(f'line {top_level[-1].line}: expected a server block, such as ".:53 {{"')


def _tokens(text: str) -> Iterator[tuple[int, str, bool]]:
    """Yield (line number, word or newline, whether it was quoted)."""
    line = 1
    for match in _TOKEN.finditer(text):
        token, quoted = match[0], match[1]
        if quoted is not None:
            yield line, quoted.replace('\\"', '"'), True
        elif token[0] == '"':
            raise CorefileError(f"line {line}: the quotation mark is not closed")
        elif token[0] != "#":
            yield line, token, False
        line += token.count("\n")
