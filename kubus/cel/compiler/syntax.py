"""The AST that the parser builds, its size limits, and errors with a position in the source."""

from collections.abc import Sequence
from enum import Enum, auto
from typing import Any

from kubus.cel.errors import CompileError

MAX_MESSAGE_DEPTH = 100  # the checked AST is a Protobuf message, and Protobuf decodes no deeper ones
MAX_NODES = 100_000  # `optMap` repeats its receiver, so a short expression can expand exponentially
MAX_REPORTED_ERRORS = 100  # as in Kubernetes
MAX_QUOTED_CHARS = 16_384  # an error message does not quote a longer source line, as in Kubernetes
TOO_DEEP = "max recursion depth exceeded"


class SourceError(Exception):
    """An error at a character offset of the expression."""

    def __init__(self, offset: int, message: str) -> None:
        super().__init__(message)
        self.offset = offset


class Kind(Enum):
    """The kind of a node, which determines the meaning of its value and children."""

    CONSTANT = auto()  # the value
    IDENTIFIER = auto()  # the name
    SELECT = auto()  # the field name; the operand
    HAS = auto()  # the field name; the operand
    CALL = auto()  # the function name; the arguments
    METHOD = auto()  # the function name; the receiver and the arguments
    LIST = auto()  # the indexes of optional elements; the elements
    MAP = auto()  # the indexes of optional entries; alternating keys and values
    MESSAGE = auto()  # the type name; the field values
    LOOP = auto()  # the accumulator and the loop variables; the range, initial value, condition, step and result


class Node:
    """A node of the unchecked AST, which several parents may share. Raises SourceError if it exceeds a limit."""

    __slots__ = ("children", "depth", "kind", "offset", "size", "value")

    def __init__(self, kind: Kind, offset: int, value: Any, *children: Node) -> None:
        self.kind, self.offset, self.value, self.children = kind, offset, value, children
        self.size: int = 1
        self.depth: int = 2  # in Protobuf messages: the expression, its kind, and for a map also the entry
        if children:
            self.size += sum(child.size for child in children)
            self.depth += max(child.depth for child in children) + (kind in (Kind.MAP, Kind.MESSAGE))
        if self.depth > MAX_MESSAGE_DEPTH:
            raise SourceError(offset, TOO_DEEP)
        if self.size > MAX_NODES:
            raise SourceError(offset, f"expression has more than {MAX_NODES} nodes after macro expansion")

    def qualified_name(self) -> str:
        """Return the text of an expression such as `a.b.c`, or "" if it is not a chain of names."""
        if self.kind is Kind.SELECT and (prefix := self.children[0].qualified_name()):
            return f"{prefix}.{self.value}"
        return self.value if self.kind is Kind.IDENTIFIER else ""


def to_compile_error(source: str, errors: Sequence[SourceError]) -> CompileError:
    """Return an error that quotes the source line of each of `errors` and marks its column."""
    lines = []
    for error in sorted(errors[:MAX_REPORTED_ERRORS], key=lambda error: error.offset):
        start = source.rfind("\n", 0, error.offset) + 1
        number, column = source.count("\n", 0, start) + 1, error.offset - start
        lines.append(f"ERROR: <input>:{number}:{column + 1 if source else 0}: {error}")
        line = source[start:].partition("\n")[0].replace("\t", " ")
        if source and len(line) <= MAX_QUOTED_CHARS:
            dots = "".join("." if char.isascii() else "\N{FULLWIDTH FULL STOP}" for char in line[:column])
            caret = "^" if line[column : column + 1].isascii() else "\N{FULLWIDTH CIRCUMFLEX ACCENT}"
            lines += [f" | {line}", f" | {dots}{caret}"]
    if len(errors) > MAX_REPORTED_ERRORS:
        lines.append(f"{len(errors) - MAX_REPORTED_ERRORS} more errors were truncated")
    return CompileError("\n".join(lines).encode(errors="replace").decode())
